import type { NodeId } from '../../../src/raft/types.ts'
import { GIB } from '../../../src/common/units.ts'

export const FEATURES = Object.freeze([
  'access-control',
  'archive',
  'fast-writes',
  'history-limits',
  'large-deletes',
  'leases',
  'low-disk',
  'low-memory',
  'rolling-restarts',
  'priorities',
  'quotas',
  'rate-limits',
  'read-replicas',
  'self-repair',
  'standby',
  'counters',
  'semaphores',
  'jobs',
  'slow-nodes',
  'sessionless-writes',
  'tunnel',
  'impaired-minority',
  'bandwidth',
  'suspended-client',
  'one-address',
] as const)

export type Feature = (typeof FEATURES)[number]

/** The site of the standby. Its nodes are named after it. */
export const STANDBY_SITE = 'west'

/** A memory limit that no run reaches. */
export const AMPLE_MEMORY = 64 * GIB

/** The features of a run, and their limits. */
export interface SwarmPlan {
  readonly features: ReadonlySet<Feature>
  /** A node that joins as a learner, in addition to `Plan.nodes`. */
  readonly readReplica: NodeId | undefined
  readonly standbyNodes: number
  /** The lock takers that run tasks and jobs. */
  readonly taskRunners: readonly string[]
  /** The one that uses the Locks service. */
  readonly serviceCaller: string | undefined
  /** With access control, applications log in with an issuer's tokens. */
  readonly hasIssuer: boolean
  /** The nodes' wall clocks differ, and jump. */
  readonly hasSkew: boolean
  /** In bytes. A node that is not listed has no limit. */
  readonly memory: ReadonlyMap<NodeId, number>
  /** Each byte of the index counts as this many, so that a few dozen keys fill a node. */
  readonly indexScale: number
  /** The operator's remedy for low memory. */
  readonly memoryRemedy: 'delete keys' | 'add memory'
}
