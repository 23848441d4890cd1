import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StateMachine } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import type { PendingWrite } from '../../src/replica/pending.ts'
import { Store } from '../../src/replica/store.ts'
import { currentEntries } from '../../src/replica/reads/executor.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import { MAX_REQUEST_ITEMS, RESPONSE_OVERHEAD_BYTES, readResultSize } from '../../src/wire/keys/reads.ts'

const MiB = 1024 * 1024

/** A state in which every key except `none` has a 4000-byte value. */
class CountingState {
  readonly revision = 300
  lookups = 0

  get(key: Uint8Array) {
    this.lookups++
    if (Buffer.from(key).toString() === 'none') return undefined
    return { key, value: Buffer.alloc(4000), createRevision: 1, modRevision: 200, version: 3, lease: 0n }
  }
}

function read(keys: readonly string[], maxBytes: number) {
  const machine = new CountingState()
  const buffers = keys.map((key) => Buffer.from(key))
  const entries = currentEntries(machine as unknown as StateMachine, buffers, maxBytes)
  return { entries, looks: machine.lookups }
}

describe('a read of many current values', () => {
  it('stops as soon as the response is too large, without reading further', () => {
    const { entries, looks: lookups } = read(Array<string>(10_000).fill('k'), 4 * MiB)
    assert.equal(entries, undefined)
    assert.ok(lookups > 1000 && lookups < 1050, `${lookups} of 10,000 keys were read`)
  })

  it('may be exactly the size limit, even with missing keys', () => {
    const keys = ['a', 'none', 'b', 'none']
    const { entries } = read(keys, MiB)
    assert.deepEqual(
      entries?.map((entry) => entry && Buffer.from(entry.key).toString()),
      ['a', undefined, 'b', undefined],
    )
    const size = readResultSize(300, entries) + RESPONSE_OVERHEAD_BYTES
    assert.equal(read(keys, size).entries?.length, 4)
    assert.equal(read(keys, size - 1).entries, undefined)
  })

  it('always succeeds for a single key, whatever its size', () => {
    assert.equal(read(['k'], 10).entries?.[0]?.value.length, 4000)
    assert.equal(read(['none'], 0).entries?.length, 1)
  })
})

describe('a write of many pairs', () => {
  function write(count: number): { proposed: PendingWrite[]; refused: ErrorDetail[] } {
    const proposed: PendingWrite[] = []
    const refused: ErrorDetail[] = []
    const never = (): void => assert.fail('nothing is applied here')
    const limits = { maxKeyBytes: 100, maxValueBytes: 100, maxRequestBytes: MiB }
    const replication = {
      write: (call: PendingWrite) => void proposed.push(call),
      read: never,
      readApplied: never,
      hold: never,
    }
    const store = new Store(replication, limits)
    const puts = Array.from({ length: count }, (_, i) => ({
      key: Buffer.from(`${i}`),
      value: Buffer.from('v'),
    }))
    store.write(
      { session: 0, sequence: 0, firstUnacked: 0, operation: { type: 'putMany', puts } },
      {
        succeed: never,
        fail: (error) => void refused.push(error),
      },
    )
    return { proposed, refused }
  }

  it('accepts up to the per-request limit, and no more', () => {
    const { proposed, refused } = write(MAX_REQUEST_ITEMS)
    assert.deepEqual([proposed.map(({ kind }) => kind), refused], [[EntryKind.Command], []])
    const more = write(MAX_REQUEST_ITEMS + 1)
    assert.deepEqual(
      [
        more.proposed.length,
        more.refused.map(({ code, message, notExecuted }) => [code, message, notExecuted]),
      ],
      [0, [['INVALID_ARGUMENT', 'a request can have at most 10000 pairs: split it', true]]],
    )
  })
})
