import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DamagedDataError } from '../../src/common/errors.ts'
import { InvariantViolation } from '../../src/raft/assert.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { bytes, changesOf, hashOf, put, Replica, restore, rowsOf } from './support.ts'

describe('checkpoints', () => {
  it('an empty store yields a machine that has applied nothing', async () => {
    const { machine } = await Replica.create()
    assert.deepEqual(machine.applied, { index: 0, term: 0, checksum: 0 })
    assert.equal(machine.revision, 1)
    assert.equal(machine.freeze(), undefined)
    assert.equal(machine.unwrittenBytes, 0)
  })

  it('restore returns the frozen position, revision, time, keys and hash', async () => {
    const replica = await Replica.create()
    replica.time(1234)
    replica.put('a', '1')
    replica.put('b', '2')
    replica.delete('a')
    replica.checkpoint()
    const restored = await restore(replica.store)
    assert.deepEqual(restored.applied, { index: 4, term: 1, checksum: 28 })
    assert.equal(restored.revision, 4)
    assert.equal(restored.clusterTimeMs, 1234)
    assert.equal(restored.get(bytes('a')), undefined)
    assert.deepEqual(restored.get(bytes('b')), replica.machine.get(bytes('b')))
    assert.equal(restored.stateHash(), replica.machine.stateHash())
    assert.equal(restored.freeze(), undefined)
  })

  it('capture the state when frozen, however much is applied before they are iterated', async () => {
    const replica = await Replica.create()
    replica.put('a', 'old')
    replica.put('b', 'old')
    const hash = replica.machine.stateHash()
    const frozen = replica.machine.freeze()!
    replica.put('a', 'new')
    replica.delete('b')
    replica.put('c', 'new')
    replica.store.write(changesOf(frozen))
    replica.machine.checkpointWritten()
    assert.deepEqual(frozen.upTo, { index: 2, term: 1, checksum: 14 })
    const restored = await restore(replica.store)
    assert.equal(restored.stateHash(), hash)
    assert.deepEqual(restored.get(bytes('a'))?.value, bytes('old'))
    assert.equal(restored.get(bytes('c')), undefined)
  })

  it('can be iterated step by step while changes are applied', async () => {
    const replica = await Replica.create({}, { rowChanges: 2 })
    const sessions = [replica.open(), replica.open()]
    for (const key of ['a', 'b', 'c', 'd']) replica.put(key, 'old')
    const hash = replica.machine.stateHash()
    let step = 0
    const changes = []
    for (const change of changesOf(replica.machine.freeze()!)) {
      changes.push(change)
      step++
      replica.put('abcd'[step % 4]!, `new ${step}`)
      replica.put('s', `${step}`, sessions[step % 2], step, step)
      if (step === 2) replica.machine.apply(replica.log.close(sessions[0]!))
    }
    replica.store.write(changes)
    replica.machine.checkpointWritten()
    assert.equal((await restore(replica.store)).stateHash(), hash)
    assert.equal(await hashOf(replica.store, replica.machine), hash)
  })

  it('keys are found without a cache, whether new, frozen or written to the store', async () => {
    const replica = await Replica.create({}, { cacheBytes: 0 })
    replica.put('a', '1')
    assert.equal(replica.value('a'), '1')
    const frozen = replica.machine.freeze()!
    assert.equal(replica.value('a'), '1')
    replica.put('a', '2')
    assert.equal(replica.value('a'), '2')
    replica.store.write(changesOf(frozen))
    replica.machine.checkpointWritten()
    assert.equal(replica.value('a'), '2')
    replica.checkpoint()
    assert.equal(replica.value('a'), '2')
    replica.put('a', '3')
    assert.equal(replica.machine.get(bytes('a'))?.version, 3)
  })

  it('written data is released, and read from the store if there is no cache', async () => {
    const replica = await Replica.create({}, { cacheBytes: 0 })
    replica.put('a', '1')
    replica.put('b', '1')
    replica.checkpoint()
    replica.put('b', '2')
    replica.store.records.clear()
    assert.throws(() => replica.value('a'), DamagedDataError)
    assert.equal(replica.value('b'), '2')
  })

  it('there is one at a time, and none if nothing was applied', async () => {
    const replica = await Replica.create()
    assert.throws(() => replica.machine.checkpointWritten(), InvariantViolation)
    replica.put('a', '1')
    const frozen = replica.machine.freeze()!
    replica.put('a', '2')
    assert.equal(replica.machine.freeze(), undefined)
    replica.store.write(changesOf(frozen))
    replica.machine.checkpointWritten()
    replica.checkpoint()
    assert.equal(replica.machine.freeze(), undefined)
    replica.machine.apply(replica.log.add(EntryKind.NoOp))
    assert.equal(replica.machine.freeze()?.upTo.index, 3)
  })

  it('unwrittenBytes grows as entries are applied and drops to zero once they are written', async () => {
    const replica = await Replica.create()
    replica.put('a', 'x'.repeat(10_000))
    const one = replica.machine.unwrittenBytes
    assert.ok(one >= 10_000 && one < 10_100)
    const frozen = replica.machine.freeze()!
    assert.ok(frozen.bytes >= one)
    replica.put('a', 'y'.repeat(10_000))
    assert.ok(replica.machine.unwrittenBytes >= 2 * one, 'what is being written is still counted')
    const written = [...changesOf(frozen)].reduce(
      (sum, [key, value]) => sum + key.length + (value?.length ?? 0),
      0,
    )
    assert.ok(Math.abs(written - frozen.bytes) < 200, 'the estimate is near')
    replica.machine.checkpointWritten()
    assert.equal(replica.machine.unwrittenBytes, one, 'only the second change')
    replica.checkpoint()
    assert.equal(replica.machine.unwrittenBytes, 0)
  })

  it('unwrittenBytes matches what a checkpoint writes, for any sizes', async () => {
    const replica = await Replica.create()
    for (const size of [10, 20_000, 0, 300_000, 500]) {
      for (let key = 0; key < 20; key++) {
        if (size === 0) replica.delete(`key${key}`)
        else replica.put(`key${key}`, 'x'.repeat(size))
      }
      const estimate = replica.machine.unwrittenBytes
      const { early } = replica.machine.freeze()!
      const rows = [...early]
      const written = rows.reduce((sum, [key, value]) => sum + key.length + (value?.length ?? 0), 0)
      assert.equal(written, estimate)
      replica.machine.checkpointWritten()
    }
  })

  it('unwrittenMemoryBytes counts the overhead of small changes until they are written', async () => {
    const replica = await Replica.create()
    for (let key = 0; key < 1600; key++) replica.put(`key${key}`, '')
    const { machine } = replica
    assert.ok(machine.unwrittenMemoryBytes >= machine.unwrittenBytes + 100 * 200)
    machine.freeze()
    assert.ok(machine.unwrittenMemoryBytes >= machine.unwrittenBytes + 100 * 200, 'it is still in memory')
    machine.checkpointWritten()
    assert.equal(machine.unwrittenMemoryBytes, 0)
  })

  it('unwrittenBytes counts the stored responses of the sessions to be written', async () => {
    const replica = await Replica.create()
    const session = replica.open()
    replica.put('a', 'x'.repeat(50_000))
    replica.checkpoint()
    const cas = { type: 'cas', key: bytes('a'), expected: { type: 'absent' }, newValue: bytes('y') } as const
    const written = (): number => {
      const frozen = [...changesOf(replica.machine.freeze()!)]
      replica.machine.checkpointWritten()
      replica.store.write(frozen)
      return frozen.reduce((sum, [key, value]) => sum + key.length + (value?.length ?? 0), 0)
    }
    for (let sequence = 1; sequence <= 10; sequence++) replica.run(cas, session, sequence, 1)
    for (const [sequence, firstUnacked] of [
      [11, 1],
      [12, 5],
      [13, 13],
    ] as const) {
      const estimate = replica.machine.unwrittenBytes
      assert.ok(Math.abs(written() - estimate) < 2000, `${estimate} before ${sequence}`)
      replica.run(cas, session, sequence, firstUnacked)
    }
  })

  it('a deletion is a change like any other', async () => {
    const replica = await Replica.create()
    replica.put('a', '1')
    replica.checkpoint()
    replica.delete('a')
    replica.checkpoint()
    assert.deepEqual(rowsOf(replica.store), [['2 a=1'], ['3 a gone']])
    const restored = await restore(replica.store)
    assert.equal(restored.get(bytes('a')), undefined)
    restored.apply(replica.log.command(put('a', '2')))
    assert.equal(restored.get(bytes('a'))?.version, 1)
  })
})

