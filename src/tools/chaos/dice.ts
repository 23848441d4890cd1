/** Random numbers from a seed. The same seed gives the same sequence. */
export class Dice {
  #state: number

  /** @param seed a whole number, of which the lowest 32 bits are used */
  constructor(seed: number) {
    this.#state = seed >>> 0
  }

  /** A number in [0, 1), by the algorithm mulberry32. */
  unit(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0
    let mixed = this.#state
    mixed = Math.imul(mixed ^ (mixed >>> 15), mixed | 1)
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000
  }

  /** A whole number in [0, `bound`). */
  below(bound: number): number {
    return Math.floor(this.unit() * bound)
  }

  /** A whole number in [`lowest`, `highest`]. */
  between(lowest: number, highest: number): number {
    return lowest + this.below(highest - lowest + 1)
  }

  pick<T>(items: readonly T[]): T {
    const picked = items[this.below(items.length)]
    if (picked === undefined) throw new RangeError('cannot pick from an empty list')
    return picked
  }

  /** Returns a copy in random order. */
  shuffled<T>(items: readonly T[]): T[] {
    const copy = [...items]
    for (let last = copy.length - 1; last > 0; last--) {
      const other = this.below(last + 1)
      const kept = copy[last]!
      copy[last] = copy[other]!
      copy[other] = kept
    }
    return copy
  }
}
