import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EntryKind } from '../../src/raft/types.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { encodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import type { Operation } from '../../src/wire/types.ts'
import { bytes, put, Replica } from './support.ts'

/** A fast write, as recovered by a new leader. */
function fast(session: number, sequence: number, operation: Operation): Uint8Array {
  return encodeCommand({ session, sequence, firstUnacked: 1, operation, fast: true })
}

describe('writes recovered by a new leader', () => {
  it('get one revision, and responses in their sessions', async () => {
    const replica = await Replica.create()
    const session = replica.open()
    replica.put('c', 'old')
    const commands = [
      fast(session, 1, put('a', '1')),
      fast(session, 2, { type: 'putMany', puts: [{ key: bytes('b'), value: bytes('2') }] }),
      fast(session, 3, { type: 'delete', key: bytes('c') }),
    ]
    replica.machine.apply(replica.log.add(EntryKind.Recovery, encodeRecovery(commands)))
    assert.equal(replica.machine.revision, 3)
    assert.deepEqual(
      ['a', 'b', 'c'].map((key) => replica.value(key)),
      ['1', '2', undefined],
    )
    assert.equal(replica.machine.get(bytes('a'))?.modRevision, 3)
    const repeated = replica.put('a', '1', session, 1, 1)
    assert.ok('revision' in repeated && repeated.revision === 3)
    assert.equal(replica.machine.revision, 3)
  })

  it('are not applied twice, or if their session is gone', async () => {
    const replica = await Replica.create()
    const session = replica.open()
    replica.put('a', 'first', session, 1, 1)
    replica.put('a', 'later', session, 2, 1)
    const commands = [fast(session, 1, put('a', 'first')), fast(99, 1, put('b', 'x'))]
    replica.machine.apply(replica.log.add(EntryKind.Recovery, encodeRecovery(commands)))
    assert.deepEqual([replica.value('a'), replica.value('b')], ['later', undefined])
    assert.equal(replica.machine.revision, 3)
  })

  it('are exempt from response limits, since clients consider them complete', async () => {
    const replica = await Replica.create({ maxResponsesPerSession: 1 })
    const session = replica.open()
    replica.put('a', '1', session, 1, 1)
    const data = encodeRecovery([fast(session, 2, put('b', '2'))])
    replica.machine.apply(replica.log.add(EntryKind.Recovery, data))
    assert.equal(replica.value('b'), '2')
  })
})
