import type { BackupHead } from '../../wire/cluster.ts'
import { nowhere, StateBuilder, type Destination, type RowChecker } from '../snapshot/builder.ts'
import { decodeSnapshotMeta, type SnapshotRow } from '../snapshot/chunk.ts'
import {
  BackupEncoder,
  type BackupFileHead,
  BACKUP_WITH_PACKS,
  damagedBackup,
  partsOf,
  type BackupTally,
} from './format.ts'
import { DamagedDataError } from '../../errors.ts'
import { FORMAT_WITH_PACKS, decodeMeta, META_KEY, type Meta } from '../../kv/layout.ts'
import { SnapshotError, type SnapshotMeta } from '../snapshot/snapshot.ts'
import type { StateChange } from '../../kv/types.ts'
import { OldStateHasher } from '../migration/state-with-packs.ts'

export interface BackupWriting {
  readonly head: BackupHead
  readonly chunks: AsyncIterable<Uint8Array>
  readonly createdAt: Date
  /** If set, the state is also built here. */
  readonly destination?: Destination
  /** Appends bytes to the file. */
  write(bytes: Uint8Array): Promise<void>
  /** Called after each chunk with the bytes and keys written so far. */
  progress?(bytes: number, keys: number): void
}

/**
 * Writes a backup as it streams in from a node, verifying it along the way, so a finished backup is known to be
 * intact. Throws SnapshotError if the data does not match its metadata, and rethrows errors from `write` and
 * `chunks`.
 */
export async function writeBackup(writing: BackupWriting): Promise<BackupSummary> {
  const pieces: AsyncIterator<Uint8Array, BackupSummary> = encodeBackup(writing)
  try {
    for (;;) {
      const piece = await pieces.next()
      if (piece.done) return piece.value
      await writing.write(piece.value)
    }
  } finally {
    await pieces.return?.()
  }
}

/** Like `writeBackup`, but the consumer pulls the bytes. */
export async function* encodeBackup(
  writing: Omit<BackupWriting, 'write'>,
): AsyncGenerator<Uint8Array, BackupSummary> {
  const { head: given, chunks, createdAt } = writing
  const meta = decodeSnapshotMeta(given.meta)
  const head: BackupFileHead = {
    clusterName: given.clusterName,
    clusterId: Buffer.from(given.clusterId).toString('hex'),
    nodeId: given.nodeId,
    version: given.version,
    createdAt: createdAt.toISOString(),
    revision: meta.revision,
    index: meta.position.index,
    term: meta.position.term,
    meta: Buffer.from(given.meta).toString('base64'),
  }
  const encoder = new BackupEncoder()
  const builder = new StateBuilder(meta, writing.destination ?? nowhere())
  yield encoder.begin(head)
  for await (const chunk of chunks) {
    await builder.add(chunk)
    yield encoder.chunk(chunk)
    writing.progress?.(builder.cursor!.bytes, builder.keys)
  }
  await builder.finish()
  const tally = tallyOf(builder)
  yield encoder.end(tally)
  return { head, meta, tally }
}

/** Describes a backup that has been read or written. */
export interface BackupSummary {
  readonly head: BackupFileHead
  readonly meta: SnapshotMeta
  readonly tally: BackupTally
}

export interface BackupReading {
  /** The file name, for error messages. */
  readonly name: string
  /** Where to build the state. To only verify a backup, use `nullDestination`. */
  readonly destination: Destination
  /** Called as soon as the head has been read. */
  readonly begun?: (head: BackupFileHead, format: number, meta: SnapshotMeta) => void
}

/**
 * Reads an entire backup and builds its state, in the backup's own format. Verifies everything: the structure, the
 * checksum chain, each row's checksum, the row count, the state hash and the SHA-256. Throws DamagedDataError if
 * anything is damaged, and rethrows errors from the destination. After an error, the caller must remove the partial
 * state.
 */
export async function readBackup(
  source: AsyncIterable<Uint8Array>,
  { name, destination, begun }: BackupReading,
): Promise<BackupSummary> {
  let found: { head: BackupFileHead; meta: SnapshotMeta; builder: StateBuilder } | undefined
  let tally: BackupTally | undefined
  try {
    for await (const part of partsOf(source, name)) {
      if (part.type === 'head') {
        const isOld = part.format === BACKUP_WITH_PACKS
        const meta = metaOf(part.head, name, isOld ? FORMAT_WITH_PACKS : undefined)
        const rows = isOld ? new RowsWithPacks(meta.encoded) : undefined
        found = { head: part.head, meta, builder: new StateBuilder(meta, destination, rows) }
        begun?.(part.head, part.format, meta)
      } else if (part.type === 'chunk') {
        await found!.builder.add(part.chunk)
      } else {
        tally = part.tally
      }
    }
    const { head, meta, builder } = found!
    await builder.finish()
    const counted = tallyOf(builder)
    if (!sameTally(counted, tally!))
      throw damagedBackup(name, 'the counts in its trailer do not match its contents')
    return { head, meta, tally: counted }
  } catch (error) {
    if (error instanceof SnapshotError) throw damagedBackup(name, error.message, error)
    throw error
  }
}

/** Counts what has been added to a builder. */
function tallyOf(builder: StateBuilder): BackupTally {
  const { chunks, rows } = builder.cursor ?? { chunks: 0, rows: 0 }
  return { chunks, rows, keys: builder.keys, sessions: builder.sessions }
}

function metaOf(head: BackupFileHead, name: string, format: number | undefined): SnapshotMeta {
  const meta = decoded(head, name, format)
  const { revision, position } = meta
  if (head.revision !== revision || head.index !== position.index || head.term !== position.term) {
    throw damagedBackup(name, 'its header is inconsistent')
  }
  return meta
}

function decoded(head: BackupFileHead, name: string, format: number | undefined): SnapshotMeta {
  try {
    return decodeSnapshotMeta(Buffer.from(head.meta, 'base64'), format)
  } catch (error) {
    if (error instanceof DamagedDataError) throw damagedBackup(name, 'its header is damaged', error)
    throw error
  }
}

function sameTally(one: BackupTally, other: BackupTally): boolean {
  return (
    one.chunks === other.chunks &&
    one.rows === other.rows &&
    one.keys === other.keys &&
    one.sessions === other.sessions
  )
}

/**
 * Checks the rows of a backup from a version of Balsa that stored each key's current value under the key itself, and
 * the history separately in packs. The rows are stored unchanged; `convertState` then converts them to the current
 * format.
 */
export class RowsWithPacks implements RowChecker {
  readonly #encodedMeta: Uint8Array
  readonly #meta: Meta
  readonly #hasher = new OldStateHasher()

  /** Throws DamagedDataError if the meta record is not in the legacy format. */
  constructor(encodedMeta: Uint8Array) {
    this.#encodedMeta = encodedMeta
    this.#meta = decodeMeta(encodedMeta, FORMAT_WITH_PACKS)
  }

  get keys(): number {
    return this.#hasher.keys
  }

  get sessions(): number {
    return this.#hasher.sessions
  }

  add({ key, value }: SnapshotRow): readonly StateChange[] {
    this.#hasher.add(key, value)
    return [[key, value]]
  }

  finish(): readonly StateChange[] {
    if (!this.#hasher.matches(this.#meta))
      throw new SnapshotError('The keys and sessions do not match the expected hash')
    return [[META_KEY, this.#encodedMeta]]
  }
}
