import type { Heartbeat } from '../messages.ts'
import type { Progress } from '../progress.ts'
import type { RaftState } from '../state.ts'
import type { NodeId } from '../types.ts'

/**
 * A leader's lease (§6.4.1). While it is valid, the leader serves reads without confirming its leadership. It is
 * valid if a majority, which may include this node, has promised to abstain from elections (see `Abstention`), and
 * none of those promises has expired according to this node's clock.
 *
 * - A promise is timed from when the requesting heartbeat was sent, not from when the reply arrived.
 * - It is measured with a clock, not in ticks. Ticks stop while the process is paused, and another leader may be
 *   elected in the meantime.
 * - Once this leader has instructed another node to campaign (§3.10), it has no lease for the rest of its term. Votes
 *   for that node override all promises, and may be delayed.
 *
 * Heartbeats request the promise only while clients are using the lease, because it delays the election after a
 * leader dies.
 */
export class ReadLease {
  readonly #state: RaftState
  readonly #progress: ReadonlyMap<NodeId, Progress>
  /** The remaining ticks during which heartbeats request the promise. */
  #ticksInUse = 0
  #isRelinquished = false
  /** The latest known time. */
  #now = 0

  constructor(state: RaftState, progress: ReadonlyMap<NodeId, Progress>) {
    this.#state = state
    this.#progress = progress
  }

  tick(now = 0): void {
    this.#now = now
    if (this.#ticksInUse > 0) this.#ticksInUse--
  }

  /** Adds a request for the promise to an outgoing heartbeat, if clients are using the lease. */
  withLeaseRequest(heartbeat: Heartbeat): Heartbeat {
    const leaseFrom = Math.floor(this.#now)
    return this.#ticksInUse > 0 && !this.#isRelinquished && leaseFrom > 0
      ? { ...heartbeat, leaseFrom }
      : heartbeat
  }

  /**
   * Returns whether the lease is valid at `now`, for an incoming read. Like any other read, it must wait for the
   * term's first commit.
   */
  use(now: number): boolean {
    const { id, options, quorum, log, commitIndex, currentTerm } = this.#state
    this.#now = now
    this.#ticksInUse = options.electionTicks
    if (this.#isRelinquished || log.termAt(commitIndex) !== currentTerm) return false
    return now < quorum.reached((voter) => (voter === id ? Infinity : this.#progress.get(voter)?.leaseUntil))
  }

  relinquish(): void {
    this.#isRelinquished = true
  }
}
