import type { LogEntry } from '../../raft/types.ts'
import { assert } from '../../raft/assert.ts'
import { Priority, type Scheduler } from '../../common/scheduler.ts'

/**
 * Applies committed entries from the core, for a limited time per event loop turn. A byte limit would not be enough:
 * one MiB of tiny key-value pairs would block a node for as long as an election timeout.
 */
export class Applier {
  readonly #scheduler: Scheduler
  readonly #apply: (entry: LogEntry) => boolean
  #entries: readonly LogEntry[] = []
  /** The number of `#entries` that have been applied. */
  #applied = 0
  #isPartial = false

  /** @param apply applies all or part of an entry, and returns true if the entry is now fully applied */
  constructor(scheduler: Scheduler, apply: (entry: LogEntry) => boolean) {
    this.#scheduler = scheduler
    this.#apply = apply
  }

  /** True if there are entries left to apply. */
  get waiting(): boolean {
    return this.#applied < this.#entries.length
  }

  /** Accepts the next entries from the core. All earlier entries must have been applied. */
  enqueue(entries: readonly LogEntry[]): void {
    assert(!this.waiting, 'previous entries must be applied before new ones are queued')
    this.#entries = entries
    this.#applied = 0
  }

  /**
   * Applies entries while the turn has time, but at least one. A partially applied entry ends the turn, and
   * so does its last part, because some reads can only be served between entries.
   * Returns the last fully applied entry, or undefined if there was none.
   */
  runTurn(): LogEntry | undefined {
    const startedAt = this.#scheduler.clock.now()
    let last: LogEntry | undefined
    while (this.waiting) {
      const entry = this.#entries[this.#applied]!
      const wasPartial = this.#isPartial
      this.#isPartial = !this.#apply(entry)
      if (this.#isPartial) break
      this.#applied++
      last = entry
      if (!this.#scheduler.spend(Priority.Apply, startedAt) || wasPartial) break
    }
    if (!this.waiting) this.drop()
    return last
  }

  /** Discards the remaining entries, because a snapshot that includes them is replacing the state. */
  drop(): void {
    this.#entries = []
    this.#applied = 0
    this.#isPartial = false
  }
}
