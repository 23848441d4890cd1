/** A chunk is split beyond this size, which bounds the cost of an insertion. */
const MAX_CHUNK = 512

/** A set of ids in ascending order, so that a list can continue after any id, on any node. */
export class SortedIds {
  /** None is empty. */
  readonly #chunks: bigint[][] = []

  /** Adds an id that is not in the set. */
  add(id: bigint): void {
    const at = this.#chunkOf(id)
    const chunk = this.#chunks[at]
    if (chunk === undefined) return void this.#chunks.push([id])
    chunk.splice(countUpTo(chunk, id), 0, id)
    if (chunk.length > MAX_CHUNK) this.#chunks.splice(at + 1, 0, chunk.splice(MAX_CHUNK / 2))
  }

  /** Removes an id that is in the set. */
  delete(id: bigint): void {
    const at = this.#chunkOf(id)
    const chunk = this.#chunks[at]!
    chunk.splice(countUpTo(chunk, id) - 1, 1)
    if (chunk.length === 0) this.#chunks.splice(at, 1)
  }

  /** The ids above `id`. The set must not change during the iteration. */
  *after(id: bigint): Iterable<bigint> {
    for (let at = this.#chunkOf(id); at < this.#chunks.length; at++) {
      const chunk = this.#chunks[at]!
      yield* chunk.slice(countUpTo(chunk, id))
    }
  }

  /** The position of the last chunk that begins at or below `id`, or else 0. */
  #chunkOf(id: bigint): number {
    let low = 0
    for (let high = this.#chunks.length - 1; low < high;) {
      const middle = (low + high + 1) >> 1
      if (this.#chunks[middle]![0]! <= id) low = middle
      else high = middle - 1
    }
    return low
  }
}

function countUpTo(sorted: readonly bigint[], id: bigint): number {
  let low = 0
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >> 1
    if (sorted[middle]! <= id) low = middle + 1
    else high = middle
  }
  return low
}
