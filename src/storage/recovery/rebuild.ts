import { join } from 'node:path'
import type { Clock } from '../../common/clock.ts'
import { ConfigurationError, UnavailableError } from '../../common/errors.ts'
import { Lineage } from '../../kv/history/lineage.ts'
import { decodeMeta, META_KEY, Prefix } from '../../kv/layout.ts'
import type { HardState, LogPosition } from '../../raft/types.ts'
import { damaged, orDamage } from '../disk-failure.ts'
import { salvageRecord } from '../leveldb/read.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { LogStore, RecoveredLog } from '../log/log-store.ts'
import type { NodeDisk } from '../node-disk.ts'
import { createSnapshotBuilder } from '../snapshot/builder.ts'
import { segmentName, segmentsIn } from '../log/segment-files.ts'
import { randomIncarnation } from '../identity.ts'
import { StartsFile } from '../starts-file.ts'
import { clearVerdict } from '../verdict-file.ts'
import { unusedStateName } from '../state/state-directories.ts'
import { examine, type IntactLog } from './examination.ts'
import { SUMMARY_SETTINGS } from '../state/row-summaries.ts'

/** A copy of another node's state, as it streams in. */
export interface PeerState {
  /** `SnapshotMeta.encoded`. */
  readonly meta: Uint8Array
  readonly chunks: AsyncIterable<Uint8Array>
}

/**
 * Replaces a damaged state with an empty one. The node then rebuilds it from its log, which must start at entry 1.
 * The log, term and vote are unchanged. Returns the name under which the damaged state is kept.
 */
export async function rebuildFromLog(
  disk: NodeDisk,
  clock: Clock,
  { recovered }: IntactLog,
): Promise<string | undefined> {
  const name = recovered.stateDirectory
  // A crash between these two steps leaves no state, and recovery has to be run again.
  const aside = await disk.setAside(name)
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: true })
  await store.open()
  await store.close()
  await disk.syncDatabase(name)
  return aside
}

/**
 * Replaces a damaged state with another node's. Like a snapshot from a leader, it takes effect in a single log batch
 * (§5). The log then starts after this state and keeps its later entries. The new state includes every committed
 * entry that this node acknowledged up to that point. The vote is kept, and the term never decreases.
 *
 * Returns the name under which the damaged state is kept. Throws SnapshotError if the received state is incomplete,
 * UnavailableError if it is older than the start of the log, and ConfigurationError if it is another cluster's. Rethrows
 * errors from `state.chunks`. In all these cases, nothing has changed.
 */
export async function rebuildFromPeer(
  disk: NodeDisk,
  clock: Clock,
  { store, recovered }: IntactLog,
  state: PeerState,
): Promise<string | undefined> {
  const name = await unusedStateName(disk, recovered.stateDirectory)
  const builder = await createSnapshotBuilder({
    disk,
    name,
    clock,
    meta: state.meta,
    summaries: SUMMARY_SETTINGS,
  })
  try {
    await assertSameLineage(disk, recovered.stateDirectory, state.meta)
    for await (const chunk of state.chunks) await builder.add(chunk)
    assertNotBehind(builder.meta.position, recovered, disk.path)
    await builder.finish()
  } catch (error) {
    await builder.discard()
    throw error
  }
  const { position } = builder.meta
  if (position.index === recovered.boundary.index) {
    // The log already starts after this state, so only the directory changes.
    const aside = await disk.setAside(recovered.stateDirectory)
    await disk.renameDatabase(name, recovered.stateDirectory)
    return aside
  }
  // The batches below would hide that the log is an older copy.
  await (await StartsFile.open(disk, randomIncarnation)).recordStart(store.batchNumber)
  // Lost segments must be trimmed before the log is read.
  await store.append([])
  const keepSuffix = await containsEntry(store, recovered, position)
  const hardState = termAtLeast(recovered.hardState, position.term)
  const reset = { boundary: position, keepSuffix, directory: name }
  await store.append([{ id: 1, hardState, reset, entries: [] }])
  store.writeMark()
  return disk.setAside(recovered.stateDirectory)
}

/** Clusters with the same name and founders have the same id. If the damage hides the lineage, only that id was compared. */
async function assertSameLineage(disk: NodeDisk, name: string, meta: Uint8Array): Promise<void> {
  const record = await salvageRecord(join(disk.path, name), META_KEY, Prefix.Row)
  const own = record && (await orDamage(Promise.resolve(record).then((it) => decodeMeta(it).lineage)))
  if (!(own instanceof Lineage) || own.compare(decodeMeta(meta).lineage.encoded) !== 'different') return
  throw new ConfigurationError(
    `The received state is from another cluster with the same name and node ids as that of ${disk.path}. ` +
      'Set --endpoints to nodes of its own cluster.',
  )
}

function assertNotBehind(position: LogPosition, { boundary }: RecoveredLog, path: string): void {
  if (position.index < boundary.index) {
    throw new UnavailableError(
      `The received state ends at entry ${position.index}, but the log in ${path} starts after entry ` +
        `${boundary.index}: use a node that is more up to date`,
    )
  }
  if (position.index === boundary.index && position.checksum !== boundary.checksum) {
    throw damaged(`The log in ${path} starts after entry ${boundary.index}, which differs from the cluster's`)
  }
}

/** True if the log contains the state's last entry, in which case its later entries are kept (Figure 5.3). */
async function containsEntry(
  store: LogStore,
  { last }: RecoveredLog,
  position: LogPosition,
): Promise<boolean> {
  if (position.index > last.index) return false
  const { entries } = await store.read(position.index, position.index, 1)
  return entries[0]?.term === position.term && entries[0].checksum === position.checksum
}

/** Raises the term to at least `term`. A new term has no vote yet. Returns undefined if nothing changes. */
function termAtLeast(hardState: HardState, term: number): HardState | undefined {
  return term > hardState.currentTerm ? { ...hardState, currentTerm: term, votedFor: undefined } : undefined
}

/**
 * Gives a node that was left behind the cluster's current state. The node keeps its vote and term. Its
 * acknowledgments no longer count, because the cluster continued with another node's older copy, which lacks those
 * writes too. No node will start on the directory until the last step is done.
 *
 * Returns the names under which the node's old log and state are kept.
 *
 * @param rebuild replaces the node's state with the cluster's, and returns the name under which the old one is kept
 */
export async function rejoin(
  disk: NodeDisk,
  clock: Clock,
  rebuild: (log: IntactLog) => Promise<string | undefined>,
): Promise<readonly string[]> {
  const copies: string[] = []
  let state: string | undefined
  try {
    for (const segment of segmentsIn(await disk.list()))
      if ((await disk.kindOf(segmentName(segment))) !== 'foreign')
        copies.push(await disk.copyAside(segmentName(segment)))
    const examination = await examine(disk, clock)
    try {
      state = await rebuild(examination.log!)
    } finally {
      await examination.close()
    }
  } catch (error) {
    for (const copy of copies) await disk.removeDatabase(copy)
    throw error
  }
  await (await StartsFile.open(disk, randomIncarnation)).forgetPeers()
  await clearVerdict(disk)
  return state === undefined ? copies : [...copies, state]
}
