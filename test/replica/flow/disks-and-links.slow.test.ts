import { describeDisksAndLinks } from './table.ts'

describeDisksAndLinks('default', {})
