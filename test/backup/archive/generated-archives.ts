// Generates archives whose clocks jump, and states what a user may expect of a search for a time. It knows when
// everything really happened, and looks at all of it.
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { NO_COMPRESSION } from '../../../campaigns/sim/recovery/target.ts'
import type { Archive } from '../../../src/backup/archive/archive.ts'
import { Timeline } from '../../../src/backup/archive/reader/timeline.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { archiveIn, history, HOUR_MS, writeBase } from './support.ts'

const START = Date.UTC(2027, 0)
const YEAR_MS = 365 * 24 * HOUR_MS
const SKEWS_MS = [10_000, 25_000, 60_000, 600_000, 2 * HOUR_MS, YEAR_MS]
/** Times that are out of order by more than this contradict each other. */
const TOLERANCE_MS = 2000
/** The most revisions that one wrong period can date, and one more. */
const NEAR_REVISIONS = 6

/** A change, or the name of an object. */
export interface Stamp {
  readonly kind: 'change' | 'segment' | 'base'
  readonly revision: number
  readonly trueMs: number
  readonly recordedMs: number
  /** Counts the objects before it. Undefined for a change that was never archived. */
  readonly object: number | undefined
}

function isWrong({ recordedMs, trueMs }: Stamp): boolean {
  return recordedMs !== trueMs
}

export interface Story {
  /** In the order in which they happened. */
  readonly stamps: readonly Stamp[]
  readonly nowMs: number
}

/** The writes, the bases, the gaps and the jumps depend only on `seed`, and the segments also on `layout`. */
export function storyOf(seed: number, { jumps = true, layout = 0 } = {}): Story {
  const [rng, cuts] = [Rng.of(seed, 'writes'), Rng.of(seed, `segments ${layout}`)]
  const count = Math.round(rng.between(15, 60))
  const paceMs = rng.pick([5000, 20_000, 20_000, 300_000])
  const cutChance = cuts.pick([1, 0.5, 0.2, 0.05])
  const times = [START]
  for (let i = 0; i < count; i++) times.push(times.at(-1)! + 10 * Math.round(rng.between(0.06, 0.2) * paceMs))
  const wrongPeriods = Array.from({ length: rng.pick([1, 1, 2, 3]) }, () => {
    const fromMs = rng.between(START + 1, times.at(-1)!)
    const skewMs = rng.pick([1, -1]) * rng.pick(SKEWS_MS)
    return { fromMs, toMs: fromMs + rng.between(0.3, 3) * paceMs, skewMs }
  })
  const stamps: Stamp[] = []
  const pauses = Rng.of(seed, 'pauses')
  let [object, idleMs] = [0, 0]
  const add = (kind: Stamp['kind'], revision: number, busyMs: number, isArchived = true): void => {
    // Every fifth cluster is sometimes idle for a day.
    if (seed % 5 === 0 && kind === 'change' && pauses.chance(0.1)) idleMs += 24 * HOUR_MS
    const trueMs = busyMs + idleMs
    const period = wrongPeriods.find(({ fromMs, toMs }) => jumps && fromMs <= busyMs && busyMs < toMs)
    const recordedMs = trueMs + (period?.skewMs ?? 0)
    stamps.push({ kind, revision, trueMs, recordedMs, object: isArchived ? object : undefined })
    if (kind !== 'change') object++
  }
  add('base', 0, START)
  for (let revision = 1, gapEnd = 0; revision <= count; revision++) {
    const trueMs = times[revision]!
    const isInGap = revision <= gapEnd
    const startsGap = !isInGap && revision < count - 4 && rng.chance(0.03)
    const hasBase = revision === gapEnd || (!isInGap && rng.chance(0.04))
    if (startsGap) gapEnd = revision + rng.pick([1, 2, 3])
    add('change', revision, trueMs, !isInGap)
    const endsSegment = cuts.chance(cutChance) || startsGap || revision === count
    if (endsSegment && !isInGap) add('segment', revision, trueMs + 500)
    if (hasBase) add('base', revision, trueMs + 1000)
  }
  return { stamps, nowMs: times.at(-1)! + idleMs + rng.pick([10_000, 2 * YEAR_MS]) }
}

/** @param onAccess called for each request to the store */
export async function archiveOf({ stamps }: Story, onAccess?: () => void): Promise<Archive> {
  const archive = archiveIn(undefined, onAccess, { compression: NO_COMPRESSION })
  const pending: Stamp[] = []
  for (const stamp of stamps) {
    const { kind, object, recordedMs: timeMs, revision } = stamp
    if (kind === 'base') await writeBase(archive, revision, 0, undefined, timeMs)
    else if (kind === 'change' && object !== undefined) pending.push(stamp)
    else if (kind === 'segment') {
      const changes = pending.splice(0)
      const records = changes.flatMap((each) =>
        history(each.revision, each.revision).map((record) => ({ ...record, timeMs: each.recordedMs })),
      )
      await archive.writeSegment({ first: changes[0]!.revision, last: revision, timeMs }, records)
    }
  }
  return archive
}

/**
 * Times that are at least a second from any write or name, with the revision that the cluster really had: around every
 * wrong time and gap, and a few others.
 */
