import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { crc32 } from 'node:zlib'
import { DamagedDataError, DiskError, WrongDirectoryError } from '../../src/common/errors.ts'
import { encodeFeatureLevel, NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { EntryKind, LOG_START } from '../../src/raft/types.ts'
import type { Database, SlotFile } from '../../src/storage/disk.ts'
import { LevelLogStore } from '../../src/storage/log/level-log-store.ts'
import { ENTRY_KEYS, indexKey, readState, STATE_KEY, stateRecord } from '../../src/storage/log/log-records.ts'
import { Mark } from '../../src/storage/log/mark.ts'
import { Segments } from '../../src/storage/log/segments.ts'
import { concatEntries, sealEntries } from '../../src/wire/log/entry.ts'
import type { LogState } from '../../src/wire/log/log-state.ts'
import { commands, positionAt, write } from '../support/entries.ts'
import { CrashHere, FailingDisk } from '../support/failing-disk.ts'
import { MemoryDisk } from '../support/memory-disk.ts'

const OPTIONS = { createIfMissing: true, writeBufferSize: 1 << 20, cacheSize: 1 << 20 }
const ALL = { tailBytes: 1 << 20, anchorIndex: 0 }

// Records 1-4 in term 1, 5-8 and 9-12 in term 2, written as batches 2, 3 and 4. Batch 1 created the log.
const FIRST = commands(LOG_START, 1, 4)
const LOG = [...FIRST, ...commands(positionAt(FIRST, 4), 2, 8)]

interface Parts {
  readonly disk: MemoryDisk
  readonly database: Database
}

async function storeOn(disk: MemoryDisk, through: FailingDisk | MemoryDisk = disk): Promise<LevelLogStore> {
  const segments = await Segments.open(through, { createIfMissing: true })
  return new LevelLogStore({ segments, mark: await Mark.open(through), path: disk.path })
}

/** A closed log of twelve entries, modified by `damage`. */
async function logWith(damage: (parts: Parts) => Promise<void>): Promise<MemoryDisk> {
  const disk = new MemoryDisk()
  const store = await storeOn(disk)
  await store.create('state-1')
  await store.open(ALL)
  await store.append([write(LOG.slice(0, 4), { currentTerm: 1, votedFor: 'n1' })])
  await store.append([write(LOG.slice(4, 8), { currentTerm: 2, votedFor: 'n2' })])
  await store.append([write(LOG.slice(8))])
  store.writeMark()
  await store.close()
  const database = await disk.openDatabase('log', OPTIONS)
  await damage({ disk, database })
  await database.close()
  return disk
}

async function assertRefused(damage: (parts: Parts) => Promise<void>, message: RegExp): Promise<void> {
  const store = await storeOn(await logWith(damage))
  await assert.rejects(store.open(ALL), (error: unknown) => {
    assert.ok(error instanceof DamagedDataError, String(error))
    assert.match(error.message, message)
    assert.match(error.message, /in memory/)
    assert.match(error.message, /balsa recover --data DIR/)
    return true
  })
}

const put = (database: Database, key: Uint8Array, value: Uint8Array) =>
  database.batch().put(key, value).write({ sync: true })
const remove = (database: Database, index: number) =>
  database.batch().del(indexKey(index)).write({ sync: true })

async function putState(database: Database, change: Partial<LogState>): Promise<void> {
  await put(database, ...stateRecord({ ...readState(database, 'memory')!, ...change }))
}

async function putMark(
  disk: MemoryDisk,
  batchNumber: number,
  currentTerm: number,
  votedFor: string,
): Promise<void> {
  const mark = await Mark.open(disk)
  mark.write({ batchNumber, currentTerm, votedFor })
}

async function breakSlot(disk: MemoryDisk, slot: number): Promise<void> {
  const content = (await disk.readFile('mark'))!
  content[slot * 4096 + 9]! ^= 0x40
  await disk.replaceFile('mark', content)
}

/** Entry 9, with which a newer version enables a feature level that this one does not support. */
function entryOfNewLevel(): Uint8Array {
  const data = encodeFeatureLevel(NEWEST_LEVEL + 1)
  const [entry] = sealEntries(positionAt(LOG, 8), 2, [{ kind: EntryKind.FeatureLevel, data }])
  return entry!.encoded
}

/** Entry 9, intact but of a kind that only a newer version knows. */
function entryOfNewKind(): Uint8Array {
  const previous = positionAt(LOG, 8)
  const [entry] = sealEntries(previous, 2, [{ kind: EntryKind.NoOp, data: new Uint8Array(0) }])
  const bytes = Buffer.from(entry!.encoded)
  bytes[bytes.indexOf(Buffer.from([0x18, EntryKind.NoOp])) + 1] = 99
  // The checksum covers everything between the length and its own tag.
  bytes.writeUInt32LE(crc32(bytes.subarray(2, -5), previous.checksum), bytes.length - 4)
  return bytes
}

describe('a log from a newer version', () => {
  it('is not reported as damaged, and nothing in it is skipped', async () => {
    const refusals: [Uint8Array, RegExp][] = [
      [
        entryOfNewKind(),
        /not damaged, but entry 9 has unknown kind 99: .* newer version of Balsa, which is needed/,
      ],
      [entryOfNewLevel(), /not damaged, but the cluster is at feature level \d+, .* use a newer version/],
    ]
    for (const [entry, words] of refusals) {
      const disk = await logWith(({ database }) => put(database, indexKey(9), entry))
      await assert.rejects((await storeOn(disk)).open(ALL), (error: unknown) => {
        assert.ok(error instanceof WrongDirectoryError, String(error))
        assert.match(error.message, words)
        return true
      })
    }
  })
})

describe('a damaged log', () => {
  it('opens when the damage is left out (control case)', async () => {
    const store = await storeOn(await logWith(async () => {}))
    const found = await store.open(ALL)
    assert.deepEqual(found.last, positionAt(LOG, 12))
    assert.deepEqual(found.hardState, { currentTerm: 2, votedFor: 'n2' })
  })

  it('is rejected for any flipped bit in a record', async () => {
    const record = Buffer.from(concatEntries(LOG.slice(4, 8)))
    for (let position = 0; position < record.length; position++) {
      const flipped = Buffer.from(record)
      flipped[position]! ^= 1 << (position % 8)
      await assertRefused(
        ({ database }) => put(database, indexKey(5), flipped),
        /record for entry 5 is corrupt/,
      )
    }
  })

  it('is rejected for any flipped bit in the state record', async () => {
    const [key, record] = stateRecord({ ...(await currentState()), votedFor: 'n2' })
    for (let position = 0; position < record.length; position++) {
      const flipped = Buffer.from(record)
      flipped[position]! ^= 1 << (position % 8)
      await assertRefused(({ database }) => put(database, key, flipped), /checksum of its state record/)
    }
    await assertRefused(
      ({ database }) => database.batch().del(key).write({ sync: true }),
      /has no state record/,
    )
  })

  it('is rejected if a record is missing, truncated or replaced', async () => {
    await assertRefused(({ database }) => remove(database, 1), /entries 1 to 4 are missing/)
    await assertRefused(({ database }) => remove(database, 5), /entries 5 to 8 are missing/)
    await assertRefused(
      ({ database }) => remove(database, 9),
      /ends at entry 8, but entry 12 had been written/,
    )
    const shorter = concatEntries(LOG.slice(4, 7))
    await assertRefused(({ database }) => put(database, indexKey(5), shorter), /entries 8 to 8 are missing/)
    const lastShorter = concatEntries(LOG.slice(8, 11))
    await assertRefused(({ database }) => put(database, indexKey(9), lastShorter), /ends at entry 11/)
    await assertRefused(({ database }) => put(database, indexKey(5), new Uint8Array(0)), /entry 5 is empty/)
    const elsewhere = concatEntries(LOG.slice(8))
    await assertRefused(({ database }) => put(database, indexKey(5), elsewhere), /checksum of entry 9/)
    await assertRefused(({ database }) => put(database, indexKey(13), elsewhere), /entry 9/)
    await assertRefused(({ database }) => put(database, indexKey(7), elsewhere), /a record starts at entry 7/)
    await assertRefused(
      ({ database }) => put(database, Buffer.of(0, 1), elsewhere),
      /whose key is not an index/,
    )
  })

  it('is rejected if an older, intact record replaces the last one', async () => {
    const older = commands(positionAt(LOG, 8), 2, 4, 64)
    await assertRefused(
      ({ database }) => put(database, indexKey(9), concatEntries(older)),
      /last entry \(12\) does not match the one that was written/,
    )
  })

  it('is rejected if the term decreases between records', async () => {
    const fallen = sealEntries(positionAt(LOG, 8), 1, [{ kind: EntryKind.NoOp, data: new Uint8Array(0) }])
    await assertRefused(
      ({ database }) => put(database, indexKey(9), concatEntries(fallen)),
      /starts at entry 9 of term 1, after term 2/,
    )
  })

  it('is rejected if the state record does not match the entries', async () => {
    await assertRefused(
      ({ database }) => putState(database, { firstIndex: 2 }),
      /says that it starts at entry 2/,
    )
    await assertRefused(
      ({ database }) => putState(database, { membershipIndex: 3 }),
      /entry 3 had been written/,
    )
    await assertRefused(({ database }) => putState(database, { lastIndex: 11 }), /entry 11 had been written/)
  })

  it('is rejected if it ends before its mark', async () => {
    await assertRefused(
      ({ disk }) => putMark(disk, 5, 2, 'n2'),
      /ends at batch 4, but batch 5 had been written/,
    )
    await assertRefused(({ disk }) => putMark(disk, 4, 3, 'n2'), /is at term 2, but term 3 had been written/)
    await assertRefused(({ disk }) => putMark(disk, 4, 2, 'n3'), /a vote for n2, but a vote for n3/)
    await assertRefused(
      async ({ database }) => putState(database, { batchNumber: 3, currentTerm: 1, votedFor: 'n1' }),
      /ends at batch 3/,
    )
    await assertRefused(
      async ({ database }) => putState(database, { currentTerm: 3 }),
      /at batch 4 the log has term 3 and a vote for n2/,
    )
    await assertRefused(
      ({ database }) => putState(database, { batchNumber: 5, votedFor: undefined }),
      /no vote, but a vote for n2/,
    )
  })

  it('is rejected if the mark is missing or corrupt in both slots', async () => {
    await assertRefused(async ({ disk }) => disk.removeFile('mark'), /mark in memory is missing, or corrupt/)
    await assertRefused(async ({ disk }) => {
      await breakSlot(disk, 0)
      await breakSlot(disk, 1)
    }, /mark in memory is missing, or corrupt/)
    await assertRefused(
      ({ disk }) => disk.replaceFile('mark', new Uint8Array(10)),
      /mark in memory is missing/,
    )
  })

  it('is not reported if one mark slot is torn: the other is used, and the torn one is written next', async () => {
    for (const slot of [0, 1]) {
      const disk = await logWith(({ disk }) => breakSlot(disk, slot))
      const store = await storeOn(disk)
      await store.open(ALL)
      await store.append([write([], { currentTerm: 9, votedFor: 'n3' })])
      await store.close()
      assert.deepEqual(await Mark.read(disk), { batchNumber: 5, currentTerm: 9, votedFor: 'n3' })
      await breakSlot(disk, 1 - slot)
      assert.deepEqual(await Mark.read(disk), { batchNumber: 5, currentTerm: 9, votedFor: 'n3' })
    }
  })

  it('is also detected by a read', async () => {
    const disk = await logWith(async () => {})
    const store = await storeOn(disk)
    await store.open(ALL)
    disk.crash()
    const segments = await Segments.open(disk, { createIfMissing: true })
    const reader = new LevelLogStore({ segments, mark: await Mark.open(disk), path: disk.path })
    await reader.open(ALL)
    const database = segments.active
    await remove(database, 5)
    await assert.rejects(reader.read(3, 12, 1 << 20), /entry 5 is missing/)
    await assert.rejects(reader.read(6, 12, 1 << 20), /entry 5 is missing/)
    const flipped = Buffer.from(concatEntries(LOG.slice(4, 8)))
    flipped[20]! ^= 2
    await put(database, indexKey(5), flipped)
    for (const from of [1, 4, 5, 6, 8, 9]) {
      await assert.rejects(reader.read(from, 12, 1 << 20), DamagedDataError, `from ${from}`)
    }
    assert.equal((await reader.read(1, 4, 1 << 20)).entries.length, 4)
  })
})

describe('the keys of a log', () => {
  it('sort its state before all entries, which LevelDB would otherwise merge with each new state', () => {
    for (const index of [1, 255, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
      assert.ok(Buffer.compare(STATE_KEY, indexKey(index)) < 0)
      assert.ok(Buffer.compare(ENTRY_KEYS.gte, indexKey(index)) <= 0)
      assert.ok(Buffer.compare(indexKey(index), ENTRY_KEYS.lt) < 0)
    }
    assert.ok(Buffer.compare(STATE_KEY, ENTRY_KEYS.gte) < 0)
  })
})

describe('a log whose process crashes', () => {
  it('keeps acknowledged writes and matches its mark, at any step', async () => {
    const replacement = commands(positionAt(LOG, 6), 3, 2)
    for (let steps = 0, crashed = true; crashed; steps++) {
      const disk = await logWith(async () => {})
      const through = new FailingDisk(disk, steps + 4)
      const store = await storeOn(disk, through)
      await store.open(ALL)
      crashed = await store.append([write(replacement, { currentTerm: 3, votedFor: undefined })]).then(
        () => false,
        (error: unknown) => {
          assert.ok(error instanceof CrashHere)
          return true
        },
      )
      if (crashed) await assert.rejects(store.append([write(replacement)]), CrashHere, 'a failure is final')
      disk.crash()
      const again = await storeOn(disk)
      const { last, hardState } = await again.open(ALL)
      const isNew = last.index === 8
      if (!crashed) assert.ok(isNew)
      assert.deepEqual(
        last,
        isNew ? positionAt([...LOG.slice(0, 6), ...replacement], 8) : positionAt(LOG, 12),
      )
      assert.equal(hardState.currentTerm, isNew ? 3 : 2)
    }
  })

  it('syncs the mark with a new term or vote, and only then', async () => {
    const calls: string[] = []
    const disk = new RecordingDisk(calls)
    const store = await storeOn(disk)
    await store.create('state-1')
    await store.open(ALL)
    const steps: [Parameters<typeof write>, string[]][] = [
      [
        [[], { currentTerm: 1, votedFor: undefined }],
        ['write', 'sync'],
      ],
      [
        [[], { currentTerm: 1, votedFor: 'n2' }],
        ['write', 'sync'],
      ],
      [[LOG.slice(0, 4), { currentTerm: 1, votedFor: 'n2' }], ['write']],
      [[LOG.slice(4, 8)], ['write']],
    ]
    for (const [args, wanted] of steps) {
      calls.length = 0
      await store.append([write(...args)])
      assert.deepEqual(calls, wanted.includes('sync') ? wanted : [])
      store.writeMark()
      assert.deepEqual(calls, wanted)
    }
  })

  it('does not report a failed write as complete', async () => {
    const disk = new MemoryDisk()
    const store = await storeOn(disk)
    await store.create('state-1')
    await store.open(ALL)
    disk.crash()
    await assert.rejects(store.append([write(LOG)]), DiskError)
  })

  it('accepts nothing after a failed write, even if the disk recovers: its contents are unknown', async () => {
    const disk = new MemoryDisk()
    const database = await disk.openDatabase('log', OPTIONS)
    let fails = false
    const once: Database = {
      getSync: (key) => database.getSync(key),
      getMany: (keys) => database.getMany(keys),
      get: (key) => database.get(key),
      iterator: (range) => database.iterator(range),
      snapshot: () => database.snapshot(),
      compactRange: (from, upTo) => database.compactRange(from, upTo),
      approximateSize: (from, to) => database.approximateSize(from, to),
      close: () => database.close(),
      batch: () => {
        if (fails) throw new DiskError('it fails now')
        return database.batch()
      },
    }
    disk.openDatabase = async () => once
    const store = new LevelLogStore({
      segments: await Segments.open(disk),
      mark: await Mark.open(disk),
      path: disk.path,
    })
    await store.create('state-1')
    await store.open(ALL)
    for (fails of [true, false]) await assert.rejects(store.append([write(LOG.slice(0, 4))]), /it fails now/)
  })
})

class RecordingDisk extends MemoryDisk {
  readonly #calls: string[]

  constructor(calls: string[]) {
    super()
    this.#calls = calls
  }

  override async openSlotFile(): Promise<SlotFile> {
    const say = (call: string): void => void this.#calls.push(call)
    return { write: () => say('write'), sync: async () => say('sync'), close: async () => {} }
  }
}

async function currentState(): Promise<LogState> {
  let state: LogState | undefined
  await logWith(async ({ database }) => {
    state = readState(database, 'memory')
  })
  return state!
}
