import type { Logger } from 'pino'
import type { Clock } from '../common/clock.ts'
import { foundsOrJoins, type NodeConfig } from '../config/config.ts'
import { ConfigurationError, DamagedDataError } from '../common/errors.ts'
import { decodeMeta, META_KEY } from '../kv/layout.ts'
import { KV_LIMITS, KV_TUNING, type KvLimits, type KvTuning } from '../kv/limits.ts'
import { type StoredRows, wholeRows } from '../kv/rows/loader.ts'
import { KvStateMachine } from '../kv/state-machine.ts'
import type { StateMachine } from '../kv/types.ts'
import {
  configurationOf,
  type Configuration,
  type IndexedConfiguration,
  membersOf,
} from '../raft/configuration.ts'
import type { NodeId } from '../raft/types.ts'
import {
  checkAnchor,
  openDataDirectory,
  type DataDirectory,
  type FindCluster,
} from '../storage/data-directory.ts'
import type { Disk } from '../storage/disk.ts'
import type { DirectoryIdentity } from '../storage/identity.ts'
import { TRIM_STEP_BYTES } from '../storage/log/trim-points.ts'
import type { RecoveredLog } from '../storage/log/log-store.ts'
import { migrateDirectory } from '../storage/migration/migrate.ts'
import { SUMMARY_SETTINGS, type SummarySettings } from '../storage/state/row-summaries.ts'
import type { StateStore } from '../storage/state/state-store.ts'
import { Members } from './membership/members.ts'
import { checkPeerList } from './membership/peer-list.ts'
import { maxBufferBytesFor } from '../config/memory.ts'
import { bufferBytes } from '../config/memory-buffers.ts'
import { verifySnapshot } from '../storage/snapshot/builder.ts'
import { warnOfLoss } from './state/log-repair.ts'

/** The verified contents of a data directory, from which a replica is built. */
export interface LoadedReplica {
  readonly members: Members
  /** The configuration to use until the log contains one. */
  readonly initial: Configuration
  readonly directory: DataDirectory
  readonly machine: StateMachine
  /** What the index was built from. `stale summaries` means that the rows had to be read after all. */
  readonly loadedFrom?: 'rows' | 'summaries' | 'stale summaries'
  readonly recovered: RecoveredLog
  /** Loads the state machine from another state store, such as a snapshot's. */
  readonly restore: (store: StateStore) => Promise<StateMachine>
  /** Logs startup progress. */
  readonly progress: ReportProgress
}

export interface LoadOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly logger: Logger
  /** Picks the incarnation on first start. Default: a random one. */
  readonly pickIncarnation?: () => number
  /** Finds the cluster for a new node to join. Default: the node forms a new cluster with its configured peers. */
  readonly join?: FindCluster | undefined
  /** May refuse the start, by throwing. Nothing has been written to the log yet, and no start has been recorded. */
  readonly checkState?: (directory: DataDirectory, machine: StateMachine) => void
  /** The state machine's limits, which must be the same on every node. Default: `KV_LIMITS`. */
  readonly limits?: KvLimits
  /** Tuning for the state machine; `cacheBytes` comes from the config. Default: `KV_TUNING`. */
  readonly tuning?: Omit<KvTuning, 'cacheBytes'>
  /** Default: `SUMMARY_SETTINGS`, or no summaries if scrubbing is off. */
  readonly summaries?: SummarySettings | undefined
  /** The size of a write buffer, from which that of the log's segments follows. Default: by the memory limit. */
  readonly maxBufferBytes?: number | undefined
  /** Logs startup progress. Default: a new reporter that starts now. */
  readonly progress?: ReportProgress
}

/**
 * Opens and verifies the node's data directory: first the state checkpoint, then the whole log, then that the two
 * match. If the directory is unusable, closes it and throws a StopError.
 */
export async function loadReplica(config: NodeConfig, options: LoadOptions): Promise<LoadedReplica> {
  const { disk, clock, logger } = options
  const progress = options.progress ?? startProgress(clock, logger)
  const listed = [...config.peers.keys()]
  const identity = { nodeId: config.id, clusterName: config.clusterName, members: listed }
  await migrateDirectory(disk, {
    ...identity,
    clock,
    progress: (done, total) => progress('migrating data from an earlier version', done, total),
  })
  // Values that are not verified now are left to the scrubber.
  const summaries = options.summaries ?? (config.scrubBytesPerSecond > 0 ? SUMMARY_SETTINGS : undefined)
  const directory = await openDataDirectory(disk, {
    summaries,
    maxBufferBytes: options.maxBufferBytes ?? maxBufferBytesFor(config.memory),
    ...identity,
    clock,
    join: options.join ?? (config.bootstrap === false ? () => refuseToFound(disk) : undefined),
    joinWhileUnused: options.join !== undefined && foundsOrJoins(config),
    ...(options.pickIncarnation && { pickIncarnation: options.pickIncarnation }),
  })
  try {
    const spareRowBytes = bufferBytes('spareRows', config)
    const tuning = { ...KV_TUNING, spareRowBytes, ...options.tuning, cacheBytes: config.cacheBytes }
    const restore = (store: StateStore, rows?: StoredRows): Promise<StateMachine> =>
      KvStateMachine.restore(store, options.limits ?? KV_LIMITS, tuning, rows)
    const { machine, loadedFrom } = await loadState(directory, (store, rows) =>
      restore(store, withProgress(store, rows, progress)),
    )
    options.checkState?.(directory, machine)
    if (!directory.isVerified)
      logger.info({ loadedFrom }, 'the files of values will be verified in the background')
    if (loadedFrom === 'stale summaries')
      logger.warn('the summaries of the data were out of date, so all values were read')
    const recovered = await directory.logStore.open({
      tailBytes: config.logTailBytes,
      anchorIndex: machine.applied.index,
      checkpoint: {
        position: machine.applied,
        verifyState: () => verifyValues(directory, machine, progress),
      },
      trimStepBytes: Math.max(1, Math.min(TRIM_STEP_BYTES, config.logKeepBytes / 16)),
      progress: (read, total) => progress('reading the log', read, total),
    })
    checkAnchor(machine.applied, recovered, directory.path)
    const configurations = allConfigurations(machine, recovered)
    const { joined } = directory.identity
    const initial = initialConfiguration(directory.identity, listed)
    const current = configurations.at(-1)?.configuration ?? initial
    checkPeerList(listed, directory, membersOf(current))
    if (recovered.lost !== undefined) {
      // The trim is a batch of its own, which would let an older copy pass for one that is a batch further.
      await directory.starts.recordStart(directory.logStore.batchNumber)
      await directory.logStore.append([])
      directory.logStore.writeMark()
      warnOfLoss(logger, recovered.lost)
    }
    return {
      members: new Members(config.id, current, joined === undefined ? config.peers : addressesIn(joined)),
      initial,
      directory,
      machine,
      loadedFrom,
      restore: (store) => restore(store, store.summarizedRows?.()),
      progress,
      recovered: { ...recovered, configurations },
    }
  } catch (error) {
    await directory.close()
    throw error
  }
}

