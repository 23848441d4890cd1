import type { Clock } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import type { StateChange } from '../../kv/types.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { SummarySettings } from '../state/row-summaries.ts'
import {
  chunkChecksum,
  decodeChunk,
  initialCursor,
  type DecodedChunk,
  type RowFragment,
  type SnapshotRow,
  decodeSnapshotMeta,
} from './chunk.ts'
import {
  type SnapshotBuilder,
  type SnapshotCursor,
  type SnapshotMeta,
  SnapshotError,
  type StateSnapshot,
} from './snapshot.ts'
import { decodeMeta, META_KEY, Prefix } from '../../kv/layout.ts'
import { StateHasher } from '../../kv/state-hash.ts'
import { damaged } from '../disk-failure.ts'

/** The approximate size of a batch of rows. The next batch is collected while the previous one is being written. */
const BATCH_BYTES = 512 * 1024

/** Where a state is built. */
export interface Destination {
  /** Must be open and empty. */
  readonly store: Pick<LevelStateStore, 'fill' | 'close'>
  /** Makes all writes durable. Called after the store is closed. */
  sync(): Promise<void>
  /** Removes the closed store. */
  remove(): Promise<void>
}

/** A destination that discards everything, for verification only. */
export function nullDestination(): Destination {
  return {
    store: { fill: async () => {}, close: async () => {} },
    sync: async () => {},
    remove: async () => {},
  }
}

export interface SnapshotBuilderOptions {
  readonly disk: Disk
  /** The name of the new state database. Any existing database with this name is removed. */
  readonly name: string
  readonly clock: Clock
  /** `SnapshotMeta.encoded`. */
  readonly meta: Uint8Array
  /** Default: no summaries. */
  readonly summaries?: SummarySettings | undefined
}

/**
 * Starts building a state store from a snapshot, alongside the one in use. Throws SnapshotError if the metadata is
 * invalid. Also throws DiskError and DiskFullError.
 */
export async function createSnapshotBuilder(options: SnapshotBuilderOptions): Promise<SnapshotBuilder> {
  const { disk, name, clock, summaries } = options
  const meta = metaOf(options.meta)
  await disk.removeDatabase(name)
  const store = new LevelStateStore({ disk, name, clock, summaries, createIfMissing: true })
  await store.open()
  return new StateBuilder(meta, {
    store,
    sync: () => disk.syncDatabase(name),
    remove: () => disk.removeDatabase(name),
  })
}

/** Builds a state in any state store. */
export class StateBuilder implements SnapshotBuilder {
  readonly meta: SnapshotMeta
  readonly #destination: Destination
  readonly #rows: RowChecker
  #end: SnapshotCursor
  #complete = false
  /** Set once the build has failed permanently. */
  #failure: SnapshotError | undefined
  #batch: StateChange[] = []
  #batchBytes = 0
  /** The write of the previous batch, which may still be in progress. */
  #flushing: Promise<void> = Promise.resolve()
  /** The row whose value continues in the next chunk. */
  #partialRow: PartialRow | undefined

  /** @param rows verifies the rows and decides what to store. Default: stores them unchanged. */
  constructor(meta: SnapshotMeta, destination: Destination, rows: RowChecker = new DefaultRowChecker(meta)) {
    this.meta = meta
    this.#destination = destination
    this.#rows = rows
    this.#end = initialCursor(meta)
  }

  get cursor(): SnapshotCursor | undefined {
    return this.#end.chunks === 0 ? undefined : this.#end
  }

  get complete(): boolean {
    return this.#complete
  }

  /** The number of keys added so far. */
  get keys(): number {
    return this.#rows.keys
  }

  /** The number of sessions added so far. */
  get sessions(): number {
    return this.#rows.sessions
  }

