import type { CompactOperation } from '../../wire/commands/compact.ts'
import { invalid } from '../../wire/errors/error-detail.ts'
import { addNumber } from './checksum.ts'
import type { CommandRules } from './rules.ts'

export const compactRules: CommandRules<CompactOperation> = {
  isLong: false,
  validate: ({ revision }) => (revision === 0 ? invalid('a revision of at least 1 is required') : undefined),
  checksum: (sum, { revision }) => addNumber(sum, revision),
  weight: () => undefined,
  apply: (operation, writes, revision) => writes.compact(operation.revision, revision),
}
