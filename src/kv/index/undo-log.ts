import type { KeyIndex } from './key-index.ts'

/** Records are stored in chunks of this size, so that their memory can be freed a chunk at a time. */
const CHUNK_SIZE = 2 ** 14

/** A reference to a record is its number truncated to 32 bits. 0 means no record. */
const WRAP = 2 ** 32

interface Chunk {
  readonly cells: Uint32Array
  readonly locations: Uint32Array
  readonly older: Uint32Array
  /**
   * The revision of each record's change, relative to `firstRevision`. 16 bits are enough unless revisions were
   * skipped.
   */
  revisions: Uint16Array | Float64Array
  readonly firstRevision: number
}

/** Describes a change that a newer one replaced. */
export interface UndoRecord {
  /** The key's cell. */
  readonly cell: number
  /** The location of the replaced change, or 0 if the key did not exist. */
  readonly location: number
  /** The revision of the change that replaced it. */
  readonly revision: number
}

/**
 * A queue with one record per change since the compaction, in revision order, that says what the change replaced. A
 * key's records are linked from newest to oldest, so they lead to its state at any readable revision. After a
 * compaction, the head of the queue shows which changes can be deleted.
 *
 * A record is identified by its `number`, which only grows, or by its `ref`, the low 32 bits of that number.
 */
export class UndoLog {
  #chunks: Chunk[] = []
  /** The number of the first record in `#chunks`, a multiple of CHUNK_SIZE. */
  #start: number
  #head: number
  #end: number

  /** @param first the number of the first record */
  constructor(first = 1) {
    this.#start = first - (first % CHUNK_SIZE)
    this.#head = this.#end = first
  }

  /** The number of the oldest record. */
  get head(): number {
    return this.#head
  }

  /** The number that the next record will get. */
  get end(): number {
    return this.#end
  }

  /**
   * Records what a change replaced.
   *
   * @param revision the change's revision, which must not be lower than the previous one
   * @param older the key's newest record, as returned by `push`, or 0 if it has none
   * @returns a reference to the new record, to pass as `older` next time
   */
  push(cell: number, location: number, revision: number, older: number): number {
    // Skip the number whose reference would be 0, which means no record. `% WRAP` would be a slow float division.
    if (this.#end >>> 0 === 0) this.#write(0, 0, revision, 0)
    this.#write(cell, location, revision, older)
    return (this.#end - 1) >>> 0
  }

  #write(cell: number, location: number, revision: number, older: number): void {
    const at = this.#end % CHUNK_SIZE
    if (at === 0 || this.#chunks.length === 0) {
      this.#chunks.push({
        cells: new Uint32Array(CHUNK_SIZE),
        locations: new Uint32Array(CHUNK_SIZE),
        older: new Uint32Array(CHUNK_SIZE),
        revisions: new Uint16Array(CHUNK_SIZE),
        firstRevision: revision,
      })
    }
    const chunk = this.#chunks.at(-1)!
    chunk.cells[at] = cell
    chunk.locations[at] = location
    chunk.older[at] = older
    const distance = revision - chunk.firstRevision
    if (distance > 0xffff && chunk.revisions instanceof Uint16Array)
      chunk.revisions = new Float64Array(chunk.revisions)
    chunk.revisions[at] = distance
    this.#end++
  }

  /**
   * The number of the first record whose change was made at or after `revision`. If there is none yet, the number of
   * the next record.
   */
  first(revision: number): number {
    let low = this.#head
    let high = this.#end
    while (low < high) {
      const middle = Math.floor((low + high) / 2)
      if (this.record(middle).revision < revision) low = middle + 1
      else high = middle
    }
    return this.after(low - 1)
  }

  /** The number of the record that comes `count` records after the given one. */
  after(number: number, count = 1): number {
    const after = number + count
    // Skip the number whose reference would be 0.
    return after % WRAP < count ? after + 1 : after
  }

  /** How many records there are from the given one through the newest. */
  countFrom(number: number): number {
    const last = this.#end - 1
    return last - number + (Math.floor(last / WRAP) > Math.floor(number / WRAP) ? 0 : 1)
  }

  /** Returns a record by its number, which must be in [`head`, `end`). */
  record(number: number): UndoRecord {
    const chunk = this.#chunkOf(number)
    const at = number % CHUNK_SIZE
    return {
      cell: chunk.cells[at]!,
      location: chunk.locations[at]!,
      revision: chunk.firstRevision + chunk.revisions[at]!,
    }
  }

  /**
   * Looks for a key's next record, from the given number to the end of its chunk. Returns the number at which it
   * stopped: that of the record, or else the first one after the chunk.
   */
  seek(cell: number, from: number): number {
    const start = from % CHUNK_SIZE
    const at = this.#chunkOf(from).cells.indexOf(cell, start)
    return from - start + (at === -1 ? CHUNK_SIZE : at)
  }

  /** True if the record with this number is the one for which `push` returned `ref`. */
  hasRef(number: number, ref: number): boolean {
    return number % WRAP === ref
  }

  /** True if the record has not been removed. */
  has(ref: number): boolean {
    return this.#numberOf(ref) >= this.#head
  }

  /** Removes the oldest record. */
  shift(): void {
    this.#head++
    if (this.#head % CHUNK_SIZE > 0) return
    this.#chunks.shift()
    this.#start = this.#head
  }

  /** The same key's next older record, or 0 if there is none left. */
  older(ref: number): number {
    const number = this.#numberOf(ref)
    const older = this.#chunkOf(number).older[number % CHUNK_SIZE]!
    return older !== 0 && this.#numberOf(older) >= this.#head ? older : 0
  }

  /** The revision of the change that added a record. */
  revision(ref: number): number {
    return this.record(this.#numberOf(ref)).revision
  }

  /** The location of the replaced change, or 0 if the key did not exist. */
  location(ref: number): number {
    const number = this.#numberOf(ref)
    return this.#chunkOf(number).locations[number % CHUNK_SIZE]!
  }

  /** Records that the replaced change has moved. */
  setLocation(ref: number, location: number): void {
    this.setLocationAt(this.#numberOf(ref), location)
  }

  /** Like `location`, but takes the record's number. */
  locationAt(number: number): number {
    return this.#chunkOf(number).locations[number % CHUNK_SIZE]!
  }

  /** Like `setLocation`, but takes the record's number. */
  setLocationAt(number: number, location: number): void {
    this.#chunkOf(number).locations[number % CHUNK_SIZE] = location
  }

  /** Converts a reference to a number. The record must be among the last 2^32. */
  #numberOf(ref: number): number {
    return this.#end - (((this.#end % WRAP) - ref + WRAP) % WRAP)
  }

  #chunkOf(number: number): Chunk {
    return this.#chunks[Math.floor((number - this.#start) / CHUNK_SIZE)]!
  }
}

