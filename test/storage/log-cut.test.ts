import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DamagedDataError } from '../../src/common/errors.ts'
import { LOG_START } from '../../src/raft/types.ts'
import type { LogReset } from '../../src/raft/boundary.ts'
import type { Database } from '../../src/storage/disk.ts'
import { LevelLogStore } from '../../src/storage/log/level-log-store.ts'
import { indexKey, readState } from '../../src/storage/log/log-records.ts'
import { Mark } from '../../src/storage/log/mark.ts'
import { Segments } from '../../src/storage/log/segments.ts'
import { concatEntries } from '../../src/wire/log/entry.ts'
import { commands, endOf, positionAt, write } from '../support/entries.ts'
import { CrashHere, FailingDisk } from '../support/failing-disk.ts'
import { MemoryDisk } from '../support/memory-disk.ts'

const OPTIONS = { createIfMissing: true, writeBufferSize: 1 << 20, cacheSize: 1 << 20 }
const ALL = { tailBytes: 1 << 20, anchorIndex: 0, trimStepBytes: 1 }

/** Five records of four entries each. */
const LOG = commands(LOG_START, 1, 20, 40)

/** More than any log here takes, so that only a trim causes a rotation. */
const SEGMENT_BYTES = 1 << 24

async function storeOn(disk: MemoryDisk | FailingDisk): Promise<LevelLogStore> {
  const segments = await Segments.open(disk, { createIfMissing: true })
  await segments.startRotating(SEGMENT_BYTES, 1)
  return new LevelLogStore({ segments, mark: await Mark.open(disk), path: disk.path })
}

async function written(): Promise<MemoryDisk> {
  const disk = new MemoryDisk()
  const store = await storeOn(disk)
  await store.create('state-1')
  await store.open(ALL)
  for (let i = 0; i < 20; i += 4) await store.append([write(LOG.slice(i, i + 4))])
  await store.close()
  return disk
}

/** Writes a batch without entries, and lets the store work in the background. */
async function vote(store: LevelLogStore): Promise<void> {
  await store.append([write([], { currentTerm: 1, votedFor: 'n1' })])
  await new Promise((resolve) => setImmediate(resolve))
}

/** Trims the log through entry 12, one record at a time. */
async function trimLog(store: LevelLogStore): Promise<void> {
  for (const upTo of [4, 8, 12]) {
    store.trim(store.trimPoint(upTo, 0)!)
    for (let votes = 0; !store.trimReady; votes++) {
      assert.ok(votes < 100, 'the log did not rotate for the trim')
      await vote(store)
    }
    await store.append([])
  }
}

/** Runs `change` on a disk that crashes after each possible number of steps, and checks what remains. */
async function crashAnywhere(
  change: (store: LevelLogStore) => Promise<void>,
  look: (found: Awaited<ReturnType<LevelLogStore['open']>>, crashed: boolean) => void,
): Promise<number> {
  let crashes = 0
  for (let steps = 3; ; steps++) {
    const disk = await written()
    let crashed = false
    try {
      const store = await storeOn(new FailingDisk(disk, steps))
      await store.open(ALL)
      await change(store)
    } catch (error) {
      assert.ok(error instanceof CrashHere, String(error))
      crashed = true
      crashes++
    }
    disk.crash()
    look(await (await storeOn(disk)).open(ALL), crashed)
    if (!crashed) return crashes
  }
}

