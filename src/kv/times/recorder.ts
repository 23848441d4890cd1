import { STAMP_VALID_MS, type TimeSpan } from '../../wire/keys/times.ts'
import type { LastStamp } from '../layout.ts'
import type { TimeTable } from './table.ts'

/**
 * Turns the log's timestamps into spans. A leader puts a stamp _before_ its writes (see `Stamper`), so a write has its
 * time as soon as it is applied, even if the leader fails next, and the write itself does no work here.
 *
 * Times are kept as the leaders' clocks showed them. Forcing them to ascend would let one clock that is ahead pin all
 * later times.
 *
 * In all methods, `revision` is that of the store's last change.
 */
export class TimeRecorder {
  readonly table: TimeTable
  #last: LastStamp | undefined

  constructor(table: TimeTable, last: LastStamp | undefined) {
    this.table = table
    this.#last = last
  }

  get lastStamp(): LastStamp | undefined {
    return this.#last
  }

  /** The span since the last stamp, which is not in the table yet. */
  openSpan(revision: number): TimeSpan | undefined {
    const last = this.#last
    if (last === undefined || last.isExpired || last.revision >= revision) return undefined
    return spanAfter(last.revision, revision, last.timeMs, last.timeMs + STAMP_VALID_MS)
  }

  stamp(revision: number, timeMs: number, isStandby = false): void {
    const last = this.#last
    const open = this.openSpan(revision)
    if (open !== undefined) {
      const endsEarly = timeMs >= open.earliestMs && timeMs < open.latestMs
      this.table.append(endsEarly ? { ...open, latestMs: timeMs } : open)
    } else if (last !== undefined && last.revision < revision) {
      // A new leader appends the fast writes of its predecessor before its own first stamp.
      const [earliestMs, latestMs] = [Math.min(last.timeMs, timeMs), Math.max(last.timeMs, timeMs)]
      this.table.append(spanAfter(last.revision, revision, earliestMs, latestMs))
    } else if (this.table.pages.length === 0 && !isStandby) {
      // A span without revisions records where the store was when times began.
      this.table.append(spanAfter(revision, revision, timeMs, timeMs))
    }
    this.#last = { revision, timeMs, isExpired: false }
  }

  /** Call before the first entry of a term. A stamp covers only the writes of the leader that made it. */
  startTerm(revision: number): void {
    if (this.#last === undefined || this.#last.isExpired) return
    this.#closeSpan(revision)
    this.#last = { ...this.#last, revision, isExpired: true }
  }

  /**
   * Call after the store has gone from `previous` to `revision` with changes that were made elsewhere, to which this
   * cluster's stamps do not apply.
   *
   * @param spans their original times as far as known, in ascending order. Revisions that the table has passed, or
   *   that the store has not reached, are ignored.
   */
  adopt(previous: number, revision: number, spans: readonly TimeSpan[]): void {
    this.#closeSpan(previous)
    this.#last &&= { ...this.#last, revision }
    const added: TimeSpan[] = []
    let passed = this.table.pages.at(-1)?.lastRevision
    for (const span of spans) {
      const firstRevision = Math.max(span.firstRevision, (passed ?? 0) + 1)
      const lastRevision = Math.min(span.lastRevision, revision)
      // Only the span that marks the beginning of times may be empty.
      const isStart = passed === undefined && span.lastRevision <= revision
      if (firstRevision > lastRevision && !isStart) continue
      added.push({ ...span, firstRevision, lastRevision })
      passed = lastRevision
    }
    this.table.appendAll(added)
  }

  #closeSpan(revision: number): void {
    const open = this.openSpan(revision)
    if (open !== undefined) this.table.append(open)
  }
}

function spanAfter(revision: number, lastRevision: number, earliestMs: number, latestMs: number): TimeSpan {
  return { firstRevision: revision + 1, lastRevision, earliestMs, latestMs }
}
