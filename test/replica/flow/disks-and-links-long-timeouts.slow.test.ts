import { describeDisksAndLinks } from './table.ts'

describeDisksAndLinks('long', { heartbeatMs: 1000, electionMs: 10_000 })
