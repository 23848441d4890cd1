const CHUNK_BITS = 12
const INDEX_MASK = 2 ** CHUNK_BITS - 1

/** An array of numbers that grows without being copied, which for millions of them would block the event loop. */
export class ChunkedArray {
  readonly #Chunk: new (length: number) => Uint32Array | Float64Array
  readonly #chunks: (Uint32Array | Float64Array)[] = []

  constructor(Chunk: new (length: number) => Uint32Array | Float64Array) {
    this.#Chunk = Chunk
  }

  /** Returns 0 for an element that was never set. */
  get(index: number): number {
    return this.#chunks[index >>> CHUNK_BITS]?.[index & INDEX_MASK] ?? 0
  }

  set(index: number, value: number): void {
    const chunk = (this.#chunks[index >>> CHUNK_BITS] ??= new this.#Chunk(2 ** CHUNK_BITS))
    chunk[index & INDEX_MASK] = value
  }
}
