import { KV_TUNING } from '../limits.ts'
import type { KeyCells } from './key-cells.ts'

const MAX_SLAB_BYTES = 2 ** 20
/** A small cache still has this many slabs, so that it evicts only a little at a time. */
const MIN_SLABS = 8
/** Values larger than this fraction of a slab are not cached: sending one costs more than reading it. */
const MAX_VALUE_FRACTION = 1 / 16

/** Borrowed slabs are allocated this many at a time, because glibc returns a block of 32 MiB to the system. */
const EXTENT_SLABS = 32
/** The most slabs that one call of `maintain` gives back. Each takes up to a few milliseconds. */
const RETURNED_SLABS = 4

/** Time is counted in periods. A scan does not evict a value that was read in this period or the one before. */
const PERIOD_MS = 10_000
/** For each slab that has been unused for this many periods, a borrowed one is given back. */
const IDLE_PERIODS = 6

/**
 * The header before each value has two words. The first is its cell, or 0 if it was replaced. The second is its length,
 * a flag that is set if it was read since it was cached, and the low bits of the period of that read.
 */
const HEADER_BYTES = 8
const LENGTH_BITS = 17
const LENGTH_MASK = 2 ** LENGTH_BITS - 1
const PERIOD_MASK = 2 ** 12 - 1
const USED = 2 ** 29

/** Values are aligned to this many bytes. A slab has at most 2^17 units. */
const UNIT = 8
const SLAB_BITS = 17
const MAX_SLABS = 2 ** (32 - SLAB_BITS)

/** The cache's size, hits and misses. */
export interface CacheUsage {
  /** The memory that it uses. */
  readonly bytes: number
  /** Counted since startup. */
  readonly hits: number
  readonly misses: number
}

interface Slab {
  readonly index: number
  readonly memory: ArrayBuffer
  /** Its offset in `memory`. */
  readonly offset: number
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  /** The offset for the next value. */
  end: number
  /** The room that its current values take. */
  liveBytes: number
  /** The last period in which it was read or written, and the last in which a scan found it mostly hot. */
  usedIn: number
  hotIn: number
}

/**
 * Caches the current values of keys in a ring of slabs, which are filled one after another. When the ring is full,
 * the oldest slab is reused. Values in it that have been read in the meantime get a second chance and are kept, as in
 * the CLOCK algorithm.
 *
 * The ring may also borrow spare memory, for as long as its values are being read.
 */
export class ValueCache {
  readonly #cells: KeyCells
  readonly #slabBytes: number
  readonly #minLiveShare: number
  /** The number of slabs that it may always have, and that number with the spare memory. */
  readonly #ownSlabs: number
  #maxSlabs: number
  readonly #slabs: Slab[] = []
  #current = 0
  #period = 0
  #hits = 0
  #misses = 0

  /** @param bytes the maximum memory to use, apart from what `maintain` lends it */
  constructor(cells: KeyCells, bytes: number, minLiveShare = KV_TUNING.minLiveCacheShare) {
    this.#minLiveShare = minLiveShare
    this.#cells = cells
    this.#slabBytes = Math.floor(Math.min(MAX_SLAB_BYTES, bytes / MIN_SLABS) / UNIT) * UNIT
    this.#maxSlabs = this.#ownSlabs = Math.min(MAX_SLABS, this.#slabsIn(bytes))
  }

