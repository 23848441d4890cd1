import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { DamagedDataError, WrongDirectoryError } from '../../src/common/errors.ts'
import { FORMAT_WITH_PACKS } from '../../src/kv/layout.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { readParts } from '../../src/backup/format.ts'
import { readBackup } from '../../src/backup/content.ts'
import { LegacyRowChecker } from '../../src/storage/migration/backup-with-packs.ts'
import { LevelStateStore } from '../../src/storage/state/level-state-store.ts'
import { convertState, READ_OPTIONS } from '../../src/storage/migration/conversion.ts'
import { nullDestination, StateBuilder } from '../../src/storage/snapshot/builder.ts'
import { type SnapshotRow, decodeSnapshotMeta } from '../../src/storage/snapshot/chunk.ts'
import { SnapshotError } from '../../src/storage/snapshot/snapshot.ts'
import { bytes, LogMaker, put, readAt, succeeded } from '../kv/support.ts'
import { recorded } from '../recorded/recording.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { MemoryDisk } from '../support/memory-disk.ts'

/** Restores a backup and opens a state machine on it. */
async function restored(file: Buffer): Promise<{ store: LevelStateStore; machine: KvStateMachine }> {
  const disk = new MemoryDisk()
  const clock = new ManualClock({ realTurns: true })
  const store = new LevelStateStore({ disk, name: 'old', clock, createIfMissing: true })
  await store.open()
  await readBackup(chunksOf(file), { name: 'backup', destination: { ...nullDestination(), store } })
  const from = { database: await disk.openDatabase('old', READ_OPTIONS), bytes: 0 }
  await convertState({ disk, clock, from, to: 'new' })
  const converted = new LevelStateStore({ disk, name: 'new', clock, createIfMissing: false })
  await converted.open()
  return { store: converted, machine: await KvStateMachine.restore(converted) }
}

async function* chunksOf(file: Buffer): AsyncGenerator<Buffer> {
  for (let at = 0; at < file.length; at += 1000) yield file.subarray(at, at + 1000)
}

