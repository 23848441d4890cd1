import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../src/client/client.ts'
import type { Operation, TransactionBody } from '../../src/client/keys/transaction.ts'
import { InvalidArgumentError } from '../../src/common/errors.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { Replica } from '../kv/support.ts'
import { error, FakeCluster, Outcome } from './support.ts'

/** A cluster whose node applies to a real state machine. */
async function clusterWith(pairs: Record<string, string>) {
  const replica = await Replica.create()
  const { log, machine } = replica
  for (const [key, value] of Object.entries(pairs)) replica.put(key, value)
  const cluster = new FakeCluster()
  cluster.n1.handler = ({ body }) => {
    if (body.type === 'read') {
      const entries = body.keys.map((key) => machine.get(key))
      return { type: 'read', revision: machine.revision, entries }
    }
    const entry =
      body.type === 'command' ? log.add(EntryKind.Command, Uint8Array.from(body.command)) : log.open(60_000)
    const result = machine.apply(entry)
    if (result === undefined) throw new Error('every command has a result')
    if ('code' in result) return error(result.code, { notExecuted: true, message: result.message ?? '' })
    return { type: 'result', result }
  }
  const client = cluster.client()
  /** Awaits a call while advancing the clock. */
  const ended = async <Value>(call: (client: BalsaClient) => Promise<Value>): Promise<Value> => {
    const outcome = new Outcome(call(client))
    await cluster.clock.advance(500)
    assert.ok(outcome.settled, 'it ends')
    if (outcome.error !== undefined) throw outcome.error
    return outcome.value!
  }
  const text = (key: string): string | undefined => {
    const record = machine.get(Buffer.from(key))
    return record && Buffer.from(record.value).toString()
  }
  return { ended, replica, text }
}

