import type { RoleStatus } from '../../raft/boundary.ts'
import type { WriteTag } from '../../wire/log/write-tag.ts'

/**
 * Decides whether a forwarded write may still enter the log. Its origin resends it once it is sure that it cannot: when
 * the term in its tag has ended, or when the leader has confirmed a fence. See `OutcomeTracker`.
 */
export class Fences {
  /** The highest fenced sequence number of each origin. A leader that restarts has a new term, so memory suffices. */
  readonly #fenced = new Map<number, number>()

  /** Bars this attempt, and all earlier ones from its origin. */
  add({ origin, sequence }: WriteTag): void {
    this.#fenced.set(origin, Math.max(sequence, this.#fenced.get(origin) ?? 0))
  }

  allows(tag: WriteTag, { role, term }: RoleStatus): boolean {
    return role === 'leader' && term === tag.term && tag.sequence > (this.#fenced.get(tag.origin) ?? 0)
  }

  /** Call when this node loses leadership. */
  clear(): void {
    this.#fenced.clear()
  }
}
