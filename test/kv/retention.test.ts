import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { compactionTarget, type RetentionPolicy } from '../../src/kv/history/retention.ts'
import { RevisionMarks } from '../../src/kv/history/revision-marks.ts'
import { Replica, restore, succeeded } from './support.ts'

const POLICY: RetentionPolicy = { historyRevisions: 100, historyMs: 10_000, maxHistoryBytes: 1_000_000 }

/** The marks of a store that wrote `rate` revisions of `size` bytes per second for `seconds` seconds. */
function marked(seconds: number, rate: number, size = 100): RevisionMarks {
  const marks = new RevisionMarks()
  for (let i = 1; i <= seconds; i++)
    marks.add({ clusterTimeMs: i * 1000, revision: i * rate, historyBytes: i * rate * size })
  return marks
}

function target(policy: Partial<RetentionPolicy>, seconds: number, rate: number, size = 100): number {
  const state = {
    revision: seconds * rate,
    clusterTimeMs: seconds * 1000,
    historyBytes: seconds * rate * size,
    lineage: Lineage.NONE,
    // Each change takes 20 bytes of the index.
    revisionWithinIndex: (bytes: number) => Math.max(0, seconds * rate - bytes / 20),
  }
  return compactionTarget({ ...POLICY, ...policy }, { ...state, marks: marked(seconds, rate, size) })
}

describe('history retention', () => {
  it('keeps everything, unless it takes too much disk or memory', () => {
    const all = { historyRevisions: Infinity, historyMs: Infinity, maxHistoryBytes: 1e9 }
    assert.equal(target(all, 10_000, 5), 0)
    assert.equal(target({ ...all, maxHistoryBytes: 10_000 }, 60, 5), 200)
    assert.equal(target({ ...all, maxIndexBytes: 1000 }, 60, 5), 250)
  })

  it('keeps the newest revisions or the most recent period, whichever is more', () => {
    assert.equal(target({}, 60, 1), 0, 'there are fewer revisions')
    assert.equal(target({}, 60, 5), 200, 'the revisions are more: 20 s')
    assert.equal(target({}, 60, 20), 1000, 'the time is more: 200 revisions')
    assert.equal(target({}, 9, 20), 0, 'nothing is that old')
  })

  it('keeps no more than the byte limit', () => {
    assert.equal(target({ maxHistoryBytes: 10_000 }, 60, 5), 200)
    assert.equal(target({ maxHistoryBytes: 9_000 }, 60, 5), 210)
    assert.equal(target({ maxHistoryBytes: 9_000 }, 9, 20), 100, 'the next mark')
    assert.equal(target({ maxHistoryBytes: 1 }, 9, 20), 179, 'the newest revision stays')
  })
})

