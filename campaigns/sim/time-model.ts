import { revisionAtPoint } from '../../src/client/keys/times.ts'
import type { StateMachine } from '../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../src/raft/types.ts'
import { isApproximate, spanOf, STAMP_VALID_MS, type TimeSpan } from '../../src/wire/keys/times.ts'
import type { Settings } from './settings.ts'
import type { Judge } from './checks.ts'

/** The documentation allows a read as of a time to include writes up to this much later, if it is flagged. */
const TOLERANCE_MS = 2000

interface Written {
  /** The leader's wall clock at the append. */
  readonly atMs: number
  /** Fast writes that a new leader recovered. They are dated only by its next stamp. */
  readonly isRecovered: boolean
}

/** Records when one cluster's revisions were really written, without reading any stamp, and checks stores against that. */
export class TimeModel {
  readonly #plan: Settings
  readonly #judge: Judge
  readonly #broken: (what: string) => void
  /** By term and index. */
  readonly #appendedAt = new Map<string, number>()
  readonly #written = new Map<number, Written>()

  /** @param label names the cluster, if the run has several */
  constructor(plan: Settings, judge: Judge, label?: string) {
    this.#plan = plan
    this.#judge = judge
    this.#broken = (what) => judge.broken('times', label === undefined ? what : `${label}: ${what}`)
  }

  appended({ term, index }: LogEntry, wallClockMs: number): void {
    this.#appendedAt.set(`${term}/${index}`, wallClockMs)
  }

  /** A node has applied an entry that created a revision. The time must be exact from this moment on. */
  applied({ kind, term, index }: LogEntry, machine: StateMachine): void {
    const atMs = this.#appendedAt.get(`${term}/${index}`)
    if (kind === EntryKind.ArchiveOrStandby || atMs === undefined) return
    const { revision } = machine
    const isRecovered = this.#judge.excuse('recovered writes are dated later', kind === EntryKind.Recovery)
    const written = { atMs, isRecovered }
    this.#written.set(revision, written)
    const [span] = machine.readTimes({ revisions: [revision] }).spans
    this.#compare(revision, written, span, !isRecovered)
    if (span !== undefined && (isApproximate(span) || atMs > span.latestMs))
      this.#broken(`the new revision ${revision} from ${atMs} is dated ${JSON.stringify(span)}`)
  }

  /** Checks a store of this cluster, or one that was rebuilt from it, and returns the revisions that it dates. */
  check(
    machine: StateMachine,
    revisions = this.revisionsUpTo(machine.revision),
    isComplete = true,
  ): number[] {
    if (machine.archiveAndStandby.following?.copyingAfter !== undefined) return []
    const { spans } = machine.readTimes({ revisions })
    return revisions.filter((revision) => {
      const [written, span] = [this.#written.get(revision), spanOf(spans, revision)]
      if (written !== undefined) this.#compare(revision, written, span, isComplete && !written.isRecovered)
      return written !== undefined && span !== undefined
    })
  }

  /** Checks the times that came from another cluster, and expects them from now on. Returns their number. */
  inherit(from: TimeModel, machine: StateMachine, revisions: number[], isComplete?: boolean): number {
    const dated = from.check(machine, revisions, isComplete)
    for (const revision of dated) this.#written.set(revision, from.#written.get(revision)!)
    return dated.length
  }

  revisionsUpTo(last: number): number[] {
    return [...this.#written.keys()].filter((revision) => revision <= last)
  }

  /** Checks the whole table of a cluster without ancestors, once it is calm. Returns true if that was thinned. */
  checkTable(machine: StateMachine): boolean {
    const { spansPerPage, exactPages, pagesPerTier, maxTier } = this.#plan.limits.times
    const { spans } = machine.readTimes({ revisions: [], fromRevision: 1 })
    if (spans.length > spansPerPage * (exactPages + pagesPerTier * maxTier) + 1)
      this.#broken(`the table has grown to ${spans.length} spans`)
    const dated = this.check(machine)
    const missing = this.revisionsUpTo(machine.revision).find(
      (revision) => revision > (dated[0] ?? Infinity) && spanOf(spans, revision) === undefined,
    )
    if (missing !== undefined) this.#broken(`revision ${missing} never got a time`)
    const recovered = dated.filter((revision) => this.#written.get(revision)!.isRecovered)
    const isThinned = (span: TimeSpan): boolean =>
      isApproximate(span) && !recovered.some((revision) => spanOf([span], revision))
    // Right after thinning, the last page has one span, and there may be no open one.
    const blurred = spans.slice(-spansPerPage * (exactPages - 2) - 1).find(isThinned)
    if (blurred !== undefined) this.#broken(`a recent span is approximate: ${JSON.stringify(blurred)}`)
    this.#judge.checked('times of revisions')
    if (!this.#judge.excuse('wall clocks are wrong', this.#hasSkew))
      for (const revision of dated) this.#checkReadsAround(machine, revision)
    return spans.some(isThinned)
  }

  get #hasSkew(): boolean {
    return this.#plan.swarm?.hasSkew === true
  }

  /** What `revisionAt` tells a user who noted the time just before a write, or at that very moment. */
  #checkReadsAround(machine: StateMachine, revision: number): void {
    const writtenMs = this.#written.get(revision)!.atMs
    const timeOf = (other: number): number => this.#written.get(other)?.atMs ?? -Infinity
    for (const atMs of [writtenMs - 1, writtenMs]) {
      const { point } = machine.readTimes({ revisions: [], atMs })
      const isWritten = writtenMs <= atMs
      const seen = point && revisionAtPoint(point)
      const expect = (isRight: boolean, problem: string): void => {
        if (!isRight)
          this.#broken(
            `revision ${revision} is from ${writtenMs}, and a read at ${atMs} ${problem}: ${JSON.stringify(seen)}`,
          )
      }
      expect(seen !== undefined || !isWritten, 'is refused')
      if (point === undefined || seen === undefined) continue
      const admitsGaps = seen.revisionAfter === undefined ? seen.approximate : seen.incomplete === true
      expect(!seen.ambiguous, 'is ambiguous')
      const { revisionAfter = seen.revision } = seen
      expect(timeOf(seen.revision) <= atMs, 'returns a later write')
      expect(timeOf(revisionAfter) <= atMs + TOLERANCE_MS, 'names a revision that is far too late')
      expect(!isWritten || revisionAfter >= revision || admitsGaps, 'silently lacks it')
      expect(point.revisionBefore < revision, 'omits it from the changes since then')
    }
  }

  #compare(revision: number, written: Written, span: TimeSpan | undefined, isRequired: boolean): void {
    const { atMs, isRecovered } = written
    // The span of recovered writes lies between readings of two different clocks.
    if (this.#judge.excuse('wall clocks are wrong', isRecovered && this.#hasSkew)) return
    // A clock that is set back a little ends the open span early.
    const slackMs = this.#hasSkew ? STAMP_VALID_MS : 0
    const isRight =
      span === undefined ? !isRequired : span.earliestMs <= atMs && atMs <= span.latestMs + slackMs
    if (!isRight) this.#broken(`revision ${revision} from ${atMs} is dated ${JSON.stringify(span)}`)
  }
}
