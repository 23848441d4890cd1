/** A Raft invariant was violated, by a bug or by a disk that returned corrupt data. The node must stop. */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation'
}

/**
 * Throws an `InvariantViolation` unless `condition` holds. Also enabled in production. On hot paths, pass `message`
 * as a function, so that the string is only built on failure.
 */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantViolation(typeof message === 'string' ? message : message())
}
