import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { InapplicableEntryError } from '../../src/kv/state-machine.ts'
import type { Expectation, Operation } from '../../src/kv/types.ts'
import { InvariantViolation } from '../../src/raft/assert.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { bytes, presentOf, put, refusal, Replica, succeeded } from './support.ts'

const NOTHING = { current: undefined, session: 0 }

function cas(key: string, expected: Expectation, newValue: string) {
  return { type: 'cas', key: bytes(key), expected, newValue: bytes(newValue) } as const
}

describe('the operations', () => {
  it('put starts at version 1 and increments it, each time under the next revision', async () => {
    const replica = await Replica.create()
    assert.deepEqual(replica.put('a', 'one'), { revision: 2, succeeded: true, ...NOTHING })
    assert.deepEqual(replica.put('b', 'x'), { revision: 3, succeeded: true, ...NOTHING })
    assert.deepEqual(replica.put('a', 'two'), { revision: 4, succeeded: true, ...NOTHING })
    assert.deepEqual(presentOf(replica.machine, 'a'), {
      value: bytes('two'),
      createRevision: 2,
      modRevision: 4,
      version: 2,
      lease: 0n,
    })
    assert.equal(replica.machine.revision, 4)
  })

  it('empty keys, empty values and binary data need no special handling', async () => {
    const replica = await Replica.create()
    const odd = Buffer.from([0, 0xff, 0xfe, 0x80])
    replica.run({ type: 'put', key: Buffer.alloc(0), value: odd })
    replica.run({ type: 'put', key: odd, value: Buffer.alloc(0) })
    replica.checkpoint()
    assert.deepEqual(replica.machine.get(Buffer.alloc(0))?.value, odd)
    assert.deepEqual(replica.machine.get(odd)?.value, Buffer.alloc(0))
    assert.equal(replica.machine.get(odd.subarray(1)), undefined)
  })

  it('the stored value does not share memory with the entry', async () => {
    const replica = await Replica.create()
    const entry = replica.log.command(put('a', 'value'))
    replica.machine.apply(entry)
    entry.data.fill(0)
    assert.equal(replica.value('a'), 'value')
  })

  it('delete reports whether the key existed, and a missing key does not advance the revision', async () => {
    const replica = await Replica.create()
    assert.deepEqual(replica.delete('a'), { revision: 1, succeeded: false, ...NOTHING })
    replica.put('a', 'one')
    assert.deepEqual(replica.delete('a'), { revision: 3, succeeded: true, ...NOTHING })
    assert.equal(replica.machine.get(bytes('a')), undefined)
    assert.deepEqual(replica.delete('a'), { revision: 3, succeeded: false, ...NOTHING })
  })

  it('return the previous value on request', async () => {
    const replica = await Replica.create()
    const before = (operation: Operation): string | undefined => {
      const { current } = succeeded(replica.run(operation))
      return current && `${current.version} ${Buffer.from(current.value).toString()}`
    }
    const asked = { key: bytes('a'), previous: true }
    assert.equal(before({ type: 'put', ...asked, value: bytes('one') }), undefined)
    assert.equal(before({ type: 'put', ...asked, value: bytes('two') }), '1 one')
    assert.equal(
      before({ ...cas('a', { type: 'value', value: bytes('two') }, 'three'), previous: true }),
      '2 two',
    )
    assert.equal(before({ type: 'delete', ...asked }), '3 three')
    assert.equal(before({ type: 'delete', ...asked }), undefined)
  })

  it('a key recreated after a deletion starts at version 1', async () => {
    const replica = await Replica.create()
    replica.put('a', 'one')
    replica.put('a', 'two')
    replica.delete('a')
    replica.put('a', 'three')
    const record = replica.machine.get(bytes('a'))
    assert.deepEqual([record?.createRevision, record?.modRevision, record?.version], [5, 5, 1])
  })

  it('cas on the value', async () => {
    const replica = await Replica.create()
    replica.put('a', 'one')
    const failed = replica.run(cas('a', { type: 'value', value: bytes('other') }, 'two'))
    assert.deepEqual(failed, {
      revision: 2,
      succeeded: false,
      current: {
        key: bytes('a'),
        value: bytes('one'),
        createRevision: 2,
        modRevision: 2,
        version: 1,
        lease: 0n,
      },
      session: 0,
    })
    const held = replica.run(cas('a', { type: 'value', value: bytes('one') }, 'two'))
    assert.deepEqual(held, { revision: 3, succeeded: true, ...NOTHING })
    assert.equal(replica.value('a'), 'two')
  })

  it('cas on modRevision', async () => {
    const replica = await Replica.create()
    replica.put('a', 'one')
    assert.equal(
      succeeded(replica.run(cas('a', { type: 'modRevision', modRevision: 3 }, 'x'))).succeeded,
      false,
    )
    assert.equal(
      succeeded(replica.run(cas('a', { type: 'modRevision', modRevision: 2 }, 'two'))).succeeded,
      true,
    )
    assert.equal(
      succeeded(replica.run(cas('a', { type: 'modRevision', modRevision: 2 }, 'x'))).succeeded,
      false,
    )
    assert.equal(replica.value('a'), 'two')
    assert.equal(replica.machine.revision, 3)
  })

  it('cas on absence', async () => {
    const replica = await Replica.create()
    assert.equal(succeeded(replica.run(cas('a', { type: 'absent' }, 'one'))).succeeded, true)
    const second = succeeded(replica.run(cas('a', { type: 'absent' }, 'two')))
    assert.equal(second.succeeded, false)
    assert.deepEqual(second.current?.value, bytes('one'))
    replica.delete('a')
    assert.equal(succeeded(replica.run(cas('a', { type: 'absent' }, 'three'))).succeeded, true)
  })

  it('any comparison against a missing or deleted key fails', async () => {
    const replica = await Replica.create()
    replica.put('gone', '')
    replica.delete('gone')
    for (const key of ['missing', 'gone']) {
      for (const expected of [
        { type: 'value', value: bytes('') },
        { type: 'modRevision', modRevision: 0 },
        { type: 'modRevision', modRevision: 3 },
      ] as const) {
        assert.deepEqual(replica.run(cas(key, expected, 'x')), { revision: 3, succeeded: false, ...NOTHING })
      }
    }
  })

  it('putMany writes all pairs under one revision, each key with its own version', async () => {
    const replica = await Replica.create()
    replica.put('a', 'one')
    const puts = ['a', 'b', 'c'].map((key) => ({ key: bytes(key), value: bytes(`${key}!`) }))
    assert.deepEqual(replica.run({ type: 'putMany', puts }), { revision: 3, succeeded: true, ...NOTHING })
    const shown = ['a', 'b', 'c'].map((key) => {
      const record = replica.machine.get(bytes(key))!
      return [record.createRevision, record.modRevision, record.version]
    })
    assert.deepEqual(shown, [
      [2, 3, 2],
      [3, 3, 1],
      [3, 3, 1],
    ])
  })

  it('putMany with a duplicate key, or no keys, is refused and changes nothing', async () => {
    const replica = await Replica.create()
    const before = replica.machine.stateHash()
    const pair = { key: bytes('a'), value: bytes('x') }
    assert.equal(refusal(replica.run({ type: 'putMany', puts: [pair, pair] })), 'INVALID_ARGUMENT')
    assert.equal(refusal(replica.run({ type: 'putMany', puts: [] })), 'INVALID_ARGUMENT')
    assert.equal(replica.machine.stateHash(), before)
    assert.equal(replica.value('a'), undefined)
  })
})

