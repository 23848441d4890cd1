import type { Clock } from '../../src/common/clock.ts'
import { NodeBacklog } from '../../src/rpc/backlog.ts'
import { type BudgetUser, ResponseBudget } from '../../src/rpc/response-budget.ts'

const SIZES = Object.freeze({ smallBytes: 64, workingBytes: 128 })

/** Half of it admits responses, so there is room for one. */
const LIMIT_BYTES = 2 * SIZES.workingBytes

/** Two or three unread events make other watchers wait. */
export const TIGHT_WATCH_BYTES = 80

/** A response budget that a few of the simulation's small keys exceed, so that ranges are paged and wait their turn. */
export class TightBudget extends ResponseBudget {
  readonly #count: (what: string) => void

  constructor(clock: Clock, count: (what: string) => void) {
    super(clock, new NodeBacklog(LIMIT_BYTES, clock), SIZES)
    this.#count = count
  }

  override enqueue(user: BudgetUser, admitted: () => void): boolean {
    this.#count('reads that waited for the response budget')
    return super.enqueue(user, admitted)
  }

  /** True if no response holds any of the budget. */
  get isUnused(): boolean {
    const probe = { connection: this, evict() {} }
    const isUnused = this.tryAdmit(probe) && this.tryReserve(probe, LIMIT_BYTES / 2)
    this.release(probe)
    return isUnused
  }
}
