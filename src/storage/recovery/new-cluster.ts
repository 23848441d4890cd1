import { randomBytes as systemRandomBytes } from 'node:crypto'
import { type Clock, timeOfDay } from '../../common/clock.ts'
import { DamagedDataError, WrongDirectoryError } from '../../common/errors.ts'
import { revisionOfNow } from '../../kv/succession.ts'
import { newArchiveDirName } from '../../wire/recovery/archive-and-standby.ts'
import {
  randomIncarnation as systemIncarnation,
  singleNodeIdentity,
  writeFormerIdentity,
  writeIdentity,
  type DirectoryIdentity,
} from '../identity.ts'
import { inheritState, type InheritedState, type InheritOptions } from '../state/inherited-state.ts'
import { PeersFile } from '../peers-file.ts'
import { clearVerdict } from '../verdict-file.ts'
import { STARTS_FILE, StartsFile } from '../starts-file.ts'
import { copyState, type DiskWithCopy } from './contents.ts'
import { otherStates, unusedStateName } from '../state/state-directories.ts'
import type { IntactLog } from './examination.ts'
import type { Salvage } from './salvage.ts'
import type { LogPosition } from '../../raft/types.ts'
import { orDamage } from '../disk-failure.ts'
import type { Disk } from '../disk.ts'
import { createLog } from '../log/create-log.ts'
import { MARK_FILE } from '../log/mark.ts'
import { CATALOG_FILE, segmentName, segmentsIn } from '../log/segment-files.ts'

/** The surviving directory's contents, and what to change in them. */
export interface Survivor extends Pick<InheritOptions, 'rootPassword'> {
  readonly identity: DirectoryIdentity
  readonly log: IntactLog | Salvage
}

/** The sources of randomness that a simulation replaces. */
export interface Randomness {
  readonly pickIncarnation?: () => number
  readonly randomBytes?: (count: number) => Uint8Array
}

/**
 * Turns a surviving data directory into a new cluster, for when a majority of the old cluster is permanently lost.
 * The directory's node is the only member. The new cluster has everything in the directory, committed or not, except
 * for sessions.
 *
 * The entire log is applied to the state, and an empty log starts after it. Keeping entries that list the old members
 * would be dangerous: new nodes receive the log from the start, and until they had all of it, two of them could
 * mistake themselves for a majority of the old members.
 *
 * A crash either leaves the directory unchanged, or prevents any node from starting on it until this is run again.
 *
 * Returns the revision at which the new cluster starts, and its archive settings. Throws WrongDirectoryError if the
 * directory has no data. Also throws DiskError and DiskFullError.
 */
export async function makeNewCluster(
  disk: DiskWithCopy,
  clock: Clock,
  { identity, log, rootPassword }: Survivor,
  { pickIncarnation = systemIncarnation, randomBytes = systemRandomBytes }: Randomness = {},
): Promise<Pick<InheritedState, 'archive' | 'revision'>> {
  if ('recovered' in log && log.recovered.last.index === 0) {
    throw new WrongDirectoryError(`${disk.path} has no data yet: start a new cluster with an empty directory`)
  }
  const name = await unusedStateName(disk, log.stateDirectory)
  let inherited: InheritedState
  try {
    const { store } = await copyState(disk, clock, log, name)
    await store.close()
    const { clusterId, clusterName } = identity
    const nowMs = timeOfDay(clock)
    // The old archive directory may have revisions that this node never received, so the two histories must be kept
    // separate.
    const archiveFolder = newArchiveDirName(clusterName, nowMs, randomBytes(4))
    inherited = await inheritState(disk, name, clock, {
      clusterId,
      firstRevision: revisionOfNow(nowMs),
      archiveFolder,
      rootPassword,
    })
  } catch (error) {
    // If this fails too, the next start removes the state.
    await disk.removeDatabase(name).catch(() => {})
    throw error
  }
  await writeFormerIdentity(disk, identity)
  const { boundary, revision, archive } = inherited
  if ('recovered' in log) {
    const reset = { boundary, keepSuffix: false, directory: name }
    await log.store.append([{ id: 1, hardState: undefined, reset, entries: [] }])
    log.store.writeMark()
  } else {
    await replaceLog(disk, name, boundary)
  }
  await (await PeersFile.create(disk)).close()
  await (await StartsFile.open(disk, pickIncarnation)).forgetPeers()
  await clearVerdict(disk)
  await writeIdentity(disk, singleNodeIdentity(identity, randomBytes(16), pickIncarnation()))
  return { revision, archive }
}

/** Sets aside what is left of a lost log and the old states, and starts an empty log. */
async function replaceLog(disk: Disk, stateDirectory: string, boundary: LogPosition): Promise<void> {
  for (const segment of segmentsIn(await disk.list())) {
    const name = segmentName(segment)
    if (segment === 0 || (await disk.kindOf(name)) !== 'foreign') await disk.setAside(name)
  }
  for (const name of [CATALOG_FILE, MARK_FILE]) await disk.setAside(name)
  if ((await orDamage(StartsFile.open(disk, systemIncarnation))) instanceof DamagedDataError)
    await disk.setAside(STARTS_FILE)
  // The next start would remove them, and one may have more than could be read.
  for (const name of await otherStates(disk, stateDirectory)) await disk.setAside(name)
  await createLog(disk, stateDirectory, boundary)
}
