import type { Clock } from '../../clock.ts'
import { UnavailableError } from '../../errors.ts'
import type { HardState, LogPosition } from '../../raft/types.ts'
import { damaged } from '../disk-failure.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { LogStore, RecoveredLog } from '../log/log-store.ts'
import type { NodeDisk } from '../node-disk.ts'
import { createSnapshotBuilder } from '../snapshot/builder.ts'
import { LOG } from '../data-directory.ts'
import { drawIncarnation } from '../identity.ts'
import { StartsFile } from '../starts-file.ts'
import { clearVerdict } from '../verdict-file.ts'
import { unusedStateName } from '../state/state-directories.ts'
import { examine } from './examination.ts'

/** An intact log, open, and its contents. */
export interface WholeLog {
  readonly store: LogStore
  readonly recovered: RecoveredLog
}

/** A copy of another node's state, as it arrives. */
export interface ForeignState {
  /** `SnapshotMeta.encoded`. */
  readonly meta: Uint8Array
  readonly chunks: AsyncIterable<Uint8Array>
}

/**
 * Replaces a damaged state with an empty one. The node then rebuilds it from its log, which must begin with entry 1.
 * The log, with its term and vote, stays as it is. Returns the new name of the damaged state.
 */
export async function rebuildFromLog(
  disk: NodeDisk,
  clock: Clock,
  { recovered }: WholeLog,
): Promise<string | undefined> {
  const name = recovered.stateDirectory
  // After a crash between these two steps there is no state, and recovery has to start again.
  const aside = await disk.setAside(name)
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: true })
  await store.open()
  await store.close()
  await disk.syncDatabase(name)
  return aside
}

/**
 * Replaces a damaged state with that of another node. Like a snapshot from a leader, it comes into force with one batch
 * of the log (§5). The log then begins after this state, and keeps its later entries. Every committed entry that this
 * node acknowledged up to that point is in the new state. The vote stays, and the term never decreases.
 *
 * Returns the new name of the damaged state. Throws SnapshotError if the received state is not complete,
 * UnavailableError if it is older than the beginning of the log, and the errors of the chunks. In these cases, nothing
 * has changed.
 */
export async function rebuildFromPeer(
  disk: NodeDisk,
  clock: Clock,
  { store, recovered }: WholeLog,
  state: ForeignState,
): Promise<string | undefined> {
  const name = await unusedStateName(disk)
  const builder = await createSnapshotBuilder({ disk, name, clock, meta: state.meta })
  try {
    for await (const chunk of state.chunks) await builder.add(chunk)
    assertNotBehind(builder.meta.position, recovered, disk.path)
    await builder.finish()
  } catch (error) {
    await builder.discard()
    throw error
  }
  const { position } = builder.meta
  if (position.index === recovered.boundary.index) {
    // The log already begins after this state, so only the directory changes.
    const aside = await disk.setAside(recovered.stateDirectory)
    await disk.renameDatabase(name, recovered.stateDirectory)
    return aside
  }
  const keepSuffix = await holds(store, recovered, position)
  const hardState = termAtLeast(recovered.hardState, position.term)
  const reset = { boundary: position, keepSuffix, directory: name }
  await store.append([{ id: 1, hardState, reset, entries: [] }])
  return disk.setAside(recovered.stateDirectory)
}

function assertNotBehind(position: LogPosition, { boundary }: RecoveredLog, path: string): void {
  if (position.index < boundary.index) {
    throw new UnavailableError(
      `The received state ends at entry ${position.index}, but the log in ${path} starts after entry ` + `${boundary.index}: use a node that is more up to date`,
    )
  }
  if (position.index === boundary.index && position.checksum !== boundary.checksum) {
    throw damaged(
      `The log in ${path} starts after entry ${boundary.index}, which differs from the cluster's`,
    )
  }
}

/** True if the log holds the last entry of the state. Then its later entries stay (Figure 5.3). */
async function holds(store: LogStore, { last }: RecoveredLog, position: LogPosition): Promise<boolean> {
  if (position.index > last.index) return false
  const { entries } = await store.read(position.index, position.index, 1)
  return entries[0]?.term === position.term && entries[0].checksum === position.checksum
}

/** Raises the term to at least `term`. A new term has no vote yet. Returns undefined if nothing changes. */
function termAtLeast(hardState: HardState, term: number): HardState | undefined {
  return term > hardState.currentTerm ? { ...hardState, currentTerm: term, votedFor: undefined } : undefined
}

/**
 * Gives a node that its cluster has left behind the cluster's present state. The node keeps its votes and its term.
 * What it acknowledged no longer counts: the cluster went on with another node's older copy, which lacks it,
 * too. Until the last step, the directory stays one on which no node starts.
 *
 * Returns the names under which the node's old log and state are kept.
 *
 * @param rebuild replaces the node's state with the cluster's; returns the new name of the old one
 */
export async function rejoin(
  disk: NodeDisk,
  clock: Clock,
  rebuild: (log: WholeLog) => Promise<string | undefined>,
): Promise<readonly string[]> {
  const log = await disk.copyAside(LOG)
  let state: string | undefined
  try {
    const found = await examine(disk, clock)
    try {
      state = await rebuild(found.log!)
    } finally {
      await found.close()
    }
  } catch (error) {
    await disk.removeDatabase(log)
    throw error
  }
  await (await StartsFile.open(disk, drawIncarnation)).forgetPeers()
  await clearVerdict(disk)
  return state === undefined ? [log] : [log, state]
}
