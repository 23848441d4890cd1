import { CompactedError, DamagedDataError, InvalidArgumentError } from '../../../common/errors.ts'
import { Lineage } from '../../../kv/history/lineage.ts'
import type { RevisionRecord } from '../../../wire/recovery/revision-record.ts'
import type { Archive } from '../archive.ts'
import { type Base, type Catalog, catalogOf, reachOf, type Span, spansOf } from '../catalog.ts'

/** A past state of the archived cluster, and the base backup to rebuild it from. */
export interface RestorePoint {
  readonly base: Base
  readonly revision: number
  /**
   * Leases and permissions also change between revisions. Such changes after the last revision are included up to
   * this time.
   */
  readonly untilMs: number
  /** The newest revision in the archive. A restored cluster starts above it. */
  readonly reached?: number
}

/** The restore points of an archive, as of one listing. Times are in milliseconds since the Unix epoch. */
export class Timeline {
  readonly archive: Archive
  readonly catalog: Catalog
  /** The newest revision and time of anything in the archive. */
  readonly end: { readonly revision: number; readonly timeMs: number }
  readonly #formatTime: (ms: number) => string

  private constructor(archive: Archive, catalog: Catalog, formatTime: (ms: number) => string) {
    const { bases, segments } = catalog
    this.archive = archive
    this.catalog = catalog
    this.#formatTime = formatTime
    this.end = {
      revision: segments.reduce((max, { last }) => Math.max(max, last), bases.at(-1)!.revision),
      timeMs: [...bases, ...segments].reduce((max, { timeMs }) => Math.max(max, timeMs), 0),
    }
  }

  /** Lists an archive, which must have a base backup. `formatTime` formats the times in messages. */
  static async of(archive: Archive, formatTime: (ms: number) => string): Promise<Timeline> {
    // A listing can miss segments that are merged concurrently. The second listing includes their replacement.
    const listings = [await archive.catalog(), await archive.catalog()]
    const objects = listings.flatMap(({ bases, segments }) => [...bases, ...segments])
    const { segments } = catalogOf([...new Map(objects.map((object) => [object.name, object])).values()])
    return new Timeline(archive, { bases: listings[1]!.bases, segments }, formatTime)
  }

  /** The revisions between the oldest base and the end that cannot be restored. */
  async gaps(): Promise<Span[]> {
    const spans = spansOf(this.catalog)
    // Revisions skipped by a promotion never existed.
    const lineage =
      spans.length > 1 ? (await this.archive.metaOf(this.catalog.bases.at(-1)!)).lineage : Lineage.NONE
    return spans
      .map(({ last }, i) => ({
        first: lineage.settled(last) + 1,
        last: (spans[i + 1]?.first ?? this.end.revision + 1) - 1,
      }))
      .filter(({ first, last }) => first <= last)
  }

