/**
 * Work that spans several event loop turns. Each `next` call does one step, and the last one returns the result. No
 * other entry may be applied in the meantime.
 */
export type LongWork<Result> = Generator<undefined, Result, undefined>

/** Runs the next step. Returns the result if that was the last one, and otherwise the remaining work. */
export function runStep<Result>(work: LongWork<Result>): Result | LongWork<Result> {
  const { done, value } = work.next()
  return done ? value : work
}

/** True if this is unfinished work rather than a result. */
export function isUnfinished<Result extends object>(
  value: Result | LongWork<Result>,
): value is LongWork<Result> {
  return 'next' in value
}
