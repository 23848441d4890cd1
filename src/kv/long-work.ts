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

/** The work of each primitive. Deleting a short key is the unit, and takes two or three microseconds. */
export const Cost = Object.freeze({
  change: 1,
  /** Finding a key, or the block that it belongs in. */
  search: 0.25,
  /** Looking at one cell of a range, and passing over a whole block. */
  cell: 0.02,
  block: 0.005,
  /** Reading a stored row, apart from its bytes. */
  row: 8,
  /** Copying, comparing or checksumming one byte. */
  byte: 1 / 2048,
})

/**
 * Counts work where it happens: the index and the rows charge it, so no operation can forget to. Long work yields
 * whenever a slice is spent. The count decides only when an entry yields, never its result.
 */
export class WorkMeter {
  /** All work since the state was loaded, including that of reads. */
  total = 0
  #sliceEnd = Infinity

  get isSliceSpent(): boolean {
    return this.total >= this.#sliceEnd
  }

  startSlice(units: number): void {
    this.#sliceEnd = this.total + units
  }
}
