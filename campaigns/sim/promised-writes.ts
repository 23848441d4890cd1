/**
 * Fast writes that clients count as done. Their answers have no revision, so they are compared with the log when it has them.
 * Values are unique within a run.
 */
export class PromisedWrites {
  /** The revision of each value that was applied. */
  readonly #applied = new Map<string, number>()
  /** Values that are not applied yet, each with its key and the revision that had been seen before the write was asked for. */
  readonly #open = new Map<string, { readonly key: string; readonly seenBefore: number }>()
  readonly #broken: (rule: string, what: string) => void
  /** What became of fast writes, such as `done before they were applied`, and how often. */
  readonly counts = new Map<string, number>()

  constructor(broken: (rule: string, what: string) => void) {
    this.#broken = broken
  }

  /** The keys and values that the log does not have. When all is well, there are none. */
  get open(): readonly (readonly [key: string, value: string])[] {
    return Array.from(this.#open, ([value, { key }]) => [key, value])
  }

  /** Undefined if the value is not applied. */
  revisionOf(value: string): number | undefined {
    return this.#applied.get(value)
  }

  /** A client counts this value as written. Returns its revision, if it has one already; else 0. */
  promised(key: string, value: string, seenBefore: number): number {
    this.count(this.#applied.has(value) ? 'done when applied' : 'done before they were applied')
    this.#open.set(value, { key, seenBefore })
    return this.#settle(value)
  }

  /** A value was applied. Returns its revision if a client counts it as written; else 0. */
  applied(value: string, revision: number): number {
    this.#applied.set(value, revision)
    return this.#settle(value)
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1)
  }

  #settle(value: string): number {
    const revision = this.#applied.get(value)
    const seenBefore = this.#open.get(value)?.seenBefore
    if (revision === undefined || seenBefore === undefined) return 0
    this.#open.delete(value)
    if (revision <= seenBefore)
      this.#broken(
        'real-time order',
        `${value} is at revision ${revision}, but ${seenBefore} was seen before the request`,
      )
    return revision
  }
}
