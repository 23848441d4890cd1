import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DamagedDataError } from '../../src/common/errors.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { KV_LIMITS, type TimeLimits } from '../../src/kv/limits.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { encodeTimeStamp } from '../../src/wire/log/command.ts'
import { type PointInTime, STAMP_VALID_MS } from '../../src/wire/keys/times.ts'
import { hashOf, inherit, put, Replica, restore } from './support.ts'

const START = Date.UTC(2027, 0)
const HOUR = 3600
const TINY: TimeLimits = { spansPerPage: 4, exactPages: 4, pagesPerTier: 2, maxTier: 3 }

const msOf = (seconds: number): number => START + seconds * 1000

function stamp(replica: Replica, seconds: number): void {
  replica.apply(EntryKind.Time, encodeTimeStamp(0, msOf(seconds)))
}

function writeAt(replica: Replica, times: readonly number[]): void {
  for (const seconds of times) {
    stamp(replica, seconds)
    replica.put('key', `${seconds}`)
  }
}

/** The first write gets revision 2. */
async function writtenAt(times: readonly number[], limits = KV_LIMITS.times): Promise<Replica> {
  const replica = await Replica.create({ times: limits })
  replica.raise()
  writeAt(replica, times)
  return replica
}

function periodOf({ machine }: Pick<Replica, 'machine'>, revision: number): number[] | undefined {
  const [span] = machine.readTimes({ revisions: [revision] }).spans
  return span && [span.earliestMs, span.latestMs].map((ms) => (ms - START) / 1000)
}

function pointAt({ machine }: Replica, seconds: number): PointInTime | undefined {
  return machine.readTimes({ revisions: [], atMs: msOf(seconds) }).point
}

describe('the times of revisions', () => {
  it('are known as soon as a write is applied, and narrowed by the next stamp', async () => {
    const replica = await writtenAt([0, HOUR])
    assert.deepEqual(
      [2, 3, 4].map((revision) => periodOf(replica, revision)),
      [[0, 1.5], [HOUR, HOUR + 1.5], undefined],
    )
    stamp(replica, HOUR + 1)
    assert.deepEqual(periodOf(replica, 3), [HOUR, HOUR + 1])
  })

  it('are unknown before their feature level', async () => {
    const replica = await Replica.create()
    replica.raise(OldLevel.Times - 1)
    writeAt(replica, [0])
    replica.checkpoint()
    assert.deepEqual(replica.store.under('d'), [])
    replica.raise()
    stamp(replica, 10)
    writeAt(replica, [20])
    assert.equal(periodOf(replica, 2), undefined)
    assert.deepEqual(
      [5, 15, 25].map((seconds) => pointAt(replica, seconds)?.revision),
      [undefined, 2, 3],
    )
  })

  it("never give a new leader's write the time of its predecessor's stamp", async () => {
    const replica = await writtenAt([0])
    const { machine, log } = replica
    machine.apply({ ...log.command(put('recovered', '')), term: 2 })
    assert.equal(periodOf(replica, 3), undefined)
    machine.apply({ ...log.add(EntryKind.Time, encodeTimeStamp(0, msOf(9))), term: 2 })
    assert.deepEqual(
      [periodOf(replica, 2), periodOf(replica, 3)],
      [
        [0, 1.5],
        [0, 9],
      ],
    )
  })

  it('add nothing while the store is idle', async () => {
    const replica = await writtenAt([0])
    stamp(replica, 1)
    const hash = replica.machine.stateHash()
    for (let seconds = 10; seconds < 100; seconds += 10) stamp(replica, seconds)
    assert.equal(replica.machine.stateHash(), hash)
  })

  it('outlast a compaction, which moves the earliest readable time', async () => {
    const replica = await writtenAt([0, 10, 20])
    replica.run({ type: 'compact', revision: 3 })
    assert.deepEqual(periodOf(replica, 2), [0, 1.5])
    const { earliestMs } = replica.machine.readTimes({ revisions: [], atMs: 0 })
    const { point } = replica.machine.readTimes({ revisions: [], atMs: earliestMs })
    assert.deepEqual([earliestMs, point?.revision, point?.revisionBefore], [msOf(11.5) + 1, 3, 3])
  })

  it('get coarser with age, but stay true and bounded, also on disk', async () => {
    const replica = await writtenAt([], TINY)
    const times = Array.from({ length: 1000 }, (_, i) => 2 * i + 100 * Math.floor(i / 37))
    for (const [i, seconds] of times.entries()) {
      writeAt(replica, [seconds])
      if (i % 111 === 0) replica.checkpoint()
    }
    assert.ok(replica.store.under('d').length <= TINY.exactPages + TINY.maxTier * TINY.pagesPerTier)
    assert.equal(await hashOf(replica.store, replica.machine), replica.machine.stateHash())
    const restarted = await Replica.restored(replica)
    for (const [i, seconds] of times.entries()) {
      const [earliest, latest] = periodOf(restarted, i + 2)!
      assert.ok(earliest! <= seconds && seconds <= latest!)
      const { revision, revisionBefore, isApproximate } = pointAt(restarted, seconds)!
      assert.ok(revisionBefore < i + 2 && (isApproximate ? revision <= i + 2 : revision === i + 2))
      if (i >= times.length - 12) assert.deepEqual([earliest, isApproximate], [seconds, false])
    }
  })

  it('stay exact for the newest 130,000 spans', async () => {
    const exactSpans = ({ exactPages, spansPerPage }: TimeLimits): number =>
      (exactPages - 2) * spansPerPage + 1
    const replica = await writtenAt([], TINY)
    let fewest = Infinity
    for (let i = 0; i < 100; i++) {
      writeAt(replica, [10 * i])
      stamp(replica, 10 * i + 1)
      const { spans } = replica.machine.readTimes({ revisions: [], fromRevision: 1 })
      const merged = spans.findLastIndex(({ earliestMs, latestMs }) => latestMs - earliestMs > STAMP_VALID_MS)
      if (merged >= 0) fewest = Math.min(fewest, spans.length - 1 - merged)
    }
    assert.equal(fewest, exactSpans(TINY))
    assert.ok(exactSpans(KV_LIMITS.times) >= 130_000)
  })

  it('stay exact for a day, at the highest rate of spans', () => {
    const { exactPages, spansPerPage } = KV_LIMITS.times
    assert.ok((exactPages - 2) * spansPerPage * (STAMP_VALID_MS / 2) > 24 * HOUR * 1000)
  })

  it('count as damaged if a page is missing', async () => {
    const replica = await writtenAt([0, 2, 4, 6, 8, 10], TINY)
    replica.checkpoint()
    replica.store.write([[replica.store.under('d')[0]![0], undefined]])
    await assert.rejects(restore(replica.store), DamagedDataError)
  })

  it("survive a restore, and say nothing of the old cluster's later revisions", async () => {
    const replica = await writtenAt([0])
    replica.checkpoint()
    inherit(replica.store, 100)
    const machine = await restore(replica.store)
    machine.apply(replica.log.add(EntryKind.Time, encodeTimeStamp(0, msOf(HOUR))))
    machine.apply(replica.log.command(put('key', 'new')))
    assert.deepEqual(
      [2, 3, 103].map((revision) => periodOf({ machine }, revision)?.[0]),
      [0, undefined, HOUR],
    )
  })
})

