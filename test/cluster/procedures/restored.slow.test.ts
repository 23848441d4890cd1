import { restored } from './histories.ts'
import { describeProcedures } from './table.ts'

describeProcedures('that was restored', restored)
