import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DamagedDataError } from '../../src/common/errors.ts'
import type { KeyRecord, Operation } from '../../src/kv/types.ts'
import { type ErrorDetail, refusal, refusalFor } from '../../src/wire/errors/error-detail.ts'
import { RESPONSE_OVERHEAD_BYTES, readResultSize } from '../../src/wire/keys/reads.ts'
import { bytes, changesOf, presentOf, put, readAt, Replica, restore, rowsOf, succeeded } from './support.ts'

function valueAt(replica: Replica, key: string, revision: number): string | undefined {
  const found = readAt(replica.machine, [key], revision)
  assert.ok(!('code' in found), 'code' in found ? found.message : '')
  return found[0] && Buffer.from(found[0].value).toString()
}

function refusalAt(replica: Replica, revision: number): ErrorDetail {
  const found = readAt(replica.machine, ['a'], revision)
  assert.ok('code' in found, 'it is refused')
  return found
}

function compact(replica: Replica, revision: number): boolean {
  return succeeded(replica.run({ type: 'compact', revision })).succeeded
}

/** Counts how often a row is read from the store. */
function countReads(replica: Replica): { reads: number } {
  const counter = { reads: 0 }
  const get = replica.store.get.bind(replica.store)
  replica.store.get = (key) => {
    counter.reads++
    return get(key)
  }
  return counter
}

