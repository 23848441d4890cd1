import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { openRestorePoint } from '../../../src/backup/archive/reader/rebuild.ts'
import { type RestorePoint, Timeline } from '../../../src/backup/archive/reader/timeline.ts'
import { EMPTY_RECORD } from '../../../src/wire/recovery/revision-record.ts'
import { archiveIn, history, writeBase } from './support.ts'

const START = Date.UTC(2027, 0)
const HOUR = 3600
const YEAR = 365 * 24 * HOUR
const msOf = (seconds: number): number => START + seconds * 1000

/**
 * A base, a segment of changes, or one of events. Times are in seconds. A segment is named after its last record. A base
 * may follow revisions that were never archived.
 */
type Item =
  | { base: number; missed?: number }
  | { changes: number[]; name?: number }
  | { events: number[]; name: number }

/** Writes an archive that starts with a base at revision 0 and time 0, and reads it at `now`. */
async function timelineOf(items: readonly Item[], now = 2 * YEAR): Promise<Timeline> {
  const archive = archiveIn()
  let [last, sequence] = [0, 0]
  for (const item of [{ base: 0 }, ...items]) {
    const first = last + 1
    if ('base' in item) await writeBase(archive, (last += item.missed ?? 0), 0, undefined, msOf(item.base))
    else if ('events' in item) {
      const event = { ...EMPTY_RECORD, revision: last, endedLeases: [7n] }
      const records = item.events.map((time) => ({ ...event, timeMs: msOf(time), sequence: ++sequence }))
      await archive.writeSegment({ first, last, timeMs: msOf(item.name) }, records)
    } else {
      last += item.changes.length
      const { changes, name = changes.at(-1)! } = item
      const records = history(first, last).map((each) => ({
        ...each,
        timeMs: msOf(changes[each.revision - first]!),
      }))
      await archive.writeSegment({ first, last, timeMs: msOf(name) }, records)
    }
  }
  return Timeline.of(archive, String, msOf(now))
}

/** The revision, with a question mark if it comes with a warning. */
async function found(timeline: Timeline, time: number): Promise<string> {
  const { base, doubtful, revision } = await timeline.atTime(msOf(time))
  assert.ok(base.revision <= revision)
  return `${revision}${doubtful ? '?' : ''}`
}

async function listOf<T>(items: AsyncIterable<T> | Iterable<T>): Promise<T[]> {
  const list: T[] = []
  for await (const item of items) list.push(item)
  return list
}

async function logged(timeline: Timeline, since: number, until: number): Promise<number[]> {
  const records = await listOf(timeline.changes(msOf(since), msOf(until)))
  return [...new Set(records.map(({ revision }) => revision))]
}

async function eventsOf({ archive }: Timeline, point: RestorePoint): Promise<unknown[]> {
  const batches = await listOf(openRestorePoint(archive, point, () => {}).changes.batches)
  return batches.flat().flatMap(({ sequence }) => sequence ?? [])
}

describe('a time before the first base', () => {
  it('is refused, although a segment has earlier events at the revision of that base', async () => {
    const timeline = await timelineOf([{ events: [-40], name: -38 }, { changes: [10] }], 50)
    await assert.rejects(timeline.atTime(msOf(-20)), /is before the beginning of the archive/)
    assert.equal(await found(timeline, 5), '0')
  })
})

