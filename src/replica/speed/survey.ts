import type { NodeId } from '../../raft/types.ts'
import type { Estimate } from '../../wire/peers/ping.ts'
import type { Comparison } from './comparison.ts'
import { WINDOW_MS } from './estimates.ts'

/** A survey ends this many milliseconds after the last sign of slowness. */
const LINGER_MS = 3000

/** A voter must be clearly faster for this many milliseconds without a break. */
const STEADY_MS = 3000

/** A link whose high estimate jumps by this many milliseconds may have lost a packet. */
const STALL_MS = 100

/** A voter that only may be faster causes a survey at most this often, in milliseconds. */
const SUSPICION_INTERVAL_MS = 60_000

/** The pause between two pings on a link during a survey. A node then handles at most 400 per second. */
export function surveyPauseMs(voters: number): number {
  return 2.5 * (voters - 1)
}

/**
 * Decides, for one term, which voters are faster than the leader. A few pings per second cannot distinguish a lossy link
 * from an unlucky one. So a sign of slowness only starts a survey, in which all links are measured at a high rate,
 * and the decision waits until those round trips fill the window.
 */
export class Survey {
  isRunning = false
  /** The voters that have proven to be clearly faster. */
  faster: readonly NodeId[] = []
  readonly #leader: NodeId
  #links = new Map<NodeId, Estimate>()
  #fasterSince = new Map<NodeId, number>()
  #startedAt = 0
  #endsAt = -Infinity
  #suspectedAt = -Infinity

  constructor(leader: NodeId) {
    this.#leader = leader
  }

  update(now: number, comparison: Comparison, candidates: readonly NodeId[]): void {
    const faster = candidates.filter((id) => comparison.isClearlyFaster(id, this.#leader))
    const links = comparison.linksOf(this.#leader)
    const hasStalled = [...links].some(
      ([id, { highMs }]) => highMs >= 2 * (this.#links.get(id)?.highMs ?? Infinity) + STALL_MS,
    )
    this.#links = links
    if (now >= this.#endsAt) this.#startedAt = now
    const isSuspected =
      now - this.#suspectedAt >= SUSPICION_INTERVAL_MS &&
      candidates.some((id) => comparison.mayBeFaster(id, this.#leader))
    if (isSuspected) this.#suspectedAt = now
    if (faster.length > 0 || (hasStalled && candidates.length > 0)) this.#endsAt = now + LINGER_MS
    this.#endsAt = Math.max(this.#endsAt, this.#suspectedAt + WINDOW_MS)
    this.isRunning = now < this.#endsAt
    this.#fasterSince = new Map(faster.map((id) => [id, this.#fasterSince.get(id) ?? now]))
    const isComplete = now - this.#startedAt >= WINDOW_MS
    this.faster = faster.filter((id) => isComplete && now - this.#fasterSince.get(id)! >= STEADY_MS)
  }
}