describe('entries', () => {
  it('a no-op advances only the applied position', async () => {
    const replica = await Replica.create()
    const before = replica.machine.stateHash()
    replica.machine.apply(replica.log.add(EntryKind.NoOp))
    assert.deepEqual(replica.machine.applied, { index: 1, term: 1, checksum: 7 })
    assert.equal(replica.machine.stateHash(), before)
  })

  it('time does not go backward', async () => {
    const replica = await Replica.create()
    replica.time(500)
    replica.time(400)
    assert.equal(replica.machine.clusterTimeMs, 500)
    assert.equal(replica.machine.applied.index, 2)
  })

  it('a gap, a repeated entry and a decreasing term violate invariants', async () => {
    const replica = await Replica.create()
    const first = { ...replica.log.command(put('a', '1')), term: 2 }
    const second = replica.log.command(put('a', '2'))
    const third = replica.log.command(put('a', '3'))
    replica.machine.apply(first)
    assert.throws(() => replica.machine.apply(first), InvariantViolation)
    assert.throws(() => replica.machine.apply({ ...third, term: 2 }), InvariantViolation)
    assert.throws(() => replica.machine.apply(second), InvariantViolation)
    assert.equal(replica.value('a'), '1')
  })

  it('an unknown entry kind stops the node, which writes no further checkpoint', async () => {
    const replica = await Replica.create()
    replica.put('a', '1')
    assert.throws(() => replica.machine.apply(replica.log.add(99)), {
      name: 'InapplicableEntryError',
      message: /entry 2 is of kind 99, which/,
    })
    assert.throws(() => replica.machine.freeze(), InvariantViolation)
  })

  it('a malformed command stops the node', async () => {
    for (const kind of [EntryKind.Command, EntryKind.Session, EntryKind.Configuration]) {
      const replica = await Replica.create()
      const entry = replica.log.add(kind, Buffer.from([0x22, 0x05, 0x01]))
      assert.throws(() => replica.machine.apply(entry), InapplicableEntryError)
    }
  })
})