describe('damage', () => {
  async function stored(): Promise<Replica> {
    const replica = await Replica.create({}, { rowChanges: 2 })
    const session = replica.open()
    replica.put('a', 'value')
    replica.put('gone', '')
    replica.delete('gone')
    replica.put('b', 'x', session, 1, 1)
    const cas = { type: 'cas', key: bytes('a'), expected: { type: 'absent' }, newValue: bytes('') } as const
    replica.run(cas, session, 2, 1)
    replica.put('c', 'last')
    replica.checkpoint()
    return replica
  }

  it('to any byte of any record is detected at startup and by a scan', async () => {
    const { store, machine } = await stored()
    for (const [name, record] of store.records) {
      for (let i = 0; i < record.length; i++) {
        record[i]! ^= 1 << (i % 8)
        const where = `byte ${i} of ${JSON.stringify(name)}`
        await assert.rejects(restore(store), DamagedDataError, where)
        await assert.rejects(hashOf(store, machine), DamagedDataError, where)
        record[i]! ^= 1 << (i % 8)
      }
    }
    await restore(store)
  })

  it('that occurs later is reported every time the key is read', async () => {
    const { store, machine } = await stored()
    const restored = await restore(store, {}, { cacheBytes: 0 })
    store.under('r')[0]![1].fill(0xff, 3, 4)
    for (const time of ['first', 'second'])
      assert.throws(() => restored.get(bytes('a')), DamagedDataError, `the ${time} time: it left no trace`)
    assert.ok(restored.get(bytes('b')))
    assert.ok(machine.get(bytes('a')), 'it was in the cache')
  })

  it('a record that is truncated, or stored under another key, is detected', async () => {
    const { store } = await stored()
    const [one, other] = store.under('r')
    const name = one![0].toString('latin1')
    for (let length = 0; length < one![1].length; length++) {
      store.records.set(name, one![1].subarray(0, length))
      await assert.rejects(restore(store), DamagedDataError)
    }
    store.records.set(name, other![1])
    await assert.rejects(restore(store), DamagedDataError)
  })

  it('any missing record is detected at startup', async () => {
    const { store } = await stored()
    assert.equal(store.records.size, 5, 'three rows, a session, and the record about it all')
    for (const [name, record] of [...store.records]) {
      store.records.delete(name)
      await assert.rejects(restore(store), DamagedDataError, JSON.stringify(name))
      store.records.set(name, record)
    }
    await restore(store)
  })

  it('a row that is newer than the checkpoint is refused', async () => {
    const replica = await stored()
    const copy = await Replica.restored(replica)
    replica.put('d', 'newer')
    replica.checkpoint()
    const [key, row] = replica.store.under('r').at(-1)!
    copy.store.records.set(key.toString('latin1'), row)
    await assert.rejects(restore(copy.store), /it is newer than the checkpoint/)
  })

  it('records without their metadata record are refused', async () => {
    for (const prefix of ['r', 'c']) {
      const { store } = await stored()
      for (const [key] of [...store.records]) if (!key.startsWith(prefix)) store.records.delete(key)
      await assert.rejects(restore(store), /it is missing, but other records exist/)
    }
  })

  it('found while applying an entry stops the machine before it changes a key', async () => {
    const { store, log } = await stored()
    const machine = await restore(store, {}, { cacheBytes: 0 })
    store.under('r')[0]![1].fill(0xff, 3, 4)
    const expected = { type: 'value', value: bytes('value') } as const
    const cas = { type: 'cas', key: bytes('a'), expected, newValue: bytes('x') } as const
    assert.throws(() => machine.apply(log.command(cas)), DamagedDataError)
    assert.throws(() => machine.get(bytes('a')), DamagedDataError, 'it has its old place')
    assert.throws(() => machine.freeze(), InvariantViolation)
  })
})
