import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { prune, Sightings } from '../../../src/backup/archive/retention.ts'
import type { ObjectStore } from '../../../src/backup/archive/stores/object-store.ts'
import type { Archiver } from '../../../src/backup/archive/writer/archiver.ts'
import { Journal } from '../../../src/backup/archive/writer/journal.ts'
import * as runtime from '../../../src/backup/archive/writer/runtime.ts'
import { ClockWitness } from '../../../src/common/clock-witness.ts'
import { isArchiveFailing } from '../../../src/health/progress.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { NO_COMPRESSION } from '../../../campaigns/sim/recovery/target.ts'
import { RecordedWrite } from '../../replica/support/driven.ts'
import { startLoneReplica } from '../../replica/support/lone-replica.ts'
import { SkewedClock } from '../../support/manual-clock.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'
import { until } from '../../support/until.ts'
import { archiveIn, HOUR_MS, pruneAt, write, writeBase } from './support.ts'

const START = Date.UTC(2027, 0)
const YEAR_MS = 365 * 24 * HOUR_MS
const KEEP_MS = 20_000
const SETTINGS = { location: 'memory', folder: '', lagMs: 100, keepMs: KEEP_MS, recipients: [] }
/** Longer than the interval of maintenance. */
const ROUND_MS = 1500

/** A node with two bases, of which the older one is still needed. */
async function start() {
  const clock = Object.assign(new SkewedClock(), { skewMs: START })
  const { replica } = await startLoneReplica('n1=127.0.0.1:8001', new MemoryDisk(), clock)
  const settled = (what: string, isDone: () => boolean) => until(what, () => clock.settle().then(isDone))
  await clock.advance(3000)
  void replica.store.changeArchiveOrStandby({ type: 'setArchive', archive: SETTINGS })
  await settled('the setting', () => replica.machine.archiveAndStandby.archive !== undefined)
  const journalDeps = { now: () => clock.timeOfDay(), isLeaderIn: () => true, replayEnd: 0, save() {} }
  const journal = new Journal(replica.machine, journalDeps)
  replica.events.applied.subscribe((entry) => journal.applied(entry, replica.machine))
  const objects = new Map<string, Buffer>()
  let hang: Promise<void> | undefined
  const store: ObjectStore = archiveIn(objects, () => hang).store
  let controller = new AbortController()
  let archiver: Archiver
  /** The error of the other voters' clocks, if there are any. */
  let majority: number | 'unknown' | undefined
  const majorityAt = (nowMs: number): number =>
    majority === undefined ? nowMs : majority === 'unknown' ? 0 : nowMs - clock.skewMs + START + majority
  const node = {
    objects,
    /** Like a restart or a change of leader: the new archiver knows nothing about the clock. */
    restart(): void {
      controller.abort()
      controller = new AbortController()
      Object.assign(replica, { wallClock: new ClockWitness(clock, majorityAt) })
      archiver = new runtime.Archiver(SETTINGS, journal, controller.signal, {
        ...runtime,
        compression: NO_COMPRESSION,
        openStore: async () => store,
        author: { clusterId: new Uint8Array(16), clusterName: 'test', nodeId: 'n1', version: '1.2.3' },
        logger: pino({ level: 'silent' }),
        clock,
        replica,
      })
    },
    setClock: (offsetMs: number): void => void (clock.skewMs = START + offsetMs),
    setMajority: (offsetMs: typeof majority): void => void (majority = offsetMs),
    hang: (): void => void (hang = new Promise(() => {})),
    /** Writes, and lets time pass. */
    async work(milliseconds = ROUND_MS): Promise<void> {
      const request = new RecordedWrite('k')
      replica.store.write(decodeCommand(request.data), request)
      await settled('a response', () => request.responses.length > 0)
      await clock.advance(milliseconds)
    },
    isFailing: (): boolean => isArchiveFailing({ ...SETTINGS, ...archiver.progress }),
    bases: async () => (await new Archive(store, '').catalog()).bases.map(({ revision }) => revision),
    async [Symbol.asyncDispose](): Promise<void> {
      controller.abort()
      let isStopped = false
      void replica.stop().then(() => (isStopped = true))
      await settled('the stop', () => isStopped)
    },
  }
  node.restart()
  await node.work()
  await node.work(KEEP_MS)
  assert.deepEqual(await node.bases(), [2, 3])
  return node
}

