/**
 * A leader steps down after this many election timeouts without a completed write, however slow the other nodes are.
 */
const MAX_STALL_TIMEOUTS = 16

/**
 * The limit if another voter stored the entries promptly, but no majority did. The rest may be waiting for the leader's
 * disk too, which must supply older entries and snapshots, and record their restarts.
 */
const MAX_OVERTAKEN_TIMEOUTS = 8

/**
 * Decides whether a leader should step down because of its disk. Clients get no response until an entry is on the
 * leader's own disk, but heartbeats do not wait for the disk. Without this check, a leader with a slow or hung disk
 * would stay leader forever.
 *
 * "Slow" means slower than the other nodes: if all disks are slow, an election would only make things worse. Time
 * counts as lost when the others have already committed an entry without the leader (§10.2.1) and its disk takes more
 * than three times as long as they did. Electing a successor costs about two election timeouts, so the leader steps
 * down once it has lost that much time, in one write or in several consecutive slow ones.
 *
 * Time is measured in ticks, which stop while the process is paused, so a pause is not mistaken for a slow disk.
 */
export class DiskComparison {
  readonly #electionTicks: number
  /** Ticks since the current write started. */
  #ticks = 0
  /** The value of `#ticks` when the other nodes committed; undefined if they have not yet. */
  #quorumTicks: number | undefined
  /** Ticks lost in consecutive slow writes. Reset by a normal write. */
  #lostTicks = 0
  /** True if another voter was ahead within an election timeout of the start of the current write. */
  #isOvertaken = false

  /** @param electionTicks the election timeout, in ticks */
  constructor(electionTicks: number) {
    this.#electionTicks = electionTicks
  }

  /**
   * Counts one tick. Returns true if the leader should step down.
   *
   * @param busy true if a write to the leader's disk is in progress
   * @param committed true if the others have committed entries that are not on the leader's disk
   * @param overtaken true if the connected peers are a majority, and one of them has stored more than the leader
   */
  tick(busy: boolean, committed: boolean, overtaken: boolean): boolean {
    if (!busy) {
      this.#ticks = 0
      return false
    }
    this.#ticks++
    if (committed) this.#quorumTicks ??= this.#ticks
    const limit = this.#electionTicks
    if (this.#ticks <= limit) this.#isOvertaken = overtaken
    const maxTimeouts = this.#isOvertaken && overtaken ? MAX_OVERTAKEN_TIMEOUTS : MAX_STALL_TIMEOUTS
    return this.#lostTicks + this.#lateTicks >= 2 * limit || this.#ticks >= maxTimeouts * limit
  }

  /** Called when a write completes. */
  persisted(): void {
    const lateTicks = this.#lateTicks
    this.#lostTicks = lateTicks >= this.#electionTicks / 2 ? this.#lostTicks + lateTicks : 0
    this.#ticks = 0
    this.#quorumTicks = undefined
  }

  get #lateTicks(): number {
    return this.#quorumTicks === undefined ? 0 : Math.max(0, this.#ticks - 3 * this.#quorumTicks)
  }
}
