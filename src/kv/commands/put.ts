import type { AllFields } from '../../common/all-fields.ts'
import type { PutOperation } from '../../wire/commands/put.ts'
import { entryWeight } from '../write-weight.ts'
import { addFlag, addNumber, addPut } from './checksum.ts'
import type { CommandRules } from './rules.ts'

export const putRules: CommandRules<PutOperation> = {
  isLong: false,
  validate: () => undefined,
  checksum(sum, operation) {
    const put: AllFields<PutOperation, 'key' | 'lease' | 'previous' | 'ttlMs' | 'type' | 'value'> = operation
    return addFlag(addNumber(addPut(sum, put), put.ttlMs), put.previous)
  },
  weight: ({ key, previous }, { keys }) => (previous ? entryWeight(keys, key) : undefined),
  apply: (put, writes, revision, context) => writes.put(put, revision, context),
}