describe('a trimmed log (§5)', () => {
  it('is intact after a crash between any two I/O steps: it starts at a record, preceded by its boundary', async () => {
    const begins = new Set<number>()
    const crashes = await crashAnywhere(trimLog, ({ boundary, last, tail }, crashed) => {
      begins.add(boundary.index)
      assert.deepEqual(boundary, positionAt(LOG, boundary.index))
      assert.deepEqual(last, positionAt(LOG, 20))
      assert.deepEqual(
        tail.map(({ index }) => index),
        LOG.slice(boundary.index).map(({ index }) => index),
      )
      if (!crashed) assert.equal(boundary.index, 12)
    })
    assert.ok(crashes >= 6, `${crashes}`)
    assert.deepEqual(
      [...begins].sort((a, b) => a - b),
      [0, 4, 8, 12],
    )
  })

  it('shrinks as fast as it grows, however large the appends are', async () => {
    const store = await storeOn(new MemoryDisk())
    await store.create('state-1')
    await store.open({ ...ALL, trimStepBytes: 1000 })
    let end = LOG_START
    let most = 0
    for (let append = 0; append < 200; append++) {
      const entries = commands(end, 1, 4, 1000)
      await store.append([write(entries)])
      end = endOf(entries)
      store.trim(store.trimPoint(end.index, 20_000) ?? LOG_START)
      most = Math.max(most, store.bytes)
      await new Promise((resolve) => setImmediate(resolve))
    }
    assert.ok(most < 40_000, `${most} bytes`)
    await store.close()
  })

  it('waits for the first rotation, which a trim that is due brings forward', async () => {
    const disk = await written()
    const segments = await Segments.open(disk)
    await segments.startRotating(SEGMENT_BYTES, 1)
    const store = new LevelLogStore({ segments, mark: await Mark.open(disk), path: disk.path })
    await store.open(ALL)
    const whole = store.bytes
    for (let i = 0; i < 5; i++) await vote(store)
    assert.deepEqual((await disk.list()).sort(), ['log', 'mark'])

    store.trim(store.trimPoint(12, 0)!)
    for (let batches = 0; segments.isSingle; batches++) {
      assert.ok(batches < 3, 'the first segment does not count as full')
      assert.deepEqual([store.trimReady, store.bytes], [false, whole])
      assert.deepEqual(readState(segments.active, disk.path)!.boundary, LOG_START)
      await vote(store)
    }
    assert.ok(store.trimReady)
    await store.append([])
    assert.ok(!store.trimReady)
    await store.close()
    assert.deepEqual((await (await storeOn(disk)).open(ALL)).boundary, positionAt(LOG, 12))
  })

  it('keeps every record for as long as its first rotation takes', async () => {
    const disk = await written()
    const store = await storeOn(disk)
    await store.open(ALL)
    disk.syncNames = () => new Promise(() => {})
    store.trim(store.trimPoint(12, 0)!)
    for (let i = 0; i < 20; i++) await vote(store)
    assert.ok(!store.trimReady)
    disk.crash()
    Reflect.deleteProperty(disk, 'syncNames')
    const { boundary, tail } = await (await storeOn(disk)).open(ALL)
    assert.deepEqual([boundary, tail.length], [LOG_START, 20])
  })

  it('is the old one or the new one after a crash at any step of a reset, never a mixture', async () => {
    const resets: LogReset[] = [
      { boundary: positionAt(LOG, 10), keepSuffix: true, directory: 'state-2' },
      { boundary: { index: 10, term: 3, checksum: 5 }, keepSuffix: false, directory: 'state-2' },
      { boundary: { index: 90, term: 3, checksum: 5 }, keepSuffix: false, directory: 'state-2' },
    ]
    for (const reset of resets) {
      const states = new Set<string>()
      await crashAnywhere(
        (store) => store.append([{ ...write([]), reset }]),
        ({ boundary, last, stateDirectory }, crashed) => {
          states.add(stateDirectory)
          if (!crashed) assert.equal(stateDirectory, 'state-2')
          const isNew = stateDirectory === 'state-2'
          assert.deepEqual(boundary, isNew ? reset.boundary : LOG_START)
          assert.deepEqual(last, isNew && !reset.keepSuffix ? reset.boundary : positionAt(LOG, 20))
        },
      )
      assert.deepEqual([...states].sort(), ['state-1', 'state-2'])
    }
  })

  const damages: [string, (database: Database) => Promise<void>, RegExp][] = [
    [
      'a record that was cut is there again: a batch was lost',
      (database) =>
        database
          .batch()
          .put(indexKey(5), concatEntries(LOG.slice(4, 8)))
          .write({ sync: true }),
      /starts at entry 5, but entry 13 was expected/,
    ],
    [
      'the first record behind the cut is gone',
      (database) => database.batch().del(indexKey(13)).write({ sync: true }),
      /entries 13 to 16 are missing/,
    ],
    [
      'the first record behind the cut is of another log',
      (database) => {
        const other = commands({ ...positionAt(LOG, 12), checksum: 77 }, 1, 4, 40)
        return database.batch().put(indexKey(13), concatEntries(other)).write({ sync: true })
      },
      /entry 13 is corrupt/,
    ],
  ]
  for (const [what, damage, message] of damages) {
    it(`is rejected before its first rotation if ${what}`, async () => {
      const disk = await written()
      const store = await storeOn(disk)
      await store.open(ALL)
      // Like a trim of 0.7.0, a reset deletes the records of a log that has never rotated.
      const reset = { boundary: positionAt(LOG, 12), keepSuffix: true, directory: 'state-1' }
      await store.append([{ ...write([]), reset }])
      await store.close()
      const database = await disk.openDatabase('log', OPTIONS)
      await damage(database)
      await database.close()
      await assert.rejects((await storeOn(disk)).open(ALL), (error: unknown) => {
        assert.ok(error instanceof DamagedDataError)
        assert.match(error.message, message)
        return true
      })
    })
  }
})
