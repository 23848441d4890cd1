import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Feed } from '../../src/backup/archive/writer/feed.ts'
import type { Journal } from '../../src/backup/archive/writer/journal.ts'
import { UnavailableError } from '../../src/common/errors.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import type { ApplyResult } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { timesOfCopy, timesOfReplay } from '../../src/standby/source-times.ts'
import {
  type ArchiveOrStandbyChange,
  archiveOrStandbyChange,
} from '../../src/wire/recovery/archive-and-standby.ts'
import { encodeTimeStamp } from '../../src/wire/log/command.ts'
import { EMPTY_RECORD, type RevisionRecord, spansIn } from '../../src/wire/recovery/revision-record.ts'
import type { TimeSpan } from '../../src/wire/keys/times.ts'
import { bytes, Replica, succeeded } from '../kv/support.ts'

const COPY = { type: 'copy', revision: 1, entries: [], leases: [], deleted: [], isLast: true } as const
const ARRIVAL_MS = 900_000_000

const apply = (replica: Replica, change: ArchiveOrStandbyChange): ApplyResult =>
  replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(change))
const replay = (
  replica: Replica,
  records: RevisionRecord[],
  spans: readonly TimeSpan[] = spansIn(records),
): ApplyResult => apply(replica, { type: 'replay', records, spans })
const stamp = (replica: Replica, timeMs: number): ApplyResult =>
  replica.apply(EntryKind.Time, encodeTimeStamp(0, timeMs))
const tableOf = ({ machine }: Replica, fromRevision = 1): readonly TimeSpan[] =>
  machine.readTimes({ revisions: [], fromRevision }).spans

function spanAt(firstRevision: number, lastRevision = firstRevision): TimeSpan {
  return {
    firstRevision,
    lastRevision,
    earliestMs: firstRevision * 10_000,
    latestMs: firstRevision * 10_000 + 1500,
  }
}

function recordOf(revision: number, span?: TimeSpan): RevisionRecord {
  const change = { key: bytes('k'), value: bytes('v'), createRevision: 2, version: 1, lease: 0n }
  return { ...EMPTY_RECORD, revision, span, changes: [change] }
}

async function standby(level?: number): Promise<Replica> {
  const replica = await Replica.create()
  replica.raise(level)
  stamp(replica, ARRIVAL_MS)
  succeeded(apply(replica, { type: 'follow', source: 'a:1', sourceId: bytes('id'), prefix: bytes('') }))
  succeeded(apply(replica, COPY))
  return replica
}

describe('times from another cluster', () => {
  it('stay unknown if the source has none, and start at the promotion', async () => {
    const replica = await standby()
    succeeded(replay(replica, [recordOf(2)]))
    stamp(replica, ARRIVAL_MS + 1000)
    assert.deepEqual(tableOf(replica), [])
    succeeded(apply(replica, { type: 'promote', firstRevision: 100, force: false }))
    replica.put('k', 'own')
    assert.deepEqual(
      tableOf(replica).map((span) => [span.firstRevision, span.earliestMs]),
      [[3, ARRIVAL_MS + 1000]],
    )
  })

  it('are copied in pages, from the beginning of times', async () => {
    const [source, replica] = [await standby(), await standby()]
    const all = [
      { ...spanAt(2, 1), earliestMs: 1, latestMs: 1 },
      ...Array.from({ length: 2500 }, (_, i) => spanAt(i + 2)),
    ]
    succeeded(apply(source, { ...COPY, revision: 2501, spans: all }))
    const times = (from: number) => Promise.resolve(tableOf(source, from))
    for await (const spans of timesOfCopy({ times }, 1, 2400))
      succeeded(apply(replica, { ...COPY, revision: 2400, spans }))
    assert.deepEqual(
      [1, 1001, 2001].flatMap((from) => tableOf(replica, from)),
      all.slice(0, 2400),
    )
  })

  it('are requested only for revisions that came without one, and a failure does not hold up the changes', async () => {
    const replica = await standby()
    succeeded(replay(replica, [recordOf(2, spanAt(2))]))
    const requested: number[] = []
    const times = (from: number): Promise<TimeSpan[]> => {
      requested.push(from)
      return from > 7 ? Promise.reject(new UnavailableError('gone')) : Promise.resolve([spanAt(from)])
    }
    for (const revision of [3, 5, 6, 7, 9]) {
      const records = [recordOf(revision, revision === 6 ? undefined : spanAt(revision))]
      succeeded(replay(replica, records, await timesOfReplay({ times }, replica.machine, records)))
    }
    assert.deepEqual(requested, [4, 6, 8])
    assert.deepEqual(
      tableOf(replica),
      [2, 3, 4, 5, 6, 7, 9].map((revision) => spanAt(revision)),
    )
  })

  it('make a read approximate while later changes may be on their way', async () => {
    const replica = await standby()
    replay(replica, [recordOf(2, spanAt(2)), recordOf(3, spanAt(3))])
    const points = [25_000, 35_000].map((atMs) => replica.machine.readTimes({ revisions: [], atMs }).point!)
    assert.deepEqual(
      points.map(({ revision, isApproximate }) => [revision, isApproximate]),
      [
        [2, false],
        [3, true],
      ],
    )
  })

  it('are not stored by an entry from below their feature level', async () => {
    const replica = await standby(OldLevel.Times - 1)
    succeeded(replay(replica, [recordOf(2, spanAt(2))], [spanAt(2)]))
    assert.deepEqual(tableOf(replica), [])
  })

  it('are validated', async () => {
    const replica = await standby()
    for (const mistake of [
      { firstRevision: 0 },
      { lastRevision: 0 },
      { latestMs: 1 },
      { latestMs: 2 ** 52 },
    ]) {
      const span = { ...spanAt(2), ...mistake }
      assert.ok('code' in replay(replica, [recordOf(2)], [span]))
      assert.ok('code' in apply(replica, { ...COPY, revision: 2, spans: [span] }))
      assert.deepEqual(spansIn([recordOf(2, span)]), [])
    }
    assert.equal(replica.machine.revision, 1)
  })

  it('do not depend on how records are split into entries', async () => {
    const records = Array.from({ length: 90 }, (_, i) =>
      recordOf(i + 2, spanAt(i + 2 - (i % 3), i + 4 - (i % 3))),
    )
    const tables = new Set<string>()
    for (const size of [1, 2, 7, 90]) {
      const replica = await Replica.create({
        times: { spansPerPage: 3, exactPages: 2, pagesPerTier: 1, maxTier: 2 },
      })
      replica.raise()
      for (let i = 0; i < records.length; i += size) succeeded(replay(replica, records.slice(i, i + size)))
      assert.deepEqual(tableOf(replica).at(-1), spanAt(89, 91))
      tables.add(JSON.stringify(tableOf(replica)))
    }
    assert.equal(tables.size, 1)
  })

  it('reach the archive with or without a journal, whose time of arrival only selects restore points', async () => {
    const replica = await standby()
    replay(replica, [recordOf(2, spanAt(2)), recordOf(3)])
    for (const timeMs of [undefined, ARRIVAL_MS]) {
      const journal = { noteOf: () => ({ timeMs }) } as unknown as Journal
      const records = new Feed(journal, { revision: 1, sequence: 0, index: 0 }).read(replica.machine, 3)!
      assert.deepEqual(
        records.map((record) => [record.timeMs, record.span]),
        [
          [21_500, spanAt(2)],
          [timeMs, undefined],
        ],
      )
    }
  })
})
