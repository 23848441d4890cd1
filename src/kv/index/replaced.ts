import type { KeyIndex } from './key-index.ts'

/** Lines are stored in pieces of this size, so that their memory can be freed piece by piece. */
const PIECE = 2 ** 14

/** Line numbers are kept in 32 bits. 0 stands for no line. */
const WRAP = 2 ** 32

interface Piece {
  readonly cells: Uint32Array
  readonly locations: Uint32Array
  readonly older: Uint32Array
  /** The revision of each line's change, less that of the first line. 16 bits are enough unless revisions were skipped. */
  revisions: Uint16Array | Float64Array
  readonly firstRevision: number
}

/** A change that was replaced by a newer one. */
export interface ReplacedChange {
  /** The key's cell. */
  readonly cell: number
  /** The place of the replaced change; 0 if the key did not exist. */
  readonly place: number
  /** The revision of the change that replaced it. */
  readonly revision: number
}

/**
 * A queue that records what each change since the compaction has replaced, one line for each change, in the order of revisions.
 * The lines of a key are linked from the newest to the oldest, so they lead to the state of the key at any readable revision.
 * After a compaction, the head of the queue tells which changes can be deleted.
 */
export class Replaced {
  #pieces: Piece[] = []
  /** The number of the first line in `#pieces`, a multiple of PIECE. */
  #start: number
  #head: number
  #end: number

  /** @param first the number of the first line */
  constructor(first = 1) {
    this.#start = first - (first % PIECE)
    this.#head = this.#end = first
  }

  /** The number of the oldest line. */
  get head(): number {
    return this.#head
  }

  /** The number of the next line. */
  get end(): number {
    return this.#end
  }

  /**
   * Notes what a change replaced.
   *
   * @param revision the change's; the last one's or a later one
   * @param older the key's newest line, as `push` returned it; 0 if there is none
   * @returns the line's number in 32 bits, for `older`
   */
  push(cell: number, place: number, revision: number, older: number): number {
    // Skips the number that stands for no line.
    if (this.#end % WRAP === 0) this.#write(0, 0, revision, 0)
    this.#write(cell, place, revision, older)
    return (this.#end - 1) % WRAP
  }

  #write(cell: number, place: number, revision: number, older: number): void {
    const at = this.#end % PIECE
    if (at === 0 || this.#pieces.length === 0) {
      this.#pieces.push({
        cells: new Uint32Array(PIECE),
        locations: new Uint32Array(PIECE),
        older: new Uint32Array(PIECE),
        revisions: new Uint16Array(PIECE),
        firstRevision: revision,
      })
    }
    const piece = this.#pieces.at(-1)!
    piece.cells[at] = cell
    piece.locations[at] = place
    piece.older[at] = older
    const distance = revision - piece.firstRevision
    if (distance > 0xffff && piece.revisions instanceof Uint16Array)
      piece.revisions = new Float64Array(piece.revisions)
    piece.revisions[at] = distance
    this.#end++
  }

  /** The full number of the first line whose change was made at or after a revision. If there is none yet, that of the next line. */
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

  /** The full number of the line that comes `count` lines after another one. */
  after(number: number, count = 1): number {
    const after = number + count
    // The number that stands for no line is passed over.
    return after % WRAP < count ? after + 1 : after
  }

  /** The number of lines from one on to the newest. */
  countFrom(number: number): number {
    const last = this.#end - 1
    return last - number + (Math.floor(last / WRAP) > Math.floor(number / WRAP) ? 0 : 1)
  }

  /** A line by its full number, from `head` to below `end`. */
  record(number: number): ReplacedChange {
    const piece = this.#pieceOf(number)
    const at = number % PIECE
    return {
      cell: piece.cells[at]!,
      place: piece.locations[at]!,
      revision: piece.firstRevision + piece.revisions[at]!,
    }
  }

  /** True if a line by its full number is the one that `push` returned as `line`. */
  isLine(number: number, line: number): boolean {
    return number % WRAP === line
  }

  /** Removes the oldest line. */
  shift(): void {
    this.#head++
    if (this.#head % PIECE > 0) return
    this.#pieces.shift()
    this.#start = this.#head
  }

  /** The key's next older line; 0 if there is none any more. */
  older(line: number): number {
    const number = this.#numberOf(line)
    const older = this.#pieceOf(number).older[number % PIECE]!
    return older !== 0 && this.#numberOf(older) >= this.#head ? older : 0
  }

  /** The revision of the change that a line is of. */
  revision(line: number): number {
    return this.record(this.#numberOf(line)).revision
  }

  /** The place of the change that was replaced; 0 if the key did not exist. */
  place(line: number): number {
    const number = this.#numberOf(line)
    return this.#pieceOf(number).locations[number % PIECE]!
  }

  /** The replaced change was moved. */
  setPlace(line: number, place: number): void {
    this.setPlaceAt(this.#numberOf(line), place)
  }

  /** The same as `place` for a line by its full number. */
  placeAt(number: number): number {
    return this.#pieceOf(number).locations[number % PIECE]!
  }

  /** The same as `setPlace` for a line by its full number. */
  setPlaceAt(number: number, place: number): void {
    this.#pieceOf(number).locations[number % PIECE] = place
  }

  /** The full number of a line, which is among the last 2^32. */
  #numberOf(line: number): number {
    return this.#end - (((this.#end % WRAP) - line + WRAP) % WRAP)
  }

  #pieceOf(number: number): Piece {
    return this.#pieces[Math.floor((number - this.#start) / PIECE)]!
  }
}

/** The most older changes of a key that one step looks at. */
const STEP = 1000

/** Finds the state of a key at a revision by going back from its newest change. */
export class LookBack {
  readonly #index: KeyIndex
  readonly #replaced: Replaced
  readonly #cell: number
  #revision: number
  /** The line that the search has come to; 0 at the beginning. */
  #line = 0

  /** @param cell the key's; 0 if the key is not known */
  constructor({ index, replaced }: { index: KeyIndex; replaced: Replaced }, cell: number, revision: number) {
    this.#index = index
    this.#replaced = replaced
    this.#cell = cell
    this.#revision = revision
  }

  /** Goes on to an older revision, from where the search is. */
  aim(revision: number): void {
    this.#revision = revision
  }

  /**
   * Goes on for a short time. Returns the place of the change, 0 if there was no such key then, undefined if there is more
   * to do.
   */
  step(): number | undefined {
    const { cells } = this.#index
    if (this.#cell === 0) return 0
    if (this.#line === 0) {
      if (cells.revision(this.#cell) <= this.#revision) return cells.place(this.#cell)
      this.#line = cells.replaced(this.#cell)
    }
    for (let steps = 0; steps < STEP; steps++) {
      const older = this.#replaced.older(this.#line)
      if (older === 0 || this.#replaced.revision(older) <= this.#revision)
        return this.#replaced.place(this.#line)
      this.#line = older
    }
    return undefined
  }
}
