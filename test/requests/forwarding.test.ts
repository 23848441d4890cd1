import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { Client, credentials, type ServiceError } from '@grpc/grpc-js'
import { MIB } from '../../src/common/units.ts'
import { Channel } from '../../src/rpc/channel.ts'
import { PeerChannels } from '../../src/requests/peer-channels.ts'
import { Store } from '../../src/replica/store.ts'
import type { PendingRead, PendingWrite } from '../../src/replica/pending.ts'
import { KV_METHODS } from '../../src/requests/kv-methods.ts'
import type { Method } from '../../src/requests/request.ts'
import type { ServerOptions } from '../../src/rpc/server.ts'
import type { UnaryCall } from '../../src/rpc/unary-call.ts'
import { NODE_HEADER, nodeHeaderOf } from '../../src/transport/hello.ts'
import { PeerGuard } from '../../src/server/peer-guard.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { decodeErrorDetail, type ErrorDetail, ERROR_TRAILER } from '../../src/wire/errors/error-detail.ts'
import { kvMethods, taggedPath, transferMethod } from '../../src/wire/services.ts'
import { putRequest } from '../../src/wire/commands/put.ts'
import { testServer } from '../rpc/support.ts'
import { until } from '../support/until.ts'
import { TestLog } from './support/applied.ts'
import { routerOf, unaryHandlers } from './support/router.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** A message without fields. */
const EMPTY = { encode: () => Buffer.alloc(0), decode: () => ({}) }

const LIMITS = { maxKeyBytes: 100, maxValueBytes: MIB, maxRequestBytes: 2 * MIB }

/** Too large for the stream that smaller writes share, so it is forwarded as a unary call. */
const PUT = {
  ...{ session: 0, sequence: 0, firstUnacked: 0 },
  operation: { type: 'put', key: Buffer.from('k'), value: Buffer.alloc(MIB / 4) },
} as const

const closing: (() => void)[] = []

afterEach(() => {
  for (const close of closing.splice(0)) close()
})

/** Identifies the caller as node a. */
const AS_NODE = { headers: { [NODE_HEADER]: nodeHeaderOf({ id: 'a', incarnation: 7 }) } }

function channelsTo(peers: Map<string, string>): PeerChannels {
  return new PeerChannels({ others: peers }, (address) => new Channel(address, AS_NODE))
}

/**
 * Starts a node that handles writes with `write`, and forwards refused ones to the peer that the refusal names.
 * @param more additional server options
 */
async function listen(
  write: (call: PendingWrite) => void,
  peers: Map<string, string>,
  channels = channelsTo(peers),
  more: Partial<ServerOptions> = {},
  applied = new TestLog(),
): Promise<string> {
  const never = (): void => assert.fail('nobody reads here')
  const store = new Store({ write, read: never, readApplied: never, hold: never }, LIMITS)
  const server = testServer({ maxRequestBytes: LIMITS.maxRequestBytes, ...more })
  // A stopping node does not wait for another leader, so its clients see the outcome of a single attempt.
  const router = routerOf({ store, applied, channels, isStopping: true })
  const tagged = { ...KV_METHODS.Put, path: taggedPath(KV_METHODS.Put.path) }
  server.addUnaryHandlers(unaryHandlers(router, applied, [KV_METHODS.Put, tagged]))
  closing.push(() => {
    server.destroy()
    channels.close()
  })
  return `127.0.0.1:${await server.listen('127.0.0.1', 0)}`
}

function refusesFor(leader: string): (call: PendingWrite) => void {
  const hint = { id: leader, clientAddress: '', term: 1 }
  return (call) =>
    call.request!.fail({
      code: 'NOT_LEADER',
      message: `${leader} leads`,
      notExecuted: true,
      leader: hint,
    })
}

/** Sends a put through a node. Resolves to the error if it fails. */
function put(address: string): Promise<ErrorDetail> {
  const { path, requestSerialize, responseDeserialize } = kvMethods.Put
  const client = new Client(address, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 })
  closing.push(() => client.close())
  const request = putRequest.encode(PUT)
  return new Promise((resolve, reject) => {
    const answered = (error: ServiceError | null): void => {
      const [trailer] = error?.metadata.get(ERROR_TRAILER) ?? []
      if (trailer instanceof Buffer) resolve(decodeErrorDetail(trailer))
      else reject(error ?? new Error('the put succeeded'))
    }
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, answered)
  })
}

