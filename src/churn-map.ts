/** A small map is renewed after this many insertions. */
const LEAST_INSERTIONS = 64

/**
 * A Map for entries that come and go by the thousands, such as requests in flight.
 *
 * V8 gives such a Map a new table every few insertions, and once one table has reached the old generation, it puts all later ones there,
 * too. Each discarded table keeps its entries alive until the next full collection. So requests that ended long ago are copied to the old
 * generation, with everything that they refer to. A new Map begins in the young generation again, so this one is replaced now and then.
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
    // In proportion to its size, so that the copying takes constant time for each insertion.
    if (++this.#insertions >= LEAST_INSERTIONS + 2 * this.#map.size) {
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

  /** In the order of insertion. Entries may be deleted meanwhile, but an iterator may miss all changes from the next `set` on. */
  values(): IterableIterator<Value> {
    return this.#map.values()
  }
}
