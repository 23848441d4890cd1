import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type Clock, timeOfDay } from '../common/clock.ts'
import { ConfigurationError, WrongDirectoryError } from '../common/errors.ts'
import type { AccessControl } from '../kv/access/access-control.ts'
import { MAX_FIRST_REVISION, revisionOfNow } from '../kv/succession.ts'
import type { LogPosition, NodeId } from '../raft/types.ts'
import { FIRST_STATE } from '../storage/data-directory.ts'
import { LOG } from '../storage/log/segment-files.ts'
import { fileWriteFailure } from '../storage/disk-failure.ts'
import type { Disk } from '../storage/disk.ts'
import { importSnapshot } from './etcd-snapshot/import.ts'
import type { EtcdSnapshot, ProgressCallback } from './etcd-snapshot/reader.ts'
import {
  clusterIdOf,
  randomIncarnation,
  IDENTITY_FILE,
  newIdentity,
  writeIdentity,
  writeUnfinished,
} from '../storage/identity.ts'
import { type InheritedState, type InheritOptions, inheritState } from '../storage/state/inherited-state.ts'
import { createLog } from '../storage/log/create-log.ts'
import { LevelStateStore } from '../storage/state/level-state-store.ts'
import { MARK_FILE } from '../storage/log/mark.ts'
import { convertInPlace, OLD_STATE } from '../storage/migration/backup-with-packs.ts'
import { sortDatabaseName } from '../storage/migration/conversion.ts'
import { copyFiles, NodeDisk, SEQUENTIAL_ACCESS, TEMP_SUFFIX } from '../storage/node-disk.ts'
import { PeersFile, PEERS_FILE } from '../storage/peers-file.ts'
import { countsAsData } from '../storage/private-directory.ts'
import type { SnapshotMeta } from '../storage/snapshot/snapshot.ts'
import { BACKUP_WITH_PACKS, type BackupFileHead } from './format.ts'
import { readBackup, type BackupSummary } from './content.ts'
import { type LaterChanges, replayChanges } from './replay.ts'
import { SUMMARY_SETTINGS } from '../storage/state/row-summaries.ts'

/** The backup's summary, and the revision at which the new cluster starts. */
export interface RestoreResult extends BackupSummary {
  readonly revision: number
}

export interface RestoreOptions extends NewCluster {
  /** The bytes of the backup, from the start of the file. */
  readonly source: AsyncIterable<Uint8Array>
  /** The backup's name, for error messages. */
  readonly name: string
  /** Applied on top of the backup. */
  readonly changes?: LaterChanges | undefined
  /** The hash of a new password for root. All members must be restored together. */
  readonly rootPassword?: Uint8Array | undefined
  /** Called before the backup's keys are read. Throw to reject the backup. */
  readonly check?: (meta: SnapshotMeta) => void
}

/** The cluster that a restore creates. */
export interface NewCluster {
  readonly clock: Clock
  /**
   * Returns the new cluster's name. If the members are the same, it must differ from the old name; see `clusterIdOf`.
   */
  readonly nameOf: (oldName: string) => string
  /**
   * The revision at which the new cluster starts, which must be the same for all members. Default: `revisionOfNow` if
   * all members are restored together; otherwise the first leader derives it from its clock.
   */
  readonly firstRevision?: number | undefined
  /** All members of the new cluster. */
  readonly members: readonly NodeId[]
  /** The members to restore on this machine, and their directories. */
  readonly nodes: readonly { readonly id: NodeId; readonly directory: string }[]
  /** Called once a directory is known to be empty, before anything is written to it. */
  readonly onDirectoryClaimed?: (directory: string) => void
  /** Aborts the restore between steps. It does not abort `source`. */
  readonly signal?: AbortSignal | undefined
  /** For simulations, which restore one node at a time from a backup in the current format. */
  readonly openDisk?: (directory: string) => Promise<Disk>
  readonly pickIncarnation?: () => number
}

/**
 * Creates data directories for the nodes of a new cluster. Each gets the backup's keys, revisions and history, but no
 * sessions. The identities are written last; until then, the directories are marked as unfinished and no node will
 * start on them.
 *
 * Throws WrongDirectoryError if a directory is not empty, ConfigurationError if the new cluster would have the same
 * id as the old one or its members could differ, and DamagedDataError if the backup is damaged. Also throws DiskError, DiskFullError and the
 * signal's abort reason. An error leaves the unfinished directories behind; see `discardRestored`.
 */
