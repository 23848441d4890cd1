import { CompactedError, DamagedDataError, InvalidArgumentError } from '../../../common/errors.ts'
import { isBelieved, ORDER_TOLERANCE_MS } from '../../../common/time-order.ts'
import { Lineage } from '../../../kv/history/lineage.ts'
import type { RevisionRecord } from '../../../wire/recovery/revision-record.ts'
import type { Archive } from '../archive.ts'
import { type Base, type Catalog, catalogOf, reachOf, type Span, spansOf } from '../catalog.ts'
import { type Cut, findCut, ignoreUnreadable, readRuns, type Run } from './cut.ts'
import { type Bracket, bracketOf, isEarlier, isLater, type Mark, marksOf } from './marks.ts'

/** A past state of the archived cluster, and the base backup to rebuild it from. */
export interface RestorePoint {
  readonly base: Base
  readonly revision: number
  /**
   * Leases and permissions also change between revisions. Such changes after the last revision are included up to
   * this time.
   */
  readonly untilMs: number
  /** If a wrong clock has dated some of those changes, the number of the last one to include. It overrides `untilMs`. */
  readonly lastEvent?: number | undefined
  /** The revisions that may be on either side of the requested time, because of a wrong clock. */
  readonly doubtful?: Span | undefined
  /** The newest revision in the archive. A restored cluster starts above it. */
  readonly reached?: number
}

/** The restore points of an archive, as of one listing. Times are in milliseconds since the Unix epoch. */
export class Timeline {
  readonly archive: Archive
  readonly catalog: Catalog
  /** The newest revision and time of anything in the archive, apart from times that are out of order. */
  readonly end: { readonly revision: number; readonly timeMs: number }
  readonly #formatTime: (ms: number) => string
  readonly #nowMs: number
  /** The latest time in any name, right or wrong. */
  readonly #maxTimeMs: number

  private constructor(archive: Archive, catalog: Catalog, formatTime: (ms: number) => string, nowMs: number) {
    const { bases, segments } = catalog
    this.archive = archive
    this.catalog = catalog
    this.#formatTime = formatTime
    this.#nowMs = nowMs
    this.#maxTimeMs = [...bases, ...segments].reduce((max, { timeMs }) => Math.max(max, timeMs), 0)
    const marks = marksOf(catalog, nowMs)
    // If even the last name is in the future, it may be the reader's clock that is wrong.
    const believed = marks.filter(({ rating }, i) => isBelieved(rating) || i === marks.length - 1)
    this.end = {
      revision: segments.reduce((max, { last }) => Math.max(max, last), bases.at(-1)!.revision),
      timeMs: believed.reduce((max, { timeMs }) => Math.max(max, timeMs), 0),
    }
  }

