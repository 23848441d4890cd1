/**
 * Fast writes that were acknowledged to clients. Their responses have no revision, so they are checked once they
 * appear in the log. Values are unique within a run.
 */
export class PromisedWrites {
  /** The revision of each value that was applied. */
  readonly #applied = new Map<string, number>()
  /** Values that are not yet applied, each with its key and the highest revision seen before the write was sent. */
  readonly #open = new Map<string, { readonly key: string; readonly seenBefore: number }>()
  readonly #broken: (rule: string, what: string) => void
  /** Counts of fast write outcomes, such as `done before they were applied`. */
  readonly counts = new Map<string, number>()

  constructor(broken: (rule: string, what: string) => void) {
    this.#broken = broken
  }

  /** The keys and values that are not in the log yet. Empty once the cluster has recovered. */
  get open(): readonly (readonly [key: string, value: string])[] {
    return Array.from(this.#open, ([value, { key }]) => [key, value])
  }

  /** Undefined if the value has not been applied. */
  revisionOf(value: string): number | undefined {
    return this.#applied.get(value)
  }

  /** The write of this value was acknowledged. Returns its revision, or 0 if it has none yet. */
  promised(key: string, value: string, seenBefore: number): number {
    this.count(this.#applied.has(value) ? 'done when applied' : 'done before they were applied')
    this.#open.set(value, { key, seenBefore })
    return this.#settle(value)
  }

  /** A value was applied. Returns its revision if the write was already acknowledged, and 0 otherwise. */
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