describe('an archive whose clock is wrong for a few seconds', () => {
  for (const occasion of ['while it runs', 'from a start'])
    it(`loses no restore point ${occasion}, and goes on with bases and retention`, async () => {
      await using node = await start()
      for (const years of [1, 2]) {
        node.setClock(years * YEAR_MS)
        if (occasion === 'from a start') node.restart()
        await node.work()
      }
      node.setClock(0)
      await node.work()
      assert.deepEqual(await node.bases(), [2, 3, 4, 5, 6])
      await node.work(KEEP_MS + ROUND_MS)
      assert.deepEqual(await node.bases(), [6, 7])
      assert.ok(![...node.objects.keys()].some((name) => name.startsWith('expiring')))
    })

  it('reports its lag after the clock was set back', async () => {
    await using node = await start()
    node.hang()
    await node.work()
    node.setClock(-HOUR_MS)
    await node.work()
    assert.ok(node.isFailing())
  })

  it('does not delete recent changes because the base after them is dated long ago', async () => {
    const archive = archiveIn()
    await writeBase(archive, 0)
    await write(archive, 1, 100)
    await writeBase(archive, 100, 0, undefined, 1)
    await write(archive, 101, 101)
    await writeBase(archive, 101, 0, undefined, 2)
    await pruneAt(archive, 1_010_000, 500_000)
    assert.equal((await archive.catalog()).bases.length, 3)
  })
})

describe('an archive whose leader has a steady clock', () => {
  it("deletes only what has expired by the majority's time too", async () => {
    const archive = archiveIn()
    for (const hour of [1, 2, 3]) await writeBase(archive, hour, 0, undefined, hour * HOUR_MS)
    const ahead = { state: 'steady', nowMs: YEAR_MS, earliestMs: YEAR_MS, latestMs: YEAR_MS } as const
    await prune(archive, { ...ahead, majorityMs: 3.5 * HOUR_MS }, 0, HOUR_MS)
    assert.deepEqual(
      (await archive.catalog()).bases.map(({ revision }) => revision),
      [2, 3],
    )
  })

  it('deletes nothing when a second wrong clock, which was behind, is corrected', async () => {
    const [archive, sightings] = [archiveIn(), new Sightings({ now: () => 0 })]
    for (const hour of [1, 2, 3]) await writeBase(archive, hour, 0, undefined, YEAR_MS + hour * HOUR_MS)
    const ahead = {
      state: 'steady',
      nowMs: 2 * YEAR_MS,
      earliestMs: 2 * YEAR_MS,
      latestMs: 2 * YEAR_MS,
    } as const
    for (const majorityMs of [3 * HOUR_MS, YEAR_MS + 3 * HOUR_MS])
      await prune(archive, { ...ahead, majorityMs }, 0, 10 * HOUR_MS, sightings)
    assert.equal((await archive.catalog()).bases.length, 3)
  })

  it('goes on with retention although that clock dates the bases a year ahead', async () => {
    await using node = await start()
    node.setMajority(0)
    node.setClock(YEAR_MS)
    for (let round = 0; round < 3; round++) await node.work(KEEP_MS + 4 * ROUND_MS)
    assert.deepEqual(await node.bases(), [6])
  })

  it('deletes nothing while too few clocks are known', async () => {
    await using node = await start()
    node.setMajority('unknown')
    await node.work(2 * KEEP_MS)
    assert.equal((await node.bases())[0], 2)
    node.setMajority(0)
    await node.work()
    assert.equal((await node.bases())[0], 4)
  })

  it('deletes nothing sooner because the other clocks are ahead', async () => {
    await using node = await start()
    node.setMajority(YEAR_MS)
    await node.work()
    assert.deepEqual(await node.bases(), [2, 3])
  })
})

describe('an archive after a pause of months', () => {
  it('resumes retention, even if no leader lasts long enough to believe its clock', async () => {
    await using node = await start()
    node.setClock(YEAR_MS / 4)
    for (let round = 0; round < 5; round++) {
      node.restart()
      await node.work(KEEP_MS / 2)
      if (round === 0) assert.equal((await node.bases())[0], 2)
    }
    assert.equal((await node.bases())[0], 3)
  })
})