describe('marks', () => {
  it('are bounded, and get coarser in proportion to their age', () => {
    const seconds = 20_000
    const marks = marked(seconds, 1)
    assert.ok(marks.list.length <= 256 && marks.list.length >= 100, `${marks.list.length}`)
    for (const back of [100, 1000, 5000, 15_000]) {
      const found = marks.revisionAt((seconds - back) * 1000)
      assert.ok(found <= seconds - back, 'never too new')
      assert.ok(seconds - back - found <= seconds / 60, `${back} s back: ${found}`)
    }
  })

  it('are not created by an idle store, and the last one still applies', () => {
    const marks = marked(10, 1)
    const { length } = marks.list
    for (let i = 11; i < 100; i++) marks.add({ clusterTimeMs: i * 1000, revision: 10, historyBytes: 1000 })
    assert.equal(marks.list.length, length)
    assert.equal(marks.revisionAt(50_000), 10)
  })

  it('for compacted history are dropped, except the one that records its size', () => {
    const marks = marked(100, 10)
    marks.trim(505)
    assert.equal(marks.list[0]!.revision, 500)
    assert.equal(marks.revisionWithin(1e9, 100_000), 500)
    marks.trim(5000)
    assert.deepEqual(
      marks.list.map(({ revision }) => revision),
      [1000],
    )
  })

  it('report the size of the history, and what would be compacted next', async () => {
    const replica = await Replica.create({}, { rowChanges: 16 })
    for (let second = 1; second <= 9; second++) {
      replica.put('a', `${second}`)
      replica.time(second * 1000)
    }
    const { bytes, indexBytes, nextRevision } = replica.machine.historyUsage
    assert.deepEqual([nextRevision, indexBytes], [2, 9 * 20])
    succeeded(replica.run({ type: 'compact', revision: 6 }))
    const after = replica.machine.historyUsage
    assert.deepEqual([after.nextRevision, after.indexBytes], [7, 4 * 20])
    assert.ok(after.bytes < bytes / 2, `${after.bytes} of ${bytes}`)
  })

  it('bound the index by replaced changes and deleted keys, even before they are cleaned up', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 1000; i++) {
      replica.put(`k${i}`, '')
      replica.delete(`k${i}`)
    }
    const { machine } = replica
    const { indexBytes } = machine.historyUsage
    assert.ok(indexBytes > 1000 * (2 * 20 + 60), `${indexBytes}`)
    const nothing = { historyRevisions: Infinity, historyMs: Infinity, maxHistoryBytes: Infinity }
    assert.equal(machine.compactionTarget({ ...nothing, maxIndexBytes: indexBytes }), undefined)
    const half = { ...nothing, maxIndexBytes: indexBytes / 2 }
    const target = machine.compactionTarget(half)!
    assert.ok(Math.abs(target - 1001) <= 1, `${target}`)
    succeeded(replica.run({ type: 'compact', revision: target }))
    assert.equal(machine.compactionTarget(half), undefined)
    replica.checkpoint()
    replica.cleanUp()
    assert.equal(machine.compactionTarget({ ...half, maxIndexBytes: indexBytes / 2 + 1000 }), undefined)
  })

  it('are created with timestamps, and restored after a restart', async () => {
    const replica = await Replica.create({}, { rowChanges: 16 })
    const policy = { historyRevisions: 1, historyMs: 2000, maxHistoryBytes: 1e9 }
    for (let second = 1; second <= 9; second++) {
      replica.put('a', `${second}`)
      replica.time(second * 1000)
    }
    assert.equal(replica.machine.compactionTarget(policy), 8)
    replica.checkpoint()
    const machine = await restore(replica.store)
    assert.equal(machine.compactionTarget(policy), 8)
    succeeded(replica.run({ type: 'compact', revision: 8 }))
    assert.equal(replica.machine.compactionTarget(policy), undefined)
    assert.equal(replica.machine.compactionTarget({ ...policy, maxHistoryBytes: 20 }), 9)
  })
})

describe('revision marks', () => {
  it('are dense under heavy writes, even after a long idle period', () => {
    const marks = new RevisionMarks()
    const day = 86_400_000
    marks.add({ clusterTimeMs: day, revision: 10, historyBytes: 1000 })
    for (let second = 1; second <= 600; second++)
      marks.add({ clusterTimeMs: day + second * 1000, revision: 10 + second, historyBytes: second * 1e6 })
    for (const kept of [50, 100, 300]) {
      const revision = marks.revisionWithin(kept * 1e6, 600e6)
      assert.ok(revision >= 610 - kept && revision <= 620 - kept, `${kept} MB: from revision ${revision}`)
    }
  })
})

describe('a compaction', () => {
  it('keeps the newest revision, even if a restore put a gap after it', () => {
    const ancestor = { clusterId: Buffer.from('old'), lastRevision: 7, firstRevision: 1007 }
    const lineage = new Lineage([ancestor])
    const state = { revision: 1007, clusterTimeMs: 1000, historyBytes: 100, lineage, marks: marked(7, 1) }
    const tight = { historyRevisions: Infinity, historyMs: Infinity, maxHistoryBytes: 1, maxIndexBytes: 1 }
    assert.equal(compactionTarget(tight, { ...state, revisionWithinIndex: () => 1007 }), 6)
  })
})
