import type { Clock } from '../../clock.ts'
import type { RetentionPolicy } from '../../kv/history/retention.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { HistoryLimit } from './history-limit.ts'
import type { CurrentState } from './current-state.ts'

/** The minimum interval between history compactions, in milliseconds, unless history is far over its limit. */
export const COMPACTION_INTERVAL_MS = 5_000

/** History is far over its limit at this multiple of it. Heavy writers can get there within seconds. */
const URGENT_FACTOR = 1.25

/** How long a paging client's revision is retained after each page, in milliseconds. */
export const HOLD_MS = 60_000

export interface CompactionSettings {
  readonly autoCompaction: boolean
}

/** A feature's claim on history that it has not processed yet. */
export interface RetentionHold {
  /** The revision after which the history is still needed. */
  neededAfter(): number
  /**
   * Called when a client wants to compact to this revision. Returns undefined if it need not wait; otherwise a
   * promise of the error, if any.
   */
  release(revision: number): Promise<ErrorDetail | undefined> | undefined
}

/** Returns a policy that limits history by size only, to `factor` times the given limits. */
function sizeOnlyPolicy(
  factor: number,
  { maxHistoryBytes, maxIndexBytes }: Required<RetentionPolicy>,
): RetentionPolicy {
  return {
    historyRevisions: Infinity,
    historyMs: Infinity,
    maxHistoryBytes: factor * maxHistoryBytes,
    maxIndexBytes: factor * maxIndexBytes,
  }
}

/** Decides when history is compacted automatically, and to which revision. Only the leader proposes it. */
export class CompactionSchedule {
  readonly #state: CurrentState
  readonly #clock: Clock
  readonly #settings: CompactionSettings
  readonly #limit: Pick<HistoryLimit, 'check' | 'isLow' | 'policy'>
  #lastAt: number
  #retention: RetentionHold | undefined
  /** The revisions that clients are paging through, and until when each is retained. */
  readonly #held = new Map<number, number>()

  constructor(
    state: CurrentState,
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

  /** Registers the retention hold; there is only one at a time. Returns a function that removes it. */
  retain(hold: RetentionHold): () => void {
    this.#retention = hold
    return () => (this.#retention = undefined)
  }

  /** Retains a revision for a while, because a client is paging through it. */
  hold(revision: number): void {
    const now = this.#clock.now()
    for (const [old, until] of this.#held) {
      if (until >= now) break
      this.#held.delete(old)
    }
    // Delete first, so that the map stays ordered by time.
    this.#held.delete(revision)
    this.#held.set(revision, now + HOLD_MS)
  }

  /** Returns the revision to compact to now, or undefined if no compaction is due. */
  due(): number | undefined {
    if (!this.#settings.autoCompaction) return undefined
    const { machine } = this.#state
    const { policy } = this.#limit
    const isEarly = this.#clock.now() - this.#lastAt < COMPACTION_INTERVAL_MS
    if (isEarly && machine.compactionTarget(sizeOnlyPolicy(URGENT_FACTOR, policy)) === undefined)
      return undefined
    this.#limit.check(machine.historyUsage)
    const policyTarget = machine.compactionTarget(policy)
    if (policyTarget === undefined) return undefined
    // For an archive and for paging clients, history may grow to twice its limit, but no further.
    const minTarget = machine.compactionTarget(sizeOnlyPolicy(2, policy)) ?? 0
    // Otherwise an unreachable archive would keep the disk full and writes blocked.
    const archived = this.#limit.isLow ? Infinity : (this.#retention?.neededAfter() ?? Infinity)
    const target = Math.max(Math.min(policyTarget, this.#oldestHeld(), archived), minTarget)
    if (target <= machine.compactedRevision) return undefined
    this.#lastAt = this.#clock.now()
    return target
  }

  /** True while there is room to keep more history for an archive. */
  get canWait(): boolean {
    const { isLow, policy } = this.#limit
    return !isLow && this.#state.machine.compactionTarget(sizeOnlyPolicy(2, policy)) === undefined
  }

  #oldestHeld(): number {
    const now = this.#clock.now()
    let oldest = Infinity
    for (const [revision, until] of this.#held) if (until >= now) oldest = Math.min(oldest, revision)
    return oldest
  }
}
