/**
 * The maximum number of changes in a row: a position takes 4 bits of a location, and each change has one bit in a
 * 16-bit mask.
 */
export const MOST_CHANGES = 16

/**
 * The revision of a row that is about to be deleted. It is later than any other, so the row is ignored from then on.
 */
const LEAVING = Infinity

/** The approximate size of a row apart from its changes, in bytes: its key, its checksum, and LevelDB's overhead. */
export const ROW_BYTES = 28

/** Sizes are summed in buckets of this many consecutive row numbers. */
const STRETCH_ROWS = 32

/** Sizes from this value up are stored in KiB, so that even the largest change fits. */
const LARGE = 2 ** 15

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
  #sizes = new Uint8Array(64)
  #needed = new Uint16Array(64)
  #present = new Uint16Array(64)
  #guards = new Uint16Array(64)
  #deletions = new Uint16Array(64)
  readonly #changes = new RowSizes()
  readonly #free: number[] = []
  #end = 1
  #guardCount = 0
  #neededBytes = 0
  #liveBytes = 0

  constructor() {
    this.#changes.grow(this.#numbers.length * MOST_CHANGES)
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
  get guards(): number {
    return this.#guardCount
  }

  /** The space used by the rows. */
  get space(): RowSpace {
    const liveBytes = this.#liveBytes
    return { liveBytes, historyBytes: this.#neededBytes - liveBytes, rowBytes: this.#changes.bytes }
  }

  /** The space currently used by any range of row numbers. */
  ranges(): RowRanges {
    return this.#changes.ranges()
  }

  /** Registers a new, empty row, and returns its slot. */
  add(number: number): number {
    const slot = this.#free.pop() ?? this.#end++
    if (slot === this.#numbers.length) this.#grow()
    this.#numbers[slot] = number
    this.#revisions[slot] = 0
    this.#sizes[slot] = 0
    this.#needed[slot] = this.#present[slot] = this.#guards[slot] = this.#deletions[slot] = 0
    this.#changes.add(number)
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
    this.#sizes = copy(new Uint8Array(length), this.#sizes)
    this.#needed = copy(new Uint16Array(length), this.#needed)
    this.#present = copy(new Uint16Array(length), this.#present)
    this.#guards = copy(new Uint16Array(length), this.#guards)
    this.#deletions = copy(new Uint16Array(length), this.#deletions)
    this.#changes.grow(length * MOST_CHANGES)
  }

  /** Registers a row's next change with its size in bytes, and returns its location. */
  addChange(slot: number, revision: number, bytes: number, isDeletion = false): number {
    if (revision > this.#revisions[slot]!) this.#revisions[slot] = revision
    const position = this.#sizes[slot]!++
    if (isDeletion) this.#deletions[slot]! |= 1 << position
    const place = slot * MOST_CHANGES + position
    this.#changes.addChange(this.#numbers[slot]!, place, bytes)
    return place
  }

  /** True if the change at a location deleted its key. */
  isDeletion(place: number): boolean {
    return (this.#deletions[place >>> 4]! & (1 << (place & 15))) !== 0
  }

  /** The number under which a row is stored. */
  number(slot: number): number {
    return this.#numbers[slot]!
  }

  /** Marks a change as needed. */
  need(place: number): void {
    if (this.isNeeded(place)) return
    this.#neededBytes += this.#changes.of(place)
    if (this.isPresent(place)) this.#liveBytes += this.#changes.of(place)
    this.#needed[place >>> 4]! |= 1 << (place & 15)
  }

  /** Marks a change as no longer needed. */
  release(place: number): void {
    if (!this.isNeeded(place)) return
    this.#neededBytes -= this.#changes.of(place)
    if (this.isPresent(place)) this.#liveBytes -= this.#changes.of(place)
    this.#needed[place >>> 4]! &= ~(1 << (place & 15))
  }

  isNeeded(place: number): boolean {
    return (this.#needed[place >>> 4]! & (1 << (place & 15))) !== 0
  }

  /** Records whether a change was its key's current one at the last checkpoint, or will be at the next. */
  setPresent(place: number, present: boolean): void {
    if (present === this.isPresent(place)) return
    if (this.isNeeded(place)) this.#liveBytes += present ? this.#changes.of(place) : -this.#changes.of(place)
    const bit = 1 << (place & 15)
    if (present) this.#present[place >>> 4]! |= bit
    else this.#present[place >>> 4]! &= ~bit
  }

  isPresent(place: number): boolean {
    return (this.#present[place >>> 4]! & (1 << (place & 15))) !== 0
  }

  /**
   * Marks a deletion as a tombstone: its key has left the index, but rows may still hold older changes of it. Without
   * the deletion, the next startup would mistake those for current.
   */
  guard(place: number): void {
    this.#guards[place >>> 4]! |= 1 << (place & 15)
    this.#guardCount++
  }

  isGuard(place: number): boolean {
    return (this.#guards[place >>> 4]! & (1 << (place & 15))) !== 0
  }

  /** True if all of a row's changes are at or before a revision. False for a free slot or a retired row. */
  isUpTo(slot: number, revision: number): boolean {
    const newest = this.#revisions[slot]!
    return newest > 0 && newest <= revision
  }

  /** The number of needed changes in a row. */
  neededIn(slot: number): number {
    return bitsIn(this.#needed[slot]!)
  }

  /** The fraction of all change bytes that is needed, from 0 to 1. */
  neededPart(): number {
    return this.#neededBytes / Math.max(1, this.#changes.bytes - this.size * ROW_BYTES)
  }

  /** The same fraction for one row. */
  neededPartOf(slot: number): number {
    let needed = 0
    let all = 0
    for (let place = slot * MOST_CHANGES, end = place + this.#sizes[slot]!; place < end; place++) {
      all += this.#changes.of(place)
      if (this.isNeeded(place)) needed += this.#changes.of(place)
    }
    return needed / all
  }

  /** The number of changes in a row. */
  changesIn(slot: number): number {
    return this.#sizes[slot]!
  }

  /** Releases a row's tombstones. */
  dismissGuards(slot: number): void {
    const guards = this.#guards[slot]!
    if (guards === 0) return
    this.#guardCount -= bitsIn(guards)
    this.#releaseAll(slot, guards)
    this.#guards[slot] = 0
  }

  /**
   * Marks everything in a row as no longer needed. The row stays until `remove`, because it is still in the store.
   */
  leave(slot: number): void {
    this.dismissGuards(slot)
    this.#releaseAll(slot, this.#needed[slot]!)
    this.#revisions[slot] = LEAVING
  }

  /** Releases the changes in a row whose bits are set. */
  #releaseAll(slot: number, bits: number): void {
    for (let i = 0; bits >>> i > 0; i++) if (bits & (1 << i)) this.release(slot * MOST_CHANGES + i)
  }

  /** Frees the slot of a row that has been deleted from the store. */
  remove(slot: number): void {
    this.#revisions[slot] = 0
    const first = slot * MOST_CHANGES
    this.#changes.remove(this.#numbers[slot]!, first, first + this.#sizes[slot]!)
    this.#free.push(slot)
  }

  /** The live changes in all rows as of the last checkpoint. */
  presentRows(): PresentRows {
    const pairs = new BigUint64Array(this.#end - 1)
    const words = new Uint32Array(pairs.buffer)
    for (let slot = 1; slot < this.#end; slot++) {
      const number = this.#revisions[slot] === 0 ? 0 : this.#numbers[slot]!
      words[2 * slot - 2] = (number % 0x1_0000) * 0x1_0000 + this.#present[slot]!
      words[2 * slot - 1] = Math.floor(number / 0x1_0000)
    }
    pairs.sort()
    return new PresentRows(words)
  }
}

/** The sizes of all changes, at 2 bytes each, and their totals for rows that are adjacent in the store. */
export class RowSizes {
  #sizes = new Uint16Array(0)
  /** Keyed by bucket number. Those only grow, so insertion order is sorted order. */
  readonly #stretches = new Map<number, number>()
  #bytes = 0

  /** The size of all rows. */
  get bytes(): number {
    return this.#bytes
  }

  /** Makes room for this many locations. */
  grow(places: number): void {
    const sizes = new Uint16Array(places)
    sizes.set(this.#sizes)
    this.#sizes = sizes
  }

  /** Registers an empty row. */
  add(number: number): void {
    this.#count(number, ROW_BYTES)
  }

  /** Registers a change in a row. */
  addChange(number: number, place: number, bytes: number): void {
    this.#sizes[place] = bytes < LARGE ? bytes : LARGE + Math.min(bytes >>> 10, LARGE - 1)
    this.#count(number, this.of(place))
  }

  /** The size of a change: exact up to 32 KiB, and rounded down to a KiB beyond that. */
  of(place: number): number {
    const size = this.#sizes[place]!
    return size < LARGE ? size : (size - LARGE) << 10
  }

  /** Removes a row whose changes have the locations in [`from`, `to`). */
  remove(number: number, from: number, to: number): void {
    let bytes = ROW_BYTES
    for (let place = from; place < to; place++) bytes += this.of(place)
    this.#count(number, -bytes)
  }

  #count(number: number, bytes: number): void {
    const stretch = Math.floor(number / STRETCH_ROWS)
    const sum = (this.#stretches.get(stretch) ?? 0) + bytes
    if (sum === 0) this.#stretches.delete(stretch)
    else this.#stretches.set(stretch, sum)
    this.#bytes += bytes
  }

  /** The space currently used by any range of row numbers. */
  ranges(): RowRanges {
    const numbers = new Float64Array(this.#stretches.size)
    const sums = new Float64Array(this.#stretches.size + 1)
    let count = 0
    for (const [stretch, bytes] of this.#stretches) {
      numbers[count] = stretch
      sums[count + 1] = sums[count]! + bytes
      count++
    }
    return new RowRanges(numbers, sums)
  }
}

/** A snapshot of the bytes used by any range of row numbers. Exact for multiples of 32. */
export class RowRanges {
  readonly #stretches: Float64Array
  /** For each bucket, the total bytes of all buckets before it. */
  readonly #sums: Float64Array

  constructor(stretches: Float64Array, sums: Float64Array) {
    this.#stretches = stretches
    this.#sums = sums
  }

  /** A number above that of the last row. */
  get end(): number {
    return ((this.#stretches.at(-1) ?? -1) + 1) * STRETCH_ROWS
  }

  /** The bytes used by the rows with numbers in [`from`, `to`). */
  between(from: number, to: number): number {
    return this.#sums[this.#before(to)]! - this.#sums[this.#before(from)]!
  }

  /** A row number that splits a range in half, or undefined if the range is too short. */
  middle(from: number, to: number): number | undefined {
    const middle = Math.floor((from + to) / 2 / STRETCH_ROWS) * STRETCH_ROWS
    return middle > from ? middle : undefined
  }

  /** The number of buckets before a row. */
  #before(number: number): number {
    let low = 0
    let high = this.#stretches.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#stretches[middle]! * STRETCH_ROWS < number) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** A snapshot of which changes in each row are their keys' current ones. */
export class PresentRows {
  /**
   * Two words per row, sorted by row number: the low 16 bits of the number with the mask of live changes, then the
   * rest of the number.
   */
  readonly #words: Uint32Array

  constructor(words: Uint32Array) {
    this.#words = words
  }

  /** A mask with one bit per change in a row, starting at the lowest bit. 0 for an unknown row. */
  of(number: number): number {
    const words = this.#words
    let low = 0
    let high = words.length / 2
    while (low < high) {
      const middle = (low + high) >>> 1
      if (words[2 * middle + 1]! * 0x1_0000 + (words[2 * middle]! >>> 16) < number) low = middle + 1
      else high = middle
    }
    if (2 * low === words.length) return 0
    const found = words[2 * low + 1]! * 0x1_0000 + (words[2 * low]! >>> 16)
    return found === number ? words[2 * low]! & 0xffff : 0
  }
}

/** Counts the set bits in a 16-bit number. */
export function bitsIn(bits: number): number {
  let count = bits - ((bits >>> 1) & 0x5555)
  count = (count & 0x3333) + ((count >>> 2) & 0x3333)
  count = (count + (count >>> 4)) & 0x0f0f
  return (count + (count >>> 8)) & 0x1f
}
