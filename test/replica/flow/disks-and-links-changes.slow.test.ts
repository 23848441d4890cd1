import { describeChanges } from './table.ts'

describeChanges('default', {})