/** Builds the index from the summaries if they can be used, and otherwise reads and verifies every value. */
async function loadState(
  directory: DataDirectory,
  restore: (store: StateStore, rows: StoredRows) => Promise<StateMachine>,
): Promise<Pick<LoadedReplica, 'loadedFrom' | 'machine'>> {
  const { stateStore: store, isVerified } = directory
  const rows = isVerified ? undefined : store.summarizedRows?.()
  try {
    if (rows !== undefined) return { machine: await restore(store, rows), loadedFrom: 'summaries' }
  } catch (error) {
    // An older release deletes rows without updating their summaries. Real damage is found again below.
    if (!(error instanceof DamagedDataError)) throw error
  }
  const machine = await restore(store, wholeRows(store))
  if (rows !== undefined) await store.removeSummaries?.()
  if (isVerified) await directory.crashes?.reset()
  return { machine, loadedFrom: rows === undefined ? 'rows' : 'stale summaries' }
}

/** Verifies what the start of a large store has left to the scrubber. */
async function verifyValues(
  directory: DataDirectory,
  machine: StateMachine,
  progress: ReportProgress,
): Promise<void> {
  if (directory.isVerified) return
  const { path, stateStore } = directory
  const total = 2 * (await directory.usage()).stateBytes
  let done = 0
  const pace = async (bytes: number): Promise<void> =>
    progress('verifying the values', (done += bytes), total)
  await stateStore.verifyFiles?.(pace)
  const snapshot = (await stateStore.snapshot(machine.liveRows()))!
  try {
    await verifySnapshot(snapshot, path, pace)
  } finally {
    await snapshot.close()
  }
}

async function* withProgress(store: StateStore, rows: StoredRows, progress: ReportProgress): StoredRows {
  const meta = store.get(META_KEY)
  const total = meta === undefined ? 0 : decodeMeta(meta).rows
  let done = 0
  for await (const page of rows) {
    yield page
    progress('loading the keys', (done += page.length), total)
  }
}

function refuseToFound({ path }: Disk): never {
  throw new ConfigurationError(
    `${path} is empty. If this node has had data, check --data and its volume, or add --join to copy the data from ` +
      'the running cluster. For a new cluster, run `balsa init` once with the same settings, or set --bootstrap on just to try Balsa.',
  )
}

/** The founders keep their order in `--peers`, where they are listed. */
function initialConfiguration(
  { joined, members }: DirectoryIdentity,
  listed: readonly NodeId[],
): Configuration {
  return joined ?? configurationOf(members.toSorted((a, b) => listed.indexOf(a) - listed.indexOf(b)))
}

/** Returns the state's configuration, whose entry may have been trimmed, followed by the later ones in the log. */
function allConfigurations(machine: StateMachine, log: RecoveredLog): readonly IndexedConfiguration[] {
  const { configuration } = machine
  if (configuration === undefined) return log.configurations
  return [configuration, ...log.configurations.filter(({ index }) => index > configuration.index)]
}

function addressesIn({ contacts }: Configuration): ReadonlyMap<NodeId, string> {
  return new Map([...contacts].map(([id, { peerAddress }]) => [id, peerAddress]))
}

/** How often startup progress is logged, in milliseconds. A faster startup logs nothing. */
const PROGRESS_INTERVAL_MS = 1000

/** Reports that `done` out of `total` is complete. `activity` describes the work, such as `reading the log`. */
export type ReportProgress = (activity: string, done: number, total: number) => void

/** Logs the progress of a slow startup. */
export function startProgress(clock: Clock, logger: Logger): ReportProgress {
  const startedAt = clock.now()
  let loggedAt = startedAt
  let last = ''
  return (activity, done, total) => {
    const now = clock.now()
    if (now - loggedAt < PROGRESS_INTERVAL_MS) return
    const percent = total > 0 ? Math.min(100, Math.floor((100 * done) / total)) : 0
    const progressText = `${activity}: ${percent}%`
    // Log nothing without progress: the node may be waiting for its peers.
    if (progressText === last) return
    last = progressText
    loggedAt = now
    const elapsedMs = Math.round(now - startedAt)
    logger.info({ starting: activity, done, total, percent, elapsedMs }, `starting, ${progressText}`)
  }
}
