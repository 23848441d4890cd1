import type { Clock } from '../../common/clock.ts'
import { DamagedDataError, WrongDirectoryError, type OlderCopyError } from '../../common/errors.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import { LOG_START, type LogPosition, type NodeId } from '../../raft/types.ts'
import { checkAnchor } from '../data-directory.ts'
import { damaged, findingOf } from '../disk-failure.ts'
import type { Database, Disk } from '../disk.ts'
import { randomIncarnation, inspectIdentity, type DirectoryIdentity } from '../identity.ts'
import { LevelLogStore } from '../log/level-log-store.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import { readState } from '../log/log-records.ts'
import type { LogStore, RecoveredLog } from '../log/log-store.ts'
import { Mark } from '../log/mark.ts'
import { LOG } from '../log/segment-files.ts'
import { Segments } from '../log/segments.ts'
import { PeersFile } from '../peers-file.ts'
import { readVerdict } from '../verdict-file.ts'
import { StartsFile } from '../starts-file.ts'
import type { Contents } from './contents.ts'

/**
 * Which part of a data directory is damaged. `promises`: the identity, the log, its mark or the peers file, so the
 * node may have forgotten votes and acknowledgments. `state`: only the state, which can be rebuilt from the log.
 */
export type DamagedPart = 'promises' | 'state'

/** An open log that has every entry after the checkpoint. */
export interface IntactLog extends Contents {
  readonly store: LogStore
  readonly recovered: RecoveredLog
}

/** The result of examining a data directory. Close it when it is no longer needed. */
export interface Examination {
  /** Undefined if it is missing or corrupt. */
  readonly identity: DirectoryIdentity | undefined
  /** Undefined if nothing is damaged. */
  readonly damage: { readonly part: DamagedPart; readonly error: DamagedDataError } | undefined
  /** Nodes that may have writes this directory lacks, because it is an older copy and the cluster continued with it. */
  readonly leftBehind: readonly NodeId[]
  /**
   * Why no node may run on this directory even though it is intact: it is an older copy, or the cluster has continued
   * with one.
   */
  readonly verdict: OlderCopyError | undefined
  /** The open log, or undefined if it is damaged. */
  readonly log: IntactLog | undefined
  close(): Promise<void>
}

/**
 * Verifies a stopped node's entire data directory: everything that a node checks before serving, plus every state
 * record. Does not modify the data, although it cleans up like a start, and LevelDB may reorganize intact files.
 *
 * Throws WrongDirectoryError if the directory is not a node's data directory, is in use, or has a different format
 * version. Also throws DiskError.
 *
 * @param options.former true to accept a directory that is being turned into a new cluster
 */
export async function examine(disk: Disk, clock: Clock, options = { former: false }): Promise<Examination> {
  const names = await disk.list()
  if (!names.includes(LOG) && !names.includes('identity')) {
    throw new WrongDirectoryError(`${disk.path} is not a node's data directory`)
  }
  const opened: { close(): Promise<void> }[] = []
  const close = async (): Promise<void> => {
    for (const resource of opened.splice(0)) await resource.close()
  }
  let identity: DirectoryIdentity | undefined
  try {
    identity = await inspectIdentity(disk, options)
    const segments = await Segments.open(disk)
    opened.unshift(segments)
    if ((await Mark.read(disk)) === undefined) {
      throw damaged(`The mark in ${disk.path} is missing, or corrupt in both slots`)
    }
    const mark = await Mark.open(disk)
    const store = new LevelLogStore({ segments, mark, path: disk.path })
    opened.splice(0, 1, store)
    await (await PeersFile.open(disk)).close()
    const { leftBehind } = await StartsFile.open(disk, randomIncarnation)
    const state = await examineState(disk, clock, segments.active)
    const checkpoint = state.error ? undefined : { position: state.applied, verifyState: async () => {} }
    const recovered = await store
      .open({ tailBytes: 0, anchorIndex: state.applied.index, checkpoint })
      .catch((error: unknown) => {
        if (state.error === undefined || !(error instanceof DamagedDataError)) throw error
        throw damaged(`${findingOf(error)}. The state is damaged too: ${findingOf(state.error)}`, error)
      })
    const { stateDirectory } = recovered
    const log: IntactLog = {
      store,
      recovered,
      stateDirectory,
      entriesAfter: (after) => store.entriesAfter(after),
    }
    const stateError = state.error ?? anchorMismatch(state.applied, recovered, disk.path)
    const damage = stateError && { part: 'state' as const, error: stateError }
    const verdict = await readVerdict(disk)
    return { identity, damage, leftBehind, verdict, log, close }
  } catch (error) {
    await close()
    if (!(error instanceof DamagedDataError)) throw error
    const damage = { part: 'promises', error } as const
    return { identity, damage, leftBehind: [], verdict: undefined, log: undefined, close }
  }
}

async function examineState(
  disk: Disk,
  clock: Clock,
  log: Database,
): Promise<{ applied: LogPosition; error: DamagedDataError | undefined }> {
  const state = readState(log, disk.path)
  if (state === undefined) throw damaged(`The log in ${disk.path} has no state record`)
  const name = state.stateDirectory
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: false })
  try {
    await store.open()
    // Restoring reads and verifies every record.
    const { applied } = await KvStateMachine.restore(store)
    return { applied, error: undefined }
  } catch (error) {
    if (!(error instanceof DamagedDataError)) throw error
    return { applied: LOG_START, error }
  } finally {
    await store.close()
  }
}

function anchorMismatch(
  applied: LogPosition,
  recovered: RecoveredLog,
  path: string,
): DamagedDataError | undefined {
  try {
    checkAnchor(applied, recovered, path)
  } catch (error) {
    if (error instanceof DamagedDataError) return error
    throw error
  }
  return undefined
}
