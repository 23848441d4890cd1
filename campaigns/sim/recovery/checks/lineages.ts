import { ROOT } from '../../../../src/kv/access/access-control.ts'
import type { ApplyResult, StateMachine } from '../../../../src/kv/types.ts'
import { keysText } from '../history.ts'
import type { Step, ClusterView, RecoveryView } from '../views.ts'

interface Write {
  /** The cluster that had acknowledged the client's latest write when this one was sent. */
  readonly after: ClusterView | undefined
  appliedBy?: ClusterView | undefined
}

/** Checks that revisions, lease IDs, session IDs and clients only move forward from a cluster to its successors. */
export class LineageChecks {
  readonly #world: RecoveryView
  /** The lower bound for a successor's revisions: the highest that it could know of, or that its lineage reached. */
  readonly #floors = new Map<ClusterView, number>()
  /** The lease IDs and session IDs that each cluster has issued. */
  readonly #ids = new Map<ClusterView, Set<string>>()
  /** The sessions that a standby had before it joined the lineage. They count only if they outlive its promotion. */
  readonly #earlySessions = new Map<ClusterView, number[]>()
  /** True once a cluster has followed or succeeded another that had no identity yet. */
  #hasUnidentifiedParent = false
  /** Keyed by value. */
  readonly #writes = new Map<string, Write>()
  /** For each client, the newest cluster with an identity that has acknowledged one of its writes. */
  readonly #reached = new Map<string, ClusterView>()

  constructor(world: RecoveryView) {
    this.#world = world
  }

  /**
   * The operator starts to restore, recover or promote a cluster. Its parents must already be set.
   *
   * @param known the highest revision in its backup, archive or data directory
   */
  recordSuccessor(cluster: ClusterView, known: number): void {
    this.#floors.set(cluster, Math.max(known, ...this.#lineageOf(cluster).map(({ revision }) => revision)))
  }

  sent(client: string, value: string): void {
    this.#writes.set(value, { after: this.#reached.get(client) })
  }

  acknowledged(client: string, value: string): void {
    const { appliedBy } = this.#writes.get(value)!
    const before = this.#reached.get(client)
    if (appliedBy === undefined || appliedBy === before || (before && !appliedBy.descendsFrom(before))) return
    if (before !== undefined) this.#world.count('clients: moves to a successor')
    this.#reached.set(client, appliedBy)
  }

  stepped(cluster: ClusterView, before: Step, after: Step, result: ApplyResult, machine: StateMachine): void {
    const { revision, keys, leases } = after.state
    this.#hasUnidentifiedParent ||= [...cluster.parents].some(({ step }) => !step?.isIdentified)
    const isFollowing = after.archiveAndStandby.following !== undefined
    const early = this.#earlySessions.get(cluster) ?? []
    if ('session' in result && result.session > 0) {
      const isEarly = isFollowing
        ? !after.isIdentified
        : cluster.parents.size === 0 && cluster !== this.#world.primary
      if (isEarly) this.#earlySessions.set(cluster, [...early, result.session])
      else this.#issued(cluster, after, 'session', result.session)
    }
    if (before.archiveAndStandby.following !== undefined && !isFollowing)
      for (const id of early) if (machine.isSafeSession(id, ROOT)) this.#issued(cluster, after, 'session', id)
    if (before.archiveAndStandby.following !== undefined) return
    for (const id of leases!.keys())
      if (!before.state.leases!.has(id)) this.#issued(cluster, after, 'lease', id)
    if (keys === before.state.keys || keysText(keys) === keysText(before.state.keys)) return
    if (this.#floors.has(cluster)) this.#world.checked('successors move forward')
    const floor = Math.max(before.state.revision, this.#floors.get(cluster) ?? 0)
    if (revision <= floor)
      cluster.broken(
        'fencing tokens',
        `a write has revision ${revision}, but the lineage had reached ${floor}`,
      )
    for (const { value } of keys.filter(({ modRevision }) => modRevision === revision)) {
      const write = this.#writes.get(value)
      if (write === undefined) continue
      if (write.after !== undefined && !this.#mayMove(write.after, cluster))
        cluster.broken('clients move forward', `it accepted ${value} from a client of ${write.after.label}`)
      if (after.isIdentified && !this.#world.isEtcd(cluster.site)) write.appliedBy = cluster
    }
  }

  #issued(cluster: ClusterView, { isIdentified }: Step, kind: string, id: bigint | number): void {
    if (this.#world.isEtcd(cluster.site)) return
    const name = `${kind} ${id}`
    const earlier = this.#lineageOf(cluster).find((other) => this.#ids.get(other)?.has(name))
    this.#ids.set(cluster, (this.#ids.get(cluster) ?? new Set<string>()).add(name))
    if (isIdentified) this.#world.count(`clients: ${kind} ids`)
    if (earlier !== undefined && !this.#world.excuse('a cluster has no identity', !isIdentified))
      cluster.broken('unique ids', `${name} was already issued by ${earlier.label}`)
  }

  /**
   * A client never moves to an ancestor. It may move only to a successor, unless an ancestor was recorded before it
   * had an identity: such an ancestor is known only by its name, which other clusters may share.
   */
  #mayMove(from: ClusterView, to: ClusterView): boolean {
    return (
      to.descendsFrom(from) ||
      this.#world.excuse('a cluster has no identity', this.#hasUnidentifiedParent && !from.descendsFrom(to))
    )
  }

  /** All clusters that share an ancestor with this one. */
  #lineageOf(cluster: ClusterView): ClusterView[] {
    const { clusters } = this.#world
    const ancestors = clusters.filter((other) => cluster.descendsFrom(other))
    return clusters.filter((other) => ancestors.some((ancestor) => other.descendsFrom(ancestor)))
  }
}