describe('a time in an archive whose clock was wrong for a few seconds', () => {
  for (const skew of [60, YEAR, -60, -2 * HOUR])
    for (const size of [1, 5, 1000])
      it(`is found, or comes with a warning: off by ${skew} s, with ${size} changes per segment`, async () => {
        // Revision N is written at 20 N seconds, by a wrong clock if N is 10 or 11.
        const times = Array.from({ length: 24 }, (_, i) => 20 * (i + 1) + (i === 9 || i === 10 ? skew : 0))
        const items = times.flatMap((_, i) => (i % size === 0 ? { changes: times.slice(i, i + size) } : []))
        for (const now of [500, 2 * YEAR]) {
          const timeline = await timelineOf(items, now)
          for (let revision = 0; revision < times.length; revision++) {
            const result = await found(timeline, 20 * revision + 10)
            const what = `${result} for revision ${revision}, read at ${now}`
            if (Math.abs(revision - 10) > 3) assert.equal(parseInt(result), revision, what)
            else assert.ok(result === `${revision}` || result.endsWith('?'), what)
          }
        }
      })

  it('needs no warning once a sound time follows the jump', async () => {
    const items = [10, 2 * HOUR, 30, 40].map((time) => ({ changes: [time] }))
    const timeline = await timelineOf(items, 50)
    assert.deepEqual([await found(timeline, 25), await found(timeline, 35)], ['1?', '3'])
    assert.equal(timeline.end.timeMs, msOf(40))
  })

  it('comes with a warning if the last change is dated in the future', async () => {
    assert.equal(await found(await timelineOf([{ changes: [10] }, { changes: [YEAR] }], 50), 40), '1?')
  })

  it('does not depend on the name of a base or a segment', async () => {
    for (const wrong of [YEAR, -YEAR]) {
      const [early, late] = [{ changes: [10, 20] }, { changes: [50, 60] }]
      for (const middle of [[{ changes: [30, 40], name: wrong }], [{ changes: [30, 40] }, { base: wrong }]]) {
        const timeline = await timelineOf([early, ...middle, late])
        for (const revision of [1, 2, 3, 4, 5])
          assert.equal(await found(timeline, 10 * revision + 5), `${revision}`)
      }
    }
  })

  for (const skew of [-25, -60, -2 * HOUR, 60, YEAR])
    it(`is found after a gap, although the base's time is in dispute: off by ${skew} s`, async () => {
      // Revision N is written at 20 N seconds. The archive lacks 4 and 5, and resumes with a base.
      for (const wrong of [3, 5, 6, 7, 8]) {
        const timeOf = (revision: number): number => 20 * revision + (revision === wrong ? skew : 0)
        const segments = (revisions: number[]) => revisions.map((each) => ({ changes: [timeOf(each)] }))
        const later = [6, 7, 8, 9, 10, 11, 12, 13, 14]
        const items = [...segments([1, 2, 3]), { base: timeOf(5), missed: 2 }, ...segments(later)]
        const timeline = await timelineOf(items, 300)
        for (const revision of later) {
          const what = `revision ${revision}, with a wrong time at ${wrong}`
          const result = await found(timeline, 20 * revision + 10).catch((error: Error) => error.message)
          const mayBeRefused = revision === wrong && result.includes('is in a gap')
          assert.ok(result === `${revision}` || /^\d+\?$/.test(result) || mayBeRefused, `${what}: ${result}`)
          if (revision === wrong) continue
          const listed = await logged(timeline, 20 * revision - 10, 20 * revision + 10)
          assert.ok(listed.includes(revision), `${what}: the log has ${listed.join()}`)
        }
      }
    })

  it('comes with a warning if only a disputed time puts it after a gap', async () => {
    const items = [{ changes: [60] }, { base: 100, missed: 2 }, { changes: [95] }, { changes: [140] }]
    assert.equal(await found(await timelineOf(items, 300), 97), '4?')
  })

  it('selects the changes for the log, including those with a wrong time', async () => {
    for (const wrong of [YEAR, -YEAR]) {
      const times = [HOUR, 2 * HOUR, wrong, 4 * HOUR, 5 * HOUR, 6 * HOUR]
      const timeline = await timelineOf(
        times.map((time) => ({ changes: [time] })),
        7 * HOUR,
      )
      assert.deepEqual(await logged(timeline, 1.5 * HOUR, 5.5 * HOUR), [2, 3, 4, 5])
      assert.deepEqual(await logged(timeline, 4.5 * HOUR, 5.5 * HOUR), [5])
    }
  })

  it('is not outweighed in silence by a busy wrong period, if the right times are days apart', async () => {
    const busy = (from: number) => Array.from({ length: 70 }, (_, i) => ({ changes: [from + 60 * i] }))
    const daily = (from: number) => [0, 1].map((day) => ({ changes: [from + day * 24 * HOUR] }))
    assert.equal(await found(await timelineOf([...busy(72 * HOUR), ...daily(24 * HOUR)]), 36 * HOUR), '71?')
    assert.equal(await found(await timelineOf([...daily(24 * HOUR), ...busy(-11 * HOUR)]), 36 * HOUR), '1?')
  })

  it('goes by the side that lasts longer, also where that was not read', async () => {
    const items = Array.from({ length: 390 }, (_, i) => ({
      changes: [60 * (i + 1) - (i < 300 ? 0 : 2 * HOUR)],
    }))
    assert.equal(await found(await timelineOf(items), 60 * 295 + 30), '295?')
  })

  it('needs no warning on a standby that lags by hours', async () => {
    const items = Array.from({ length: 300 }, (_, i) => ({
      changes: [60 * (i + 1)],
      name: 60 * (i + 1) + 2 * HOUR,
    }))
    const timeline = await timelineOf(items)
    assert.equal(await found(timeline, 60 * 200 + 30), '200')
    assert.deepEqual(await logged(timeline, 60 * 200 + 30, 60 * 202 + 30), [201, 202])
  })

  it('selects the events after the last change', async () => {
    const timeline = await timelineOf([{ changes: [10] }, { events: [20, YEAR, 40, 50], name: 51 }])
    assert.deepEqual(await eventsOf(timeline, await timeline.atTime(msOf(45))), [1, 2, 3])
    assert.deepEqual(
      await eventsOf(timeline, await timeline.withAllEvents(timeline.atRevision(1))),
      [1, 2, 3, 4],
    )
  })
})