describe('a backup from the version that stored current values and history separately', () => {
  let file: Buffer
  before(() => (file = recorded(2, 'backup')))

  it('reports its contents', async () => {
    const { head, meta, tally } = await readBackup(chunksOf(file), {
      name: 'backup',
      destination: nullDestination(),
    })
    assert.deepEqual([head.clusterName, meta.revision, tally.keys, tally.sessions], ['old', 49, 28, 1])
  })

  it('restores all keys with their values and metadata', async () => {
    const { machine } = await restored(file)
    const found = (key: string): unknown[] | undefined => {
      const record = machine.get(bytes(key))
      if (record === undefined) return undefined
      const { value, createRevision, modRevision, version } = record
      return [Buffer.from(value).toString(), createRevision, modRevision, version]
    }
    assert.deepEqual(found('key/0'), ['third of key/0', 1, 41, 3])
    for (let i = 1; i < 10; i++) assert.deepEqual(found(`key/${i}`), [`second of key/${i}`, i + 1, i + 31, 2])
    for (let i = 10; i < 25; i++) assert.deepEqual(found(`key/${i}`), [`first of key/${i}`, i + 1, i + 1, 1])
    for (let i = 25; i < 29; i++) assert.equal(found(`key/${i}`), undefined)
    assert.deepEqual(found('key/29'), ['again', 49, 49, 1])
    assert.deepEqual(found('large'), ['large '.repeat(11_666).padEnd(70_000, '.'), 42, 42, 1])
    assert.deepEqual(found('empty'), ['', 43, 43, 1])
  })

  it('continues with the next revision and keeps the history', async () => {
    const { store, machine } = await restored(file)
    assert.deepEqual([machine.revision, machine.compactedRevision, machine.sessionCount], [49, 0, 1])
    const log = new LogMaker()
    while (log.entries.length < machine.applied.index) log.time(0)
    assert.equal(succeeded(machine.apply(log.command(put('key/1', 'new')))).revision, 50)
    machine.apply(log.command({ type: 'delete', key: bytes('key/2') }))
    await store.writeCheckpoint(machine.freeze()!, 1000)
    machine.checkpointWritten()
    const again = await KvStateMachine.restore(store)
    assert.equal(again.stateHash(), machine.stateHash())
    for (const each of [machine, again]) {
      assert.equal(each.get(bytes('key/2')), undefined)
      const past = readAt(each, ['key/1', 'key/2'], 49)
      assert.ok(!('code' in past), 'the revision of the backup can be read')
      assert.deepEqual(
        past.map((record) => Buffer.from(record!.value).toString()),
        ['second of key/1', 'second of key/2'],
      )
      const before = readAt(each, ['key/1', 'key/2', 'key/28', 'empty'], 31)
      assert.ok(!('code' in before), 'the history can be read')
      assert.deepEqual(
        before.map((record) => record?.value.toString()),
        ['first of key/1', 'first of key/2', 'first of key/28', undefined],
      )
    }
  })

  it('of an empty cluster restores an empty store, whose first change is visible to everyone', async () => {
    const { machine } = await restored(recorded(2, 'empty-backup'))
    assert.equal(machine.revision, 0)
    const early = machine.changesFrom(1)!
    const log = new LogMaker()
    while (log.entries.length < machine.applied.index) log.time(0)
    assert.equal(succeeded(machine.apply(log.command(put('a', '1')))).revision, 1)
    for (const changes of [early, machine.changesFrom(1)!]) {
      const seen: string[] = []
      changes.advance(Infinity, ({ key, revision }) => seen.push(`${revision} ${key.toString()}`))
      assert.deepEqual(seen, ['1 a'])
    }
  })

  it('is rejected if bytes are flipped or it is truncated', async () => {
    const refused = async (damaged: Buffer, at: string): Promise<void> => {
      await assert.rejects(
        readBackup(chunksOf(damaged), { name: 'backup', destination: nullDestination() }),
        (error) => error instanceof DamagedDataError || error instanceof WrongDirectoryError,
        at,
      )
    }
    const large = file.indexOf('large large')
    const places = Array.from(file.keys()).filter((at) =>
      at < large || at > large + 70_000 ? at % 7 === 0 : at % 5000 === 0,
    )
    for (const at of places) {
      const flipped = Buffer.from(file)
      flipped[at]! ^= 1 << (at % 8)
      await refused(flipped, `byte ${at}`)
      await refused(file.subarray(0, at), `${at} bytes`)
    }
  })

  describe('row by row', () => {
    let meta: Uint8Array
    const rows: SnapshotRow[] = []
    before(async () => {
      const reading = { keys: 0, sessions: 0, finish: () => [] }
      const add = ({ key, value, liveMask }: SnapshotRow) => {
        rows.push({ key: Buffer.from(key), value: Buffer.from(value), liveMask })
        return []
      }
      let builder: StateBuilder | undefined
      for await (const part of readParts(chunksOf(file), 'backup')) {
        if (part.type === 'head') {
          meta = Buffer.from(part.head.meta, 'base64')
          const described = decodeSnapshotMeta(meta, FORMAT_WITH_PACKS)
          builder = new StateBuilder(described, nullDestination(), { ...reading, add })
        } else if (part.type === 'chunk') await builder!.add(part.chunk)
      }
    })

    function take(changed: readonly SnapshotRow[]): void {
      const taker = new LegacyRowChecker(meta)
      for (const row of changed) taker.add(row)
      taker.finish()
    }

    it('is rejected if any key is missing, even though every row is intact', () => {
      take(rows)
      // The records of deleted keys are not needed.
      const keys = rows.filter(({ key }) => /^k(?!key\/2[5-8])/.test(Buffer.from(key).toString()))
      assert.equal(keys.length, 28)
      for (const key of keys) {
        const rest = rows.filter((row) => row !== key)
        assert.throws(() => take(rest), SnapshotError, Buffer.from(key.key).toString())
      }
    })

    it("is rejected if a row is stored under another row's key", () => {
      const [one, other] = [rows.at(-3)!, rows.at(-4)!]
      const swapped = rows.map((row) => (row === one ? { ...row, value: other.value } : row))
      assert.throws(() => take(swapped), DamagedDataError)
    })
  })
})