describe('client transactions', () => {
  it('run `then` if all conditions hold, with a result for each operation', async () => {
    const { ended, replica, text } = await clusterWith({ from: '5', 'a/1': 'x', 'a/2': 'y' })
    const before = replica.machine.revision
    const { revision, succeeded, results } = await ended((client) =>
      client.transaction({
        if: [
          { key: 'from', value: '5' },
          { key: 'to', exists: false },
          { prefix: 'a/', version: 1 },
        ],
        then: [
          { put: 'from', value: '4', previous: true },
          { put: 'to', value: '1' },
          { get: 'to' },
          { delete: { prefix: 'a/' }, previous: true },
          { scan: {}, limit: 1 },
          { transaction: { if: [{ key: 'a/1', exists: true }], else: [{ get: 'a/1' }] } },
        ],
      }),
    )
    assert.equal(succeeded, true)
    assert.equal(revision, before + 1)
    const plain: unknown = JSON.parse(JSON.stringify(results), (_, value: unknown) =>
      typeof value === 'object' && value !== null && 'modRevision' in value && 'value' in value
        ? value.value
        : value,
    )
    assert.deepEqual(plain, [
      { previous: '5' },
      {},
      { entry: '1' },
      { deleted: 2, previous: ['x', 'y'] },
      { entries: ['4'], more: true },
      { succeeded: false, results: [{}] },
    ])
    assert.deepEqual([text('from'), text('to'), text('a/1')], ['4', '1', undefined])
  })

  it('match results to the original request, even if the caller mutates its arrays', async () => {
    const { ended } = await clusterWith({ a: '1' })
    const then: Operation[] = [{ delete: 'a', previous: true }]
    const { results } = await ended((client) => {
      const call = client.transaction({ then })
      then.length = 0
      return call
    })
    assert.equal((results[0] as { deleted: number }).deleted, 1)
  })

  it('run `else` if a condition does not hold', async () => {
    const { ended, replica, text } = await clusterWith({ a: '1' })
    const before = replica.machine.revision
    const conditions: NonNullable<TransactionBody['if']> = [
      { key: 'a', value: '2' },
      { key: 'a', value: '1', is: '!=' },
      { key: 'a', version: 1, is: '>' },
      { key: 'a', exists: false },
      { prefix: 'a', modRevision: before, is: '<' },
      { key: 'b', value: '1', is: '!=' },
    ]
    for (const condition of conditions) {
      const { succeeded, results } = await ended((client) =>
        client.transaction({ if: [condition], then: [{ put: 'a', value: 'wrong' }], else: [{ get: 'a' }] }),
      )
      assert.equal(succeeded, false, JSON.stringify(condition))
      assert.equal((results[0] as { entry: { text(): string } }).entry.text(), '1')
    }
    assert.equal(text('a'), '1')
    assert.equal(replica.machine.revision, before)
  })

  it('are refused as a whole if they change a key twice', async () => {
    const { ended, text } = await clusterWith({ a: '1' })
    const twice: Operation[][] = [
      [
        { put: 'a', value: '2' },
        { put: 'a', value: '3' },
      ],
      [{ put: 'a', value: '2' }, { delete: { prefix: '' } }],
      [{ put: 'a', value: '2' }, { transaction: { else: [{ delete: 'a' }] } }],
    ]
    for (const then of twice)
      await assert.rejects(
        ended((client) => client.transaction({ then })),
        /"a" is changed twice/,
      )
    assert.equal(text('a'), '1')
  })

  it('explain what is wrong with invalid arguments', async () => {
    const { ended } = await clusterWith({})
    const wrong: [unknown, RegExp][] = [
      [undefined, /a transaction must be/],
      [{ then: {} }, /must be arrays/],
      [{ when: [] }, /when/],
      [{ if: [{ key: 'a' }] }, /a condition must have exactly one of/],
      [{ if: [{ key: 'a', value: 'x', version: 1 }] }, /a condition must have exactly one of/],
      [{ if: [{ key: 'a', value: 'x', is: '==' }] }, /`is` must be/],
      [{ if: [{ key: 'a', version: -1 }] }, /version must be/],
      [{ if: [{ value: 'x' }] }, /specify `key`, `prefix`/],
      [{ then: [{ delete: { prefix: undefined } }] }, /`prefix` is undefined/],
      [{ then: [{ get: 'a', put: 'b' }] }, /an operation must have exactly one of/],
      [{ then: [{ put: 'a' }] }, /value/],
      [
        { then: [{ delete: { prefix: 'a' }, limit: 1 }] },
        /`limit` cannot be used with `delete`.*only previous/,
      ],
      [{ then: [{ delete: { prefix: 'a', limit: 1 } }] }, /limit/],
      [{ then: [{ put: 'a', value: '', reverse: true }] }, /`reverse` cannot be used with `put`/],
      [
        { then: [{ get: 'a', previous: true }] },
        /`previous` cannot be used with `get`, which accepts no other fields/,
      ],
      [{ then: [{ scan: {}, leaseId: '1' }] }, /`leaseId` cannot be used with `scan`/],
      [{ then: [{ transaction: {}, value: 'x' }] }, /`value` cannot be used with `transaction`/],
      [
        { then: [{ transaction: { else: [{ delete: 'a', value: 'x' }] } }] },
        /`value` cannot be used with `delete`/,
      ],
      [{ then: [{ delete: 'a', previous: 'no' }] }, /`previous` must be true or false, not "no"/],
      [{ if: [{ key: 'a', exists: true, is: '=' }] }, /cannot be combined with `is`/],
      [{ if: [{ key: 'a', exists: true, limit: 1 }] }, /limit/],
      [{ then: [undefined] }, /./],
    ]
    for (const [body, message] of wrong)
      await assert.rejects(
        ended((client) => client.transaction(body as TransactionBody)),
        (thrown: Error) => thrown instanceof InvalidArgumentError && message.test(thrown.message),
        JSON.stringify(body),
      )
  })
})

