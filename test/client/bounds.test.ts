import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { unaryCall } from '../../src/client/network/unary-call.ts'
import {
  BalsaClient,
  type If,
  type Is,
  type Operation,
  OutOfBoundsError,
  type TransactionBody,
} from '../../src/index.ts'
import type { IncrementOperation } from '../../src/wire/keys/operations.ts'
import { kvMethods } from '../../src/wire/services.ts'
import { outOfBoundsIn } from '../../src/wire/keys/transaction.ts'
import { commandOf, NO_SESSION } from '../../src/wire/unary/header.ts'
import { incrementRequest, incrementResponse } from '../../src/wire/commands/increment.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'

const MAX_INT64 = 2n ** 63n - 1n

let node: LiveNode
let client: BalsaClient
const text = async (key: string) => (await client.get(key))?.text()

before(async () => {
  await allFeatures([(node = await startLiveNode())])
  client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
})
after(async () => {
  await client.close()
  await node.stop()
})

describe('an increment with bounds', () => {
  it('admits exactly as many concurrent calls as fit', async () => {
    const calls = await Promise.allSettled(
      Array.from({ length: 30 }, () => client.increment('seats', 1, { max: 12 })),
    )
    const refused = calls.filter(
      (call) => call.status === 'rejected' && call.reason instanceof OutOfBoundsError,
    )
    assert.deepEqual(
      [refused.length, await text('seats'), (await client.get('seats'))?.version],
      [18, '12', 12],
    )
  })

  it('may reach a bound or move toward it, but not cross it, alone or in a transaction', async () => {
    const inner = client.namespace('in/')
    const bounds = { min: 0, max: 10n }
    const forms = [
      (by: number) => inner.increment('n', by, bounds),
      async (by: number) =>
        (await inner.transaction({ then: [{ increment: 'n', by, ...bounds }] })).results[0].value,
    ]
    const cases: [value: number, by: number, bound?: string][] = [
      [9, 1],
      [9, 2, 'max'],
      [1, -1],
      [1, -2, 'min'],
      [20, -1],
      [20, 0],
      [20, 1, 'max'],
      [20, -21, 'min'],
      [-5, 1],
      [-5, -1, 'min'],
    ]
    for (const add of forms) {
      for (const [value, by, bound] of cases) {
        const { revision } = await inner.put('n', `${value}`)
        if (bound === undefined) assert.equal(await add(by), value + by)
        else await assert.rejects(add(by), { keyText: 'n', value, bound, outcomeUnknown: false })
        assert.equal((await inner.read(['n'])).revision, bound ? revision : revision + 1)
      }
    }
  })

  it('creates neither a key nor a lease if it fails', async () => {
    await assert.rejects(client.increment('none', -1, { min: 0, ttlMs: 60_000 }), { value: 0 })
    assert.deepEqual([await text('none'), await client.leases()], [undefined, []])
  })

  it('is exact at 64 bits, and tells a bound from other failures', async () => {
    await client.increment('big', MAX_INT64, { max: MAX_INT64 })
    await assert.rejects(client.increment('big', 1n, { max: MAX_INT64 }), { value: MAX_INT64 })
    const other = { name: 'InvalidArgumentError' }
    await assert.rejects(client.increment('big', 1n, { min: 0 }), other)
    await assert.rejects(client.increment('big', -1, { min: 0 }), other)
    await assert.rejects(client.increment('none', 1, { min: 2, max: 1 }), other)
    for (const max of [1.5, NaN, Infinity, '1', null, MAX_INT64 + 1n])
      await assert.rejects(client.increment('none', 1, { max: max as number }), /max must be/)
  })

  it('stops its whole transaction, but only if it would run', async () => {
    const order = (value: number) =>
      client.transaction({
        then: [
          { increment: 'orders', by: 12 },
          { transaction: { if: [{ key: 'orders', is: '>', value }], then: [{ increment: 'none', max: 0 }] } },
        ],
        else: [{ put: 'orders', value: 'else' }],
      })
    await assert.rejects(order(5), OutOfBoundsError)
    assert.equal(await text('orders'), undefined)
    assert.equal((await order(100)).results[0].value, 12)
  })

  it('is served and validated by the unary API', async () => {
    const [zero, one] = [Buffer.from('0'), Buffer.from('1')]
    const call = async (fields: Partial<IncrementOperation>) => {
      const operation = {
        type: 'increment',
        key: one,
        value: one,
        increment: 'boundedInt64',
        ...fields,
      } as const
      const request = incrementRequest.encode(commandOf(NO_SESSION, operation))
      return incrementResponse.decode(
        await unaryCall(node.clientAddress, kvMethods.Increment, request, 60_000),
      )
    }
    assert.equal((await call({ max: one })).succeeded, true)
    assert.equal(outOfBoundsIn(await call({ max: one }))?.value, '1')
    await assert.rejects(call({ max: one, increment: 'int64' }), /requires the range/)
    await assert.rejects(call({ max: Buffer.alloc(0) }), /decimal integers/)
    await assert.rejects(call({ min: one, max: zero }), /greater than max/)
  })
})

describe('a numeric condition', () => {
  const holds = async (condition: If) => (await client.transaction({ if: [condition] })).succeeded

  it('compares integers, takes a missing key for 0, and never holds for other values', async () => {
    await client.putMany({ 'c/12': '12', 'c/-3': '-3', huge: `${MAX_INT64}`, word: '012' })
    const operators = ['<', '<=', '=', '!=', '>=', '>'] as const
    for (const [condition, expected] of [
      [{ key: 'c/12', value: 5 }, '!= >= >'],
      [{ key: 'c/12', value: '5' }, '< <= !='],
      [{ key: 'c/12', value: 12n }, '<= = >='],
      [{ key: 'c/12', version: 1 }, '<= = >='],
      [{ key: 'c/-3', value: -2 }, '< <= !='],
      [{ key: 'huge', value: MAX_INT64 - 1n }, '!= >= >'],
      [{ key: 'none', value: 0 }, '<= = >='],
      [{ key: 'word', value: 12 }, ''],
      [{ prefix: 'c/', value: 12 }, '<='],
      [{ prefix: 'c/', value: 0 }, '!='],
      [{ prefix: 'none/', value: 1 }, '< <= !='],
    ] as const) {
      const results = await Promise.all(operators.map((is) => holds({ ...condition, is })))
      assert.equal(
        operators.filter((_, i) => results[i]).join(' '),
        expected,
        Object.values(condition).join(),
      )
    }
  })

  it('and an increment fit the types of any other condition and operation', async () => {
    const [atLeast, atMost]: Is[] = ['>=', '<=']
    const conditions: If[] = [
      { key: 'tickets', is: atLeast, value: 0 },
      { key: 'tickets', is: atMost, value: 1n },
    ]
    const increment: Operation = { increment: 'tickets', max: 5 }
    const body: TransactionBody = { if: conditions, then: [{ transaction: { then: [increment] } }] }
    const send = <Body extends TransactionBody>(each: Body) => client.transaction(each)
    let result = await client.transaction(body)
    const outcomes = [result.succeeded]
    result = await client.transaction({ if: conditions, then: [increment] })
    outcomes.push(result.succeeded, (await send(body)).succeeded)
    assert.deepEqual([outcomes, await text('tickets')], [[true, true, false], '2'])
  })

  it('requires an integer', async () => {
    for (const value of [0.5, NaN, 2 ** 53, MAX_INT64 + 1n])
      await assert.rejects(holds({ key: 'none', value }), /must be a safe integer/)
  })
})
