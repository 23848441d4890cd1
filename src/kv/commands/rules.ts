import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { LongWork } from '../long-work.ts'
import type { WriteWeight } from '../write-weight.ts'
import type { Outcome, WriteContext, Writes } from '../writes.ts'
import type { RequestLimits } from './request-limits.ts'

/**
 * What only nodes know about a command. The rest is in wire/commands.
 *
 * No property is optional, so that a new command cannot skip a rule. Keep them in this order: V8 reads objects of one
 * shape faster.
 */
export interface CommandRules<O, IsLong extends boolean = false> {
  /** True if applying it may span several event loop turns. */
  readonly isLong: IsLong
  /** Runs before it enters the log. The keys and values that it visits are checked against the size limits afterward. */
  readonly validate: (operation: O, limits: RequestLimits) => ErrorDetail | undefined
  /** Adds its fields to a sum: see `operationChecksum`. */
  readonly checksum: (sum: number, operation: O) => number
  /** Estimates from the index how much more it costs than its size suggests. Undefined if it does not. */
  readonly weight: (operation: O, writes: Writes) => WriteWeight | undefined
  /**
   * Applies it to a store at `revision`. Its changes get the next revision.
   *
   * Returns the outcome, or a refusal, in which case nothing was changed. Throws DamagedDataError before changing
   * anything.
   */
  readonly apply: (
    operation: O,
    writes: Writes,
    revision: number,
    context: WriteContext,
  ) => Outcome | ErrorDetail | (IsLong extends true ? LongWork<Outcome | ErrorDetail> : never)
}