describe('reads at a revision', () => {
  it('find history wherever it is: open, closed, frozen, in the store', async () => {
    const replica = await Replica.create({}, { rowChanges: 3, cacheBytes: 0 })
    const check = (upTo: number): void => {
      assert.equal(valueAt(replica, 'a', 1), undefined)
      for (let revision = 2; revision <= upTo; revision++) {
        assert.equal(valueAt(replica, 'a', revision), `${revision}`)
        assert.equal(valueAt(replica, 'never', revision), undefined)
      }
    }
    for (let revision = 2; revision <= 9; revision++) replica.put('a', `${revision}`)
    check(9)
    replica.checkpoint()
    for (let revision = 10; revision <= 17; revision++) replica.put('a', `${revision}`)
    const frozen = replica.machine.freeze()!
    for (let revision = 18; revision <= 21; revision++) replica.put('a', `${revision}`)
    check(21)
    replica.store.write(changesOf(frozen))
    replica.machine.checkpointWritten()
    check(21)
    replica.checkpoint()
    const machine = await restore(replica.store)
    assert.deepEqual(readAt(machine, ['a', 'a'], 3), readAt(replica.machine, ['a', 'a'], 3))
  })

  it("show a key's revisions, version, absence and recreation", async () => {
    const replica = await Replica.create({}, { rowChanges: 2 })
    replica.put('a', '2')
    replica.put('a', '3')
    replica.delete('a')
    replica.put('b', 'x')
    replica.put('a', '6')
    replica.checkpoint()
    const record = (value: string, createRevision: number, modRevision: number, version: number) => [
      { value: bytes(value), createRevision, modRevision, version, lease: 0n },
    ]
    const wanted = [
      [undefined],
      record('2', 2, 2, 1),
      record('3', 2, 3, 2),
      [undefined],
      [undefined],
      record('6', 6, 6, 1),
    ]
    const restored = await restore(replica.store)
    for (const [i, each] of wanted.entries()) {
      assert.deepEqual(readAt(replica.machine, ['a'], i + 1), each)
      assert.deepEqual(readAt(restored, ['a'], i + 1), each)
    }
  })

  it('are refused with a clear message if the revision is in the future', async () => {
    const replica = await Replica.create()
    replica.put('a', '1')
    assert.deepEqual(
      refusalAt(replica, 3),
      refusalFor('FUTURE_REVISION', 'revision 3 is in the future: the store is at revision 2'),
    )
  })

  it('proceed in batches across changes and checkpoints, and fail if a compaction overtakes them', async () => {
    const replica = await Replica.create({}, { rowChanges: 1, cacheBytes: 0 })
    for (let i = 0; i < 19; i++) replica.put(i === 0 ? 'a' : 'b', `${i}`)
    // The search is long only if it is far from both ends.
    for (let i = 0; i < 33_000; i++) replica.put('c', '')
    for (let i = 0; i < 5000; i++) replica.put('ab'[i % 2]!, 'newer')
    replica.checkpoint()
    const one = replica.machine.readAt([bytes('b'), bytes('a')], 20, 1000)
    const other = replica.machine.readAt([bytes('a')], 20, 1000)
    let pieces = 0
    let found
    for (; found === undefined; found = one.advance(1)) {
      pieces++
      replica.put('a', 'later')
      if (pieces % 2 === 0) replica.checkpoint()
    }
    assert.ok(!('code' in found))
    assert.deepEqual(
      found.map((record) => record && Buffer.from(record.value).toString()),
      ['18', '0'],
    )
    assert.ok(pieces > 4, 'it took several pieces')
    assert.equal(other.advance(1), undefined)
    compact(replica, 21)
    assert.deepEqual(other.advance(1), refusalAt(replica, 20))
  })

  it('visit a limited number of keys at a time, even if none has changed since', async () => {
    const replica = await Replica.create({}, { cacheBytes: 0 })
    for (let i = 0; i < 100; i++) replica.put(`k${i}`, 'v')
    const keys = Array.from({ length: 100 }, (_, i) => bytes(`k${i}`))
    const one = replica.machine.readAt([bytes('k5')], 101, 1000)
    assert.ok(Array.isArray(one.advance(0)), 'a single one is there at once')
    const all = replica.machine.readAt(keys, 101, 100_000)
    let pieces = 1
    let found = all.advance(0)
    for (; found === undefined; found = all.advance(200_000)) pieces++
    assert.ok(pieces >= 10 && pieces < 20, `${pieces} pieces`)
    assert.ok(!('code' in found) && found.every((record) => record?.value[0] === 0x76))
  })

  it('are refused once the response gets too large, unless it is for a single key', async () => {
    const replica = await Replica.create()
    for (const key of ['a', 'b', 'c']) replica.put(key, 'v'.repeat(1000))
    const whole = replica.machine.readAt([bytes('a'), bytes('b')], 4, 2080).advance(1e6)
    assert.ok(Array.isArray(whole))
    const record = (key: string, i: number) => ({ key: bytes(key), ...(whole[i] as KeyRecord) })
    const size = readResultSize(4, [record('a', 0), record('b', 1)]) + RESPONSE_OVERHEAD_BYTES
    for (const [keys, maxBytes, fits] of [
      [['a', 'b'], size, true],
      [['a', 'b'], size - 1, false],
      [['a'], 1, true],
      [['a', 'none'], 1, false],
    ] as const) {
      const found = replica.machine.readAt(keys.map(bytes), 4, maxBytes).advance(1e6)!
      if (fits) assert.ok(Array.isArray(found), `${keys.join()} within ${maxBytes}`)
      else assert.match('code' in found ? found.message : '', /would exceed \d+ bytes/)
    }
    replica.checkpoint()
    const counter = countReads(replica)
    const found = replica.machine.readAt(Array<Buffer>(1000).fill(bytes('a')), 4, 20).advance(1e9)!
    assert.ok('code' in found)
    assert.ok(counter.reads > 0 && counter.reads < 5, `${counter.reads} rows for an answer of 20 bytes`)
  })

  it('read one row per key, however often it changes', async () => {
    const replica = await Replica.create({}, { rowChanges: 1 })
    for (let i = 2; i <= 1000; i++) {
      const key = i === 10 || i === 990 ? 'seldom' : i % 30 === 0 ? 'at times' : 'always'
      replica.put(key, `${i}`)
      if (i % 100 === 0) replica.checkpoint()
    }
    for (const [key, value] of [
      ['always', '101'],
      ['seldom', '10'],
      ['at times', '90'],
    ] as const) {
      const restored = await Replica.restored(replica)
      const counter = countReads(restored)
      assert.equal(valueAt(restored, key, 101), value)
      assert.equal(counter.reads, 1)
    }
  })

  it('detect a damaged or missing row, at startup and later', async () => {
    const replica = await Replica.create({}, { rowChanges: 1, cacheBytes: 0 })
    for (const value of ['2', '3', '4']) replica.put('a', value)
    replica.put('b', '5')
    replica.checkpoint()
    const rows = replica.store.under('r')
    assert.equal(rows.length, 4)
    for (const [i, [key, row]] of rows.entries()) {
      const name = key.toString('latin1')
      const readIt = (): unknown => readAt(replica.machine, [i === 3 ? 'b' : 'a'], i + 2)
      replica.store.records.set(name, Uint8Array.from(row).fill(7, 5, 6))
      assert.throws(readIt, DamagedDataError)
      await assert.rejects(restore(replica.store), DamagedDataError)
      replica.store.records.delete(name)
      assert.throws(readIt, DamagedDataError)
      await assert.rejects(restore(replica.store), DamagedDataError)
      replica.store.records.set(name, row)
      readIt()
    }
    await restore(replica.store)
  })

  it('detect a missing row even if the revisions before and after it are present', async () => {
    const replica = await Replica.create({}, { rowChanges: 1 })
    const puts = ['a', 'b', 'c'].map((key) => ({ key: bytes(key), value: bytes('old') }))
    replica.run({ type: 'putMany', puts })
    for (const key of ['a', 'b', 'c']) replica.put(key, 'new')
    replica.checkpoint()
    // The second of three rows with the same revision. It holds no key's current value.
    replica.store.records.delete(replica.store.under('r')[1]![0].toString('latin1'))
    await assert.rejects(restore(replica.store), /found 5 rows, expected 6/)
  })
})

