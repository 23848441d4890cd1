import type { Logger } from 'pino'
import type { Clock } from '../clock.ts'
import { foundsOrJoins, type NodeConfig } from '../config/config.ts'
import { ConfigurationError } from '../errors.ts'
import { KV_LIMITS, KV_TUNING, type KvLimits, type KvTuning } from '../kv/limits.ts'
import { KvStateMachine } from '../kv/state-machine.ts'
import type { StateMachine } from '../kv/types.ts'
import { configurationOf, type Configuration, type IndexedConfiguration } from '../raft/configuration.ts'
import type { NodeId } from '../raft/types.ts'
import {
  checkAnchor,
  openDataDirectory,
  type DataDirectory,
  type FindCluster,
} from '../storage/data-directory.ts'
import type { Disk } from '../storage/disk.ts'
import { TRIM_STEP_BYTES } from '../storage/log/log-trimming.ts'
import type { RecoveredLog } from '../storage/log/log-store.ts'
import { migrateDirectory } from '../storage/migration/migrate.ts'
import type { StateStore } from '../storage/state/state-store.ts'
import { withAuditLog } from './audit.ts'
import { Members } from './members.ts'

/** The verified contents of a data directory, from which a replica is built. */
export interface LoadedReplica {
  readonly members: Members
  /** The configuration to use until the log contains one. */
  readonly initial: Configuration
  readonly directory: DataDirectory
  readonly machine: StateMachine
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
  /** The state machine's limits, which must be the same on every node. Default: `KV_LIMITS`. */
  readonly limits?: KvLimits
  /** Tuning for the state machine; `cacheBytes` comes from the config. Default: `KV_TUNING`. */
  readonly tuning?: Omit<KvTuning, 'cacheBytes'>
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
  const founders = [...config.peers.keys()]
  const identity = { nodeId: config.id, clusterName: config.clusterName, members: founders }
  await migrateDirectory(disk, {
    ...identity,
    clock,
    progress: (done, total) => progress('migrating data from an earlier version', done, total),
  })
  const directory = await openDataDirectory(disk, {
    ...identity,
    clock,
    join: options.join ?? (config.bootstrap === false ? () => refuseToFound(disk) : undefined),
    joinWhileUnused: options.join !== undefined && foundsOrJoins(config),
    ...(options.pickIncarnation && { pickIncarnation: options.pickIncarnation }),
  })
  try {
    const tuning = { ...KV_TUNING, ...options.tuning, cacheBytes: config.cacheBytes }
    const restore = async (store: StateStore): Promise<StateMachine> => {
      const machine = await KvStateMachine.restore(store, options.limits ?? KV_LIMITS, tuning)
      return config.audit ? withAuditLog(machine, logger) : machine
    }
    const machine = await restore(directory.stateStore)
    const recovered = await directory.logStore.open({
      tailBytes: config.logTailBytes,
      anchorIndex: machine.applied.index,
      trimStepBytes: Math.max(1, Math.min(TRIM_STEP_BYTES, config.logKeepBytes / 16)),
      progress: (read, total) => progress('reading the log', read, total),
    })
    checkAnchor(machine.applied, recovered, directory.path)
    const configurations = allConfigurations(machine, recovered)
    const { joined, alone } = directory.identity
    // A node that was recovered as a new single-node cluster no longer has the founders as members.
    const initial = joined ?? configurationOf(alone ? [config.id] : founders)
    return {
      members: new Members(
        config.id,
        configurations.at(-1)?.configuration ?? initial,
        joined === undefined ? config.peers : addressesIn(joined),
      ),
      initial,
      directory,
      machine,
      restore,
      progress,
      recovered: { ...recovered, configurations },
    }
  } catch (error) {
    await directory.close()
    throw error
  }
}

function refuseToFound({ path }: Disk): never {
  throw new ConfigurationError(
    `${path} is empty, and --bootstrap is off. Check --data, or add --join to join the running cluster.`,
  )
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
