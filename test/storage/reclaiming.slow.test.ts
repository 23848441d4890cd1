import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { DiskError } from '../../src/common/errors.ts'
import { keyNumber, numberedKey, Prefix } from '../../src/kv/layout.ts'
import { BucketSizes, ROW_BYTES } from '../../src/kv/rows/row-directory.ts'
import type { Database } from '../../src/storage/disk.ts'
import { LevelDatabase } from '../../src/storage/level-database.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import {
  bytesOfRows,
  deletedBytes,
  LevelStateStore,
  reclaimRows,
} from '../../src/storage/state/level-state-store.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const MB = 1_000_000
const ROW = 10_000

/** Adds and deletes rows in a database on the real disk. */
class Rows {
  readonly database: Database
  readonly #sizes = new BucketSizes()
  readonly #live = new Set<number>()
  #last = 0

  constructor(database: Database) {
    this.database = database
  }

  static async use(run: (rows: Rows) => Promise<void>): Promise<void> {
    const directory = temporaryDirectory()
    const disk = await NodeDisk.open(directory)
    const options = { createIfMissing: true, writeBufferSize: 4 * MB, cacheSize: MB }
    const database = await disk.openDatabase('state-1', options)
    try {
      await run(new Rows(database))
    } finally {
      await database.close()
    }
  }

  /** Writes a megabyte at a time. */
  async add(count: number): Promise<void> {
    for (let i = 0; i < count; i += 100) {
      const batch = this.database.batch()
      for (let j = 0; j < 100; j++) {
        const number = ++this.#last
        batch.put(numberedKey(Prefix.Row, number), Buffer.alloc(ROW, number))
        this.#live.add(number)
        this.#sizes.add(number, ROW_BYTES + ROW)
      }
      await batch.write({ sync: true })
    }
  }

  async delete(isGone: (number: number) => boolean): Promise<void> {
    const batch = this.database.batch()
    for (const number of [...this.#live].filter(isGone)) {
      batch.del(numberedKey(Prefix.Row, number))
      this.#live.delete(number)
      this.#sizes.add(number, -ROW_BYTES - ROW)
    }
    await batch.write({ sync: true })
  }

  /** Frees space until there is no more to do. Returns the number of steps. */
  async reclaim(allowedBytes: number): Promise<number> {
    let steps = 0
    for (;;) {
      const rows = this.#sizes.ranges()
      if ((await deletedBytes(this.database, rows)) <= allowedBytes) return steps
      assert.ok((await reclaimRows(this.database, rows)) && ++steps < 100, 'each step frees something')
    }
  }

  /** Checks that the remaining rows are unchanged and use at most `moreBytes` more than they need. */
  async check(moreBytes: number): Promise<void> {
    const found: number[] = []
    const iterator = this.database.iterator({ gte: numberedKey(Prefix.Row, 0) })
    for (let page = await iterator.nextv(1000); page.length > 0; page = await iterator.nextv(1000)) {
      for (const [key, value] of page) {
        found.push(keyNumber(key))
        assert.ok(value.length === ROW && value[0] === (keyNumber(key) & 0xff))
      }
    }
    await iterator.close()
    assert.deepEqual(found, [...this.#live])
    const bytes = await bytesOfRows(this.database)
    assert.ok(bytes < this.#live.size * ROW + moreBytes, `${bytes} bytes for ${this.#live.size * ROW}`)
  }
}

describe('the space used by deleted rows', () => {
  it('is freed in steps, whether the rows are adjacent or scattered', () =>
    Rows.use(async (rows) => {
      await rows.add(10_000)
      await rows.delete((number) => number <= 5000)
      await rows.delete((number) => number % 3 > 0)
      assert.ok((await bytesOfRows(rows.database)) > 80 * MB, 'LevelDB alone keeps it')
      assert.ok((await rows.reclaim(5 * MB)) > 1)
      await rows.check(6 * MB)
    }))

  it('is freed after a snapshot, too, although LevelDB has merged the deletions with the rows', () =>
    Rows.use(async (rows) => {
      await rows.add(4000)
      const snapshot = rows.database.snapshot()
      await rows.delete((number) => number <= 3000)
      await rows.database.compactRange(numberedKey(Prefix.Row, 0), numberedKey(Prefix.Row, 4000))
      assert.ok((await bytesOfRows(rows.database)) > 38 * MB, 'the snapshot needs it')
      await snapshot.close()
      await rows.reclaim(2 * MB)
      await rows.check(4 * MB)
    }))
})

describe('a background read', () => {
  it('starts only once a compaction has ended, even if that fails', async (t) => {
    const disk = await NodeDisk.open(temporaryDirectory())
    const store = new LevelStateStore({ disk, name: 'state-1', clock: systemClock(), createIfMissing: true })
    await store.open()
    t.after(() => store.close())
    const key = numberedKey(Prefix.Row, 1)
    await store.write([[key, Buffer.of(7)]])
    const sizes = new BucketSizes()
    sizes.add(1, ROW_BYTES)
    const reads = t.mock.method(LevelDatabase.prototype, 'getMany').mock
    let reading: Promise<unknown> | undefined
    t.mock.method(LevelDatabase.prototype, 'approximateSize', async () => 10 * MB)
    t.mock.method(LevelDatabase.prototype, 'compactRange', async () => {
      reading = store.getMany([key])
      await store.pause()
      assert.equal(reads.callCount(), 0)
      throw new DiskError('the disk fails')
    })
    await assert.rejects(store.reclaim(sizes.ranges(), 0), DiskError)
    assert.deepEqual(await reading, [Buffer.of(7)])
  })
})