  /** A description of the restorable revisions and times. */
  get extent(): string {
    const spans = spansOf(this.catalog).map(({ first, last }) => `${first} to ${last}`)
    const [from, to] = [this.catalog.bases[0]!, this.end].map(({ timeMs }) => this.#formatTime(timeMs))
    return `revisions ${spans.join(' and ')}, from ${from} to ${to}`
  }

  /**
   * Finds the restore point just before the next revision was created. Throws CompactedError if it is too old or in a
   * gap, InvalidArgumentError if it is too new, and DamagedDataError if segments were lost.
   *
   * @param newestBase bases after this revision are ignored
   */
  atRevision(revision: number, newestBase = revision): RestorePoint {
    if (revision > this.end.revision) {
      const message = `Revision ${revision} is after the end of the archive, which has ${this.extent}.`
      throw new InvalidArgumentError(message, { reason: 'FUTURE_REVISION' })
    }
    const limit = Math.min(revision, newestBase)
    const base = this.catalog.bases.findLast((base) => base.revision <= limit)
    if (base === undefined) throw this.#tooOldError(`Revision ${limit}`)
    const reach = reachOf(this.catalog, base.revision)
    if (reach < revision) throw this.#gapError(`Revision ${revision}`, reach)
    return { base, revision, untilMs: this.end.timeMs, reached: this.end.revision }
  }

  /**
   * Finds the restore point that includes all changes up to a time and none after it. Throws like `atRevision`, and
   * also if missing timestamps make the result ambiguous.
   */
  async atTime(untilMs: number, newestBase = Infinity): Promise<RestorePoint> {
    const time = this.#formatTime(untilMs)
    const base = this.catalog.bases.findLast(
      ({ timeMs, revision }) => timeMs <= untilMs && revision <= newestBase,
    )
    if (base === undefined) throw this.#tooOldError(time)
    const reach = reachOf(this.catalog, base.revision)
    let revision = this.#reachedBy(untilMs, { first: base.revision, last: reach })
    let undated = 0
    let hasUndatedAccessChange = false
    for await (const record of this.archive.records(revision, reach, base)) {
      const { changes, rights, sequence, timeMs } = record
      if (timeMs === undefined) {
        if (changes.length > 0) undated = record.revision
        else hasUndatedAccessChange ||= rights !== undefined && sequence !== undefined
      } else if (timeMs <= untilMs) {
        // An event can also have a later revision than the last change, on a standby or after a promotion.
        revision = record.revision
        hasUndatedAccessChange = false
      } else if (changes.length > 0 || sequence !== undefined) break
    }
    if (undated > revision) {
      throw new InvalidArgumentError(
        `Cannot determine whether revisions ${revision + 1} to ${undated} were written before or after ${time}. ` +
          'Inspect them with `balsa archive log`, then pass --revision.',
      )
    }
    if (hasUndatedAccessChange && untilMs < this.end.timeMs) {
      throw new InvalidArgumentError(
        `Cannot determine whether users or roles were changed before or after ${time}. ` +
          `Pass --revision ${revision} to include that change, or an earlier revision to exclude it.`,
      )
    }
    if (revision === reach && reach < this.end.revision) throw this.#gapError(time, reach)
    return { base, revision, untilMs, reached: this.end.revision }
  }

  /**
   * Reads the key changes between two times, oldest first. Changes without a timestamp are included if they could
   * fall in that range.
   */
  async *changes(sinceMs: number, untilMs: number): AsyncGenerator<RevisionRecord> {
    for (const span of spansOf(this.catalog)) {
      for await (const record of this.archive.changes(this.#reachedBy(sinceMs - 1, span), span.last)) {
        const { timeMs = sinceMs } = record
        if (timeMs < sinceMs) continue
        if (timeMs > untilMs) return
        yield record
      }
    }
  }

  /** The last revision of a span that is older than `timeMs`, judging by segment names alone. */
  #reachedBy(timeMs: number, { first, last }: Span): number {
    let reached = first
    for (const segment of this.catalog.segments) {
      if (segment.last <= first || segment.last > last) continue
      // If a later segment has an earlier time, its writer's clock was behind.
      if (segment.timeMs > timeMs) break
      reached = Math.max(reached, segment.last)
    }
    return reached
  }

  #tooOldError(subject: string): Error {
    const message = `${subject} is before the beginning of the archive, which has ${this.extent}.`
    return new CompactedError(message, { oldestRevision: this.catalog.bases[0]!.revision })
  }

  #gapError(subject: string, reach: number): Error {
    const next = this.catalog.bases.find(({ revision }) => revision > reach)
    if (next === undefined) {
      return new DamagedDataError(
        `${this.archive.location} has lost changes after revision ${reach}. The last restore point before them is --revision ${reach}.`,
      )
    }
    return new CompactedError(
      `${subject} is in a gap in the archive. The nearest restore points are --revision ${reach} ` +
        `and --revision ${next.revision} (${this.#formatTime(next.timeMs)}).`,
    )
  }
}
