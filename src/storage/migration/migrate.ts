import type { Clock } from '../../common/clock.ts'
import { DamagedDataError, DiskFullError } from '../../common/errors.ts'
import { FORMAT_WITH_PACKS, formatOf, META_KEY } from '../../kv/layout.ts'
import { EntryKind, type LogPosition } from '../../raft/types.ts'
import { concatEntries, decodeEntries } from '../../wire/log/entry.ts'
import type { LogState } from '../../wire/log/log-state.ts'
import { LOG, LOG_OPTIONS } from '../log/segment-files.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseBatch, Disk } from '../disk.ts'
import {
  DIRECTORY_WITH_PACKS,
  directoryFormat,
  FORMAT_VERSION,
  readIdentity,
  writeIdentity,
  type ExpectedIdentity,
} from '../identity.ts'
import { indexKey, readState, stateRecord } from '../log/log-records.ts'
import { positionOf } from '../log/merge-writes.ts'
import { removeLeftoverStates, unusedStateName } from '../state/state-directories.ts'
import { convertState, READ_OPTIONS } from './conversion.ts'

/** The free space that a migration needs, as a multiple of the state's size. */
const SPACE_FACTOR = 2

export interface MigrationOptions extends ExpectedIdentity {
  readonly clock: Clock
  /** Called frequently with the number of bytes processed and the approximate total. */
  readonly progress?: (done: number, total: number) => void
}

/**
 * Migrates an earlier version's data directory to the current format. Does nothing to any other directory.
 *
 * The log is kept, because neither its format nor the meaning of its entries has changed. A new state is built and
 * verified next to the old one, and a single log batch makes it current. Next, the identity gets the new format
 * version, and only then does startup remove the old state. After a crash at any point, the next start can therefore
 * resume.
 *
 * Throws WrongDirectoryError if the directory belongs to another node or cluster, or is in use. Also throws
 * DamagedDataError, DiskError and DiskFullError.
 */
export async function migrateDirectory(disk: Disk, options: MigrationOptions): Promise<void> {
  if ((await directoryFormat(disk)) !== DIRECTORY_WITH_PACKS) return
  // Fail before changing anything if the directory belongs to another node.
  await readIdentity(disk, options, DIRECTORY_WITH_PACKS)
  const log = await disk.openDatabase(LOG, { ...LOG_OPTIONS, createIfMissing: false })
  try {
    // From here on, LevelDB's lock keeps other processes out, but one of them may have just finished the migration.
    if ((await directoryFormat(disk)) !== DIRECTORY_WITH_PACKS) return
    const identity = await readIdentity(disk, options, DIRECTORY_WITH_PACKS)
    const state = readState(log, disk.path)
    if (state === undefined) throw damaged(`The log in ${disk.path} has no state record`)
    const old = await disk.openDatabase(state.stateDirectory, READ_OPTIONS)
    try {
      if (needsConversion(old, state)) await replaceState(disk, log, state, old, options)
    } finally {
      await old.close()
    }
    await writeIdentity(disk, { ...identity!, formatVersion: FORMAT_VERSION })
  } catch (error) {
    if (!(error instanceof DamagedDataError)) throw error
    throw new DamagedDataError(
      `${disk.path} is from an earlier version of Balsa and cannot be migrated because it is damaged: ` +
        `${error.message} (Use the earlier version's \`balsa recover\`.)`,
      { cause: error },
    )
  } finally {
    await log.close()
  }
}

/** False if the current state is already in the new format, or if the node has never stored anything. */
function needsConversion(old: Database, { lastIndex }: LogState): boolean {
  const meta = old.getSync(META_KEY)
  return meta === undefined ? lastIndex > 0 : formatOf(meta) === FORMAT_WITH_PACKS
}

async function replaceState(
  disk: Disk,
  log: Database,
  state: LogState,
  old: Database,
  options: MigrationOptions,
): Promise<void> {
  // An interrupted migration may have left a partial new state behind.
  await removeLeftoverStates(disk, state.stateDirectory)
  const from = { database: old, bytes: await disk.databaseBytes(state.stateDirectory) }
  await assertSpace(disk, from.bytes)
  const { clock, progress } = options
  const batch = log.batch()
  const first = state.boundary.index === 0 ? trimFirstEntry(batch, log, disk.path) : undefined
  const boundary = first ?? state.boundary
  const name = await unusedStateName(disk, state.stateDirectory)
  await convertState({ disk, clock, from, to: name, start: first, progress })
  const next = {
    ...state,
    batchNumber: state.batchNumber + 1,
    firstIndex: boundary.index + 1,
    boundary,
    stateDirectory: name,
  }
  await batch.put(...stateRecord(next)).write({ sync: true })
}

/**
 * Trims the first entry from a log and returns its position. In the earlier version, an empty store was at revision
 * 0; now it is at 1. A new node that applied the entire log would therefore number revisions differently from the
 * others. Without the first entry, the log cannot be replayed from the start, so the leader sends the new node a
 * snapshot instead.
 *
 * That entry is the first leader's no-op and changes nothing, so even a state that lacks it can be treated as
 * including it. If it was never committed, because another leader overwrote it, this node's log will not match and it
 * also receives a snapshot.
 */
function trimFirstEntry(batch: DatabaseBatch, log: Database, path: string): LogPosition {
  const record = log.getSync(indexKey(1))
  const [first, ...rest] = record === undefined ? [] : decodeEntries(record, 0)
  if (first?.kind !== EntryKind.NoOp) throw damaged(`The log in ${path}: entry 1 is missing`)
  batch.del(indexKey(1))
  if (rest.length > 0) batch.put(indexKey(2), concatEntries(rest))
  return positionOf(first)
}

/** Fails early if the migration would fill the disk, rather than hours later. */
async function assertSpace(disk: Disk, stateBytes: number): Promise<void> {
  const needed = SPACE_FACTOR * stateBytes
  const { freeBytes } = await disk.space()
  if (freeBytes >= needed) return
  const megabytes = (bytes: number): number => Math.ceil(bytes / 1e6)
  throw new DiskFullError(
    `${disk.path} is from an earlier version of Balsa. Migrating it requires ${megabytes(needed)} MB of ` +
      `free space, but only ${megabytes(freeBytes)} MB is available. Nothing was changed. ` +
      'Free up some space, then try again.',
  )
}
