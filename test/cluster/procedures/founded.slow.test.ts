import { founded } from './histories.ts'
import { describeProcedures } from './table.ts'

describeProcedures('that three nodes founded', founded)