  /** Lists an archive, which must have a base backup. `formatTime` formats the times in messages. */
  static async of(
    archive: Archive,
    formatTime: (ms: number) => string,
    nowMs = Date.now(),
  ): Promise<Timeline> {
    // A listing can miss segments that are merged concurrently. The second listing includes their replacement.
    const listings = [await archive.catalog(), await archive.catalog()]
    const objects = listings.flatMap(({ bases, segments }) => [...bases, ...segments])
    const { segments } = catalogOf([...new Map(objects.map((object) => [object.name, object])).values()])
    return new Timeline(archive, { bases: listings[1]!.bases, segments }, formatTime, nowMs)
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
    return { base, revision, untilMs: this.#maxTimeMs, reached: this.end.revision }
  }

  /** Extends a result of `atRevision` to the events that a wrong clock has dated after the end of the archive. */
  async withAllEvents(point: RestorePoint): Promise<RestorePoint> {
    const { base, revision, untilMs } = point
    let [lastEvent, latestMs] = [0, 0]
    for await (const { sequence = 0, timeMs = 0 } of this.archive.records(revision, revision, base))
      [lastEvent, latestMs] = [Math.max(lastEvent, sequence), Math.max(latestMs, timeMs)]
    if (latestMs <= untilMs) return point
    // Otherwise they were archived after the listing.
    const { segments } = await this.archive.catalog()
    return segments.every(({ timeMs }) => timeMs < latestMs) ? { ...point, lastEvent } : point
  }

  /**
   * Finds the restore point that includes all changes up to a time and none after it, or the likeliest one if a clock
   * was wrong around then. Throws like `atRevision`, and also if missing timestamps make the result ambiguous.
   */
  async atTime(untilMs: number, newestBase = Infinity): Promise<RestorePoint> {
    const time = this.#formatTime(untilMs)
    const bracket = bracketOf(this.catalog, untilMs, this.#nowFor(untilMs))
    const bases = bracket.marks.filter(({ base, revision }) => base && revision <= newestBase)
    if (bases.length === 0 || (bracket.before === undefined && isLater(bases[0]!, untilMs)))
      throw this.#tooOldError(time)
    const cut = await findCut(bracket, (each) => this.#readBracket(each, bases))
    const start = baseFor(bases, bracket.before?.revision ?? 0, untilMs)
    const named = this.#revisionNamedBy(bracket, start)
    // Earlier events at the revision of a later base do not help, because the base may have later ones too.
    const isBeforeStart =
      cut.revision === undefined || (cut.revision <= start.revision && isLater(start, untilMs))
    if (start.timeMs > untilMs && named === start.revision && isBeforeStart) throw this.#tooOldError(time)
    // An event can also have a later revision than the last change, on a standby or after a promotion.
    const revision = Math.max(named, cut.revision ?? 0)
    if (cut.undated > revision) {
      throw new InvalidArgumentError(
        `Cannot determine whether revisions ${revision + 1} to ${cut.undated} were written before or after ${time}. ` +
          'Inspect them with `balsa archive log`, then pass --revision.',
      )
    }
    if ((cut.undatedAccess ?? -1) >= named && untilMs < this.end.timeMs) {
      throw new InvalidArgumentError(
        `Cannot determine whether users or roles were changed before or after ${time}. ` +
          `Pass --revision ${revision} to include that change, or an earlier revision to exclude it.`,
      )
    }
    const { first, last: reach } = spansOf(this.catalog).findLast(({ first }) => first <= revision)!
    if (revision === reach && reach < this.end.revision) throw this.#gapError(time, reach)
    const { doubtful, lastEvent } = cut
    const reaching = bases.filter((base) => base.revision >= first)
    return {
      base: baseFor(reaching, revision, untilMs).base!,
      revision,
      untilMs,
      reached: this.end.revision,
      ...(doubtful && { doubtful }),
      ...(lastEvent !== undefined && { lastEvent }),
    }
  }

  /** Reads the records of a bracket. It goes on after a gap unless the base there is certain to be later. */
  async #readBracket(bracket: Bracket, bases: readonly Mark[]): Promise<Run[]> {
    let start = baseFor(bases, bracket.before?.revision ?? 0, bracket.atMs)
    let from = Math.max(start.revision, this.#startOfSegmentAt(this.#revisionNamedBy(bracket, start)))
    for (let runs: Run[] = []; ; from = start.revision) {
      const reach = reachOf(this.catalog, start.revision)
      runs = runs.concat(await readRuns(this.archive.records(from, reach, start.base), bracket))
      const next = bases.find(({ revision }) => revision > reach)
      if (next === undefined || (runs.at(-1)?.revision ?? from) < reach) return runs
      const { revision, timeMs } = next
      runs.push({ kind: 'gap', first: reach + 1, revision, sequence: undefined, timeMs })
      if (isLater(next, bracket.atMs)) return runs
      start = next
    }
  }

  /** The revision that the names prove for a time, as far as a base reaches. */
  #revisionNamedBy({ before }: Bracket, start: Mark): number {
    return Math.max(start.revision, Math.min(reachOf(this.catalog, start.revision), before?.revision ?? 0))
  }

  /** The revision before the segment that ends at `revision`, if any. Its records may contradict its name. */
  #startOfSegmentAt(revision: number): number {
    const { first = Infinity } = this.catalog.segments.find(({ last }) => last === revision) ?? {}
    return Math.min(revision, first - 1)
  }

  /**
   * Reads the key changes between two times, oldest first. Changes with a missing or doubtful timestamp are included
   * if they could fall in that range.
   *
   * @param onDoubt called with the revisions that may be on either side of one of the times, because of a wrong clock
   */
  async *changes(
    sinceMs: number,
    untilMs: number,
    onDoubt: (revisions: Span, atMs: number) => Promise<void> | void = () => {},
  ): AsyncGenerator<RevisionRecord> {
    for (const span of spansOf(this.catalog)) {
      const since = sinceMs > 0 ? await this.#cutChanges(span, sinceMs - 1) : undefined
      const until = untilMs < Infinity ? await this.#cutChanges(span, untilMs) : undefined
      if (since?.doubtful) await onDoubt(since.doubtful, sinceMs)
      if (until?.doubtful) await onDoubt(until.doubtful, untilMs)
      const from = Math.min(since?.revision ?? span.first, (since?.doubtful?.first ?? Infinity) - 1)
      const to = until ? Math.max(until.revision, until.undated, until.doubtful?.last ?? 0) : span.last
      if (from >= to) continue
      // Times that are a little out of order occur only around the cut. Farther on, they come from a wrong clock.
      let isAtCut = since?.doubtful === undefined
      for await (const record of this.archive.changes(from, to)) {
        const { timeMs = sinceMs } = record
        isAtCut &&= Math.abs(timeMs - sinceMs) <= ORDER_TOLERANCE_MS
        if (!isAtCut || timeMs >= sinceMs) yield record
      }
    }
  }

  /** Finds a time among the key changes of a span. */
  async #cutChanges({ first, last }: Span, atMs: number): Promise<Cut & { readonly revision: number }> {
    const bracket = bracketOf(this.catalog, atMs, this.#nowFor(atMs))
    const namedBy = ({ before }: Bracket): number => Math.max(first, Math.min(last, before?.revision ?? 0))
    const cut = await findCut(bracket, (each) => {
      const readFrom = (from: number): Promise<Run[]> => readRuns(this.archive.changes(from, last), each)
      const named = namedBy(each)
      return readFrom(Math.max(first, this.#startOfSegmentAt(named))).catch(
        (error: unknown) => ignoreUnreadable(error) ?? readFrom(named),
      )
    })
    return { ...cut, revision: Math.max(namedBy(bracket), cut.revision ?? 0) }
  }

  /** Whoever asks for a time after the reader's own goes by another clock. */
  #nowFor(atMs: number): number {
    return atMs > this.#nowMs + ORDER_TOLERANCE_MS ? Infinity : this.#nowMs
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

/**
 * The newest of some bases from which to rebuild a revision, or else the oldest. One at that very revision may have
 * events from after the time.
 */
function baseFor(bases: readonly Mark[], revision: number, atMs: number): Mark {
  const isUsable = (base: Mark): boolean =>
    base.revision < revision || (base.revision === revision && isEarlier(base, atMs))
  return bases.findLast(isUsable) ?? bases[0]!
}
