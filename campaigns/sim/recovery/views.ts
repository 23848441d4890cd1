import type { NodeId } from '../../../src/raft/types.ts'
import type { Standby } from '../../../src/standby/standby.ts'
import type { ArchiveAndStandby } from '../../../src/wire/recovery/archive-and-standby.ts'
import type { Network } from '../engine/network.ts'
import type { Stage } from '../stage.ts'
import type { History, State } from './history.ts'
import type { RecoverySettings } from './settings.ts'
import type { TimeModel } from '../time-model.ts'

/** A `RecoveryWorld` as its parts see it. The world creates them, so they do not import it. */
export interface RecoveryView extends Readonly<
  Pick<Stage, 'broken' | 'checked' | 'events' | 'excuse' | 'isInjectingFaults' | 'threw' | 'trace' | 'traits'>
> {
  readonly plan: RecoverySettings
  readonly network: Network
  readonly clusters: readonly ClusterView[]
  readonly primary: ClusterView
  clusterAt(site: string): ClusterView | undefined
  idsAt(site: string): NodeId[]
  isEtcd(site: string): boolean
  count(what: string): void
}

/** A `Cluster` as the checks see it. */
export interface ClusterView {
  readonly plan: RecoverySettings
  readonly site: string
  readonly name: string
  readonly label: string
  readonly ids: readonly NodeId[]
  readonly history: History
  readonly times: TimeModel
  readonly parents: Set<ClusterView>
  readonly step: Step | undefined
  readonly revision: number
  readonly identifiedAt: number
  readonly identifiedAtMs: number
  readonly leader: { readonly services: { readonly standby: Standby } | undefined } | undefined
  descendsFrom(other: ClusterView): boolean
  broken(rule: string, what: string): void
}

/** The state of a cluster right after an entry is applied. */
export interface Step {
  readonly index: number
  readonly state: State
  readonly archiveAndStandby: ArchiveAndStandby
  readonly compactedRevision: number
  readonly featureLevel: number
  /** True once the cluster has an identity. */
  readonly isIdentified: boolean
}
