import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspect } from 'node:util'
import { pino } from 'pino'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { openRestorePoint, withState } from '../../../src/backup/archive/reader/rebuild.ts'
import { Timeline } from '../../../src/backup/archive/reader/timeline.ts'
import type { ObjectStore } from '../../../src/backup/archive/stores/object-store.ts'
import { Journal } from '../../../src/backup/archive/writer/journal.ts'
import * as runtime from '../../../src/backup/archive/writer/runtime.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { DamagedDataError } from '../../../src/common/errors.ts'
import type { Operation } from '../../../src/kv/types.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { RecordedWrite } from '../../replica/support/driven.ts'
import { startLoneReplica } from '../../replica/support/lone-replica.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'
import { until } from '../../support/until.ts'
import { archiveIn } from './support.ts'

const SETTINGS = { location: 'memory', folder: '', lagMs: 3_600_000, keepMs: 3_600_000, recipients: [] }
const LEASE = 7n

/** A target that can fail an upload and still store it. */
class Target {
  /** The number of listings that do not show the next upload, which fails. Undefined: uploads succeed. */
  delay: number | undefined
  /** Replaces a listing, as if it had been made before the uploads so far. */
  isNextListingEmpty = false
  /** While true, uploads of bases never end. Each leaves a function in `held` that stores it. */
  holdsBases = false
  readonly held: (() => Promise<unknown>)[] = []
  readonly store: ObjectStore
  readonly #inner = archiveIn().store
  #late: { name: string; chunks: Uint8Array[]; listings: number } | undefined

