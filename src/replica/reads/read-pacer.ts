import type { Clock, Timer } from '../../common/clock.ts'
import { MAX_READ_ROUNDS } from '../../raft/reads.ts'
import type { ReadFlow } from '../../raft/state.ts'

/** Below a round trip of this many milliseconds, pipelining would save a read too little to pay for its messages. */
export const LONG_ROUND_TRIP_MS = 5

/** The round trip is the shortest of this many rounds, so that a stall or a lost packet does not count as distance. */
const TIMED_ROUNDS = 4

/** Pipelined rounds are at least this many milliseconds apart. */
const MIN_GAP_MS = 2

/** Half the core's limit, which leaves room for late replies. */
const ROUNDS_PER_TRIP = MAX_READ_ROUNDS / 2

export interface ReadPacerDeps {
  readonly clock: Clock
  readonly flow: Readonly<ReadFlow>
  mayPipeline(): boolean
  /** Makes the core start a round beside those in flight. */
  startRound(): void
  /** Requests a call of `update`. */
  wake(): void
}

/**
 * Decides when a read round starts although others are in flight. At a follower, a round is a read index request.
 *
 * With one round at a time, a read waits half a round trip on average before its own round starts. On a fast network
 * that is cheap batching, but between regions it is a third of the latency. So the pacer times rounds while reads
 * overlap, and pipelines them if they take long. Time in which this node was busy does not count, because more rounds
 * would only make it busier.
 */
export class ReadPacer {
  /** True if the next cycle must call `update` even if no read is waiting. A lone read never involves the pacer. */
  isActive = false
  readonly #deps: ReadPacerDeps
  readonly #durationsMs = new Array<number>(TIMED_ROUNDS).fill(0)
  #roundTripMs = 0
  #timed: { readonly round: number; readonly idleMs: number } | undefined
  #newestRound = 0
  #startedAt = -Infinity
  #timer: Timer | undefined

  constructor(deps: ReadPacerDeps) {
    this.#deps = deps
  }

  /** Call after the core has accepted the inputs of a cycle, if reads wait for a round or `isActive` is set. */
  update(now: number): void {
    const { flow } = this.#deps
    if (this.#timed !== undefined && flow.finished >= this.#timed.round) {
      this.#durationsMs.shift()
      this.#durationsMs.push(this.#idleMs() - this.#timed.idleMs)
      this.#roundTripMs = Math.min(...this.#durationsMs)
      this.#timed = undefined
    }
    // A round that started while the pacer was inactive is of unknown age.
    if (this.isActive && flow.started > this.#newestRound) this.#roundStarted(now)
    if (flow.hasWaiting && this.#roundTripMs >= LONG_ROUND_TRIP_MS) this.#pipeline(now)
    this.#newestRound = flow.started
    this.isActive = flow.hasWaiting || this.#timed !== undefined
  }

  #pipeline(now: number): void {
    const { clock, flow } = this.#deps
    const inFlight = flow.started - flow.finished
    if (inFlight === 0 || inFlight >= MAX_READ_ROUNDS || !this.#deps.mayPipeline()) return
    const leftMs = this.#startedAt + Math.max(MIN_GAP_MS, this.#roundTripMs / ROUNDS_PER_TRIP) - now
    if (leftMs <= 0) {
      this.#deps.startRound()
      this.#roundStarted(now)
    } else {
      this.#timer ??= clock.after(Math.ceil(leftMs), () => {
        this.#timer = undefined
        this.#deps.wake()
      })
    }
  }

  #roundStarted(now: number): void {
    this.#startedAt = now
    this.#timed ??= { round: this.#deps.flow.started, idleMs: this.#idleMs() }
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** The total time for which the event loop has waited. */
  #idleMs(): number {
    const { clock } = this.#deps
    return clock.now() - (clock.busyMs?.() ?? 0)
  }
}
