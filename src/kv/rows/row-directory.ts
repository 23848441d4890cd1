import { partitionPoint } from '../../common/binary-search.ts'

/**
 * The maximum number of changes in a row: a position takes 4 bits of a location, and each change has one bit in a
 * 16-bit mask.
 */
export const MAX_ROW_CHANGES = 16

/**
 * The revision of a row that is about to be deleted. It is later than any other, so the row is ignored from then on.
 */
const RETIRED = Infinity

/** The approximate size of a row apart from its changes, in bytes: its key, its checksum, and LevelDB's overhead. */
export const ROW_BYTES = 28

/** Sizes are summed in buckets of this many consecutive row numbers. */
export const BUCKET_ROWS = 32

/** Sizes from this value up are stored in KiB, so that even the largest change fits. */
const KIB_THRESHOLD = 2 ** 15

/** The space used by all rows, in bytes. */
export interface RowSpace {
  /** The current values of all keys. */
  readonly liveBytes: number
  /** Older changes that are needed for historical reads. */
  readonly historyBytes: number
  /** Everything in the rows, including what is no longer needed. */
  readonly rowBytes: number
}

/** The directory grows by chunks, because copying the arrays of millions of rows would block the event loop. */
const CHUNK_BITS = 12
export const CHUNK_SLOTS = 2 ** CHUNK_BITS
const SLOT_MASK = CHUNK_SLOTS - 1
const LOCATION_BITS = CHUNK_BITS + 4
const LOCATION_MASK = 2 ** LOCATION_BITS - 1

/** `LiveRows` indexes this many chunks per step, which takes a few milliseconds. */
const CHUNKS_PER_STEP = 8

/** The fields of consecutive slots. */
class Chunk {
  numbers = new Float64Array(CHUNK_SLOTS)
  /** True if a snapshot uses `numbers`, which must then be copied before it changes. */
  sharesNumbers = false
  /** The newest revision in each row, or 0 if the slot is free. */
  readonly revisions = new Float64Array(CHUNK_SLOTS)
  readonly changeCounts = new Uint8Array(CHUNK_SLOTS)
  readonly needed = new Uint16Array(CHUNK_SLOTS)
  readonly live = new Uint16Array(CHUNK_SLOTS)
  readonly tombstones = new Uint16Array(CHUNK_SLOTS)
  readonly deletions = new Uint16Array(CHUNK_SLOTS)
  /** One for each location; see `KIB_THRESHOLD`. */
  readonly sizes = new Uint16Array(CHUNK_SLOTS * MAX_ROW_CHANGES)
}

/**
 * Tracks all rows that are on disk or about to be written. For each change in a row, it records whether the change is
 * still needed, and whether it was live (its key's current change) at the last checkpoint.
 *
 * A row is identified in two ways. Its number, which is its key in the store, only grows. Its slot in this directory
 * is reused once the row is deleted, so it fits in 28 bits. A change's location packs its row's slot and its position
 * in the row into 32 bits. 0 means no location.
 */
export class RowDirectory {
  readonly #chunks = [new Chunk()]
  readonly #bucketSizes = new BucketSizes()
  readonly #free: number[] = []
  #end = 1
  #tombstoneCount = 0
  #neededBytes = 0
  #liveBytes = 0

  /** One more than the highest slot in use. */
  get end(): number {
    return this.#end
  }

  /** The number of rows. */
  get size(): number {
    return this.#end - 1 - this.#free.length
  }

  /** The number of tombstones; see `markTombstone`. */
  get tombstoneCount(): number {
    return this.#tombstoneCount
  }

