import type { Operation } from '../wire/types.ts'
import { addText } from './commands/checksum.ts'
import { rulesOf } from './commands/table.ts'

/**
 * Returns a nonzero 31-bit number that tells a retry from another write with the same sequence number.
 *
 * It covers the decoded fields, because an operation has many valid encodings. It omits those that may differ between
 * attempts: a transaction's response limit, which a node fills in, and a lease's owner, which is only for display.
 * The result is part of the replicated state, so changing it for any existing operation requires a feature level.
 */
export function operationChecksum(operation: Operation): number {
  return rulesOf(operation).checksum(addText(0, operation.type), operation) >>> 1 || 1
}
