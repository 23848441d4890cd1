import type { PutManyOperation } from '../../wire/commands/put-many.ts'
import { type ErrorDetail, invalid } from '../../wire/errors/error-detail.ts'
import { MAX_REQUEST_ITEMS, tooManyItems } from '../../wire/keys/reads.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { addList, addPut } from './checksum.ts'
import { type RequestLimits, putProblem } from './request-limits.ts'
import type { CommandRules } from './rules.ts'

export const putManyRules: CommandRules<PutManyOperation> = {
  isLong: false,
  validate: putsProblem,
  checksum: (sum, { puts }) => addList(sum, puts, addPut),
  weight: () => undefined,
  apply: ({ puts }, writes, revision, context) => writes.putMany(puts, revision, context),
}

function putsProblem({ puts }: PutManyOperation, limits: RequestLimits): ErrorDetail | undefined {
  if (puts.length === 0) return invalid('at least one key is required')
  if (puts.length > MAX_REQUEST_ITEMS) return invalid(tooManyItems('pairs'))
  const seen = new Set<string>()
  for (const { key, value } of puts) {
    const problem = putProblem(key, value.length, limits)
    if (problem !== undefined) return problem
    const name = keyString(key)
    if (seen.has(name)) return invalid(`duplicate key ${JSON.stringify(name)} in one write`)
    seen.add(name)
  }
  return undefined
}