describe('a request that a follower forwards', () => {
  it('travels one hop, even if two nodes each think the other is leader', async () => {
    const asked: string[] = []
    const peers = new Map<string, string>()
    const node = (id: string, other: string, port: Partial<ServerOptions>): Promise<string> => {
      const write = (call: PendingWrite): void => {
        asked.push(id)
        // Bound the loop, or it would overwhelm the machine.
        if (asked.length < 10) refusesFor(other)(call)
        else
          call.request!.fail({
            code: 'UNAVAILABLE',
            message: 'a loop',
            notExecuted: true,
            leader: undefined,
          })
      }
      return listen(write, peers, undefined, port)
    }
    for (const [id, other] of [['a', 'b'] as const, ['b', 'a'] as const]) {
      peers.set(id, await node(id, other, { forwarded: true }))
    }
    const { code, notExecuted, leader } = await put(await node('a', 'b', {}))
    assert.deepEqual(asked, ['a', 'b'])
    assert.deepEqual([code, notExecuted, leader?.id], ['NOT_LEADER', true, 'a'])
  })

  it('is retried on this node if leadership has moved to it meanwhile', async () => {
    const asked: string[] = []
    const refusal = (leader: string, term: number): ErrorDetail => ({
      ...{ code: 'NOT_LEADER', message: `${leader} leads`, notExecuted: true },
      leader: { id: leader, clientAddress: '', term },
    })
    const peers = new Map<string, string>()
    const old = (call: PendingWrite): void => {
      asked.push('b')
      call.request!.fail(refusal('a', 2))
    }
    peers.set('b', await listen(old, peers, undefined, { forwarded: true }))
    const successor = (call: PendingWrite): void => {
      asked.push('a')
      const last: ErrorDetail = { code: 'ABORTED', message: 'here', notExecuted: true, leader: undefined }
      call.request!.fail(asked.length === 1 ? refusal('b', 1) : last)
    }
    assert.equal((await put(await listen(successor, peers))).message, 'here')
    assert.deepEqual(asked, ['a', 'b', 'a'])
  })

  it('is accepted on the peer port only from a peer identified by its incarnation', async () => {
    const full = {
      code: 'RESOURCE_EXHAUSTED',
      message: 'full',
      notExecuted: true,
      leader: undefined,
    } as const
    const known = new Map<string, number>()
    const peersOnly = new PeerGuard({ peerIncarnations: () => known }, 'db:7001', [])
    const port: Partial<ServerOptions> = {
      refusalOf: (headers, guest) => peersOnly.refusalOf(headers, guest),
      forwarded: true,
    }
    const leader = await listen((call) => call.request!.fail(full), new Map(), undefined, port)
    const follower = await listen(refusesFor('b'), new Map([['b', leader]]))
    const answers = [await put(leader), await put(follower)]
    known.set('a', 8)
    answers.push(await put(follower))
    known.set('a', 7)
    answers.push(await put(follower))
    assert.deepEqual(
      answers.map(({ code, notExecuted, message }) => [code, notExecuted, message]),
      [
        ['INVALID_ARGUMENT', true, 'this is the peer port; clients use db:7001'],
        ['UNAVAILABLE', true, 'the request was forwarded by an unknown node'],
        ['UNAVAILABLE', true, 'the request was forwarded by an unknown node'],
        ['RESOURCE_EXHAUSTED', true, 'full'],
      ],
    )
  })

  it('completes once this node has applied its changes', async () => {
    const forwarded: (boolean | undefined)[] = []
    const changes = (call: PendingWrite): void => {
      forwarded.push(call.request!.needsCommitNotice)
      call.request!.index = 7
      call.request!.succeed({ revision: 9, succeeded: true, current: undefined, session: 0 })
    }
    const port = { forwarded: true }
    const leader = await listen(changes, new Map(), undefined, port, new TestLog(7))
    const own = new TestLog(6)
    const follower = await listen(refusesFor('b'), new Map([['b', leader]]), undefined, {}, own)
    let isAnswered = false
    const answered = put(follower).catch((error: Error) => {
      isAnswered = true
      return error.message
    })
    await until('the answer of the leader', () => own.isAwaited)
    assert.equal(isAnswered, false)
    own.apply(7)
    assert.equal(await answered, 'the put succeeded')
    assert.deepEqual(forwarded, [true], 'so the leader knows that the news of the commit is awaited')
  })

  it('does not wait for this node if it wrote nothing', async () => {
    const method: Method<object, object> = {
      ...{ path: transferMethod.path, request: EMPTY, response: EMPTY, kind: 'other' as const },
      class: 'control',
      execute: (request) => request.succeed({}),
    }
    const answers: (Buffer | undefined)[] = []
    const call = {
      ...{
        path: method.path,
        request: Buffer.alloc(0),
        forwarded: true,
        deadline: Infinity,
        congested: false,
      },
      respond: (_response: Uint8Array, trailers?: Buffer) => void answers.push(trailers),
      fail: () => assert.fail('it is answered'),
      onCancel: () => {},
    }
    unaryHandlers(routerOf({}), new TestLog(7), [method]).get(method.path)!(call)
    assert.deepEqual(answers, [undefined])
  })

  it('arrives as it was sent', async () => {
    const arrived: Uint8Array[] = []
    const takes = (call: PendingWrite): void => {
      arrived.push(call.data)
      call.request!.fail({
        code: 'RESOURCE_EXHAUSTED',
        message: 'full',
        notExecuted: true,
        leader: undefined,
      })
    }
    const follower = await listen(refusesFor('b'), new Map([['b', await listen(takes, new Map())]]))
    const { code, notExecuted } = await put(follower)
    assert.deepEqual(
      [code, notExecuted],
      ['RESOURCE_EXHAUSTED', true],
      'the leader’s own word goes on as it is',
    )
    const sent = encodeCommand(PUT)
    assert.deepEqual(
      arrived.map((data) => Buffer.from(data)),
      [Buffer.from(sent)],
    )
  })

  it('was definitely not executed if there is no connection to the leader', async () => {
    const address = await listen(() => assert.fail('it is gone'), new Map())
    closing.pop()!()
    const { code, notExecuted } = await put(await listen(refusesFor('b'), new Map([['b', address]])))
    assert.deepEqual([code, notExecuted], ['UNAVAILABLE', true])
  })

  it('was definitely not executed if the leader is no longer a member', async () => {
    const { code, notExecuted } = await put(await listen(refusesFor('b'), new Map()))
    assert.deepEqual([code, notExecuted], ['UNAVAILABLE', true])
  })

  it('may have been executed if the leader accepts it and dies', async () => {
    const dies: (() => void)[] = []
    const leader = await listen(() => dies[0]!(), new Map())
    dies.push(closing.pop()!)
    const { code, notExecuted } = await put(await listen(refusesFor('b'), new Map([['b', leader]])))
    assert.deepEqual([code, notExecuted], ['UNAVAILABLE', false])
  })

  it('is refused if its client has many unread responses, unless it is a write', () => {
    const write = refusesFor('b')
    const read = (request: PendingRead): void => write({ request } as unknown as PendingWrite)
    const store = new Store({ write, read, readApplied: read, hold: () => {} }, LIMITS)
    const asked: string[] = []
    const channels = channelsTo(new Map())
    closing.push(() => channels.close())
    const handlers = unaryHandlers(
      routerOf({ store, channels, isStopping: true }),
      new TestLog(),
      Object.values(KV_METHODS),
    )
    const key = Buffer.from('\x0a\x01k')
    const lease = Buffer.from('\x08\x01')
    const large = putRequest.encode(PUT)
    const requests = { Get: key, GetMany: key, Range: '', Rights: '', KeepLeaseAlive: lease, Put: large }
    for (const [name, request] of Object.entries(requests)) {
      const { path } = kvMethods[name as keyof typeof requests]
      const call: UnaryCall = {
        ...{ path, request: Buffer.from(request), forwarded: false, deadline: Infinity, congested: true },
        respond: () => assert.fail('nobody can answer'),
        fail: ({ details }) => void asked.push(`${name}: ${details}`),
        onCancel: () => asked.push(`${name}: forwarded`),
      }
      handlers.get(path)!(call)
    }
    const busy = 'too many requests are waiting: try again later, or send fewer at a time'
    const reads = ['Get', 'GetMany', 'Range', 'Rights', 'KeepLeaseAlive'].map((name) => `${name}: ${busy}`)
    assert.deepEqual(asked, [...reads, 'Put: forwarded'])
  })

  it('gets the response that a stopping leader sends after closing its transport', async () => {
    const peers = new Map<string, string>()
    const channels = new PeerChannels(
      { others: peers },
      (address) => new Channel(address, {}),
      new ManualClock(),
    )
    const takes = ({ request }: PendingWrite): void => {
      channels.lost('b')
      request!.fail({ code: 'RESOURCE_EXHAUSTED', message: 'full', notExecuted: true, leader: undefined })
    }
    peers.set('b', await listen(takes, new Map()))
    assert.equal((await put(await listen(refusesFor('b'), peers, channels))).code, 'RESOURCE_EXHAUSTED')
  })

  it('is abandoned once the transport loses the leader, and the next one uses a new connection', async () => {
    const silent: PendingWrite[] = []
    const peers = new Map<string, string>()
    const channels = channelsTo(peers)
    const takes = (call: PendingWrite): void => {
      if (silent.push(call) === 1) channels.lost('b')
      else
        call.request!.fail({
          code: 'RESOURCE_EXHAUSTED',
          message: 'full',
          notExecuted: true,
          leader: undefined,
        })
    }
    peers.set('b', await listen(takes, new Map()))
    const follower = await listen(refusesFor('b'), peers, channels)
    const first = await put(follower)
    assert.deepEqual([first.code, first.notExecuted], ['UNAVAILABLE', false])
    assert.equal((await put(follower)).code, 'RESOURCE_EXHAUSTED')
  })
})
