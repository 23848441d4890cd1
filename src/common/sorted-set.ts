import { partitionPoint } from './binary-search.ts'

/** A chunk is split once it exceeds this size, which bounds the cost of an insertion. */
const MAX_CHUNK_SIZE = 512

/** A set that iterates in order, and can resume after any item. */
export class SortedSet<Item extends bigint | string> {
  readonly #isAtMost: (item: Item, other: Item) => boolean
  /** No chunk is empty. */
  readonly #chunks: Item[][] = []
  #changes = 0

  constructor(isAtMost: (item: Item, other: Item) => boolean = isNativelyAtMost) {
    this.#isAtMost = isAtMost
  }

  /** Adds an item that is not in the set. */
  add(item: Item): void {
    this.#changes++
    const at = this.#chunkOf(item)
    const chunk = this.#chunks[at]
    if (chunk === undefined) return void this.#chunks.push([item])
    chunk.splice(this.#countUpTo(chunk, item), 0, item)
    if (chunk.length > MAX_CHUNK_SIZE) this.#chunks.splice(at + 1, 0, chunk.splice(MAX_CHUNK_SIZE / 2))
  }

  /** Removes an item that is in the set. */
  delete(item: Item): void {
    this.#changes++
    const at = this.#chunkOf(item)
    const chunk = this.#chunks[at]!
    chunk.splice(this.#countUpTo(chunk, item) - 1, 1)
    if (chunk.length === 0) this.#chunks.splice(at, 1)
  }

  has(item: Item): boolean {
    const chunk = this.#chunks[this.#chunkOf(item)]
    return chunk !== undefined && chunk[this.#countUpTo(chunk, item) - 1] === item
  }

  /** The items above `start`. If the set changes, the iteration continues after the last item that it has yielded. */
  *after(start: Item): Generator<Item, undefined> {
    for (let last = start, seen = -1, at = 0, index = 0; ;) {
      if (seen !== this.#changes) {
        seen = this.#changes
        at = this.#chunkOf(last)
        index = this.#countUpTo(this.#chunks[at] ?? [], last)
      }
      if (index === this.#chunks[at]?.length) [at, index] = [at + 1, 0]
      if (at >= this.#chunks.length) return
      last = this.#chunks[at]![index++]!
      yield last
    }
  }

  /** The position of the last chunk that starts at or below `item`, or 0 if there is none. */
  #chunkOf(item: Item): number {
    const chunks = this.#chunks
    return Math.max(0, partitionPoint(chunks.length, (i) => this.#isAtMost(chunks[i]![0]!, item)) - 1)
  }

  #countUpTo(chunk: readonly Item[], item: Item): number {
    return partitionPoint(chunk.length, (i) => this.#isAtMost(chunk[i]!, item))
  }
}

function isNativelyAtMost(item: bigint | string, other: bigint | string): boolean {
  return item <= other
}
