import { partitionPoint } from '../common/binary-search.ts'

/** A chunk is split once it exceeds this size, which bounds the cost of an insertion. */
const MAX_CHUNK_SIZE = 512

/** A sorted set of ids, so that a listing can resume after any id, on any node. */
export class SortedIds {
  /** No chunk is empty. */
  readonly #chunks: bigint[][] = []

  /** Adds an id that is not in the set. */
  add(id: bigint): void {
    const at = this.#chunkOf(id)
    const chunk = this.#chunks[at]
    if (chunk === undefined) return void this.#chunks.push([id])
    chunk.splice(countUpTo(chunk, id), 0, id)
    if (chunk.length > MAX_CHUNK_SIZE) this.#chunks.splice(at + 1, 0, chunk.splice(MAX_CHUNK_SIZE / 2))
  }

  /** Removes an id that is in the set. */
  delete(id: bigint): void {
    const at = this.#chunkOf(id)
    const chunk = this.#chunks[at]!
    chunk.splice(countUpTo(chunk, id) - 1, 1)
    if (chunk.length === 0) this.#chunks.splice(at, 1)
  }

  has(id: bigint): boolean {
    const chunk = this.#chunks[this.#chunkOf(id)]
    return chunk !== undefined && chunk[countUpTo(chunk, id) - 1] === id
  }

  /** The ids above `id`. The set must not change during the iteration. */
  *after(id: bigint): Iterable<bigint> {
    for (let at = this.#chunkOf(id); at < this.#chunks.length; at++) {
      const chunk = this.#chunks[at]!
      yield* chunk.slice(countUpTo(chunk, id))
    }
  }

  /** The position of the last chunk that starts at or below `id`, or 0 if there is none. */
  #chunkOf(id: bigint): number {
    return Math.max(0, partitionPoint(this.#chunks.length, (i) => this.#chunks[i]![0]! <= id) - 1)
  }
}

function countUpTo(sorted: readonly bigint[], id: bigint): number {
  return partitionPoint(sorted.length, (i) => sorted[i]! <= id)
}
