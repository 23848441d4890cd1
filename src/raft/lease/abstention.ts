import type { HardState } from '../types.ts'

export interface AbstentionOptions {
  readonly electionTicks: number
  /**
   * How long a leader may rely on this node after a heartbeat, in milliseconds on the leader's clock. It must expire
   * before this node has counted `electionTicks`, even under the maximum clock drift.
   */
  readonly leaseMs: number
}

/**
 * A node's promise not to vote for anyone, including itself, for one election timeout after a heartbeat that requests
 * it. While a majority has made this promise, the leader cannot be replaced: that is its lease (§6.4.1).
 *
 * Ignoring vote requests while in contact with a leader (§4.2.3) is not enough. A node forgets its leader when it
 * restarts, enters a new term or loses the connection, and the promise must survive all of these. So a marker is
 * written to disk before the first promise is made, and a node that finds the marker at startup abstains for the full
 * duration. The marker is removed with the next term or vote change after the promise expires.
 */
export class Abstention {
  readonly #options: AbstentionOptions
  #ticksLeft = 0
  /** The promise duration recorded in the marker, in milliseconds; 0 if there is no marker. */
  #markerMs: number
  /** The id of the first write that contains the currently required marker. */
  #markerWriteId: number | undefined
  #isRequested = false

  constructor(options: AbstentionOptions, { abstainsMs = 0 }: HardState) {
    const { electionTicks, leaseMs } = options
    this.#options = options
    this.#markerMs = abstainsMs
    if (abstainsMs === 0) return
    // The election timeout may have been reconfigured since. The promise still lasts for its original duration.
    this.#ticksLeft = Math.ceil((abstainsMs / leaseMs) * electionTicks)
    if (abstainsMs >= leaseMs) this.#markerWriteId = 0
  }

  /** The ticks until this node may vote again; 0 if it may vote now. */
  get ticksLeft(): number {
    return this.#ticksLeft
  }

  /** The write that must be on disk before a promise is made. Undefined if the hard state has yet to be written. */
  get markerWriteId(): number | undefined {
    return this.#markerWriteId
  }

  tick(): void {
    if (this.#ticksLeft > 0) this.#ticksLeft--
  }

  /** Records that a leader requested the promise, so the next write must include the marker. */
  request(): void {
    this.#isRequested = true
  }

  /** Starts or renews the promise. */
  start(): true {
    this.#ticksLeft = Math.max(this.#ticksLeft, this.#options.electionTicks)
    return true
  }

  /** Returns the marker to include in the hard state of write `id`, or undefined if none is needed. */
  markerFor(id: number): Pick<HardState, 'abstainsMs'> | undefined {
    if (this.#ticksLeft === 0 && !this.#isRequested) {
      this.#markerMs = 0
      this.#markerWriteId = undefined
      return undefined
    }
    this.#isRequested = false
    this.#markerMs = Math.max(this.#markerMs, this.#options.leaseMs)
    this.#markerWriteId ??= id
    return { abstainsMs: this.#markerMs }
  }
}