  /** The space used by the rows. */
  get space(): RowSpace {
    const liveBytes = this.#liveBytes
    return { liveBytes, historyBytes: this.#neededBytes - liveBytes, rowBytes: this.#bucketSizes.bytes }
  }

  /** The space currently used by any range of row numbers. */
  ranges(): RowRanges {
    return this.#bucketSizes.ranges()
  }

  /** Registers a new, empty row, and returns its slot. */
  add(number: number): number {
    const slot = this.#free.pop() ?? this.#end++
    const chunk = (this.#chunks[slot >>> CHUNK_BITS] ??= new Chunk())
    const at = slot & SLOT_MASK
    if (chunk.sharesNumbers) {
      chunk.numbers = chunk.numbers.slice()
      chunk.sharesNumbers = false
    }
    chunk.numbers[at] = number
    chunk.revisions[at] = chunk.changeCounts[at] = 0
    chunk.needed[at] = chunk.live[at] = chunk.tombstones[at] = chunk.deletions[at] = 0
    this.#bucketSizes.add(number, ROW_BYTES)
    return slot
  }

  /** Registers a row's next change with its size in bytes, and returns its location. */
  addChange(slot: number, revision: number, bytes: number, isDeletion = false): number {
    const chunk = this.#chunks[slot >>> CHUNK_BITS]!
    const at = slot & SLOT_MASK
    if (revision > chunk.revisions[at]!) chunk.revisions[at] = revision
    const position = chunk.changeCounts[at]!++
    if (isDeletion) chunk.deletions[at]! |= 1 << position
    const location = slot * MAX_ROW_CHANGES + position
    chunk.sizes[location & LOCATION_MASK] =
      bytes < KIB_THRESHOLD ? bytes : KIB_THRESHOLD + Math.min(bytes >>> 10, KIB_THRESHOLD - 1)
    this.#bucketSizes.add(chunk.numbers[at]!, this.sizeOf(location))
    return location
  }

  /** True if the change at a location deleted its key. */
  isDeletion(location: number): boolean {
    const { deletions } = this.#chunks[location >>> LOCATION_BITS]!
    return (deletions[(location >>> 4) & SLOT_MASK]! & (1 << (location & 15))) !== 0
  }

  /** The stored size of the change at a location, in bytes. Large sizes are rounded down to KiB. */
  sizeOf(location: number): number {
    const size = this.#chunks[location >>> LOCATION_BITS]!.sizes[location & LOCATION_MASK]!
    return size < KIB_THRESHOLD ? size : (size - KIB_THRESHOLD) << 10
  }

  /** The number under which a row is stored. */
  number(slot: number): number {
    return this.#chunks[slot >>> CHUNK_BITS]!.numbers[slot & SLOT_MASK]!
  }

  /** Marks a change as needed. */
  need(location: number): void {
    if (this.isNeeded(location)) return
    this.#neededBytes += this.sizeOf(location)
    if (this.isLive(location)) this.#liveBytes += this.sizeOf(location)
    this.#chunks[location >>> LOCATION_BITS]!.needed[(location >>> 4) & SLOT_MASK]! |= 1 << (location & 15)
  }

  /** Marks a change as no longer needed. */
  release(location: number): void {
    if (!this.isNeeded(location)) return
    this.#neededBytes -= this.sizeOf(location)
    if (this.isLive(location)) this.#liveBytes -= this.sizeOf(location)
    this.#chunks[location >>> LOCATION_BITS]!.needed[(location >>> 4) & SLOT_MASK]! &= ~(1 << (location & 15))
  }

  isNeeded(location: number): boolean {
    const { needed } = this.#chunks[location >>> LOCATION_BITS]!
    return (needed[(location >>> 4) & SLOT_MASK]! & (1 << (location & 15))) !== 0
  }

  /** Records whether a change was its key's current one at the last checkpoint, or will be at the next. */
  setLive(location: number, live: boolean): void {
    if (live === this.isLive(location)) return
    if (this.isNeeded(location)) this.#liveBytes += live ? this.sizeOf(location) : -this.sizeOf(location)
    this.#chunks[location >>> LOCATION_BITS]!.live[(location >>> 4) & SLOT_MASK]! ^= 1 << (location & 15)
  }

  isLive(location: number): boolean {
    const { live } = this.#chunks[location >>> LOCATION_BITS]!
    return (live[(location >>> 4) & SLOT_MASK]! & (1 << (location & 15))) !== 0
  }

  /**
   * Marks a deletion as a tombstone: its key has left the index, but rows may still hold older changes of it. Without
   * the deletion, the next startup would mistake those for current.
   */
  markTombstone(location: number): void {
    this.#chunks[location >>> LOCATION_BITS]!.tombstones[(location >>> 4) & SLOT_MASK]! |=
      1 << (location & 15)
    this.#tombstoneCount++
  }

  isTombstone(location: number): boolean {
    const { tombstones } = this.#chunks[location >>> LOCATION_BITS]!
    return (tombstones[(location >>> 4) & SLOT_MASK]! & (1 << (location & 15))) !== 0
  }

  /** True if all of a row's changes are at or before a revision. False for a free slot or a retired row. */
  isUpTo(slot: number, revision: number): boolean {
    const newest = this.#chunks[slot >>> CHUNK_BITS]!.revisions[slot & SLOT_MASK]!
    return newest > 0 && newest <= revision
  }

  /** The number of needed changes in a row. */
  neededIn(slot: number): number {
    return countBits(this.#chunks[slot >>> CHUNK_BITS]!.needed[slot & SLOT_MASK]!)
  }

  /** The fraction of all change bytes that is needed, from 0 to 1. */
  neededFraction(): number {
    return this.#neededBytes / Math.max(1, this.#bucketSizes.bytes - this.size * ROW_BYTES)
  }

  /** The same fraction for one row. */
  neededFractionOf(slot: number): number {
    let needed = 0
    let all = 0
    for (
      let location = slot * MAX_ROW_CHANGES, end = location + this.changesIn(slot);
      location < end;
      location++
    ) {
      all += this.sizeOf(location)
      if (this.isNeeded(location)) needed += this.sizeOf(location)
    }
    return needed / all
  }

  /** The number of changes in a row. */
  changesIn(slot: number): number {
    return this.#chunks[slot >>> CHUNK_BITS]!.changeCounts[slot & SLOT_MASK]!
  }

  /** Releases a row's tombstones. */
  dropTombstones(slot: number): void {
    const tombstones = this.#chunks[slot >>> CHUNK_BITS]!.tombstones[slot & SLOT_MASK]!
    if (tombstones === 0) return
    this.#tombstoneCount -= countBits(tombstones)
    this.#releaseAll(slot, tombstones)
    this.#chunks[slot >>> CHUNK_BITS]!.tombstones[slot & SLOT_MASK] = 0
  }

  /** Marks everything in a row as no longer needed. The row stays until `remove`, because it is still in the store. */
  retire(slot: number): void {
    this.dropTombstones(slot)
    this.#releaseAll(slot, this.#chunks[slot >>> CHUNK_BITS]!.needed[slot & SLOT_MASK]!)
    this.#chunks[slot >>> CHUNK_BITS]!.revisions[slot & SLOT_MASK] = RETIRED
  }

  /** Releases the changes in a row whose bits are set. */
  #releaseAll(slot: number, bits: number): void {
    for (let i = 0; bits >>> i > 0; i++) if (bits & (1 << i)) this.release(slot * MAX_ROW_CHANGES + i)
  }

  /** Frees the slot of a row that has been deleted from the store. */
  remove(slot: number): void {
    const chunk = this.#chunks[slot >>> CHUNK_BITS]!
    chunk.revisions[slot & SLOT_MASK] = chunk.live[slot & SLOT_MASK] = 0
    let bytes = ROW_BYTES
    for (let i = 0; i < this.changesIn(slot); i++) bytes += this.sizeOf(slot * MAX_ROW_CHANGES + i)
    this.#bucketSizes.add(this.number(slot), -bytes)
    this.#free.push(slot)
  }

  /** The live changes in all rows as of the last checkpoint. */
  liveRows(): LiveRows {
    const chunks = this.#chunks.map((chunk, i) => {
      chunk.sharesNumbers = true
      return { numbers: chunk.numbers, live: chunk.live.slice(0, this.#end - i * CHUNK_SLOTS) }
    })
    return new LiveRows(chunks, this.#bucketSizes.bucketCount)
  }
}

/** The total sizes of rows that are adjacent in the store. */
export class BucketSizes {
  /** Keyed by bucket number. Those only grow, so insertion order is sorted order. */
  readonly #buckets = new Map<number, Bucket>()
  /** Consecutive changes are mostly in the same bucket. */
  #last: Bucket | undefined
  #bytes = 0

  /** The size of all rows. */
  get bytes(): number {
    return this.#bytes
  }

  /** The number of buckets that have rows. */
  get bucketCount(): number {
    return this.#buckets.size
  }

  /** Adds to the size of a row. `bytes` may be negative. */
  add(number: number, bytes: number): void {
    const bucket = Math.floor(number / BUCKET_ROWS)
    let last = this.#last?.number === bucket ? this.#last : this.#buckets.get(bucket)
    if (last === undefined) this.#buckets.set(bucket, (last = { number: bucket, bytes: 0 }))
    last.bytes += bytes
    if (last.bytes === 0) this.#buckets.delete(bucket)
    this.#last = last.bytes === 0 ? undefined : last
    this.#bytes += bytes
  }

  /** The space currently used by any range of row numbers. */
  ranges(): RowRanges {
    const numbers = new Float64Array(this.#buckets.size)
    const sums = new Float64Array(this.#buckets.size + 1)
    let count = 0
    // An iterator would allocate a pair for each bucket.
    this.#buckets.forEach(({ bytes }, bucket) => {
      numbers[count] = bucket
      sums[count + 1] = sums[count]! + bytes
      count++
    })
    return new RowRanges(numbers, sums)
  }
}

interface Bucket {
  readonly number: number
  bytes: number
}

/** A snapshot of the bytes used by any range of row numbers. Exact for multiples of 32. */
export class RowRanges {
  readonly #buckets: Float64Array
  /** For each bucket, the total bytes of all buckets before it. */
  readonly #sums: Float64Array

  constructor(buckets: Float64Array, sums: Float64Array) {
    this.#buckets = buckets
    this.#sums = sums
  }

  /** A number above that of the last row. */
  get end(): number {
    return ((this.#buckets.at(-1) ?? -1) + 1) * BUCKET_ROWS
  }

  /** The bytes used by the rows with numbers in [`from`, `to`). */
  between(from: number, to: number): number {
    return this.#sums[this.#before(to)]! - this.#sums[this.#before(from)]!
  }

  /** The number of the first bucket with rows, from this bucket on. */
  bucketFrom(bucket: number): number | undefined {
    return this.#buckets[this.#before(bucket * BUCKET_ROWS)]
  }

  /** A row number that splits a range in half, or undefined if the range is too short. */
  middle(from: number, to: number): number | undefined {
    const middle = Math.floor((from + to) / 2 / BUCKET_ROWS) * BUCKET_ROWS
    return middle > from ? middle : undefined
  }

  /** The number of buckets before a row. */
  #before(number: number): number {
    return partitionPoint(this.#buckets.length, (i) => this.#buckets[i]! * BUCKET_ROWS < number)
  }
}

interface LiveChunk {
  readonly numbers: Float64Array
  readonly live: Uint16Array
}

/** A snapshot of which changes in each row are their keys' current ones. */
export class LiveRows {
  /** For each bucket of row numbers, where its masks start. */
  readonly #offsets = new Map<number, number>()
  readonly #masks: Uint16Array
  readonly #unindexed: LiveChunk[]

  constructor(chunks: LiveChunk[], bucketCount: number) {
    this.#unindexed = chunks
    this.#masks = new Uint16Array(bucketCount * BUCKET_ROWS)
  }

  /** Indexes some more rows by number, and returns whether all are. Otherwise `of` indexes the rest in one go. */
  prepare(): boolean {
    const offsets = this.#offsets
    for (const { numbers, live } of this.#unindexed.splice(0, CHUNKS_PER_STEP)) {
      for (let at = 0, bucket = -1, offset = 0; at < live.length; at++) {
        if (live[at] === 0) continue
        const number = numbers[at]!
        if (Math.floor(number / BUCKET_ROWS) !== bucket) {
          bucket = Math.floor(number / BUCKET_ROWS)
          if (!offsets.has(bucket)) offsets.set(bucket, offsets.size * BUCKET_ROWS)
          offset = offsets.get(bucket)!
        }
        this.#masks[offset + (number - bucket * BUCKET_ROWS)] = live[at]!
      }
    }
    return this.#unindexed.length === 0
  }

  /** A mask with one bit per change in a row, starting at the lowest bit. 0 for an unknown row. */
  of(number: number): number {
    while (this.#unindexed.length > 0) this.prepare()
    const offset = this.#offsets.get(Math.floor(number / BUCKET_ROWS))
    return offset === undefined ? 0 : this.#masks[offset + (number % BUCKET_ROWS)]!
  }
}

/** Counts the set bits in a 16-bit number. */
export function countBits(bits: number): number {
  let count = bits - ((bits >>> 1) & 0x5555)
  count = (count & 0x3333) + ((count >>> 2) & 0x3333)
  count = (count + (count >>> 4)) & 0x0f0f
  return (count + (count >>> 8)) & 0x1f
}
