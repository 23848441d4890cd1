import type { Clock } from '../../clock.ts'
import { DamagedDataError } from '../../errors.ts'
import type { StateChange } from '../../kv/types.ts'
import { WireError } from '../../wire/protobuf.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { StateStore } from '../state/state-store.ts'
import {
  chunkChecksum,
  decodeChunk,
  startOf,
  type DecodedChunk,
  type Piece,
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

/** The approximate size of a synced batch of rows. The next batch is gathered while one is being written. */
const BATCH_BYTES = 4 * 1024 * 1024

/** The place where a state is built. */
export interface Destination {
  /** Open and empty. */
  readonly store: Pick<StateStore, 'write' | 'close'>
  /** Makes everything written durable. Called after the store is closed. */
  sync(): Promise<void>
  /** Removes the closed store. */
  remove(): Promise<void>
}

/** A destination that stores nothing, for checking only. */
export function nowhere(): Destination {
  return {
    store: { write: async () => {}, close: async () => {} },
    sync: async () => {},
    remove: async () => {},
  }
}

export interface SnapshotBuilderOptions {
  readonly disk: Disk
  /** The name of the new state database on that disk. An existing one with this name is removed. */
  readonly name: string
  readonly clock: Clock
  /** `SnapshotMeta.encoded`. */
  readonly meta: Uint8Array
}

/**
 * Begins to build a state store from a snapshot, beside the one that is in use. Throws SnapshotError if the meta is
 * invalid, DiskError and DiskFullError.
 */
export async function createSnapshotBuilder(options: SnapshotBuilderOptions): Promise<SnapshotBuilder> {
  const { disk, name, clock } = options
  const meta = metaOf(options.meta)
  await disk.removeDatabase(name)
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: true })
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
  /** Set when the building has failed for good. */
  #failure: SnapshotError | undefined
  #batch: StateChange[] = []
  #batchBytes = 0
  /** The previous batch, which is being written. */
  #flushing: Promise<void> = Promise.resolve()
  /** The row whose value continues in the next chunk. */
  #cut: CutRow | undefined

  /** @param rows checks the rows and says what to store. Default: the rows as they are. */
  constructor(meta: SnapshotMeta, destination: Destination, rows: RowChecker = new SameRows(meta)) {
    this.meta = meta
    this.#destination = destination
    this.#rows = rows
    this.#end = startOf(meta)
  }

  get cursor(): SnapshotCursor | undefined {
    return this.#end.chunks === 0 ? undefined : this.#end
  }

  get complete(): boolean {
    return this.#complete
  }

  /** The number of keys taken. */
  get keys(): number {
    return this.#rows.keys
  }

  /** The number of sessions taken. */
  get sessions(): number {
    return this.#rows.sessions
  }

  async add(bytes: Uint8Array): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure
    const chunk = this.#checked(bytes)
    let { rows, lastKey } = this.#end
    try {
      for (const piece of chunk.pieces) {
        if (piece.key !== undefined) {
          if (rows > 0 && Buffer.compare(piece.key, lastKey) <= 0)
            throw this.#wrong(chunk, 'its keys are out of order')
          rows++
          lastKey = piece.key
        }
        this.#take(chunk, piece)
      }
      if (chunk.rows !== rows) throw this.#wrong(chunk, `it should end at row ${chunk.rows}, not ${rows}`)
      if (chunk.last && this.#cut !== undefined) throw this.#wrong(chunk, 'it ends in the middle of a row')
    } catch (error) {
      throw (this.#failure = this.#failed(chunk, error))
    }
    this.#end = {
      chunks: chunk.number,
      rows,
      bytes: this.#end.bytes + bytes.length,
      lastKey: Uint8Array.from(lastKey),
      cutAt: this.#cut?.filled ?? 0,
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
    // Written last: without the meta record, the database does not count as a state.
    await this.#destination.store.write(last)
    await this.#destination.store.close()
    await this.#destination.sync()
  }

  async discard(): Promise<void> {
    await this.#flushing.catch(() => {})
    await this.#destination.store.close()
    await this.#destination.remove()
  }

  /** Decodes a chunk. Throws SnapshotError if it is damaged or not the next one. */
  #checked(bytes: Uint8Array): DecodedChunk {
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

  #take(chunk: DecodedChunk, piece: Piece): void {
    if (piece.key === undefined) {
      if (this.#cut === undefined) throw this.#wrong(chunk, 'it continues a row that is already complete')
      if (!this.#cut.add(piece)) throw this.#wrong(chunk, 'a row has the wrong length')
    } else {
      if (this.#cut !== undefined) throw this.#wrong(chunk, 'a row is incomplete')
      if (piece.missing === 0) return this.#row({ ...piece, key: piece.key })
      this.#cut = new CutRow(piece.key, piece)
    }
    if (!this.#cut.complete) return
    const { whole } = this.#cut
    this.#cut = undefined
    this.#row(whole)
  }

  #row(row: SnapshotRow): void {
    for (const change of this.#rows.add(row)) {
      this.#batch.push(change)
      this.#batchBytes += change[0].length + (change[1]?.length ?? 0)
    }
  }

  /** Begins to write the gathered rows. Rejects if the previous batch could not be written. */
  async #flush(): Promise<void> {
    await this.#flushing
    if (this.#batch.length === 0) return
    const batch = this.#batch
    this.#batch = []
    this.#batchBytes = 0
    this.#flushing = this.#destination.store.write(batch)
    // The next `#flush` or `finish` reports a failure.
    this.#flushing.catch(() => {})
  }

  #wrong(chunk: DecodedChunk, what: string): SnapshotError {
    return new SnapshotError(`Snapshot chunk ${chunk.number} is invalid: ${what}`)
  }

  #failed(chunk: DecodedChunk, error: unknown): SnapshotError {
    if (error instanceof SnapshotError) return error
    // The chunk's checksum is right, so the row was not damaged on its way.
    const message = `Snapshot chunk ${chunk.number} has a row that was already damaged on the sender`
    if (error instanceof DamagedDataError || error instanceof WireError)
      return new SnapshotError(message, { cause: error })
    throw error
  }
}

