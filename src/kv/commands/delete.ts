import type { DeleteOperation } from '../../wire/commands/delete.ts'
import { entryWeight } from '../write-weight.ts'
import { addBytes, addFlag } from './checksum.ts'
import type { CommandRules } from './rules.ts'

export const deleteRules: CommandRules<DeleteOperation> = {
  isLong: false,
  validate: () => undefined,
  checksum: (sum, { key, previous }) => addFlag(addBytes(sum, key), previous),
  weight: ({ key, previous }, { keys }) => (previous ? entryWeight(keys, key) : undefined),
  apply: (operation, writes, revision) => writes.delete(operation, revision),
}
