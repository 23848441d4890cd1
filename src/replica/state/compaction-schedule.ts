import type { Clock } from '../../common/clock.ts'
import type { RetentionPolicy } from '../../kv/history/retention.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { MAX_DEBT_MS } from '../../wire/access/limits.ts'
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
   * Called when a client wants to compact to this revision, which is applied. Returns undefined if it need not wait; otherwise a
   * promise of undefined once it may proceed, or of its error if it may not.
   */
  release(revision: number): Promise<ErrorDetail | undefined> | undefined
  /** Called while there is no room for the history that it needs. Returns false if it is not catching up. */
  hurry(): boolean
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
  readonly #limit: Pick<HistoryLimit, 'check' | 'isLow' | 'isPressed' | 'policy'>
  #lastAt: number
  #retention: RetentionHold | undefined
  /** The latest revision, and when it was first seen. */
  #latest = { revision: 0, since: 0 }
  /** The revisions that clients are paging through, and until when each is retained. */
  readonly #held = new Map<number, number>()

  constructor(
    state: CurrentState,
    clock: Clock,
    limit: Pick<HistoryLimit, 'check' | 'isLow' | 'isPressed' | 'policy'>,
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
    const cutoff = now - this.#extraHoldMs()
    for (const [old, until] of this.#held) {
      if (until >= cutoff) break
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
    const includesLatest = this.#isLatestInTheWay()
    const isEarly = this.#clock.now() - this.#lastAt < COMPACTION_INTERVAL_MS
    if (isEarly && machine.compactionTarget(sizeOnlyPolicy(URGENT_FACTOR, policy)) === undefined)
      return undefined
    this.#limit.check(machine.historyUsage)
    const policyTarget = machine.compactionTarget({ ...policy, includesLatest })
    if (policyTarget === undefined) return undefined
    // For paging clients and a failing archive, history may grow to twice its limit, but no further.
    const minTarget = machine.compactionTarget({ ...sizeOnlyPolicy(2, policy), includesLatest }) ?? 0
    const wanted = Math.max(Math.min(policyTarget, this.#oldestHeld()), minTarget)
    // Otherwise an unreachable archive would keep the disk full and writes blocked.
    const required = this.#limit.isLow ? wanted : minTarget
    const archived = this.#retention?.neededAfter() ?? Infinity
    // One large delete can use up all the room, and it is the change that the archive must not miss.
    const mustWait = required <= archived || this.#retention!.hurry()
    const target = mustWait ? Math.min(wanted, archived) : required
    if (target <= machine.compactedRevision) return undefined
    this.#lastAt = this.#clock.now()
    return target
  }

  /** True if some history will be compacted without any further write, once it is old enough or no longer held. */
  get isWaiting(): boolean {
    const { policy } = this.#limit
    const later = policy.historyMs === Infinity ? policy : { ...policy, historyMs: 0 }
    return this.#settings.autoCompaction && this.#state.machine.compactionTarget(later) !== undefined
  }

  /** True while writes may be refused for lack of space. */
  get isPressed(): boolean {
    return this.#limit.isPressed
  }

  /** True while there is room to keep more history for an archive. */
  get canWait(): boolean {
    const { isLow, policy } = this.#limit
    return !isLow && this.#state.machine.compactionTarget(sizeOnlyPolicy(2, policy)) === undefined
  }

  /**
   * After a large delete, the latest revision may be all that fills a node. No write can follow it then, so it is
   * compacted once its watchers have had time to receive it.
   */
  #isLatestInTheWay(): boolean {
    const [{ revision }, now] = [this.#state.machine, this.#clock.now()]
    if (revision !== this.#latest.revision) this.#latest = { revision, since: now }
    return this.#limit.isPressed && now - this.#latest.since >= COMPACTION_INTERVAL_MS
  }

  /** Under a byte limit, a client may have to wait longer than `HOLD_MS` for its next page. */
  #extraHoldMs(): number {
    const { rateLimits } = this.#state.machine.accessControl.limits
    const isLimited = rateLimits.some(({ bytesPerSecond, mode }) => mode === 'enforce' && bytesPerSecond > 0)
    return isLimited && !this.#limit.isPressed ? MAX_DEBT_MS : 0
  }

  #oldestHeld(): number {
    const cutoff = this.#clock.now() - this.#extraHoldMs()
    let oldest = Infinity
    for (const [revision, until] of this.#held) if (until >= cutoff) oldest = Math.min(oldest, revision)
    return oldest
  }
}
