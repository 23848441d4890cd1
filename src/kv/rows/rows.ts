import { StopError } from '../../common/errors.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { checkSeal, damaged, numberedKey, Prefix } from '../layout.ts'
import type { StateReader } from '../types.ts'
import { RowReader } from './change.ts'
import type { NewRows } from './new-rows.ts'
import type { RowDirectory } from './row-directory.ts'
import { Cost, type WorkMeter } from '../long-work.ts'

/** Unverified rows, by number. A stored row never changes, and its number is never reused. */
export type FetchedRows = Map<number, Uint8Array | undefined>

/** Reads changes by location, from new rows in memory and from rows in the store. */
export class Rows {
  readonly #reader: StateReader
  readonly #directory: RowDirectory
  readonly #newRows: NewRows
  readonly #work: WorkMeter
  /**
   * The stored row from which a value was last read. Keys that were written in sequence are often read in sequence
   * too.
   */
  #last: { readonly number: number; readonly row: Uint8Array; reader: RowReader } | undefined
  #prefetched: FetchedRows = new Map()

  constructor(reader: StateReader, directory: RowDirectory, newRows: NewRows, work: WorkMeter) {
    this.#work = work
    this.#reader = reader
    this.#directory = directory
    this.#newRows = newRows
  }

  /** Returns a reader at the start of a row. Throws DamagedDataError if the row is missing or damaged. */
  row(slot: number): RowReader {
    const number = this.#directory.number(slot)
    const row = this.byNumber(number, this.#prefetched.get(number))
    this.#prefetched.delete(number)
    if (row === undefined) throw damaged(numberedKey(Prefix.Row, number), 'it is missing')
    return row
  }

  /** Like `row`, but takes the row's number in the store. Returns undefined if there is no such row. */
  byNumber(number: number, prefetched?: Uint8Array): RowReader | undefined {
    const row = this.#newRows.find(number)
    if (row !== undefined) return new RowReader(row)
    const storeKey = numberedKey(Prefix.Row, number)
    const stored = prefetched ?? this.#reader.get(storeKey)
    if (stored === undefined) return undefined
    this.#work.total += Cost.row + stored.length * Cost.byte
    checkSeal(storeKey, stored)
    return new RowReader(stored, true, true)
  }

  /** Reads stored rows in the background, and keeps each until it is used or until the next call completes. */
  prefetch(slots: readonly number[]): Promise<void> | undefined {
    return this.read(slots.map((slot) => this.#directory.number(slot)))?.then((rows) => {
      this.#prefetched = rows
    })
  }

  /** Reads stored rows off the main thread. Returns undefined if the store is in memory. */
  read(numbers: readonly number[]): Promise<FetchedRows> | undefined {
    return this.#reader.getMany?.(numbers.map((number) => numberedKey(Prefix.Row, number))).then(
      (rows) => new Map(numbers.map((number, i) => [number, rows[i]])),
      // The rows are read again when they are needed, and that reports the error.
      () => new Map(),
    )
  }

  /** The number of the row that holds a change, or 0 if that row is in memory. */
  storedNumber(location: number): number {
    const number = this.#directory.number(location >>> 4)
    return this.#newRows.find(number) === undefined ? number : 0
  }

  /**
   * Reads the value that a change set, as a view. Verifies only the key and value, which is much cheaper than
   * verifying the whole row. Throws DamagedDataError if they do not match `checksum`.
   */
  value(location: number, checksum: number, fetched?: FetchedRows): Buffer {
    const number = this.#directory.number(location >>> 4)
    const row = this.#newRows.find(number)
    if (row !== undefined) return find(new RowReader(row), location).value!
    const storeKey = numberedKey(Prefix.Row, number)
    try {
      if (this.#last?.number !== number) {
        const row = fetched?.get(number) ?? this.#stored(storeKey)
        this.#last = { number, row, reader: new RowReader(row) }
      } else if (this.#last.reader.position > (location & 15))
        this.#last.reader = new RowReader(this.#last.row)
      const change = find(this.#last.reader, location)
      if (!change.isDeletion && change.computeChecksum() === checksum) return change.value!
    } catch (error) {
      // A read that failed says nothing about the row.
      throw error instanceof StopError ? error : damaged(storeKey, 'it cannot be decoded', error)
    }
    throw damaged(storeKey, "a change's checksum does not match")
  }

  /** An unverified reader for the row of a location, if that is the stored row from which `value` has last read. */
  lastRead(location: number): RowReader | undefined {
    return this.#last?.number === this.#directory.number(location >>> 4)
      ? new RowReader(this.#last.row)
      : undefined
  }

  #stored(storeKey: Uint8Array): Uint8Array {
    const stored = this.#reader.get(storeKey)
    if (stored === undefined) throw damaged(storeKey, 'it is missing')
    this.#work.total += Cost.row + stored.length * Cost.byte
    return stored
  }

  /** Reads the change at a location. Throws DamagedDataError, like `row`. */
  change(location: number): RowReader {
    return find(this.row(location >>> 4), location)
  }
}

function find(row: RowReader, location: number): RowReader {
  while (row.position < (location & 15)) if (!row.next()) throw new WireError('a row has too few changes')
  return row
}
