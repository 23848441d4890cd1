import type { Logger } from 'pino'
import { textOf } from '../../health/conditions.ts'
import type { Finding, NotReady } from '../../health/findings.ts'
import type { Clock } from '../../common/clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ForeignNode, Transport } from '../../transport/transport.ts'
import type { RivalStatus } from '../../wire/admin/cluster.ts'
import { isSame } from '../../wire/admin/kinship.ts'
import type { Members } from '../membership/members.ts'
import type { CurrentState } from '../state/current-state.ts'

/** The interval between probes while no rival is known, in milliseconds. */
const PROBE_MS = 5000

/** A node that was refused tries again every five seconds. It is forgotten after this many milliseconds of silence. */
const FORGET_MS = 12_000

/** Any node can claim any id, so the number that are remembered needs a limit. */
const MAX_RIVALS = 64

export interface RivalsDeps {
  readonly clock: Pick<Clock, 'now'>
  readonly logger: Pick<Logger, 'error' | 'info'>
  readonly members: Members
  readonly state: CurrentState
  readonly transport: Pick<Transport, 'probe'>
  /** The founders and their addresses, from `--peers`. */
  readonly founders: ReadonlyMap<NodeId, string>
}

/**
 * Tracks the nodes of other clusters that are in the place of this cluster's nodes.
 *
 * A restore or a forced recovery turns one node into a new cluster, but leaves its settings and addresses as they
 * were. If the other nodes then start with their old data, there are two clusters behind one load balancer. The old
 * one sees only that a member is missing. The new one can tell, so it is the one that reports that it is not ready.
 * A cluster without ancestors never does, and sends no probes.
 */
export class Rivals {
  readonly #deps: RivalsDeps
  readonly #seen = new Map<NodeId, { readonly node: ForeignNode; readonly until: number }>()
  #probeAt = 0
  #hasProbed = false
  #isSplitLogged = false

  constructor(deps: RivalsDeps) {
    this.#deps = deps
  }

  /** Records a node of another cluster, unless it has nothing to do with this one. */
  add(node: ForeignNode): void {
    const { clock, members } = this.#deps
    const isRival = members.others.has(node.id) || this.#isSuperseded(node)
    if (isRival && (this.#seen.has(node.id) || this.#seen.size < MAX_RIVALS))
      this.#seen.set(node.id, { node, until: clock.now() + FORGET_MS })
  }

  /** Call when a node of this cluster is found to have this id. */
  delete(id: NodeId): void {
    this.#seen.delete(id)
  }

  get list(): RivalStatus[] {
    const { founders, members } = this.#deps
    return [...this.#seen.keys()].map((id) => ({
      id,
      peerAddress: members.others.get(id) ?? founders.get(id) ?? '',
    }))
  }

  /**
   * Reports the other cluster, if it serves clients or has as many nodes as this one has voters. A single leftover
   * node must not take a repaired cluster out of service. Rivals with a member's id only keep that member out.
   */
  get split(): Finding<'two clusters'> | undefined {
    if (this.#seen.size === 0) return undefined
    const { configuration, others } = this.#deps.members
    const rivals = [...this.#seen.values()]
      .map(({ node }) => node)
      .filter((node) => !others.has(node.id) && this.#isSuperseded(node))
    if (rivals.length < configuration.voters.length && !rivals.some(({ inMajority }) => inMajority))
      return undefined
    return { kind: 'two clusters', rivals: rivals.map(({ id }) => id).sort() }
  }

  /** The reason why this node must not report that it is ready, if any. */
  get notReady(): NotReady | undefined {
    const isUnknown = !this.#hasProbed && this.#missingFounders().length > 0
    return isUnknown ? { kind: 'probing' } : this.split
  }

  /** Probes the founders that are not members, when that is due. Must be called once per election timeout. */
  check(): void {
    const { clock, logger } = this.#deps
    const now = clock.now()
    for (const [id, { until }] of this.#seen) if (now >= until) this.#seen.delete(id)
    const { split } = this
    if (this.#isSplitLogged !== (split !== undefined)) {
      this.#isSplitLogged = split !== undefined
      if (split === undefined) logger.info('the other cluster is gone')
      else logger.error({ rivals: this.list }, textOf(split))
    }
    if (now < this.#probeAt) return
    const missing = this.#missingFounders()
    if (missing.length === 0) return
    this.#probeAt = Infinity
    void Promise.all(missing.map(([id, address]) => this.#probe(id, address))).then(() => {
      this.#hasProbed = true
      this.#probeAt = this.#seen.size > 0 ? 0 : clock.now() + PROBE_MS
    })
  }

  /** True if this cluster was meant to take the place of the node's. */
  #isSuperseded({ claimsId, clusterId }: ForeignNode): boolean {
    const { ancestors } = this.#deps.state.machine.lineage
    return ancestors.some((ancestor) => claimsId || isSame(ancestor.clusterId, clusterId))
  }

  async #probe(id: NodeId, address: string): Promise<void> {
    const node = await this.#deps.transport.probe(address)
    // A rival that serves may only be slow. It calls again soon if it is still there.
    if (node?.id === id) this.add(node)
    else if (this.#seen.get(id)?.node.inMajority !== true) this.#seen.delete(id)
  }

  #missingFounders(): [NodeId, string][] {
    const { founders, members, state } = this.#deps
    if (state.machine.lineage.ancestors.length === 0) return []
    return [...founders].filter(([id]) => id !== members.self && !members.others.has(id))
  }
}