  constructor() {
    this.store = {
      ...this.#inner,
      put: async (name, content) => {
        if (this.holdsBases && name.includes('base')) {
          const chunks: Uint8Array[] = []
          for await (const chunk of content) chunks.push(chunk)
          return new Promise(() => this.held.push(() => this.#inner.put(name, chunks)))
        }
        if (this.delay === undefined) return this.#inner.put(name, content)
        this.#late = { name, chunks: [], listings: this.delay }
        this.delay = undefined
        for await (const chunk of content) this.#late.chunks.push(chunk)
        throw new Error('the upload timed out')
      },
      list: async (folder) => {
        if (this.isNextListingEmpty) {
          this.isNextListingEmpty = false
          return []
        }
        if (this.#late?.listings === 0) await this.#inner.put(this.#late.name, this.#late.chunks)
        if (this.#late !== undefined) this.#late.listings--
        return this.#inner.list(folder)
      },
    }
  }
}

/** An archiver that has written its first base. Nothing keeps the history for it, as on a former follower. */
async function start() {
  const clock = new ManualClock()
  const { replica } = await startLoneReplica('n1=127.0.0.1:8001', new MemoryDisk(), clock)
  const settled = (what: string, isDone: () => boolean) => until(what, () => clock.settle().then(isDone))
  async function finish<T>(promise: Promise<T>): Promise<T> {
    let isDone = false
    await Promise.all([promise.finally(() => (isDone = true)), settled('the operation', () => isDone)])
    return promise
  }
  await clock.advance(3000)
  await finish(replica.store.changeArchiveOrStandby({ type: 'setArchive', archive: SETTINGS }))

  const target = new Target()
  const journalDeps = { now: Date.now, isLeaderIn: () => true, replayEnd: 0, save() {} }
  const startArchiver = (signal: AbortSignal) =>
    new runtime.Archiver(SETTINGS, new Journal(replica.machine, journalDeps), signal, {
      ...runtime,
      openStore: async () => target.store,
      author: { clusterId: new Uint8Array(16), clusterName: 'test', nodeId: 'n1', version: '1.2.3' },
      logger: pino({ level: 'silent' }),
      clock,
      replica,
    })
  let controller = new AbortController()
  let archiver = startArchiver(controller.signal)
  async function catchUp(): Promise<void> {
    await finish(archiver.writeNow())
    await settled('the archive', () => archiver.progress.behindMs === 0 && archiver.progress.baseAtMs > 0)
  }
  function changeLeader(): void {
    controller.abort()
    controller = new AbortController()
    archiver = startArchiver(controller.signal)
  }
  await catchUp()

  const put = decodeCommand(new RecordedWrite('k').data)
  return {
    clock,
    target,
    catchUp,
    changeLeader,
    whenHeld: (count: number) => settled('the upload of a base', () => target.held.length >= count),
    machine: replica.machine,
    writeNow: () => finish(archiver.writeNow()),
    async write(operation: Operation = put.operation): Promise<number> {
      const request = new RecordedWrite('unused')
      replica.store.write({ ...put, operation }, request)
      await settled('a response', () => request.responses.length > 0)
      assert.ok(request.succeeded, inspect(request.responses))
      return replica.machine.revision
    },
    async failUpload(delay: number): Promise<void> {
      target.delay = delay
      await finish(archiver.writeNow())
      assert.equal(archiver.progress.error, 'the upload timed out')
    },
    /** Starts another archiver, whose first listing misses what this one has written. */
    async changeLeaderDuringUploads(): Promise<void> {
      target.isNextListingEmpty = true
      changeLeader()
      await catchUp()
    },
    timeline: () => Timeline.of(new Archive(target.store, ''), String),
    async [Symbol.asyncDispose](): Promise<void> {
      controller.abort()
      await finish(replica.stop())
    },
  }
}

/** Restores the end of an archive, and returns the ids of its leases. */
async function restoredLeases(timeline: Timeline, newestBase?: number): Promise<bigint[]> {
  const point = timeline.atRevision(timeline.end.revision, newestBase)
  const ids: bigint[] = []
  await withState(
    openRestorePoint(timeline.archive, point, () => {}),
    systemClock(),
    async ({ leases }) => void ids.push(...Array.from(leases.all(), ({ id }) => id)),
  )
  return ids
}

describe('an archive beside a heavy writer', () => {
  it('writes earlier revisions without waiting for the entry in progress', async () => {
    await using node = await start()
    const revision = await node.write()
    let looks = 0
    const written = node.writeNow()
    Object.defineProperty(node.machine, 'isBusy', { get: () => ++looks < 1000, configurable: true })
    await node.write()
    // The archiver checks once per millisecond whether the store has moved on.
    await Promise.all([node.clock.advance(10), written])
    Reflect.deleteProperty(node.machine, 'isBusy')
    assert.ok(looks < 1000, 'it waited')
    assert.equal((await node.timeline()).end.revision, revision)
  })
})

describe('an archive whose history is compacted after a failed upload', () => {
  async function staged(delay: number) {
    const node = await start()
    const revision = await node.write()
    await node.failUpload(delay)
    await node.write({ type: 'grantLease', lease: LEASE, ttlMs: 60_000 })
    await node.write({ type: 'compact', revision })
    await node.catchUp()
    await node.write()
    await node.catchUp()
    return Object.assign(node, { revision })
  }

  it('continues from the upload if it was stored', async () => {
    await using node = await staged(0)
    const timeline = await node.timeline()
    assert.equal(timeline.catalog.bases.length, 1)
    assert.deepEqual(await restoredLeases(timeline), [LEASE])
  })

  it('gets a new base if the upload arrives late, and has a later lease even without that base', async () => {
    await using node = await staged(1)
    const timeline = await node.timeline()
    assert.deepEqual(await timeline.gaps(), [])
    assert.deepEqual(await restoredLeases(timeline), [LEASE])
    assert.equal(timeline.catalog.bases.length, 2)
    assert.deepEqual(await restoredLeases(timeline, node.revision - 1), [LEASE])
  })

  it('refuses a restore that would miss a lease', async () => {
    await using node = await staged(1)
    const { archive, catalog } = await node.timeline()
    await archive.deleteSegments(catalog.segments.filter(({ first, last }) => first > last))
    await assert.rejects(restoredLeases(await node.timeline(), node.revision - 1), {
      constructor: DamagedDataError,
      message: /users or leases is missing .* at or after a later base/,
    })
  })
})

describe("an archive whose first base arrives after the next leader's first listing", () => {
  for (const hasSegment of [false, true])
    it(`has a lease that was granted after that base${hasSegment ? ' and its segment' : ''}`, async () => {
      await using node = await start()
      if (hasSegment) await node.write().then(node.catchUp)
      await node.write({ type: 'grantLease', lease: LEASE, ttlMs: 60_000 })
      await node.changeLeaderDuringUploads()
      await node.write()
      await node.catchUp()
      const timeline = await node.timeline()
      assert.deepEqual(await restoredLeases(timeline, timeline.catalog.bases[0]!.revision), [LEASE])
    })
})

describe('an archive whose base after a gap arrives when its leader has been replaced', () => {
  it('has a later lease, although the next leader never finished its own base', async () => {
    await using node = await start()
    await node.write()
    await node.write({ type: 'compact', revision: await node.write() })
    node.target.holdsBases = true
    await node.writeNow()
    await node.whenHeld(1)
    await node.write({ type: 'grantLease', lease: LEASE, ttlMs: 60_000 })
    node.changeLeader()
    await node.writeNow()
    await node.whenHeld(2)
    await node.target.held[0]!()
    await node.write()
    await node.writeNow()

    node.target.holdsBases = false
    node.changeLeader()
    await node.catchUp()
    const timeline = await node.timeline()
    assert.equal(timeline.catalog.bases.length, 2)
    assert.deepEqual(await restoredLeases(timeline), [LEASE])
  })
})
