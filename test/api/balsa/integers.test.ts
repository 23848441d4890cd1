import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { loadSync } from '@grpc/proto-loader'
import { integerIn } from '../../../src/kv/counters.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { INCREMENT, transaction, type IncrementOperation } from '../../../src/wire/keys/operations.ts'
import { PROTOS } from '../../../src/wire/proto.ts'
import { WireError } from '../../../src/wire/encoding/protobuf.ts'
import { commandRequest } from '../../../src/wire/unary/header.ts'
import { incrementRequest } from '../../../src/wire/commands/increment.ts'
import { transactionRequest } from '../../../src/wire/commands/transaction.ts'
import { PlainClient } from '../../requests/support/plain-client.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { oracleOf } from '../../wire/oracle.ts'

describe('a client generated from api/balsa.proto', () => {
  let node: LiveNode
  let kv: PlainClient

  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    const definition = loadSync(join(PROTOS, '../api/balsa.proto'), { longs: String, defaults: true })
    kv = new PlainClient(node.clientAddress, definition, 'balsa.v1.Kv')
  })
  after(async () => {
    kv.close()
    await node.stop()
  })

  it('adds any 64-bit integer', async () => {
    for (const amount of [0, 1, -1, 127, 128, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)].map(String)) {
      const { sum, counter } = await kv.call('Increment', { key: Buffer.from(amount), amount })
      assert.deepEqual([sum, counter], [amount, amount])
    }
  })

  it('stops at bounds, including 0', async () => {
    const key = Buffer.from('seats')
    const add = (amount: number) => kv.call('Increment', { key, amount, minSum: 0, maxSum: 2 })
    assert.equal((await add(2)).counter, '2')
    for (const amount of [1, -3]) {
      const { counter, outOfBounds } = await add(amount)
      assert.deepEqual([counter, outOfBounds], ['2', { key, value: '2', aboveMax: amount > 0 }])
    }
  })

  it('compares and adds in a nested transaction', async () => {
    const key = Buffer.from('stock')
    const conditions = [{ start: key, to: Buffer.from('stock\0'), comparison: 'GREATER', counter: -10 }]
    const then = [{ transaction: { conditions, then: [{ increment: { key, amount: -6 } }] } }]
    for (let i = 0; i < 3; i++) await kv.call('Transaction', { transaction: { then } })
    assert.equal((await kv.call('Increment', { key, amount: 0 })).counter, '-12')
  })
})

describe('integers in unary requests', () => {
  const encode = (message: string, fields: object): Buffer => oracleOf(message).serialize(fields)
  const one = Buffer.from('1')

  it('decode to the same command as decimal text, so the log and the leader get that', () => {
    for (const increment of ['INT64', 'DOUBLE'])
      assert.deepEqual(
        incrementRequest.decode(encode('IncrementRequest', { amount: 1, maxSum: 1, increment })),
        incrementRequest.decode(
          encode('IncrementRequest', { value: one, max: one, increment: `BOUNDED_${increment}` }),
        ),
      )
  })

  it('cannot be mixed with decimal text', () => {
    for (const integer of ['amount', 'minSum', 'maxSum'])
      for (const decimal of ['value', 'min', 'max']) {
        const increment = { [integer]: 0, [decimal]: one }
        assert.throws(() => incrementRequest.decode(encode('IncrementRequest', increment)), WireError)
        const request = encode('TransactionRequest', { transaction: { otherwise: [{ increment }] } })
        assert.throws(() => transactionRequest.decode(request), WireError)
      }
  })

  it("are unknown to the log's codecs", () => {
    const { operation } = commandRequest<IncrementOperation>(INCREMENT, 5).decode(
      encode('IncrementRequest', { amount: 1 }),
    )
    assert.equal(integerIn(operation.value), undefined)
    assert.throws(
      () => transaction.decode(encode('Transaction', { conditions: [{ counter: 1 }] })),
      WireError,
    )
  })

  it('are refused in a command, which would otherwise lose its bounds', () => {
    for (const integer of ['amount', 'minSum', 'maxSum']) {
      const increment = { value: one, [integer]: 0 }
      const then = [{ transaction: { otherwise: [{ increment }] } }]
      for (const command of [{ increment }, { transaction: { transaction: { then } } }])
        assert.throws(() => decodeCommand(encode('Command', command)), /use value, min and max/)
    }
  })

  it('are refused if truncated or too large', () => {
    for (const hex of ['40', '4080', `40${'ff'.repeat(9)}02`, `40${'80'.repeat(10)}00`])
      assert.throws(() => incrementRequest.decode(Buffer.from(hex, 'hex')), WireError, hex)
  })
})
