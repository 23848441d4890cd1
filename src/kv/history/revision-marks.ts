/** The store's revision at a point in cluster time. */
export interface RevisionMark {
  readonly clusterTimeMs: number
  readonly revision: number
  /** The size of all changes written up to then, in bytes. */
  readonly historyBytes: number
}

/** The maximum number of marks. */
const MAX_MARKS = 256

/** The first mark of every store. */
const INITIAL_MARK: RevisionMark = Object.freeze({ clusterTimeMs: 0, revision: 0, historyBytes: 0 })

/**
 * The minimum number of marks once there have been enough timestamps. They are spread evenly over the time they
 * cover.
 */
const MIN_MARKS = MAX_MARKS / 2

/**
 * Tracks the age of revisions, as far back as history goes. Marks are added at log timestamps. Their number is
 * limited, so the more time they cover, the further apart they are.
 *
 * They are only used to propose compactions and never affect a response, so the state hash does not include them.
 */
export class RevisionMarks {
  /** Oldest first. Only the first one is at or before the compaction. */
  #marks: readonly RevisionMark[]

  /** @param marks from `list`; empty for an empty store */
  constructor(marks: readonly RevisionMark[] = []) {
    this.#marks = marks.length === 0 ? [INITIAL_MARK] : marks
  }

  /** All marks, oldest first. */
  get list(): readonly RevisionMark[] {
    return this.#marks
  }

  /** Adds a mark for a timestamp, unless it is close to the previous one. */
  add(mark: RevisionMark): void {
    const last = this.#marks.at(-1)!
    const first = this.#marks[0]!
    const isNear = (field: 'clusterTimeMs' | 'historyBytes'): boolean =>
      (mark[field] - last[field]) * MIN_MARKS < mark[field] - first[field]
    if (mark.revision === last.revision || (isNear('clusterTimeMs') && isNear('historyBytes'))) return
    const marks = [...this.#marks, mark]
    this.#marks = marks.length > MAX_MARKS ? marks.filter((_, i) => i % 2 === 0) : marks
  }

  /** Drops the marks that a compaction has made obsolete. */
  trim(revision: number): void {
    const last = this.#marks.findLastIndex((mark) => mark.revision <= revision)
    this.#marks = this.#marks.slice(last)
  }

  /** The newest revision known to have existed at `clusterTimeMs`, or 0 if there is none. */
  revisionAt(clusterTimeMs: number): number {
    return this.#marks.findLast((mark) => mark.clusterTimeMs <= clusterTimeMs)?.revision ?? 0
  }

  /** The oldest marked revision since which at most `bytes` have been written. */
  revisionWithin(bytes: number, historyBytes: number): number {
    const within = this.#marks.find((mark) => historyBytes - mark.historyBytes <= bytes)
    return (within ?? this.#marks.at(-1)!).revision
  }
}
