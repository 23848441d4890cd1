import type { Clock } from '../../clock.ts'
import type { RetentionPolicy } from '../../kv/history/retention.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { HistoryLimit } from './history-limit.ts'
import type { StateInForce } from './state-in-force.ts'

/** The shortest time between two compactions of history, in milliseconds, unless the history is far too large. */
export const COMPACTION_INTERVAL_MS = 5_000

/** History is far too large at this many times its limit: fast writers reach that within seconds. */
const FAR_TOO_LARGE = 1.25

/** A client that reads page by page keeps its revision for this long after each page, in milliseconds. */
export const HOLD_MS = 60_000

export interface CompactionSettings {
  readonly autoCompaction: boolean
}

/** A feature's claim on history that it has not processed yet. */
export interface RetentionHold {
  /** The revision after which the history is still needed. */
  neededAfter(): number
  /** A client wants to compact to this revision. Undefined if it need not wait; otherwise resolves to its refusal, if any. */
  release(revision: number): Promise<ErrorDetail | undefined> | undefined
}

/** The policy that keeps what takes no more than `times` the space. */
function spaceOnly(
  times: number,
  { maxHistoryBytes, maxIndexBytes }: Required<RetentionPolicy>,
): RetentionPolicy {
  return {
    historyRevisions: Infinity,
    historyMs: Infinity,
    maxHistoryBytes: times * maxHistoryBytes,
    maxIndexBytes: times * maxIndexBytes,
  }
}

/** Decides when history is compacted automatically, and to which revision. Only the leader proposes it. */
export class CompactionSchedule {
  readonly #state: StateInForce
  readonly #clock: Clock
  readonly #settings: CompactionSettings
  readonly #limit: Pick<HistoryLimit, 'check' | 'isLow' | 'policy'>
  #lastAt: number
  #retention: RetentionHold | undefined
  /** The revisions that clients read page by page, with the time up to which each is kept. */
  readonly #held = new Map<number, number>()

  constructor(
    state: StateInForce,
    clock: Clock,
    limit: Pick<HistoryLimit, 'check' | 'isLow' | 'policy'>,
    settings: CompactionSettings,
  ) {
    this.#limit = limit
    this.#state = state
    this.#clock = clock
    this.#settings = settings
    this.#lastAt = clock.now()
  }

  get retention(): RetentionHold | undefined {
    return this.#retention
  }

  /** Registers the retention hold, of which there is one at a time. Returns the function that removes it. */
  retain(hold: RetentionHold): () => void {
    this.#retention = hold
    return () => (this.#retention = undefined)
  }

  /** Keeps a revision for a while, because a client reads page by page there. */
  hold(revision: number): void {
    const now = this.#clock.now()
    for (const [old, until] of this.#held) {
      if (until >= now) break
      this.#held.delete(old)
    }
    // Deleted first, so that the map stays in the order of times.
    this.#held.delete(revision)
    this.#held.set(revision, now + HOLD_MS)
  }

  /** The revision to compact to now; undefined if no compaction is due. */
  due(): number | undefined {
    if (!this.#settings.autoCompaction) return undefined
    const { machine } = this.#state
    const { policy } = this.#limit
    const isEarly = this.#clock.now() - this.#lastAt < COMPACTION_INTERVAL_MS
    if (isEarly && machine.compactionTarget(spaceOnly(FAR_TOO_LARGE, policy)) === undefined) return undefined
    this.#limit.check(machine.historyUse)
    const wanted = machine.compactionTarget(policy)
    if (wanted === undefined) return undefined
    // For an archive, and for clients that read page by page, history may grow to twice its limit, and no further.
    const most = machine.compactionTarget(spaceOnly(2, policy)) ?? 0
    // Otherwise an archive that is away would keep the disk full, and writes refused.
    const archived = this.#limit.isLow ? Infinity : (this.#retention?.neededAfter() ?? Infinity)
    const target = Math.max(Math.min(wanted, this.#oldestHeld(), archived), most)
    if (target <= machine.compactedRevision) return undefined
    this.#lastAt = this.#clock.now()
    return target
  }

  /** True while there is room to keep more history for an archive. */
  get canWait(): boolean {
    const { isLow, policy } = this.#limit
    return !isLow && this.#state.machine.compactionTarget(spaceOnly(2, policy)) === undefined
  }

  #oldestHeld(): number {
    const now = this.#clock.now()
    let oldest = Infinity
    for (const [revision, until] of this.#held) if (until >= now) oldest = Math.min(oldest, revision)
    return oldest
  }
}