export function questionsOf({ stamps }: Story): { atMs: number; revision: number }[] {
  const notable = stamps.filter((each) => isWrong(each) || each.object === undefined)
  return stamps
    .filter(({ kind }) => kind === 'change')
    .map(({ revision, trueMs }) => ({ revision, atMs: trueMs + 2005 }))
    .filter(
      ({ revision }) => revision % 8 === 0 || notable.some((each) => Math.abs(each.revision - revision) <= 1),
    )
}

/**
 * The manual's "A wrong clock": a wrong time shows if it is in the future, or out of order with a right one that the
 * command sees. That is any name, and any change in the same object. A name may be up to an hour later than the changes
 * that follow it.
 */
function isRecognizable(wrong: Stamp, { nowMs, stamps }: Story): boolean {
  if (wrong.recordedMs > nowMs + TOLERANCE_MS) return true
  return stamps.some((right) => {
    if (isWrong(right) || right.object === undefined) return false
    const [first, second] = right.trueMs < wrong.trueMs ? [right, wrong] : [wrong, right]
    const isSeen = right.kind !== 'change' || (right.object === wrong.object && wrong.kind !== 'base')
    const slackMs = first.kind !== 'change' && second.kind === 'change' ? HOUR_MS : TOLERANCE_MS
    return isSeen && first.recordedMs > second.recordedMs + slackMs
  })
}

export type Outcome = 'exact' | 'warned' | 'refused' | 'unrecognizable'

/** Asks for every time, and returns the outcomes and what is wrong with the others. */
export async function examine(story: Story): Promise<{ outcomes: Outcome[]; problems: string[] }> {
  const timeline = await Timeline.of(await archiveOf(story), String, story.nowMs)
  const [outcomes, problems]: [Outcome[], string[]] = [[], []]
  const archived = story.stamps.filter(({ object }) => object !== undefined)
  const isArchived = (revision: number): boolean =>
    archived.some((each) => each.kind === 'change' && each.revision === revision)
  for (const { atMs, revision: truth } of questionsOf(story)) {
    const misplaced = archived.filter(({ recordedMs, trueMs }) => recordedMs <= atMs !== trueMs <= atMs)
    const isExempt = !misplaced.every((each) => isRecognizable(each, story))
    const report = (what: string): void => void problems.push(`at revision ${truth}: ${what}`)
    try {
      const { base, doubtful, revision } = await timeline.atTime(atMs)
      const covers = (each: number): boolean => doubtful!.first - 1 <= each && each <= doubtful!.last
      if (isExempt) outcomes.push('unrecognizable')
      else if (doubtful ? covers(truth) && covers(revision) : revision === truth)
        outcomes.push(doubtful ? 'warned' : 'exact')
      else report(`found ${revision}, with doubt about ${JSON.stringify(doubtful)}`)
      for (let each = base.revision + 1; each <= revision; each++)
        if (!isArchived(each)) report(`revision ${revision} cannot be rebuilt from base ${base.revision}`)
      if (base.revision > revision) report(`base ${base.revision} is after revision ${revision}`)
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      // With a wrong time at its edge, a gap may seem to begin earlier or to end later.
      const hasWrongEdge =
        misplaced.length > 0 || archived.some((each) => each.revision === truth && isWrong(each))
      const isInGap = truth < timeline.end.revision && !isArchived(truth + 1)
      const isNearGap = story.stamps.some(
        (each) => each.object === undefined && Math.abs(each.revision - truth) <= NEAR_REVISIONS,
      )
      const mayBeInGap = isInGap || (hasWrongEdge && isNearGap)
      if (isExempt) outcomes.push('unrecognizable')
      else if (error.message.includes('is in a gap') && mayBeInGap) outcomes.push('refused')
      else report(error.message)
    }
    // The log reads whole spans, so it is asked only where a time is on the wrong side.
    if (misplaced.length > 0 && !isExempt)
      for (const missing of await missingFromLog(timeline, archived, atMs)) report(missing)
  }
  return { outcomes, problems }
}

async function missingFromLog(
  timeline: Timeline,
  archived: readonly Stamp[],
  atMs: number,
): Promise<string[]> {
  const [since, until] = [new Set<number>(), new Set<number>()]
  for await (const { revision } of timeline.changes(atMs, Infinity)) since.add(revision)
  for await (const { revision } of timeline.changes(0, atMs)) until.add(revision)
  return archived
    .filter(
      ({ kind, revision, trueMs }) => kind === 'change' && !(trueMs > atMs ? since : until).has(revision),
    )
    .map(({ revision }) => `the log lacks ${revision}`)
}

/** One line of stamps for a failure's message, in seconds. A wrong time is followed by the true one. */
export function describeStory({ nowMs, stamps }: Story): string {
  const seconds = (ms: number): number => Math.round((ms - START) / 1000)
  const texts = stamps.map(({ kind, object, recordedMs, revision, trueMs }) => {
    const time = `${seconds(recordedMs)}${recordedMs === trueMs ? '' : `(${seconds(trueMs)})`}`
    if (kind === 'change') return `${revision}:${object === undefined ? 'lost' : time}`
    return `[${kind} ${time}]`
  })
  return `${texts.join(' ')}, read at ${seconds(nowMs)}`
}