describe('the revision at a time', () => {
  it('includes a change at the time that is shown for it, as do the changes since then', async () => {
    const replica = await writtenAt([0, 10, 20])
    const points = [9, 10, 11, 12, 99].map((seconds) => pointAt(replica, seconds)!)
    assert.deepEqual(
      points.map(({ revision }) => revision),
      [2, 3, 3, 3, 4],
    )
    assert.deepEqual(
      points.map(({ revisionBefore }) => revisionBefore),
      [2, 2, 2, 3, 4],
    )
  })

  it('is not pinned by a clock that once jumped ahead', async () => {
    const replica = await writtenAt([0, 10, 9000 * HOUR, 30, 40])
    assert.equal(periodOf(replica, 5)?.[0], 30)
    const points = [5, 15, 35, 45].map((seconds) => pointAt(replica, seconds)!)
    assert.deepEqual(
      points.map(({ revision }) => revision),
      [2, 3, 5, 6],
    )
    assert.ok(points.every(({ isAmbiguous }) => !isAmbiguous))
  })

  it('is flagged next to a change that a wrong clock has dated', async () => {
    const ahead = await writtenAt([0, 10, 2 * HOUR])
    stamp(ahead, 21)
    assert.deepEqual(
      [5, 30].map((seconds) => pointAt(ahead, seconds)?.isApproximate),
      [false, true],
    )
    assert.equal(pointAt(await writtenAt([0, 10, 20 - HOUR, 30]), 15)?.isAmbiguous, true)
  })

  it('does not hide earlier changes while the current leader is behind', async () => {
    for (const behind of [60, HOUR, 9000 * HOUR]) {
      const { revision, revisionBefore, isAmbiguous } = pointAt(
        await writtenAt([0, 10, 20, 30 - behind]),
        15,
      )!
      assert.deepEqual([revision, revisionBefore, isAmbiguous], [3, 3, true])
    }
  })

  it('is ambiguous if it comes after a change that is shown with a later time', async () => {
    assert.equal(pointAt(await writtenAt([0, 1000, 950]), 990)?.isAmbiguous, true)
    assert.equal(pointAt(await writtenAt([0, 10, 20 - HOUR, 30]), -60)?.isAmbiguous, true)
  })

  it('is readable after a restored store is compacted to its first revision', async () => {
    const replica = await writtenAt([0, 10])
    replica.checkpoint()
    inherit(replica.store, 100)
    const machine = await restore(replica.store)
    const { revision } = machine
    machine.apply(replica.log.command({ type: 'compact', revision }))
    const { point, earliestMs } = machine.readTimes({ revisions: [], atMs: msOf(20) })
    assert.deepEqual(
      [point?.revision, point?.revisionBefore, earliestMs],
      [revision, revision, msOf(11.5) + 1],
    )
    assert.equal(machine.readTimes({ revisions: [], atMs: msOf(5) }).point?.revision, 2)
  })

  it('is reported as ambiguous if a clock was behind, and is still the likeliest one', async () => {
    const replica = await writtenAt([0, 10, 20, 30 - HOUR, 40, 50])
    assert.deepEqual([pointAt(replica, 15)?.revision, pointAt(replica, 15)?.isAmbiguous], [3, true])
    assert.deepEqual([pointAt(replica, 45)?.revision, pointAt(replica, 45)?.isAmbiguous], [6, false])
  })
})