/** A row whose value is spread over several chunks. */
class CutRow {
  readonly #key: Uint8Array
  readonly #present: number
  /** The length of the whole value, as the sender says. Memory is only allocated for what has arrived. */
  readonly #length: number
  readonly #pieces: Uint8Array[] = []
  filled = 0

  constructor(key: Uint8Array, { value, missing, present }: Piece) {
    this.#key = Uint8Array.from(key)
    this.#present = present
    this.#length = value.length + missing
    this.#take(value)
  }

  get complete(): boolean {
    return this.filled === this.#length
  }

  get whole(): SnapshotRow {
    return { key: this.#key, value: Buffer.concat(this.#pieces), present: this.#present }
  }

  /** Adds the next piece. Returns false if its length is wrong. */
  add({ value, missing }: Piece): boolean {
    if (this.filled + value.length + missing !== this.#length) return false
    this.#take(value)
    return true
  }

  #take(value: Uint8Array): void {
    // Copied, because a view would keep the whole chunk in memory.
    this.#pieces.push(new Uint8Array(value))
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

/** Checks the rows of a snapshot, and says what is to be stored. */
export interface RowChecker {
  /** The number of keys taken. */
  readonly keys: number
  /** The number of sessions taken. */
  readonly sessions: number
  /** Returns what to store for a row. Throws DamagedDataError or WireError if the row is not what was written. */
  add(row: SnapshotRow): readonly StateChange[]
  /**
   * Returns what is left to store after the last row, with the meta record. Throws SnapshotError if the rows
   * together are not the state that was announced.
   */
  finish(): readonly StateChange[]
}

/** Stores the rows as they are. */
class SameRows implements RowChecker {
  readonly #meta: SnapshotMeta
  readonly #hasher = new StateHasher()
  /** The number of rows of changes and of events that are still to come. The hash does not cover what is past. */
  #rowsLeft: number

  constructor(meta: SnapshotMeta) {
    this.#meta = meta
    const { rows, mirroring } = decodeMeta(meta.encoded)
    this.#rowsLeft = rows + mirroring.events.count - mirroring.events.trimmed
  }

  get keys(): number {
    return this.#hasher.keys
  }

  get sessions(): number {
    return this.#hasher.sessions
  }

  add({ key, value, present }: SnapshotRow): readonly StateChange[] {
    this.#hasher.add(key, value, present)
    if (key[0] === Prefix.Row || key[0] === Prefix.Event) this.#rowsLeft--
    return [[key, value]]
  }

  finish(): readonly StateChange[] {
    const { stateHash, encoded } = this.#meta
    const found = this.#hasher.hash(this.#meta)
    if (found !== stateHash)
      throw new SnapshotError(
        `The snapshot's state hash is ${found}, but its sender reported ${stateHash}`,
      )
    if (this.#rowsLeft !== 0)
      throw new SnapshotError(
        `The snapshot has ${Math.abs(this.#rowsLeft)} too ${this.#rowsLeft > 0 ? 'few' : 'many'} rows`,
      )
    return [[META_KEY, encoded]]
  }
}

/**
 * Reads a whole snapshot and checks it as its receiver would: every row, and the hash of the state, which shows missing
 * and extra ones. Throws DamagedDataError and DiskError.
 *
 * @param path the data directory, for messages
 * @param pace called with the number of bytes that were read; resolves when more may be read
 */
export async function verifySnapshot(
  snapshot: StateSnapshot,
  path: string,
  pace: (bytes: number) => Promise<void>,
): Promise<void> {
  const builder = new StateBuilder(snapshot.meta, nowhere())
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
