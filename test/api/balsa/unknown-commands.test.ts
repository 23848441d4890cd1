import assert from 'node:assert/strict'
import { on } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { Client, credentials } from '@grpc/grpc-js'
import { explain } from '../../../src/cli/failure.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { resolveConfig } from '../../../src/config/config.ts'
import { PeerChannels } from '../../../src/requests/peer-channels.ts'
import { Channel } from '../../../src/rpc/channel.ts'
import { peerStackOf } from '../../../src/server/peer-stack.ts'
import { toError } from '../../../src/wire/errors/error-detail.ts'
import { decodeServerFrame, encodeClientFrame, encodeClientHello } from '../../../src/wire/exchange/frames.ts'
import { exchangeMethod, kvMethods } from '../../../src/wire/services.ts'
import { type LiveNode, startLiveNode } from '../../support/live-cluster.ts'

/** A short length-delimited field. */
function field(number: number, ...parts: (readonly number[])[]): number[] {
  const content = parts.flat()
  return [(number << 3) | 2, content.length, ...content]
}

const varint = (number: number, value: number): number[] => [number << 3, value]
const KEY = field(1, [0x6b])
const AMOUNT = field(2, [0x31])

// What a newer release might send. The numbers are those of kv.proto.
const UNKNOWN_RANGE = [...KEY, ...AMOUNT, ...varint(4, 99)]
const TRANSACTIONS = {
  step: field(2, field(15)),
  subject: field(1, KEY, field(15)),
  comparison: field(1, KEY, varint(3, 99), varint(5, 1)),
  'range of a step': field(2, field(6, UNKNOWN_RANGE)),
}

describe('a command that a node does not understand', () => {
  let node: LiveNode
  before(async () => (node = await startLiveNode()))
  after(() => node.stop())

  async function refusalOnStream(command: readonly number[]): Promise<BalsaError> {
    const { path, requestSerialize, responseDeserialize } = exchangeMethod
    const channel = new Client(node.clientAddress, credentials.createInsecure())
    const stream = channel.makeBidiStreamRequest(path, requestSerialize, responseDeserialize)
    try {
      stream.write(
        encodeClientHello({ protocolMin: 1, protocolMax: 1, forward: false, clusterId: Buffer.of() }),
      )
      stream.end(encodeClientFrame([{ id: 1, body: { type: 'command', command: Buffer.from(command) } }]))
      for await (const [frame] of on(stream, 'data', { close: ['end'] })) {
        const body = decodeServerFrame(frame as Uint8Array).responses[0]?.body
        if (body?.type === 'error') return toError(body.error, { write: true })
      }
      assert.fail('it is not refused')
    } finally {
      stream.on('error', () => {})
      channel.close()
    }
  }

  async function refusalOfCall(
    name: 'Increment' | 'Transaction',
    request: readonly number[],
  ): Promise<BalsaError> {
    const method = {
      path: kvMethods[name].path,
      requestSerialize: () => Buffer.from(request),
      responseDeserialize() {},
    }
    const error = await unaryCall(node.clientAddress, method, {}, 10_000).catch((error: unknown) => error)
    assert.ok(error instanceof BalsaError, 'it is not refused')
    return error
  }

  function assertUnknown(error: BalsaError, message: RegExp): void {
    assert.match(error.message, message)
    assert.deepEqual([error.code, error.diagnosis], ['INVALID_ARGUMENT', 'COMMAND_UNKNOWN'])
    assert.match(explain(error).advice, /^Upgrade all nodes/)
  }

  it('asks for an upgrade if its operation is unknown', async () => {
    // Field 99, which is empty.
    assertUnknown(await refusalOnStream([0x9a, 0x06, 0]), /unknown operation/)
  })

  it('asks for an upgrade if the range of an increment is unknown', async () => {
    assertUnknown(await refusalOnStream(field(13, UNKNOWN_RANGE)), /unknown range/)
    assertUnknown(await refusalOfCall('Increment', UNKNOWN_RANGE), /unknown range/)
  })

  for (const [part, transaction] of Object.entries(TRANSACTIONS))
    it(`asks for an upgrade if a transaction has an unknown ${part}`, async () => {
      const message = new RegExp(`unknown .*${part.split(' ')[0]}`)
      assertUnknown(await refusalOnStream(field(9, field(1, transaction))), message)
      assertUnknown(await refusalOfCall('Transaction', field(1, transaction)), message)
    })

  it('does not ask for one if it is merely malformed', async () => {
    const truncated = KEY.slice(0, -1)
    for (const error of [
      await refusalOnStream(field(13, truncated)),
      await refusalOfCall('Increment', truncated),
    ])
      assert.deepEqual([error.code, error.diagnosis], ['INVALID_ARGUMENT', undefined])
  })
})

describe('a method that a peer does not have', () => {
  for (const peerTransport of ['default', 'grpc-js'] as const)
    it(`shows that it runs an older release, with the ${peerTransport} transport`, async (t) => {
      const flags: Record<string, string> = peerTransport === 'default' ? {} : { peerTransport }
      await using node = await startLiveNode(flags)
      const stack = peerStackOf(resolveConfig({ flags, env: {} }).config)?.client
      // The default peer port refuses a stranger before it looks up the method. The client port has the same server.
      const members = { others: new Map([['n1', stack ? node.peerAddress : node.clientAddress]]) }
      const channels = new PeerChannels(members, (address) => new Channel(address, { stack }), systemClock())
      t.after(() => channels.close())
      const method = {
        path: '/balsa.v1.Cluster/Newer',
        requestSerialize: () => Buffer.of(),
        responseDeserialize() {},
      }
      await assert.rejects(channels.invoke(method, {}, 'n1', 10_000), { diagnosis: 'OLDER_RELEASE' })
    })
})
