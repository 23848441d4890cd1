import type { RetentionPolicy } from '../../src/kv/history/retention.ts'
import type { KvLimits, KvTuning } from '../../src/kv/limits.ts'
import type { NodeId } from '../../src/raft/types.ts'
import type { SummarySettings } from '../../src/storage/state/row-summaries.ts'
import { Rng } from './engine/rng.ts'
import type { SelfRepairPlan } from './self-repair/plan.ts'
import type { SwarmPlan } from './swarm/features.ts'

/** The part of a plan that nodes and clients see: all but the faults. Times are in milliseconds of virtual time. */
export interface Settings {
  readonly seed: number
  readonly nodes: number
  readonly heartbeatMs: number
  readonly electionMs: number
  readonly latencyMs: number
  readonly syncMs: number
  readonly maxSyncMs: number
  readonly checkpointIntervalMs: number
  readonly logTailBytes: number
  readonly logKeepBytes: number
  readonly cacheBytes: number
  /** Some values are so large that messages share them instead of copying them. Default: false. */
  readonly hasLargeValues?: boolean
  /** True if some transactions have one comparison and one put, like those of Kubernetes. */
  readonly hasGuardedPuts?: boolean
  /** True if some transactions have several conditions. */
  readonly hasSeveralConditions?: boolean
  /** The share of the time for which the nodes report a busy event loop, which makes small batches wait. Default: 0. */
  readonly busyShare?: number
  readonly limits: KvLimits
  readonly tuning: Omit<KvTuning, 'cacheBytes'>
  /** If set, even a tiny store starts from summaries of its rows. */
  readonly summaries: SummarySettings | undefined
  /** If set, the log's segments are this small, in bytes. */
  readonly logBufferBytes?: number | undefined
  readonly history: RetentionPolicy
  readonly clients: number
  /** The number of concurrent operations per client. */
  readonly workers: number
  /** The mean time a worker waits after each operation. The load therefore drops while the cluster is unavailable. */
  readonly thinkMs: number
  /**
   * If set, replaces think time: the mean number of new operations per second per client, regardless of earlier
   * outcomes.
   */
  readonly arrivals: number | undefined
  /** The number of clients that stay on one node and make unary calls. */
  readonly unaryClients: number
  /** The mean time between a unary client's operations while the cluster is healthy. */
  readonly unaryThinkMs: number
  readonly timeoutMs: number
  readonly keys: number
  /** The number of clients that hold leases. */
  readonly leaseHolders: number
  /** The number of clients that acquire locks. */
  readonly lockTakers: number
  /** The maximum fraction by which a clock's rate differs from virtual time. */
  readonly clockDrift: number
  /** If true, clients also use lease reads, and expect the same guarantees as from any other read. */
  readonly leaseReads: boolean
  /** The time at which fault injection ends. */
  readonly troubleMs: number
  readonly selfRepair?: SelfRepairPlan | undefined
  /** Leader priorities. Default: 1. */
  readonly priorities: ReadonlyMap<NodeId, number>
  /** A run continues until this many operations have succeeded. */
  readonly minResponses: number
  readonly swarm?: SwarmPlan | undefined
}

/** The rate of a machine's clock when no fault affects it. */
export function clockRateOf(
  { seed, clockDrift }: Pick<Settings, 'clockDrift' | 'seed'>,
  machine: string,
): number {
  return clockDrift === 0 ? 1 : Rng.of(seed, `clock ${machine}`).between(1 - clockDrift, 1 + clockDrift)
}