describe('deleting a range', () => {
  it('returns the number of deleted keys and, on request, the keys', async () => {
    const { ended, text } = await clusterWith({ 'a/1': 'x', 'a/2': 'y', b: 'z' })
    const first = await ended((client) =>
      client.deleteRange({ prefix: 'a/', to: 'a/2' }).catch((thrown: unknown) => thrown),
    )
    assert.ok(first instanceof InvalidArgumentError, 'a prefix has no other end')
    const { deleted, previous } = await ended((client) =>
      client.deleteRange({ prefix: 'a/' }, { previous: true }),
    )
    assert.equal(deleted, 2)
    assert.deepEqual(
      previous!.map((entry) => entry.text()),
      ['x', 'y'],
    )
    assert.equal(text('b'), 'z')
    const { deleted: none, previous: nobody } = await ended((client) => client.deleteRange({ prefix: 'a/' }))
    assert.deepEqual([none, nobody], [0, undefined])
  })

  it('deletes any number of keys, but limits the response', async () => {
    const pairs = Array.from({ length: 20_001 }, (_, i) => [`k${i}`, 'x'.repeat(200)] as const)
    const { ended, replica } = await clusterWith(Object.fromEntries(pairs))
    replica.raise()
    const { revision } = replica.machine
    await assert.rejects(
      ended((client) => client.deleteRange({ prefix: 'k' }, { previous: true })),
      /the response could exceed/,
    )
    assert.equal(replica.machine.revision, revision)
    const { deleted, revision: after } = await ended((client) => client.deleteRange({ prefix: 'k' }))
    assert.deepEqual([deleted, after], [20_001, revision + 1])
  })
})

describe('client.update', () => {
  it('retries until there is no conflict', async () => {
    const { ended, replica, text } = await clusterWith({ n: '1' })
    let calls = 0
    const { revision } = await ended((client) =>
      client.update('n', (current) => {
        if (++calls < 3) replica.put('n', `${10 * calls}`)
        return `${Number(current!.text()) + 1}`
      }),
    )
    assert.deepEqual([text('n'), calls, revision], ['21', 3, replica.machine.revision])
  })

  it('reports that nothing was written if conflicts persist until the timeout', async () => {
    const { ended, replica } = await clusterWith({ n: '1' })
    const overtaken = (): string => {
      replica.put('n', 'theirs')
      return 'mine'
    }
    await assert.rejects(
      ended((client) => client.update('n', overtaken, { timeoutMs: 200 })),
      { code: 'TIMEOUT', message: /the key kept being modified/ },
    )
  })

  it("preserves a key's lease, and starts over if the lease has expired", async () => {
    const { ended, replica, text } = await clusterWith({})
    const { machine } = replica
    await ended((client) => client.put('n', 'one', { ttlMs: 60_000 }))
    const lease = machine.get(Buffer.from('n'))!.lease
    assert.notEqual(lease, 0n)
    await ended((client) => client.update('n', () => 'two'))
    assert.deepEqual([text('n'), machine.get(Buffer.from('n'))!.lease], ['two', lease])

    const seen: (string | undefined)[] = []
    await ended((client) =>
      client.update('n', (current) => {
        seen.push(current?.text())
        if (seen.length === 1) replica.run({ type: 'revokeLease', lease })
        return 'three'
      }),
    )
    assert.deepEqual(
      [seen, text('n'), machine.get(Buffer.from('n'))!.lease],
      [['two', undefined], 'three', 0n],
    )
  })

  it('gives a key a different lease on request', async () => {
    const { ended, replica } = await clusterWith({ n: 'one' })
    await ended((client) => client.put('other', '', { ttlMs: 60_000 }))
    const { lease } = replica.machine.get(Buffer.from('other'))!
    await ended((client) => client.update('n', () => 'two', { leaseId: `${lease}` }))
    assert.equal(replica.machine.get(Buffer.from('n'))!.lease, lease)
  })

  it('creates a key, and writes nothing if the function returns nothing', async () => {
    const { ended, replica, text } = await clusterWith({})
    await ended((client) => client.update('n', async (current) => (current === undefined ? 'new' : 'old')))
    assert.equal(text('n'), 'new')
    const before = replica.machine.revision
    assert.deepEqual(await ended((client) => client.update('n', () => undefined)), { revision: before })
  })

  it('fails with the error that the function throws', async () => {
    const { ended } = await clusterWith({})
    const thrown = new Error('no')
    await assert.rejects(
      ended((client) => client.update('n', () => Promise.reject(thrown))),
      thrown,
    )
  })
})