  async add(bytes: Uint8Array): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure
    const chunk = this.#decodeNext(bytes)
    let { rows, lastKey } = this.#end
    try {
      for (const fragment of chunk.fragments) {
        if (fragment.key !== undefined) {
          if (rows > 0 && Buffer.compare(fragment.key, lastKey) <= 0)
            throw this.#invalidChunk(chunk, 'its keys are out of order')
          rows++
          lastKey = fragment.key
        }
        this.#addFragment(chunk, fragment)
      }
      if (chunk.rows !== rows)
        throw this.#invalidChunk(chunk, `it should end at row ${chunk.rows}, not ${rows}`)
      if (chunk.last && this.#partialRow !== undefined)
        throw this.#invalidChunk(chunk, 'it ends in the middle of a row')
    } catch (error) {
      throw (this.#failure = this.#toSnapshotError(chunk, error))
    }
    this.#end = {
      chunks: chunk.number,
      rows,
      bytes: this.#end.bytes + bytes.length,
      lastKey: Uint8Array.from(lastKey),
      valueOffset: this.#partialRow?.filled ?? 0,
      checksum: chunk.checksum,
    }
    this.#complete = chunk.last
    if (this.#batchBytes >= BATCH_BYTES || chunk.last) await this.#flush()
  }

  async finish(): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure
    if (!this.#complete)
      throw new SnapshotError(`The snapshot ended after ${this.#end.chunks} chunks, before its final chunk`)
    let last: readonly StateChange[]
    try {
      last = this.#rows.finish()
    } catch (error) {
      if (error instanceof SnapshotError) this.#failure = error
      throw error
    }
    await this.#flushing
    // The meta record is written last, because the database is not a valid state without it.
    await this.#destination.store.fill(last)
    await this.#destination.store.close()
    await this.#destination.sync()
  }

  async discard(): Promise<void> {
    await this.#flushing.catch(() => {})
    await this.#destination.store.close()
    await this.#destination.remove()
  }

  /** Decodes and verifies a chunk. Throws SnapshotError if it is damaged or out of order. */
  #decodeNext(bytes: Uint8Array): DecodedChunk {
    const number = this.#end.chunks + 1
    const damaged = (cause?: unknown): SnapshotError =>
      new SnapshotError(`Snapshot chunk ${number} arrived damaged or out of order`, {
        cause,
        resumable: true,
      })
    if (this.#complete)
      throw new SnapshotError('A snapshot chunk arrived after the final chunk', { resumable: true })
    try {
      const chunk = decodeChunk(bytes)
      if (chunk.checksum === chunkChecksum(bytes, this.#end.checksum) && chunk.number === number) return chunk
    } catch (error) {
      if (error instanceof WireError) throw damaged(error)
      throw error
    }
    throw damaged()
  }

  #addFragment(chunk: DecodedChunk, fragment: RowFragment): void {
    if (fragment.key === undefined) {
      if (this.#partialRow === undefined)
        throw this.#invalidChunk(chunk, 'it continues a row that is already complete')
      if (!this.#partialRow.add(fragment)) throw this.#invalidChunk(chunk, 'a row has the wrong length')
    } else {
      if (this.#partialRow !== undefined) throw this.#invalidChunk(chunk, 'a row is incomplete')
      if (fragment.missing === 0) return this.#addRow({ ...fragment, key: fragment.key })
      this.#partialRow = new PartialRow(fragment.key, fragment)
    }
    if (!this.#partialRow.complete) return
    const { whole } = this.#partialRow
    this.#partialRow = undefined
    this.#addRow(whole)
  }

  #addRow(row: SnapshotRow): void {
    for (const change of this.#rows.add(row)) {
      this.#batch.push(change)
      this.#batchBytes += change[0].length + (change[1]?.length ?? 0)
    }
  }

  /** Starts writing the collected rows. Rejects if the previous batch could not be written. */
  async #flush(): Promise<void> {
    await this.#flushing
    if (this.#batch.length === 0) return
    const batch = this.#batch
    this.#batch = []
    this.#batchBytes = 0
    this.#flushing = this.#destination.store.fill(batch)
    // A failure is reported by the next `#flush` or `finish`.
    this.#flushing.catch(() => {})
  }

  #invalidChunk(chunk: DecodedChunk, problem: string): SnapshotError {
    return new SnapshotError(`Snapshot chunk ${chunk.number} is invalid: ${problem}`)
  }

  #toSnapshotError(chunk: DecodedChunk, error: unknown): SnapshotError {
    if (error instanceof SnapshotError) return error
    // The chunk's checksum is valid, so the row was not damaged in transit.
    const message = `Snapshot chunk ${chunk.number} has a row that was already damaged on the sender`
    if (error instanceof DamagedDataError || error instanceof WireError)
      return new SnapshotError(message, { cause: error })
    throw error
  }
}

/** A row whose value spans several chunks. */
class PartialRow {
  readonly #key: Uint8Array
  readonly #liveMask: number
  /**
   * The length of the entire value, according to the sender. Memory is only allocated for the bytes that have
   * arrived.
   */
  readonly #length: number
  readonly #fragments: Uint8Array[] = []
  filled = 0

  constructor(key: Uint8Array, { value, missing, liveMask }: RowFragment) {
    this.#key = Uint8Array.from(key)
    this.#liveMask = liveMask
    this.#length = value.length + missing
    this.#append(value)
  }

  get complete(): boolean {
    return this.filled === this.#length
  }

  get whole(): SnapshotRow {
    return { key: this.#key, value: Buffer.concat(this.#fragments), liveMask: this.#liveMask }
  }

  /** Adds the next fragment. Returns false if its length is wrong. */
  add({ value, missing }: RowFragment): boolean {
    if (this.filled + value.length + missing !== this.#length) return false
    this.#append(value)
    return true
  }

  #append(value: Uint8Array): void {
    // Copy the bytes, because a view would keep the entire chunk in memory.
    this.#fragments.push(new Uint8Array(value))
    this.filled += value.length
  }
}

function metaOf(encoded: Uint8Array): SnapshotMeta {
  try {
    return decodeSnapshotMeta(encoded)
  } catch (error) {
    throw new SnapshotError('The snapshot metadata cannot be decoded', { cause: error })
  }
}

/** Verifies the rows of a snapshot and decides what to store. */
export interface RowChecker {
  /** The number of keys added so far. */
  readonly keys: number
  /** The number of sessions added so far. */
  readonly sessions: number
  /** Returns what to store for a row. Throws DamagedDataError or WireError if the row is corrupt. */
  add(row: SnapshotRow): readonly StateChange[]
  /**
   * Returns what remains to be stored after the last row, including the meta record. Throws SnapshotError if the rows
   * do not add up to the state that the metadata describes.
   */
  finish(): readonly StateChange[]
}

/** Verifies the rows and stores them unchanged. */
class DefaultRowChecker implements RowChecker {
  readonly #meta: SnapshotMeta
  readonly #hasher = new StateHasher()
  /** The number of change and event rows still expected. They are counted because the hash does not cover history. */
  #rowsLeft: number

  constructor(meta: SnapshotMeta) {
    this.#meta = meta
    const { rows, archiveAndStandby } = decodeMeta(meta.encoded)
    this.#rowsLeft = rows + archiveAndStandby.events.count - archiveAndStandby.events.trimmed
  }

  get keys(): number {
    return this.#hasher.keys
  }

  get sessions(): number {
    return this.#hasher.sessions
  }

  add({ key, value, liveMask }: SnapshotRow): readonly StateChange[] {
    this.#hasher.add(key, value, liveMask)
    if (key[0] === Prefix.Row || key[0] === Prefix.Event) this.#rowsLeft--
    return [[key, value]]
  }

  finish(): readonly StateChange[] {
    const { stateHash, encoded } = this.#meta
    const actualHash = this.#hasher.hash(this.#meta)
    if (actualHash !== stateHash)
      throw new SnapshotError(
        `The snapshot's state hash is ${actualHash}, but its sender reported ${stateHash}`,
      )
    if (this.#rowsLeft !== 0)
      throw new SnapshotError(
        `The snapshot has ${Math.abs(this.#rowsLeft)} too ${this.#rowsLeft > 0 ? 'few' : 'many'} rows`,
      )
    return [[META_KEY, encoded]]
  }
}

/**
 * Reads an entire snapshot and verifies it as a receiver would: every row, and the state hash, which reveals missing
 * or extra rows. Throws DamagedDataError and DiskError.
 *
 * @param path the data directory, for error messages
 * @param pace called with the number of bytes just read; resolves when more may be read
 */
export async function verifySnapshot(
  snapshot: StateSnapshot,
  path: string,
  pace: (bytes: number) => Promise<void>,
): Promise<void> {
  const builder = new StateBuilder(snapshot.meta, nullDestination())
  try {
    for await (const { bytes } of snapshot.chunks()) {
      await builder.add(bytes)
      await pace(bytes.length)
    }
    await builder.finish()
  } catch (error) {
    if (!(error instanceof SnapshotError)) throw error
    if (error.cause instanceof DamagedDataError) throw error.cause
    throw damaged(`The state in ${path}: some records are missing or unexpected (hash mismatch)`, error)
  }
}
