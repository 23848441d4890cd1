import type { Logger } from 'pino'
import type { Clock } from '../../common/clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Peer } from '../../transport/transport.ts'
import type { ClusterFormation } from './formation.ts'

export interface ParticipationDeps {
  readonly clock: Clock
  readonly logger: Pick<Logger, 'info'>
  /** True until this node has voted or stored an entry, if its state comes from a restore. */
  readonly isJustRestored: () => boolean
  /** The members that are not connected. */
  readonly disconnected: () => readonly NodeId[]
}

/**
 * Decides whether this node may participate: the cluster has formed, and every running peer has had time to report
 * that this node's data directory is an older copy. Until then, the node neither sends nor counts votes and
 * acknowledgments.
 */
export class Participation {
  readonly formation: ClusterFormation
  readonly #deps: ParticipationDeps
  /** Peers that have neither responded nor been found to be down since this node started. */
  readonly #awaited: Set<NodeId>
  #deadline = Infinity
  /** Callbacks to run once this node may participate. */
  readonly #waiters: (() => void)[] = []
  #logsMissingFounders = false
  #hasEnded = false

  constructor(others: Iterable<NodeId>, formation: ClusterFormation, deps: ParticipationDeps) {
    this.#awaited = new Set(others)
    this.formation = formation
    this.#deps = deps
  }

  get isAllowed(): boolean {
    if (this.#hasEnded || this.formation.pendingFounders.size > 0) return false
    return this.#awaited.size === 0 || this.#deps.clock.now() >= this.#deadline
  }

  get hasEnded(): boolean {
    return this.#hasEnded
  }

  /** Calls `run` once this node may participate. */
  whenAllowed(run: () => void): void {
    if (this.isAllowed) run()
    else this.#waiters.push(run)
  }

  /**
   * Call once this node's start is durable.
   *
   * @param timeoutMs how long to wait for silent peers. A peer that is not running is detected immediately.
   */
  start(timeoutMs: number, own: { readonly hasStarts: boolean; readonly isFounder: boolean }): void {
    // Without recorded starts, no peer can detect an older copy, so there is nothing to wait for.
    if (!own.hasStarts) this.#awaited.clear()
    const { clock, isJustRestored } = this.#deps
    this.#deadline = clock.now() + timeoutMs
    if (isJustRestored()) clock.after(timeoutMs, () => this.#logUnrestored())
    if (this.formation.pendingFounders.size > 0 && own.isFounder)
      clock.after(timeoutMs, () => this.#logMissingFounders())
  }

  /** Call when this node and a peer have admitted each other. */
  admitted(peer: Peer): void {
    const wasMissing = this.formation.pendingFounders.has(peer.id)
    this.formation.markAdmitted(peer)
    if (wasMissing && this.#logsMissingFounders) this.#logMissingFounders()
  }

  /** Call when a peer has connected, or has turned out to be down. */
  stopAwaiting(id: NodeId): void {
    this.#awaited.delete(id)
    if (this.isAllowed) for (const run of this.#waiters.splice(0)) run()
  }

  /** This node must stop, and never participates again. */
  end(): void {
    this.#hasEnded = true
  }

  /** Logs which nodes a new cluster is waiting for, and again whenever one of them connects. */
  #logMissingFounders(): void {
    this.#logsMissingFounders = true
    const missing = [...this.formation.pendingFounders]
    if (missing.length === 0 || this.#hasEnded) return
    const message = `a new cluster starts once all its nodes are connected: waiting for ${missing.join(', ')}`
    this.#deps.logger.info({ missing }, message)
  }

  /** Founders with `--join` never connect while they are empty, so this may be the only sign of a partial restore. */
  #logUnrestored(): void {
    const missing = this.#deps.disconnected()
    if (missing.length === 0 || this.#hasEnded || !this.#deps.isJustRestored()) return
    const message = 'a restored cluster starts once a majority of its nodes have the restored data'
    this.#deps.logger.info({ missing }, `${message}: waiting for ${missing.join(', ')}`)
  }
}