/** The maximum number of a key's older changes to visit in one step. */
const RECORDS_PER_STEP = 1000

/**
 * Finds a key's state at a revision, which is what the key's first later change replaced. It searches from both ends:
 * back from the key's newest change, which is fast for a key that rarely changes, and forward from the revision through
 * the changes of all keys, which is fast for one that changes often.
 */
export class HistorySearch {
  readonly #index: KeyIndex
  readonly #undoLog: UndoLog
  readonly #cell: number
  #revision: number
  /** The record that the search has reached, or 0 at the start. */
  #ref = 0
  /** The number of the record that the forward search has reached, once it has begun. */
  #forward: number | undefined

  /** @param cell the key's cell, or 0 if the key is unknown */
  constructor({ index, undoLog }: { index: KeyIndex; undoLog: UndoLog }, cell: number, revision: number) {
    this.#index = index
    this.#undoLog = undoLog
    this.#cell = cell
    this.#revision = revision
  }

  /** Sets an older target revision. The search continues from where it is. */
  retarget(revision: number): void {
    this.#revision = revision
    this.#forward = undefined
  }

  /**
   * Does a bounded amount of work. Returns the location of the change, 0 if the key did not exist at the revision, or
   * undefined if there is more to do.
   */
  step(): number | undefined {
    const { cells } = this.#index
    if (this.#cell === 0) return 0
    if (this.#ref === 0) {
      if (cells.revision(this.#cell) <= this.#revision) return cells.location(this.#cell)
      this.#ref = cells.undoRef(this.#cell)
    }
    for (let steps = 0; steps < RECORDS_PER_STEP; steps++) {
      const older = this.#undoLog.older(this.#ref)
      if (older === 0 || this.#undoLog.revision(older) <= this.#revision)
        return this.#undoLog.location(this.#ref)
      this.#ref = older
    }
    return this.#stepForward()
  }

  /** The key has a change after the revision, so this ends before the queue does. */
  #stepForward(): number | undefined {
    const undoLog = this.#undoLog
    this.#forward = undoLog.seek(this.#cell, this.#forward ?? undoLog.first(this.#revision + 1))
    const { cell, location } = undoLog.record(this.#forward)
    if (cell !== this.#cell) return undefined
    this.#ref = this.#forward >>> 0
    return location
  }
}
