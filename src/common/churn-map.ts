/** The underlying Map is replaced after at least this many insertions. */
const MIN_INSERTIONS = 64

/**
 * A Map for short-lived, high-volume entries, such as in-flight requests.
 *
 * V8 reallocates such a Map's table every few insertions, and once one table is promoted to the old generation, all
 * later ones are allocated there too. Each discarded table keeps its entries alive until the next full collection, so
 * long-finished requests get promoted along with everything they reference. A new Map starts out in the young
 * generation again, so this class replaces its Map periodically.
 */
export class ChurnMap<Key, Value> {
  #map = new Map<Key, Value>()
  #insertions = 0

  get size(): number {
    return this.#map.size
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key)
  }

  set(key: Key, value: Value): void {
    // Proportional to the size, so that copying takes amortized constant time per insertion.
    if (++this.#insertions >= MIN_INSERTIONS + 2 * this.#map.size) {
      this.#map = new Map(this.#map)
      this.#insertions = 0
    }
    this.#map.set(key, value)
  }

  delete(key: Key): boolean {
    return this.#map.delete(key)
  }

  clear(): void {
    this.#map.clear()
  }

  /**
   * In insertion order. Entries may be deleted during iteration, but after the next `set`, an iterator may miss all
   * changes.
   */
  values(): IterableIterator<Value> {
    return this.#map.values()
  }
}
