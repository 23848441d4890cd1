import { keysText, type State, textOf, within } from '../history.ts'
import type { Step, ClusterView, RecoveryView } from '../views.ts'
import type { StateMachine } from '../../../../src/kv/types.ts'

/** The TTL that docs/backup-reference.md promises for a lease whose real TTL is unknown. */
const UNKNOWN_TTL_MS = 24 * 3_600_000

/** The tracked state of one standby. */
interface StandbyRecord {
  /** The sites that it was pointed at, and the clusters that have run there since. */
  readonly sites: Set<string>
  readonly sources: Set<ClusterView>
  /** Its last complete state. Every later state must continue from it. */
  kept: State | undefined
  /** The revision of its last full copy. Later changes were replayed. */
  copiedAt: number
  /** The time at which it started following, in milliseconds. */
  readonly sinceMs: number
  /** True if the operator has allowed it to discard its data. */
  mayDiscard: boolean
}

/** Checks that a standby holds a prefix of its source's history, or has stopped for a valid reason. */
export class StandbyChecks {
  readonly #world: RecoveryView
  readonly #standbys = new Map<ClusterView, StandbyRecord>()

  constructor(world: RecoveryView) {
    this.#world = world
  }

  /** The operator is about to point a standby at a site. */
  follows(standby: ClusterView, site: string, mayDiscard: boolean): void {
    const known = this.#standbys.get(standby) ?? {
      sites: new Set(),
      sources: new Set(),
      kept: undefined,
      copiedAt: 0,
      sinceMs: this.#world.events.now,
      mayDiscard,
    }
    known.mayDiscard ||= mayDiscard
    this.#standbys.set(standby, known)
    known.sites.add(site)
    const source = this.#world.clusterAt(site)
    if (source !== undefined) known.sources.add(source)
  }

  /** A cluster has started, possibly replacing a source. */
  started(cluster: ClusterView): void {
    for (const { sites, sources } of this.#standbys.values())
      if (sites.has(cluster.site)) sources.add(cluster)
  }

  /** Checks an applied entry. Returns the source history that it replayed part of, if any. */
  stepped(standby: ClusterView, before: Step, after: Step, machine: StateMachine): State['replayed'] {
    const { following } = after.archiveAndStandby
    if (following === undefined) return undefined
    const known = this.#standbys.get(standby)!
    this.#world.checked('a standby keeps following')
    const { state } = after
    const prefix = textOf(following.prefix)
    const { kept, mayDiscard } = known
    const continuing = [...known.sources].filter(({ history }) => !kept || history.has(kept, prefix))
    if (isStopped(after) && !isStopped(before)) this.#stopped(standby, known, continuing)
    const isCopy =
      before.archiveAndStandby.following?.copyingAfter !== undefined ||
      after.compactedRevision === state.revision
    const isSame =
      state.revision === before.state.revision && keysText(state.keys) === keysText(before.state.keys)
    const isComplete = following.copyingAfter === undefined
    if (isSame && !(isComplete && before.archiveAndStandby.following?.copyingAfter !== undefined)) {
      for (const source of continuing) if (kept || standby.parents.size === 0) standby.parents.add(source)
      return undefined
    }
    if (isStopped(before)) standby.broken('standbys', 'it changed after it had stopped')
    // It loses nothing by following a restore of an earlier revision that has the same keys.
    const allowed = [...known.sources].filter(
      (source) => mayDiscard || continuing.includes(source) || source.history.hasSkipped(kept!, prefix),
    )
    const source = allowed.findLast(({ history, revision }) =>
      isComplete ? history.has(state, prefix) : revision >= state.revision,
    )
    if (source === undefined) {
      const [from, to] = [kept ?? before.state, state].map(
        (each) => `${each.revision} {${keysText(each.keys)}}`,
      )
      standby.broken('standbys', `no source has a history that leads from revision ${from} to ${to}`)
      return undefined
    }
    standby.parents.add(source)
    if (!isComplete) return undefined
    known.kept = state
    if (isCopy) {
      known.copiedAt = state.revision
      known.mayDiscard = false
    }
    this.#world.count(`standby: ${isCopy ? (kept ? 'later copies' : 'first copies') : 'replays'}`)
    this.#checkTtls(standby, source, known, state)
    const arrived = state.keys
      .map(({ modRevision }) => modRevision)
      .filter((each) => each > (kept?.revision ?? 0))
    this.#checkTimes(standby, source, machine, arrived)
    return isCopy ? undefined : { from: source.history, prefix }
  }

  #checkTimes(standby: ClusterView, source: ClusterView, machine: StateMachine, revisions: number[]): void {
    const isEtcd = this.#world.isEtcd(source.site)
    const isComplete = !this.#world.excuse('the source keeps no times', isEtcd)
    this.#world.checked("a standby's TTLs and times")
    if (standby.times.inherit(source.times, machine, revisions, isComplete) === 0) return
    if (isEtcd) standby.broken('times', 'it has times for changes from etcd')
    this.#world.count('standby: times kept')
  }

  #checkTtls(standby: ClusterView, source: ClusterView, { copiedAt }: StandbyRecord, state: State): void {
    for (const { text, lease, modRevision } of state.keys) {
      const real = lease === 0n ? undefined : source.history.at(state.revision)[0]?.leases?.get(lease)
      if (real === undefined) continue
      const own = state.leases!.get(lease)
      const isCarried =
        modRevision > Math.max(copiedAt, source.identifiedAt) && !this.#world.isEtcd(source.site)
      if (own !== real && !this.#world.excuse('a TTL is unknown', !isCarried && own === UNKNOWN_TTL_MS))
        standby.broken('standby leases', `the lease of ${text} has a TTL of ${own} ms instead of ${real} ms`)
      this.#world.count(own === real ? 'standby: exact TTLs' : 'standby: unknown TTLs')
    }
  }

  /**
   * A standby may stop only if its source was replaced, has diverged, or has compacted the history needed to prove
   * otherwise.
   */
  #stopped(
    standby: ClusterView,
    { sources, kept, sinceMs }: StandbyRecord,
    continuing: readonly ClusterView[],
  ): void {
    const inOrder = [...sources]
    const isReplaced = inOrder.some((source, i) => i > 0 && !source.descendsFrom(inOrder[i - 1]!))
    const differs = isReplaced || continuing.length < sources.size || (kept === undefined && sources.size > 1)
    const isUnprovable = continuing.some(
      (source) =>
        (sources.size > 1 || this.#world.isEtcd(source.site) || source.identifiedAtMs > sinceMs) &&
        source.step!.compactedRevision > (kept?.revision ?? 0),
    )
    if (
      !this.#world.excuse('the source differs', differs) &&
      !this.#world.excuse('the proof was compacted', isUnprovable)
    )
      standby.broken(
        'standbys',
        `it stopped without a valid reason: ${standby.step!.archiveAndStandby.following!.stopped}`,
      )
  }

  /**
   * Describes what a standby is still missing. Returns undefined if it is up to date, has stopped, or has no source.
   */
  lag(standby: ClusterView): string | undefined {
    const step = standby.step!
    const { following } = step.archiveAndStandby
    const source = following && this.#world.clusterAt(following.source)
    if (following === undefined || source === undefined || isStopped(step)) return undefined
    const { keys, leases } = source.step!.state
    const isCurrent =
      following.copyingAfter === undefined &&
      keysText(step.state.keys) === keysText(within(keys, textOf(following.prefix))) &&
      [...step.state.leases!.keys()].every((id) => leases!.has(id))
    if (isCurrent) return undefined
    const error = standby.leader?.services?.standby.status?.error
    return `the standby is at revision ${standby.revision}, and ${source.label} at ${source.revision}: ${error}`
  }
}

/** True if a standby is waiting for an operator. */
export function isStopped({ archiveAndStandby: { following } }: Step): boolean {
  return following?.stopped !== undefined
}