  get usage(): CacheUsage {
    const { length } = this.#slabs
    const borrowed = Math.max(0, length - this.#ownSlabs)
    // An extent is only freed with its last slab.
    const allocated = length - borrowed + Math.ceil(borrowed / EXTENT_SLABS) * EXTENT_SLABS
    return { bytes: allocated * this.#slabBytes, hits: this.#hits, misses: this.#misses }
  }

  /** True if a value can be added without evicting another. */
  get canGrow(): boolean {
    return this.#slabs.length < this.#maxSlabs
  }

  /** A key's value, or undefined if it is not cached. The result is a view, valid until the next `put` or `maintain`. */
  get(cell: number): Uint8Array | undefined {
    const address = this.#cells.cached(cell)
    if (address === 0) {
      this.#misses++
      return undefined
    }
    this.#hits++
    const slab = this.#slabs[address >>> SLAB_BITS]!
    const start = (address & (2 ** SLAB_BITS - 1)) * UNIT
    const length = slab.words[start / 4 - 1]! & LENGTH_MASK
    slab.words[start / 4 - 1] = length | USED | ((this.#period & PERIOD_MASK) << LENGTH_BITS)
    slab.usedIn = this.#period
    // Faster than `subarray`.
    return new Uint8Array(slab.memory, slab.offset + start, length)
  }

  /**
   * Copies a key's value into the cache. It must not be cached already.
   *
   * @param isScan true if it was read as part of a range. It is then left out rather than evict a hot value.
   */
  put(cell: number, value: Uint8Array, isScan = false): void {
    const size = sizeOf(value.length)
    if (size > this.#slabBytes * MAX_VALUE_FRACTION || value.length === 0) return
    let slab = this.#slabs[this.#current]
    if (slab === undefined || slab.end + size > this.#slabBytes) {
      slab = this.canGrow ? this.#growOrCompact() : this.#evict(size, isScan)
      this.#current = slab.index
      if (slab.end + size > this.#slabBytes) return
    }
    slab.words[slab.end / 4] = cell
    slab.words[slab.end / 4 + 1] = value.length
    slab.bytes.set(value, slab.end + HEADER_BYTES)
    slab.usedIn = this.#period
    this.#register(slab, cell, size)
  }

  /**
   * Call before a key's value is replaced or deleted. Its cell may be freed afterward, and must not be read then.
   * Returns whether the value was cached.
   */
  forget(cell: number): boolean {
    const address = this.#cells.cached(cell)
    if (address === 0) return false
    const slab = this.#slabs[address >>> SLAB_BITS]!
    const header = ((address & (2 ** SLAB_BITS - 1)) * UNIT) / 4 - 2
    slab.words[header] = 0
    slab.liveBytes -= sizeOf(slab.words[header + 1]! & LENGTH_MASK)
    return true
  }

  /**
   * Call about once per second. Gives back a little of the borrowed memory if it is needed or unused, and returns
   * true if there may be more to give back.
   *
   * @param spareBytes how much the cache may borrow from now on
   */
  maintain(nowMs: number, spareBytes: number): boolean {
    const slabs = this.#slabs
    this.#period = Math.floor(nowMs / PERIOD_MS)
    const extents = Math.floor(this.#slabsIn(spareBytes) / EXTENT_SLABS)
    this.#maxSlabs = Math.min(MAX_SLABS, this.#ownSlabs + extents * EXTENT_SLABS)
    for (let count = 0; count < RETURNED_SLABS && slabs.length > this.#ownSlabs; count++) {
      const coldest = slabs.reduce((a, b) => (a.usedIn < b.usedIn ? a : b))
      if (slabs.length <= this.#maxSlabs && this.#period - coldest.usedIn < IDLE_PERIODS) return false
      this.#remove(coldest)
    }
    return slabs.length > this.#ownSlabs
  }

  #slabsIn(bytes: number): number {
    return this.#slabBytes === 0 ? 0 : Math.floor(bytes / this.#slabBytes)
  }

  /** Makes the value at the end of a slab that of a cell. */
  #register(slab: Slab, cell: number, size: number): void {
    this.#cells.setCached(cell, slab.index * 2 ** SLAB_BITS + (slab.end + HEADER_BYTES) / UNIT)
    slab.end += size
    slab.liveBytes += size
  }

  /** Returns a slab with room, without evicting anything. Overwrites alone must not make the cache borrow. */
  #growOrCompact(): Slab {
    const slabs = this.#slabs
    if (slabs.length < this.#ownSlabs) return this.#add(new ArrayBuffer(this.#slabBytes), 0)
    const liveBytes = slabs.reduce((sum, slab) => sum + slab.liveBytes, 0)
    if (liveBytes < this.#minLiveShare * slabs.length * this.#slabBytes) {
      const emptiest = slabs.reduce((a, b) => (a.liveBytes < b.liveBytes ? a : b))
      this.#sift(emptiest, (header) => header)
      return emptiest
    }
    const offset = ((slabs.length - this.#ownSlabs) % EXTENT_SLABS) * this.#slabBytes
    return this.#add(
      offset === 0 ? new ArrayBuffer(EXTENT_SLABS * this.#slabBytes) : slabs.at(-1)!.memory,
      offset,
    )
  }

  #add(memory: ArrayBuffer, offset: number): Slab {
    const bytes = new Uint8Array(memory, offset, this.#slabBytes)
    const words = new Uint32Array(memory, offset, this.#slabBytes / 4)
    const index = this.#slabs.length
    this.#slabs.push({ index, memory, offset, bytes, words, end: 0, liveBytes: 0, usedIn: 0, hotIn: -1 })
    return this.#slabs[index]!
  }

  /** Evicts a slab's values, and shortens the ring by moving those of the last slab there. */
  #remove(slab: Slab): void {
    this.#sift(slab, () => 0)
    const last = this.#slabs.pop()!
    if (last !== slab) {
      slab.bytes.set(last.bytes)
      slab.end = last.end
      slab.usedIn = last.usedIn
      this.#sift(slab, (header) => header)
    }
    if (this.#current === last.index) this.#current = slab.index % this.#slabs.length
    // An idle node may not collect garbage for hours.
    if (last.offset === 0) last.memory.transfer(0)
  }

  /** Reuses the next slab. It has room for `size` bytes afterward, unless that is for a scan. */
  #evict(size: number, isScan: boolean): Slab {
    const slab = this.#slabs[(this.#current + 1) % this.#slabs.length]!
    const period = this.#period
    if (!isScan) {
      const maxKeptBytes = this.#slabBytes / 2 - size
      this.#sift(slab, (header, keptBytes) =>
        header >= USED && keptBytes <= maxKeptBytes ? header & LENGTH_MASK : 0,
      )
    } else if (slab.hotIn !== period) {
      const ageOf = (header: number): number => (period - (header >>> LENGTH_BITS)) & PERIOD_MASK
      this.#sift(slab, (header) => (header >= USED && ageOf(header) <= 1 ? header : 0))
      if (slab.end > this.#slabBytes / 2) slab.hotIn = period
    }
    return slab
  }

  /**
   * Moves some of a slab's values to its start, and evicts the others.
   *
   * @param keep gets the second word of a value's header, and the size of the kept values if it becomes one of them.
   *   Returns the new word, or 0 to evict the value.
   */
  #sift(slab: Slab, keep: (header: number, keptBytes: number) => number): void {
    const { words, bytes, end } = slab
    slab.end = slab.liveBytes = 0
    for (let at = 0, size: number; at < end; at += size) {
      const cell = words[at / 4]!
      size = sizeOf(words[at / 4 + 1]! & LENGTH_MASK)
      if (cell === 0) continue
      const header = keep(words[at / 4 + 1]!, slab.end + size)
      if (header === 0) this.#cells.setCached(cell, 0)
      else {
        if (slab.end < at) bytes.copyWithin(slab.end, at, at + size)
        words[slab.end / 4 + 1] = header
        this.#register(slab, cell, size)
      }
    }
  }
}

/** The room that a value of this length takes in a slab. */
function sizeOf(length: number): number {
  return HEADER_BYTES + Math.ceil(length / UNIT) * UNIT
}
