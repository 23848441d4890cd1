import type { KeyCells } from './key-cells.ts'

const MAX_SLAB_BYTES = 2 ** 20
/** A small cache still has this many slabs, so that it evicts only a little at a time. */
const MIN_SLABS = 8
/** Values larger than this fraction of a slab are not cached: sending one costs more than reading it. */
const MAX_VALUE_FRACTION = 1 / 16

/**
 * The header before each value: its cell and its length, with a flag that is set if the value was read since it was
 * cached.
 */
const HEADER_BYTES = 8
const USED = 0x8000_0000

/** Values are aligned to this many bytes. A slab has at most 2^17 units. */
const UNIT = 8
const SLAB_BITS = 17

/** The cache's size, hits and misses. */
export interface CacheUsage {
  /** The memory that it uses. */
  readonly bytes: number
  /** Counted since startup. */
  readonly hits: number
  readonly misses: number
}

interface Slab {
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  /** The offset for the next value. */
  end: number
}

/**
 * Caches the current values of keys in a ring of slabs, which are filled one after another. When the ring is full,
 * the oldest slab is reused. Values in it that have been read in the meantime get a second chance and are kept, as in
 * the CLOCK algorithm.
 */
export class ValueCache {
  readonly #cells: KeyCells
  readonly #slabBytes: number
  readonly #maxSlabs: number
  readonly #slabs: Slab[] = []
  #current = 0
  #hits = 0
  #misses = 0

  /** @param bytes the maximum memory to use */
  constructor(cells: KeyCells, bytes: number) {
    this.#cells = cells
    this.#slabBytes = Math.floor(Math.min(MAX_SLAB_BYTES, bytes / MIN_SLABS) / UNIT) * UNIT
    this.#maxSlabs =
      this.#slabBytes === 0 ? 0 : Math.min(2 ** (32 - SLAB_BITS), Math.floor(bytes / this.#slabBytes))
  }

  get usage(): CacheUsage {
    return { bytes: this.#slabs.length * this.#slabBytes, hits: this.#hits, misses: this.#misses }
  }

  /** A key's value, or undefined if it is not cached. The result is a view that is valid until the next `put`. */
  get(cell: number): Uint8Array | undefined {
    const address = this.#cells.cached(cell)
    if (address === 0) {
      this.#misses++
      return undefined
    }
    this.#hits++
    const { bytes, words } = this.#slabs[address >>> SLAB_BITS]!
    const start = (address & (2 ** SLAB_BITS - 1)) * UNIT
    words[start / 4 - 1]! |= USED
    // Faster than `subarray`.
    return new Uint8Array(bytes.buffer, start, this.#cells.valueLength(cell))
  }

  /** Copies a key's value into the cache. It must not be cached already. */
  put(cell: number, value: Uint8Array): void {
    const size = HEADER_BYTES + Math.ceil(value.length / UNIT) * UNIT
    if (size > this.#slabBytes * MAX_VALUE_FRACTION || value.length === 0) return
    let slab = this.#slabs[this.#current]
    if (slab === undefined || slab.end + size > slab.bytes.length) slab = this.#nextSlab(size)
    const start = slab.end + HEADER_BYTES
    slab.words[start / 4 - 2] = cell
    slab.words[start / 4 - 1] = value.length
    slab.bytes.set(value, start)
    slab.end += size
    this.#cells.setCached(cell, this.#address(start))
  }

  /**
   * Call before a key's value is replaced or deleted. Its cell may be freed afterward, and must not be read then.
   * Returns whether the value was cached.
   */
  forget(cell: number): boolean {
    const address = this.#cells.cached(cell)
    if (address === 0) return false
    this.#slabs[address >>> SLAB_BITS]!.words[((address & (2 ** SLAB_BITS - 1)) * UNIT) / 4 - 2] = 0
    return true
  }

  #address(start: number): number {
    return this.#current * 2 ** SLAB_BITS + start / UNIT
  }

  /** Returns a slab with room for `size` bytes. */
  #nextSlab(size: number): Slab {
    if (this.#slabs.length < this.#maxSlabs) {
      const memory = new ArrayBuffer(this.#slabBytes)
      const slab = { bytes: new Uint8Array(memory), words: new Uint32Array(memory), end: 0 }
      this.#current = this.#slabs.length
      this.#slabs.push(slab)
      return slab
    }
    this.#current = (this.#current + 1) % this.#slabs.length
    const slab = this.#slabs[this.#current]!
    this.#evict(slab, slab.bytes.length / 2 - size)
    return slab
  }

  /**
   * Evicts all values from a slab, except for up to `maxKeptBytes` of those that were read, which move to its start.
   */
  #evict(slab: Slab, maxKeptBytes: number): void {
    const { words, bytes, end } = slab
    slab.end = 0
    for (let at = 0; at < end;) {
      const cell = words[at / 4]!
      const lengthAndFlag = words[at / 4 + 1]!
      const size = HEADER_BYTES + Math.ceil((lengthAndFlag & ~USED) / UNIT) * UNIT
      if (cell !== 0) {
        if (lengthAndFlag >= USED && slab.end + size <= maxKeptBytes) {
          bytes.copyWithin(slab.end, at, at + size)
          words[slab.end / 4 + 1]! &= ~USED
          this.#cells.setCached(cell, this.#address(slab.end + HEADER_BYTES))
          slab.end += size
        } else this.#cells.setCached(cell, 0)
      }
      at += size
    }
  }
}
