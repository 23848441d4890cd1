import { withoutFounders } from './histories.ts'
import { describeProcedures } from './table.ts'

describeProcedures('with no founder left', withoutFounders)
