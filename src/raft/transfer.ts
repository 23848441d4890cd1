import type { Progress } from './progress.ts'
import type { ReadLease } from './lease/read-lease.ts'
import type { RaftState } from './state.ts'
import type { NodeId } from './types.ts'

/**
 * A leadership transfer, from the leader's side (§3.10):
 *
 * 1. The leader stops accepting proposals, but keeps replicating.
 * 2. Once one of the target nodes has the whole log, the leader instructs it, and no other node, to campaign
 *    immediately (TimeoutNow).
 * 3. If no target is ready within an election timeout, the leader has not been replaced within another, or it loses
 *    its connections to all targets, it aborts the transfer and accepts proposals again. Each of the two waits takes a
 *    round trip, which on a slow link is most of an election timeout.
 */
export class Transfer {
  readonly #state: RaftState
  readonly #progress: ReadonlyMap<NodeId, Progress>
  readonly #lease: Pick<ReadLease, 'relinquish'>
  /** The target nodes, each with whether it has replied since the transfer started, and is therefore alive. */
  readonly #alive = new Map<NodeId, boolean>()
  /** True once TimeoutNow has been sent to a target. The others are then removed from `#alive`. */
  #sentTimeoutNow = false
  #ticks = 0

  constructor(
    state: RaftState,
    progress: ReadonlyMap<NodeId, Progress>,
    lease: Pick<ReadLease, 'relinquish'>,
  ) {
    this.#state = state
    this.#progress = progress
    this.#lease = lease
  }

  /** Starts a transfer. Returns false if one is already in progress, or if none of these nodes can become leader. */
  start(to: readonly NodeId[]): boolean {
    const { quorum } = this.#state
    const voters = to.filter((id) => this.#progress.has(id) && quorum.isVoter(id))
    if (this.#state.transferring || voters.length === 0) return false
    this.#state.transferring = true
    this.#sentTimeoutNow = false
    this.#ticks = 0
    for (const id of voters) this.#alive.set(id, false)
    return true
  }

  /**
   * For a leader that steps down now, and cannot wait for replies: spares the others their election timeout if one of
   * them is ready. If that one has died, they hold an ordinary election.
   */
  nameSuccessor(): void {
    if (!this.start([...this.#progress.keys()])) return
    for (const id of this.#alive.keys()) this.markAlive(id)
    this.proceed()
  }

  /** True until TimeoutNow has been sent or the transfer is aborted. */
  get isPending(): boolean {
    return this.#state.transferring === true && !this.#sentTimeoutNow
  }

  end(): void {
    this.#state.transferring = undefined
    this.#alive.clear()
  }

  tick(): void {
    if (this.#state.transferring && ++this.#ticks >= this.#state.options.electionTicks) this.end()
  }

  linkLost(peer: NodeId): void {
    if (this.#alive.delete(peer) && this.#alive.size === 0) this.end()
  }

  markAlive(peer: NodeId): void {
    if (this.#alive.has(peer)) this.#alive.set(peer, true)
  }

  /**
   * Sends TimeoutNow to a successor, if one is ready. It must have the whole log, or it could not win (§3.6.1). The
   * whole log must also be committed, so that clients waiting on this node get their responses before it steps down.
   */
  proceed(): void {
    if (this.#sentTimeoutNow || this.#alive.size === 0) return
    const { commitIndex, currentTerm, id: from, log, output } = this.#state
    if (commitIndex < log.lastIndex) return
    for (const [to, alive] of this.#alive) {
      // A membership change may have removed it in the meantime.
      if (!alive || this.#progress.get(to)?.matchIndex !== log.lastIndex) continue
      this.#lease.relinquish()
      output.send({ type: 'timeoutNow', from, to, term: currentTerm })
      for (const other of this.#alive.keys()) if (other !== to) this.#alive.delete(other)
      this.#sentTimeoutNow = true
      this.#ticks = 0
      return
    }
  }
}