export async function restoreBackup(options: RestoreOptions): Promise<RestoreResult> {
  const { source, name, changes, clock, nameOf, members, rootPassword } = options
  // Nothing could ensure that the other members get the same password, and their states would then differ.
  if (rootPassword !== undefined && options.nodes.length < members.length)
    throw new ConfigurationError(
      "--root-password cannot reset root's password on one member of several. Restore a single member " +
        `(--members ${options.nodes[0]!.id}), start it, and add the others with \`balsa serve --join\`.`,
    )
  const disks = await prepareNodes(options)
  const [first] = disks
  const store = await openState(first, clock, true)
  const destination = {
    store,
    sync: () => first.syncDatabase(FIRST_STATE),
    remove: () => first.removeDatabase(FIRST_STATE),
  }
  let clusterName = ''
  let isLegacy = false
  const onHead = (head: BackupFileHead, format: number, meta: SnapshotMeta): void => {
    options.check?.(meta)
    isLegacy = format === BACKUP_WITH_PACKS
    clusterName = nameOf(head.clusterName)
    assertDistinctCluster(head, clusterName, members)
    if (options.firstRevision !== undefined)
      assertValidFirstRevision(options.firstRevision, (changes ?? head).revision)
  }
  const summary = await runAndClose(store, () => readBackup(source, { name, destination, onHead }))
  if (isLegacy) await convertInPlace(await NodeDisk.open(first.path), FIRST_STATE, clock)
  let { archiveAndStandby } = summary.meta
  if (changes !== undefined) {
    const state = await openState(first, clock, false)
    const replayed = await runAndClose(state, () => replayChanges(state, changes))
    // The changes may include a promotion.
    archiveAndStandby = { ...archiveAndStandby, following: replayed.archiveAndStandby.following }
  }
  const clusterId = Buffer.from(summary.head.clusterId, 'hex')
  const { boundary, revision } = await inherit(options, first, {
    clusterId,
    reached: changes?.reached,
    rootPassword,
  })
  await finishNodes(options, disks, clusterName, boundary)
  return { ...summary, meta: { ...summary.meta, archiveAndStandby }, revision }
}

export interface EtcdRestoreOptions extends NewCluster {
  readonly snapshot: EtcdSnapshot
  readonly accessControl: AccessControl
  /** True if etcd accepted no writes after the snapshot, so revisions can continue without a gap. */
  readonly isFinal: boolean
  readonly report: ProgressCallback
}

/** Like `restoreBackup`, but from an etcd snapshot. Returns the revision at which the new cluster starts. */
export async function restoreEtcdSnapshot(options: EtcdRestoreOptions): Promise<number> {
  const { snapshot, accessControl, isFinal, report, clock, firstRevision } = options
  if (firstRevision !== undefined) assertValidFirstRevision(firstRevision, snapshot.revision)
  const disks = await prepareNodes(options)
  const [first] = disks
  const store = await openState(first, clock, true)
  const applied = await runAndClose(store, () =>
    importSnapshot(snapshot, accessControl, store, report, isFinal),
  )
  await first.syncDatabase(FIRST_STATE)
  // A snapshot does not identify its cluster, so its hash is used as the id.
  const { boundary, revision } = isFinal
    ? { boundary: applied, revision: snapshot.revision }
    : await inherit(options, first, { clusterId: snapshot.sha256.subarray(0, 16) })
  await finishNodes(options, disks, options.nameOf('etcd'), boundary)
  return revision
}

/** Summaries are written along with the rows, so that a node's first start need not read every value. */
async function openState(disk: Disk, clock: Clock, createIfMissing: boolean): Promise<LevelStateStore> {
  const options = { disk, name: FIRST_STATE, clock, createIfMissing, summaries: SUMMARY_SETTINGS }
  // Any rows have just been verified and written.
  const store = new LevelStateStore({ ...options, verifiesRows: false })
  await store.open()
  return store
}

/** The directories of `NewCluster.nodes`. The state is built in the first one. */
type Disks = [Disk, ...Disk[]]

