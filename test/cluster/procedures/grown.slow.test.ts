import { grown } from './histories.ts'
import { describeProcedures } from './table.ts'

describeProcedures('that grew from one node', grown)
