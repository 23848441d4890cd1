import type { Clock } from '../../clock.ts'
import { DamagedDataError, DiskFullError } from '../../errors.ts'
import { FORMAT_WITH_PACKS, formatOf, META_KEY } from '../../kv/layout.ts'
import { EntryKind, type LogPosition } from '../../raft/types.ts'
import { concatEntries, decodeEntries } from '../../wire/entry.ts'
import type { LogState } from '../../wire/log-state.ts'
import { LOG, LOG_OPTIONS } from '../data-directory.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseBatch, Disk } from '../disk.ts'
import {
  DIRECTORY_WITH_PACKS,
  directoryFormat,
  FORMAT_VERSION,
  readIdentity,
  writeIdentity,
  type IdentityExpected,
} from '../identity.ts'
import { indexKey, readState, stateRecord } from '../log/log-records.ts'
import { positionOf } from '../log/merge-writes.ts'
import { STATE, unusedStateName } from '../state/state-directories.ts'
import { convertState, READING } from './conversion.ts'

/** A migration needs free space of this many times the state. */
const SPACE = 2

export interface MigrationOptions extends IdentityExpected {
  readonly clock: Clock
  /** Called often, with the bytes that are done and their approximate total. */
  readonly progress?: (done: number, total: number) => void
}

/**
 * Brings the data directory of an earlier version into today's format. Has no effect on any other directory.
 *
 * The log stays: its format is the same, and so is the meaning of its entries. Beside the old state, a new one is made and
 * checked. One batch of the log puts it in force. Then the identity gets the new format version. Only after that does the
 * node's start remove the old state. So after a crash at any moment, the next start goes on.
 *
 * Throws WrongDirectoryError if the directory belongs to another node or cluster, or is in use, DamagedDataError, DiskError
 * and DiskFullError.
 */
export async function migrateDirectory(disk: Disk, options: MigrationOptions): Promise<void> {
  if ((await directoryFormat(disk)) !== DIRECTORY_WITH_PACKS) return
  // Says so before anything is changed if this is the directory of another node.
  await readIdentity(disk, options, DIRECTORY_WITH_PACKS)
  const log = await disk.openDatabase(LOG, { ...LOG_OPTIONS, createIfMissing: false })
  try {
    // From here on, LevelDB's lock keeps other processes out. One of them may just have done all this.
    if ((await directoryFormat(disk)) !== DIRECTORY_WITH_PACKS) return
    const identity = await readIdentity(disk, options, DIRECTORY_WITH_PACKS)
    const state = readState(log, disk.path)
    if (state === undefined) throw damaged(`The log in ${disk.path} has no state record`)
    const old = await disk.openDatabase(state.stateDirectory, READING)
    try {
      if (needsConversion(old, state)) await replaceState(disk, log, state, old, options)
    } finally {
      await old.close()
    }
    await writeIdentity(disk, { ...identity!, formatVersion: FORMAT_VERSION })
  } catch (error) {
    if (!(error instanceof DamagedDataError)) throw error
    throw new DamagedDataError(
      `${disk.path} is from an earlier version of Balsa and cannot be migrated because it is damaged: ` + `${error.message} (Use the earlier version's \`balsa recover\`.)`,
      { cause: error },
    )
  } finally {
    await log.close()
  }
}

/** False if the state in force is a new one already, or if the node has never had anything. */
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
  // A migration that was interrupted may have left a part of the new state.
  for (const name of await disk.list())
    if (name.startsWith(STATE) && name !== state.stateDirectory) await disk.removeDatabase(name)
  const from = { database: old, bytes: await disk.databaseBytes(state.stateDirectory) }
  await assertSpace(disk, from.bytes)
  const { clock, progress } = options
  const batch = log.batch()
  const first = state.boundary.index === 0 ? cutFirst(batch, log, disk.path) : undefined
  const boundary = first ?? state.boundary
  const name = await unusedStateName(disk)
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
 * Cuts off the first entry of a log, and returns its position. In the earlier version, an empty store was at revision 0; today it
 * is at 1. So a new node that applied the whole log would count other revisions than the others. Without its first entry, the log
 * cannot be applied from the beginning, and the leader sends the new node its state instead.
 *
 * That entry changes nothing: it is the no-op of the first leader. So even a state without it may count as one that has it. If it
 * was never committed, because another leader began the log anew, then this node's log does not match, and the node is sent a
 * state, too.
 */
function cutFirst(batch: DatabaseBatch, log: Database, path: string): LogPosition {
  const record = log.getSync(indexKey(1))
  const [first, ...rest] = record === undefined ? [] : decodeEntries(record, 0)
  if (first?.kind !== EntryKind.NoOp) throw damaged(`The log in ${path}: entry 1 is missing`)
  batch.del(indexKey(1))
  if (rest.length > 0) batch.put(indexKey(2), concatEntries(rest))
  return positionOf(first)
}

/** Refuses a migration that would fill the disk, before it takes hours to do so. */
async function assertSpace(disk: Disk, stateBytes: number): Promise<void> {
  const needed = SPACE * stateBytes
  const { freeBytes } = await disk.space()
  if (freeBytes >= needed) return
  const megabytes = (bytes: number): number => Math.ceil(bytes / 1e6)
  throw new DiskFullError(
    `${disk.path} is from an earlier version of Balsa. Migrating it requires ${megabytes(needed)} MB of ` + `free space, but only ${megabytes(freeBytes)} MB is available. Nothing was changed. ` + 'Free up some space, then try again.',
  )
}
