import type { NodeId } from '../../../src/raft/types.ts'
import { Rng } from '../engine/rng.ts'
import { Network } from '../engine/network.ts'
import { Stage } from '../stage.ts'
import type { TraceLine } from '../trace.ts'
import type { Application } from './application.ts'
import { ArchiveChecks } from './checks/archives.ts'
import { EncryptionChecks } from './checks/encryption.ts'
import { LineageChecks } from './checks/lineages.ts'
import { StandbyChecks } from './checks/standbys.ts'
import type { Cluster } from './cluster.ts'
import { type RecoveryPlan, SITES } from './plan.ts'
import { Target } from './target.ts'

/** Several sites on one network, with their clusters, applications and archives. */
export class RecoveryWorld extends Stage {
  readonly plan: RecoveryPlan
  readonly network: Network
  readonly target: Target
  readonly archives: ArchiveChecks
  readonly encryption = new EncryptionChecks(this)
  readonly standbys = new StandbyChecks(this)
  readonly lineages = new LineageChecks(this)
  /** Every cluster that ever existed, oldest first. */
  readonly clusters: Cluster[] = []
  /** The running applications. */
  readonly applications: Application[] = []
  /** How often each case was exercised. */
  readonly counts = new Map<string, number>()
  /** The cluster that applications are meant to use. */
  primary!: Cluster

  constructor(plan: RecoveryPlan, write?: (line: TraceLine) => void) {
    super(write)
    this.plan = plan
    this.events.epochMs = plan.epochMs
    this.network = new Network(this.events, Rng.of(plan.seed, 'network'), plan.latencyMs, {
      delivered: (from, to, frame) => this.trace.frame(from, to, frame),
      lost: (from, to, frame) => this.trace.lost(from, to, frame),
    })
    this.target = new Target(this, Rng.of(plan.seed, 'target'))
    this.archives = new ArchiveChecks(this, Rng.of(plan.seed, 'archives'))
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
