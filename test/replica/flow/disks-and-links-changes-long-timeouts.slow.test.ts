import { describeChanges } from './table.ts'

describeChanges('long', { heartbeatMs: 1000, electionMs: 10_000 })
