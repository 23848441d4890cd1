/** Keeps the first `limit` items in an order, out of any number. Ties go to the item that was added first. */
export class Ranking<Item> {
  readonly items: Item[] = []
  readonly #limit: number
  readonly #isBefore: (a: Item, b: Item) => boolean

  constructor(limit: number, isBefore: (a: Item, b: Item) => boolean) {
    this.#limit = limit
    this.#isBefore = isBefore
  }

  /** The item that a new one has to beat. Undefined while there is room. */
  get cutoff(): Item | undefined {
    return this.items[this.#limit - 1]
  }

  /** Returns the item that no longer fits, if any. That may be the new one. */
  add(item: Item): Item | undefined {
    const { items, cutoff } = this
    if (cutoff !== undefined && !this.#isBefore(item, cutoff)) return item
    let low = 0
    for (let high = items.length; low < high;) {
      const middle = (low + high) >>> 1
      if (this.#isBefore(item, items[middle]!)) high = middle
      else low = middle + 1
    }
    items.splice(low, 0, item)
    return items.length > this.#limit ? items.pop() : undefined
  }
}
