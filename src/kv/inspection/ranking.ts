import { partitionPoint } from '../../common/binary-search.ts'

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
    const low = partitionPoint(items.length, (i) => !this.#isBefore(item, items[i]!))
    items.splice(low, 0, item)
    return items.length > this.#limit ? items.pop() : undefined
  }
}
