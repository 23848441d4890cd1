import type { IncrementOperation } from '../../wire/keys/operations.ts'
import { StepResults, sumResults } from '../../wire/keys/transaction.ts'
import { boundsProblem, resolveIncrement } from '../counters.ts'
import { addIncrement } from './checksum.ts'
import { putProblem } from './request-limits.ts'
import type { CommandRules } from './rules.ts'

export const incrementRules: CommandRules<IncrementOperation> = {
  isLong: false,
  validate: (operation, limits) =>
    putProblem(operation.key, operation.value.length, limits) ?? boundsProblem(operation),
  checksum: addIncrement,
  weight: () => undefined,
  apply(operation, writes, revision, context) {
    const put = resolveIncrement(writes.keys, operation)
    if ('code' in put) return put
    if (put.type === 'outOfBounds')
      return { revision, succeeded: false, current: undefined, results: new StepResults([put]) }
    const outcome = writes.put(put, revision, context)
    if ('code' in outcome) return outcome
    return { revision: outcome.revision, succeeded: true, current: undefined, results: sumResults(put.value) }
  },
}