async function prepareNodes({
  nodes,
  onDirectoryClaimed,
  openDisk = (path) => NodeDisk.open(path, SEQUENTIAL_ACCESS),
}: NewCluster): Promise<Disks> {
  const disks: Disk[] = []
  for (const { directory } of nodes) disks.push(await requireEmpty(await openDisk(directory)))
  for (const disk of disks) {
    onDirectoryClaimed?.(disk.path)
    await writeUnfinished(disk)
  }
  return disks as Disks
}

function inherit(cluster: NewCluster, disk: Disk, from: InheritOptions): Promise<InheritedState> {
  const { nodes, members, clock } = cluster
  const { firstRevision = nodes.length === members.length ? revisionOfNow(timeOfDay(clock)) : undefined } =
    cluster
  // A revision that the operator chose explicitly only has to exceed the state's.
  const knownRevision = cluster.firstRevision === undefined ? from.reached : undefined
  return inheritState(disk, FIRST_STATE, clock, { ...from, firstRevision, reached: knownRevision })
}

async function finishNodes(
  { nodes, members, signal, pickIncarnation: draw = randomIncarnation }: NewCluster,
  disks: Disks,
  clusterName: string,
  boundary: LogPosition,
): Promise<void> {
  const [first, ...others] = disks
  for (const disk of others) {
    signal?.throwIfAborted()
    await duplicateState(first, disk)
  }
  for (const disk of disks) {
    await createLog(disk, FIRST_STATE, boundary)
    await (await PeersFile.create(disk)).close()
  }
  signal?.throwIfAborted()
  for (const [i, { id }] of nodes.entries()) {
    const identity = newIdentity({ nodeId: id, clusterName, members }, draw())
    await writeIdentity(disks[i]!, { ...identity, restored: true })
  }
}

/** The files and databases that a restore creates in a node's directory. */
const CREATED_NAMES = Object.freeze([
  ...[LOG, FIRST_STATE, OLD_STATE, sortDatabaseName(FIRST_STATE)],
  ...[MARK_FILE, PEERS_FILE, IDENTITY_FILE],
])

/** Removes the files that an unfinished restore created in a directory, and nothing else. */
export async function discardRestored(directory: string): Promise<void> {
  for (const name of CREATED_NAMES.flatMap((created) => [created, created + TEMP_SUFFIX])) {
    await rm(join(directory, name), { recursive: true, force: true })
  }
}

async function requireEmpty(disk: Disk): Promise<Disk> {
  const found = (await disk.list()).find(countsAsData)
  if (found === undefined) return disk
  throw new WrongDirectoryError(
    `${disk.path} is not empty (it contains ${found}). A backup can only be restored into a new or empty ` +
      'directory: choose another one, or move its contents elsewhere.',
  )
}

/**
 * Throws if the new cluster would have the same id as the old one, which would let their nodes connect to each other.
 */
function assertDistinctCluster(head: BackupFileHead, clusterName: string, members: readonly NodeId[]): void {
  if (Buffer.from(clusterIdOf(clusterName, members)).toString('hex') !== head.clusterId) return
  throw new ConfigurationError(
    `The restored cluster would have the same name and members as the original ("${clusterName}"), ` +
      'so their nodes could connect to each other. Choose a different name with --cluster-name.',
  )
}

/** Throws if a cluster cannot start at this revision. */
function assertValidFirstRevision(firstRevision: number, revision: number): void {
  if (firstRevision > revision && firstRevision <= MAX_FIRST_REVISION) return
  throw new ConfigurationError(
    `The restored cluster cannot start at revision ${firstRevision}: the backup is at revision ${revision}, ` +
      `and the maximum is ${MAX_FIRST_REVISION}. Choose a different --first-revision.`,
  )
}

/** Runs `work` and closes the store even if it fails, so that the store can be removed. */
async function runAndClose<T>(store: LevelStateStore, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } finally {
    await store.close()
  }
}

async function duplicateState(from: Disk, to: Disk): Promise<void> {
  const target = join(to.path, FIRST_STATE)
  try {
    await copyFiles(join(from.path, FIRST_STATE), target)
  } catch (error) {
    throw fileWriteFailure(error, target)
  }
  await to.syncDatabase(FIRST_STATE)
}
