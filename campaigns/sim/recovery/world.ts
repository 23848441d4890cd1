import type { NodeId } from '../../../src/raft/types.ts'
import { Rng } from '../engine/rng.ts'
import type { Network } from '../engine/network.ts'
import type { Stage } from '../stage.ts'
import type { Trace } from '../trace.ts'
import type { Application } from './application.ts'
import { ArchiveChecks } from './checks/archives.ts'
import { EncryptionChecks } from './checks/encryption.ts'
import { LineageChecks } from './checks/lineages.ts'
import { StandbyChecks } from './checks/standbys.ts'
import type { Cluster, ClusterHost } from './cluster.ts'
import { SITES, type RecoverySettings } from './settings.ts'
import { Target } from './target.ts'
import type { Events } from '../engine/events.ts'
import type { Check, Excuse } from '../checks.ts'

/** Several sites on one network, with their clusters, applications and archives. */
export class RecoveryWorld implements ClusterHost {
  readonly events: Events
  readonly trace: Trace
  readonly plan: RecoverySettings
  readonly network: Network
  readonly target: Target
  readonly archives: ArchiveChecks
  readonly encryption: EncryptionChecks = new EncryptionChecks(this)
  readonly standbys: StandbyChecks = new StandbyChecks(this)
  readonly lineages: LineageChecks = new LineageChecks(this)
  /** Every cluster that ever existed, oldest first. */
  readonly clusters: Cluster[] = []
  /** The running applications. */
  readonly applications: Application[] = []
  /** How often each case was exercised. */
  readonly counts = new Map<string, number>()
  /** The cluster that applications are meant to use. */
  primary!: Cluster
  readonly #stage: Stage

  constructor(stage: Stage, network: Network, plan: RecoverySettings) {
    this.#stage = stage
    this.events = stage.events
    this.trace = stage.trace
    this.network = network
    this.plan = plan
    this.events.epochMs = plan.epochMs
    this.target = new Target(this, Rng.of(plan.seed, 'target'))
    this.archives = new ArchiveChecks(this, Rng.of(plan.seed, 'archives'))
  }

  get isInjectingFaults(): boolean {
    return this.#stage.isInjectingFaults
  }

  broken(rule: string, what: string): void {
    this.#stage.broken(rule, what)
  }

  get traits(): Set<string> {
    return this.#stage.traits
  }

  checked(check: Check): void {
    this.#stage.checked(check)
  }

  excuse(name: Excuse, applies?: boolean): boolean {
    return this.#stage.excuse(name, applies)
  }

  threw(error: unknown): void {
    this.#stage.threw(error)
  }

  get running(): Cluster[] {
    return this.clusters.filter(({ isRunning }) => isRunning)
  }

  clusterAt(site: string): Cluster | undefined {
    return this.running.find((cluster) => cluster.site === site)
  }

  /** The machines at a site. Their names are also their node IDs. */
  idsAt(site: string): NodeId[] {
    return Array.from({ length: this.plan.sizes.get(site)! }, (_, i) => `${site}${i + 1}`)
  }

  /** True if the clusters at this site stand in for etcd. */
  isEtcd(site: string): boolean {
    return this.plan.isEtcd && site === SITES[0]
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1)
  }
}