describe('compaction', () => {
  it('immediately refuses earlier revisions, and serves its own and all later ones', async () => {
    const replica = await Replica.create({}, { rowChanges: 2 })
    for (let i = 2; i <= 11; i++) replica.put('a', `${i}`)
    replica.checkpoint()
    assert.equal(compact(replica, 6), true)
    assert.equal(replica.machine.compactedRevision, 6)
    assert.deepEqual(refusalAt(replica, 5), {
      ...refusal('COMPACTED', 'revision 5 has been compacted: the oldest available revision is 6'),
      oldestRevision: 6,
    })
    while (replica.machine.tidy());
    replica.checkpoint()
    assert.equal(rowsOf(replica.store).length, 5, 'the rows are still there')
    for (let i = 6; i <= 11; i++) assert.equal(valueAt(replica, 'a', i), `${i}`)
    replica.cleanUp()
    assert.deepEqual(rowsOf(replica.store), [
      ['6 a=6', '7 a=7'],
      ['8 a=8', '9 a=9'],
      ['10 a=10', '11 a=11'],
    ])
    for (let i = 6; i <= 11; i++) assert.equal(valueAt(replica, 'a', i), `${i}`)
    const machine = await restore(replica.store)
    assert.equal(machine.compactedRevision, 6)
    assert.equal(machine.stateHash(), replica.machine.stateHash())
    assert.ok('code' in readAt(machine, ['a'], 5))
  })

  it('changes no revision or key, never goes backward, and ignores future revisions', async () => {
    const replica = await Replica.create()
    for (const value of ['1', '2', '3']) replica.put('a', value)
    const hash = replica.machine.stateHash()
    assert.deepEqual(succeeded(replica.run({ type: 'compact', revision: 5 })), {
      revision: 4,
      succeeded: false,
      current: undefined,
      session: 0,
    })
    assert.equal(replica.machine.stateHash(), hash)
    assert.equal(compact(replica, 4), true)
    assert.notEqual(replica.machine.stateHash(), hash, 'replicas compare what they have compacted')
    assert.equal(compact(replica, 3), true)
    assert.equal(replica.machine.compactedRevision, 4)
    assert.equal(replica.machine.revision, 4)
    assert.equal(replica.value('a'), '3')
  })

  it('in a session is applied once, and returns the same response when repeated', async () => {
    const replica = await Replica.create()
    const session = replica.open()
    const refused = replica.run({ type: 'compact', revision: 2 }, session, 1, 1)
    replica.put('a', '1')
    assert.deepEqual(replica.run({ type: 'compact', revision: 2 }, session, 1, 1), refused)
    assert.equal(replica.machine.compactedRevision, 0)
  })

  it('keeps a newer deletion', async () => {
    const replica = await Replica.create({}, { rowChanges: 1, cacheBytes: 0, maxTombstones: 0 })
    replica.put('a', '2')
    replica.delete('a')
    replica.put('a', '4')
    replica.checkpoint()
    compact(replica, 4)
    replica.delete('a')
    replica.cleanUp()
    assert.deepEqual(rowsOf(replica.store), [['4 a=4'], ['5 a gone']])
    assert.equal(valueAt(replica, 'a', 4), '4')
    replica.put('b', '6')
    compact(replica, 5)
    replica.cleanUp()
    assert.equal(valueAt(replica, 'a', 5), undefined)
    assert.equal(valueAt(replica, 'b', 6), '6')
    const machine = await restore(replica.store)
    assert.equal(machine.stateHash(), replica.machine.stateHash())
  })

  it('deletes no key that is recreated while its checkpoint is written', async () => {
    const replica = await Replica.create({}, { rowChanges: 1, cacheBytes: 0 })
    replica.put('a', '2')
    replica.delete('a')
    replica.checkpoint()
    compact(replica, 3)
    const frozen = replica.machine.freeze()!
    replica.put('a', 'again')
    replica.store.write(changesOf(frozen))
    replica.machine.checkpointWritten()
    replica.cleanUp()
    assert.equal(replica.value('a'), 'again')
    const machine = await restore(replica.store)
    assert.deepEqual(machine.get(bytes('a')), replica.machine.get(bytes('a')))
    assert.deepEqual(readAt(machine, ['a'], 3), [undefined])
  })

  it("leaves replicas equal, however far each one's cleaning has progressed", async () => {
    const tuning = { rowChanges: 1, cacheBytes: 0, maxTombstones: 0 }
    const replicas = await Promise.all([0, 1, 2].map(() => Replica.create({}, tuning)))
    const all = (operation: Operation) => replicas.map((replica) => succeeded(replica.run(operation)))
    all(put('a', '2'))
    all({ type: 'delete', key: bytes('a') })
    all(put('b', '4'))
    for (const replica of replicas) replica.checkpoint()
    all({ type: 'compact', revision: 4 })
    // One has cleaned up, one has written the compaction, one has it in memory only.
    replicas[0]!.cleanUp()
    for (let i = 0; i < 3; i++) for (const replica of replicas.slice(1)) replica.time(i + 1)
    replicas[1]!.checkpoint()
    assert.deepEqual(
      replicas.map(({ store }) => rowsOf(store).length),
      [2, 3, 3],
    )
    const cas = { type: 'cas', key: bytes('a'), expected: { type: 'absent' }, newValue: bytes('5') } as const
    const [first, ...others] = all(cas)
    for (const other of others) assert.deepEqual(other, first)
    for (const replica of replicas) {
      assert.deepEqual(presentOf(replica.machine, 'a'), {
        value: bytes('5'),
        createRevision: 5,
        modRevision: 5,
        version: 1,
        lease: 0n,
      })
      assert.equal(replica.machine.stateHash(), replicas[0]!.machine.stateHash())
      assert.deepEqual(readAt(replica.machine, ['a', 'b'], 4), readAt(replicas[0]!.machine, ['a', 'b'], 4))
      assert.equal(valueAt(replica, 'a', 4), undefined)
    }
    for (const replica of replicas) replica.checkpoint()
    for (const { store, machine } of replicas) {
      assert.equal((await restore(store)).stateHash(), machine.stateHash())
    }
  })
})
