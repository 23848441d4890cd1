import type { BackupHead } from '../wire/admin/cluster.ts'
import {
  nullDestination,
  StateBuilder,
  type Destination,
  type RowChecker,
} from '../storage/snapshot/builder.ts'
import { decodeSnapshotMeta } from '../storage/snapshot/chunk.ts'
import {
  BackupEncoder,
  type BackupFileHead,
  BACKUP_WITH_PACKS,
  damagedBackup,
  readParts,
  type BackupTally,
} from './format.ts'
import { DamagedDataError } from '../common/errors.ts'
import { isNewer } from '../kv/feature-level.ts'
import { FORMAT_WITH_PACKS } from '../kv/layout.ts'
import { SnapshotError, type SnapshotMeta } from '../storage/snapshot/snapshot.ts'
import { LegacyRowChecker } from '../storage/migration/backup-with-packs.ts'

export interface WriteBackupOptions {
  readonly head: BackupHead
  readonly chunks: AsyncIterable<Uint8Array>
  readonly createdAt: Date
  /** If set, the state is also built here. That rules out a newer feature level. */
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
export async function writeBackup(options: WriteBackupOptions): Promise<BackupSummary> {
  const output: AsyncIterator<Uint8Array, BackupSummary> = encodeBackup(options)
  try {
    for (;;) {
      const next = await output.next()
      if (next.done) return next.value
      await options.write(next.value)
    }
  } finally {
    await output.return?.()
  }
}

/** Like `writeBackup`, but the consumer pulls the bytes. */
export async function* encodeBackup(
  options: Omit<WriteBackupOptions, 'write'>,
): AsyncGenerator<Uint8Array, BackupSummary> {
  const { head: sourceHead, chunks, createdAt, destination } = options
  const meta = decodeSnapshotMeta(sourceHead.meta, undefined, destination === undefined)
  const head: BackupFileHead = {
    clusterName: sourceHead.clusterName,
    clusterId: Buffer.from(sourceHead.clusterId).toString('hex'),
    nodeId: sourceHead.nodeId,
    version: sourceHead.version,
    createdAt: createdAt.toISOString(),
    revision: meta.revision,
    index: meta.position.index,
    term: meta.position.term,
    meta: Buffer.from(sourceHead.meta).toString('base64'),
    ...(isNewer(meta) && { uncounted: true }),
  }
  const encoder = new BackupEncoder()
  const builder = builderOf(meta, destination)
  yield encoder.begin(head)
  for await (const chunk of chunks) {
    await builder.add(chunk)
    yield* encoder.chunk(chunk)
    options.progress?.(builder.cursor!.bytes, builder.keys)
  }
  await builder.finish()
  const tally = tallyOf(builder)
  yield encoder.end(tally)
  return { head, meta, tally, checksumsOnly: isNewer(meta) }
}

/** Describes a backup that has been read or written. */
export interface BackupSummary {
  readonly head: BackupFileHead
  readonly meta: SnapshotMeta
  readonly tally: BackupTally
  /** True for a newer feature level, whose contents were neither verified nor counted. */
  readonly checksumsOnly: boolean
}

export interface ReadBackupOptions {
  /** The file name, for error messages. */
  readonly name: string
  /** Receives the state. Omit it to only verify the backup, which may then have a newer feature level. */
  readonly destination?: Destination
  /** Called as soon as the head has been read. */
  readonly onHead?: (head: BackupFileHead, format: number, meta: SnapshotMeta) => void
}

/**
 * Reads an entire backup and builds its state, in the backup's own format. Verifies everything: the structure, the
 * checksum chain, each row's checksum, the row count, the state hash and the SHA-256. Throws DamagedDataError if
 * anything is damaged, and rethrows errors from the destination. After an error, the caller must remove the partial
 * state.
 */
export async function readBackup(
  source: AsyncIterable<Uint8Array>,
  { name, destination, onHead }: ReadBackupOptions,
): Promise<BackupSummary> {
  let reading: { head: BackupFileHead; meta: SnapshotMeta; builder: StateBuilder } | undefined
  let tally: BackupTally | undefined
  try {
    for await (const part of readParts(source, name)) {
      if (part.type === 'head') {
        const isLegacy = part.format === BACKUP_WITH_PACKS
        const meta = metaOf(part.head, name, isLegacy ? FORMAT_WITH_PACKS : undefined, !destination)
        const rows = isLegacy ? new LegacyRowChecker(meta.encoded) : undefined
        reading = { head: part.head, meta, builder: builderOf(meta, destination, rows) }
        onHead?.(part.head, part.format, meta)
      } else if (part.type === 'chunk') {
        await reading!.builder.add(part.chunk)
      } else {
        tally = part.tally
      }
    }
    const { head, meta, builder } = reading!
    await builder.finish()
    const counted = tallyOf(builder)
    const counts = head.uncounted || isNewer(meta) ? STRUCTURE : ([...STRUCTURE, 'keys', 'sessions'] as const)
    if (counts.some((count) => counted[count] !== tally![count]))
      throw damagedBackup(name, 'the counts in its trailer do not match its contents')
    return { head, meta, tally: counted, checksumsOnly: isNewer(meta) }
  } catch (error) {
    if (error instanceof SnapshotError) throw damagedBackup(name, error.message, error)
    throw error
  }
}

const STRUCTURE = ['chunks', 'rows'] as const

/** For the rows of a newer feature level, which this version cannot interpret. The checksums still cover them. */
const OPAQUE_ROWS: RowChecker = { keys: 0, sessions: 0, add: () => [], finish: () => [] }

function builderOf(meta: SnapshotMeta, destination = nullDestination(), rows?: RowChecker): StateBuilder {
  return new StateBuilder(meta, destination, isNewer(meta) ? OPAQUE_ROWS : rows)
}

/** Counts what has been added to a builder. */
function tallyOf(builder: StateBuilder): BackupTally {
  const { chunks, rows } = builder.cursor ?? { chunks: 0, rows: 0 }
  return { chunks, rows, keys: builder.keys, sessions: builder.sessions }
}

function metaOf(head: BackupFileHead, name: string, format?: number, acceptsNewer?: boolean): SnapshotMeta {
  const texts: unknown[] = [head.clusterName, head.clusterId, head.nodeId, head.version, head.createdAt]
  if (texts.some((text) => typeof text !== 'string')) throw damagedBackup(name, 'its header is damaged')
  let meta: SnapshotMeta
  try {
    meta = decodeSnapshotMeta(Buffer.from(head.meta, 'base64'), format, acceptsNewer)
  } catch (error) {
    throw error instanceof DamagedDataError ? damagedBackup(name, 'its header is damaged', error) : error
  }
  const { revision, position } = meta
  if (head.revision !== revision || head.index !== position.index || head.term !== position.term)
    throw damagedBackup(name, 'its header is inconsistent')
  return meta
}
