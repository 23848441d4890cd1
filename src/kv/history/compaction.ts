import type { RevisionMarks } from './revision-marks.ts'

/**
 * The revision up to which history has been discarded. A log entry sets it, so all replicas refuse the same reads.
 * Each replica reclaims the space later, at its own pace (see `Cleaner`), and nothing observable may depend on that.
 */
export class Compaction {
  readonly #marks: RevisionMarks
  #revision: number

  constructor(revision: number, marks: RevisionMarks) {
    this.#marks = marks
    this.#revision = revision
  }

  /** The oldest readable revision, or 0 if nothing has been discarded yet. */
  get revision(): number {
    return this.#revision
  }

  /**
   * Discards the history before `revision`, unless that has already happened. Returns false, and does nothing, if the
   * revision is in the future.
   *
   * @param current the store's revision
   */
  moveTo(revision: number, current: number): boolean {
    if (revision > current) return false
    if (revision > this.#revision) {
      this.#revision = revision
      this.#marks.trim(revision)
    }
    return true
  }
}
