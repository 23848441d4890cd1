import { recovered } from './histories.ts'
import { describeProcedures } from './table.ts'

describeProcedures('that was recovered and regrown', recovered)
