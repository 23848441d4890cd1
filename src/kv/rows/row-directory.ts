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

/**
 * Tracks all rows that are on disk or about to be written. For each change in a row, it records whether the change is
 * still needed, and whether it was live (its key's current change) at the last checkpoint.
 *
 * A row is identified in two ways. Its number, which is its key in the store, only grows. Its slot in this directory
 * is reused once the row is deleted, so it fits in 28 bits. A change's location packs its row's slot and its position
 * in the row into 32 bits. 0 means no location.
 */
export class RowDirectory {
  #numbers = new Float64Array(64)
  /** The newest revision in each row, or 0 if the slot is free. */
  #revisions = new Float64Array(64)
  #changeCounts = new Uint8Array(64)
  #needed = new Uint16Array(64)
  #live = new Uint16Array(64)
  #tombstones = new Uint16Array(64)
  #deletions = new Uint16Array(64)
  readonly #changeSizes = new RowSizes()
  readonly #free: number[] = []
  #end = 1
  #tombstoneCount = 0
  #neededBytes = 0
  #liveBytes = 0

  constructor() {
    this.#changeSizes.grow(this.#numbers.length * MAX_ROW_CHANGES)
  }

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
    return { liveBytes, historyBytes: this.#neededBytes - liveBytes, rowBytes: this.#changeSizes.bytes }
  }

  /** The space currently used by any range of row numbers. */
  ranges(): RowRanges {
    return this.#changeSizes.ranges()
  }

  /** Registers a new, empty row, and returns its slot. */
  add(number: number): number {
    const slot = this.#free.pop() ?? this.#end++
    if (slot === this.#numbers.length) this.#grow()
    this.#numbers[slot] = number
    this.#revisions[slot] = 0
    this.#changeCounts[slot] = 0
    this.#needed[slot] = this.#live[slot] = this.#tombstones[slot] = this.#deletions[slot] = 0
    this.#changeSizes.add(number)
    return slot
  }

  #grow(): void {
    const length = 2 * this.#numbers.length
    const copy = <T extends { set(from: T): void }>(to: T, from: T): T => {
      to.set(from)
      return to
    }
    this.#numbers = copy(new Float64Array(length), this.#numbers)
    this.#revisions = copy(new Float64Array(length), this.#revisions)
    this.#changeCounts = copy(new Uint8Array(length), this.#changeCounts)
    this.#needed = copy(new Uint16Array(length), this.#needed)
    this.#live = copy(new Uint16Array(length), this.#live)
    this.#tombstones = copy(new Uint16Array(length), this.#tombstones)
    this.#deletions = copy(new Uint16Array(length), this.#deletions)
    this.#changeSizes.grow(length * MAX_ROW_CHANGES)
  }

  /** Registers a row's next change with its size in bytes, and returns its location. */
  addChange(slot: number, revision: number, bytes: number, isDeletion = false): number {
    if (revision > this.#revisions[slot]!) this.#revisions[slot] = revision
    const position = this.#changeCounts[slot]!++
    if (isDeletion) this.#deletions[slot]! |= 1 << position
    const location = slot * MAX_ROW_CHANGES + position
    this.#changeSizes.addChange(this.#numbers[slot]!, location, bytes)
    return location
  }

  /** True if the change at a location deleted its key. */
  isDeletion(location: number): boolean {
    return (this.#deletions[location >>> 4]! & (1 << (location & 15))) !== 0
  }

  /** The stored size of the change at a location, in bytes. Large sizes are rounded down to KiB. */
  sizeOf(location: number): number {
    return this.#changeSizes.of(location)
  }

  /** The number under which a row is stored. */
  number(slot: number): number {
    return this.#numbers[slot]!
  }

  /** Marks a change as needed. */
  need(location: number): void {
    if (this.isNeeded(location)) return
    this.#neededBytes += this.#changeSizes.of(location)
    if (this.isLive(location)) this.#liveBytes += this.#changeSizes.of(location)
    this.#needed[location >>> 4]! |= 1 << (location & 15)
  }

  /** Marks a change as no longer needed. */
  release(location: number): void {
    if (!this.isNeeded(location)) return
    this.#neededBytes -= this.#changeSizes.of(location)
    if (this.isLive(location)) this.#liveBytes -= this.#changeSizes.of(location)
    this.#needed[location >>> 4]! &= ~(1 << (location & 15))
  }

  isNeeded(location: number): boolean {
    return (this.#needed[location >>> 4]! & (1 << (location & 15))) !== 0
  }

  /** Records whether a change was its key's current one at the last checkpoint, or will be at the next. */
  setLive(location: number, live: boolean): void {
    if (live === this.isLive(location)) return
    if (this.isNeeded(location))
      this.#liveBytes += live ? this.#changeSizes.of(location) : -this.#changeSizes.of(location)
    const bit = 1 << (location & 15)
    if (live) this.#live[location >>> 4]! |= bit
    else this.#live[location >>> 4]! &= ~bit
  }

  isLive(location: number): boolean {
    return (this.#live[location >>> 4]! & (1 << (location & 15))) !== 0
  }

  /**
   * Marks a deletion as a tombstone: its key has left the index, but rows may still hold older changes of it. Without
   * the deletion, the next startup would mistake those for current.
   */
  markTombstone(location: number): void {
    this.#tombstones[location >>> 4]! |= 1 << (location & 15)
    this.#tombstoneCount++
  }

  isTombstone(location: number): boolean {
    return (this.#tombstones[location >>> 4]! & (1 << (location & 15))) !== 0
  }

  /** True if all of a row's changes are at or before a revision. False for a free slot or a retired row. */
  isUpTo(slot: number, revision: number): boolean {
    const newest = this.#revisions[slot]!
    return newest > 0 && newest <= revision
  }

  /** The number of needed changes in a row. */
  neededIn(slot: number): number {
    return countBits(this.#needed[slot]!)
  }

  /** The fraction of all change bytes that is needed, from 0 to 1. */
  neededFraction(): number {
    return this.#neededBytes / Math.max(1, this.#changeSizes.bytes - this.size * ROW_BYTES)
  }

  /** The same fraction for one row. */
  neededFractionOf(slot: number): number {
    let needed = 0
    let all = 0
    for (
      let location = slot * MAX_ROW_CHANGES, end = location + this.#changeCounts[slot]!;
      location < end;
      location++
    ) {
      all += this.#changeSizes.of(location)
      if (this.isNeeded(location)) needed += this.#changeSizes.of(location)
    }
    return needed / all
  }

  /** The number of changes in a row. */
  changesIn(slot: number): number {
    return this.#changeCounts[slot]!
  }

  /** Releases a row's tombstones. */
  dropTombstones(slot: number): void {
    const tombstones = this.#tombstones[slot]!
    if (tombstones === 0) return
    this.#tombstoneCount -= countBits(tombstones)
    this.#releaseAll(slot, tombstones)
    this.#tombstones[slot] = 0
  }

  /**
   * Marks everything in a row as no longer needed. The row stays until `remove`, because it is still in the store.
   */
  retire(slot: number): void {
    this.dropTombstones(slot)
    this.#releaseAll(slot, this.#needed[slot]!)
    this.#revisions[slot] = RETIRED
  }

  /** Releases the changes in a row whose bits are set. */
  #releaseAll(slot: number, bits: number): void {
    for (let i = 0; bits >>> i > 0; i++) if (bits & (1 << i)) this.release(slot * MAX_ROW_CHANGES + i)
  }

  /** Frees the slot of a row that has been deleted from the store. */
  remove(slot: number): void {
    this.#revisions[slot] = 0
    const first = slot * MAX_ROW_CHANGES
    this.#changeSizes.remove(this.#numbers[slot]!, first, first + this.#changeCounts[slot]!)
    this.#free.push(slot)
  }

  /** The live changes in all rows as of the last checkpoint. */
  liveRows(): LiveRows {
    // This takes a single event loop turn, which is too short to sort millions of rows.
    const masks = new Uint16Array(this.#changeSizes.bucketCount * BUCKET_ROWS)
    const offsets = new Map<number, number>()
    let [bucket, offset] = [-1, 0]
    for (let slot = 1; slot < this.#end; slot++) {
      if (this.#revisions[slot] === 0) continue
      const number = this.#numbers[slot]!
      if (Math.floor(number / BUCKET_ROWS) !== bucket) {
        bucket = Math.floor(number / BUCKET_ROWS)
        if (!offsets.has(bucket)) offsets.set(bucket, offsets.size * BUCKET_ROWS)
        offset = offsets.get(bucket)!
      }
      masks[offset + (number - bucket * BUCKET_ROWS)] = this.#live[slot]!
    }
    return new LiveRows(offsets, masks)
  }
}

/** The sizes of all changes, at 2 bytes each, and their totals for rows that are adjacent in the store. */
export class RowSizes {
  #sizes = new Uint16Array(0)
  /** Keyed by bucket number. Those only grow, so insertion order is sorted order. */
  readonly #buckets = new Map<number, number>()
  #bytes = 0

  /** The size of all rows. */
  get bytes(): number {
    return this.#bytes
  }

  /** The number of buckets that have rows. */
  get bucketCount(): number {
    return this.#buckets.size
  }

  /** Makes room for this many locations. */
  grow(capacity: number): void {
    const sizes = new Uint16Array(capacity)
    sizes.set(this.#sizes)
    this.#sizes = sizes
  }

  /** Registers an empty row. */
  add(number: number): void {
    this.#addBytes(number, ROW_BYTES)
  }

  /** Registers a change in a row. */
  addChange(number: number, location: number, bytes: number): void {
    this.#sizes[location] =
      bytes < KIB_THRESHOLD ? bytes : KIB_THRESHOLD + Math.min(bytes >>> 10, KIB_THRESHOLD - 1)
    this.#addBytes(number, this.of(location))
  }

  /** The size of a change: exact up to 32 KiB, and rounded down to a KiB beyond that. */
  of(location: number): number {
    const size = this.#sizes[location]!
    return size < KIB_THRESHOLD ? size : (size - KIB_THRESHOLD) << 10
  }

  /** Removes a row whose changes have the locations in [`from`, `to`). */
  remove(number: number, from: number, to: number): void {
    let bytes = ROW_BYTES
    for (let location = from; location < to; location++) bytes += this.of(location)
    this.#addBytes(number, -bytes)
  }

  #addBytes(number: number, bytes: number): void {
    const bucket = Math.floor(number / BUCKET_ROWS)
    const sum = (this.#buckets.get(bucket) ?? 0) + bytes
    if (sum === 0) this.#buckets.delete(bucket)
    else this.#buckets.set(bucket, sum)
    this.#bytes += bytes
  }

  /** The space currently used by any range of row numbers. */
  ranges(): RowRanges {
    const numbers = new Float64Array(this.#buckets.size)
    const sums = new Float64Array(this.#buckets.size + 1)
    let count = 0
    // An iterator would allocate a pair for each bucket.
    this.#buckets.forEach((bytes, bucket) => {
      numbers[count] = bucket
      sums[count + 1] = sums[count]! + bytes
      count++
    })
    return new RowRanges(numbers, sums)
  }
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
    let low = 0
    let high = this.#buckets.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#buckets[middle]! * BUCKET_ROWS < number) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** A snapshot of which changes in each row are their keys' current ones. */
export class LiveRows {
  /** For each bucket of row numbers, where its masks start. */
  readonly #offsets: ReadonlyMap<number, number>
  readonly #masks: Uint16Array

  constructor(offsets: ReadonlyMap<number, number>, masks: Uint16Array) {
    this.#offsets = offsets
    this.#masks = masks
  }

  /** A mask with one bit per change in a row, starting at the lowest bit. 0 for an unknown row. */
  of(number: number): number {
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
