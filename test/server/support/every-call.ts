import type { MethodDefinition } from '@grpc/grpc-js'
import { CLASSES } from '../../../src/console/methods.ts'
import { loadEtcdProtos } from '../../../src/api/etcd/messages.ts'
import { BalsaClient } from '../../../src/index.ts'
import type { Channel } from '../../../src/rpc/channel.ts'
import { loadProtos } from '../../../src/wire/proto.ts'
import { encodeClientFrame, encodeClientHello } from '../../../src/wire/exchange/frames.ts'
import { encodeCommand } from '../../../src/wire/log/command.ts'
import { commandOf, NO_SESSION } from '../../../src/wire/unary/header.ts'
import { exchangeMethod } from '../../../src/wire/services.ts'
import { LOCKS_PROTOS } from '../../api/support/locks-client.ts'

export interface Target {
  readonly address: string
  readonly channel: Channel
  readonly token: string
}

/** Resolves once the node has responded, whether with a result or an error. */
export type Call = (target: Target) => Promise<unknown>

/** Valid both as a name and as base64. */
const TEXT = 'abcd'

/** Each method takes the fields that it knows. */
const FIELDS = {
  ...{ key: TEXT, keys: [TEXT], value: TEXT, name: TEXT, user: TEXT, role: TEXT, from: TEXT, prefix: '' },
  ...{ ID: 7, lease: 7, leases: [7], TTL: 600, ttlMs: 600_000, limit: 10, range_end: 'AA==' },
  puts: [{ key: TEXT, value: TEXT }],
  success: [{ request_put: { key: TEXT } }, { request_range: { key: TEXT } }],
  create_request: { key: TEXT, start_revision: 1 },
}

/** Requests that would otherwise be invalid, or undo what later ones need. */
const REQUESTS: Readonly<Record<string, object>> = {
  '/balsa.v1.Kv/Put': { key: TEXT, value: TEXT },
  '/balsa.v1.Kv/RevokeLease': { lease: 8 },
  '/balsa.v1.Locks/StartJob': { id: 'job', lease: 7, rememberForever: true },
  '/balsa.v1.Cluster/TransferLeadership': { to: 'unknown' },
  '/etcdserverpb.Lease/LeaseRevoke': { ID: 8 },
  '/etcdserverpb.KV/Put': { key: TEXT, value: TEXT },
  '/etcdserverpb.Auth/UserAdd': { name: TEXT, options: { no_password: true } },
  '/etcdserverpb.Auth/UserChangePassword': { name: '' },
}

/** A request for the gRPC method with this path. */
export function requestFor(path: string): object {
  return REQUESTS[path] ?? FIELDS
}

function grpcCall({ path, requestSerialize }: MethodDefinition<object, object>): Call {
  const request = requestSerialize(requestFor(path))
  return ({ channel, token }) =>
    new Promise((closed) => {
      const listener = { message: () => closed(stream.abort()), closed }
      const stream = channel.stream(path, listener, [['authorization', `Bearer ${token}`]])
      stream.send(request)
      stream.end()
    })
}

/** A write and the copy of a fast write, on a stream that a follower relays to the leader. */
const relayedCall: Call = ({ channel, token }) =>
  new Promise((closed) => {
    const stream = channel.stream(exchangeMethod.path, { message() {}, closed }, [
      ['authorization', `Bearer ${token}`],
    ])
    const command = encodeCommand(commandOf(NO_SESSION, { type: 'delete', key: Buffer.from('relayed') }))
    stream.send(
      encodeClientHello({ protocolMin: 1, protocolMax: 1, clusterId: Buffer.alloc(0), forward: true }),
    )
    stream.send(
      encodeClientFrame([
        { id: 1, body: { type: 'command', command } },
        { id: 2, body: { type: 'hold', command } },
      ]),
    )
    stream.end()
  })

function httpCall(path: string, body?: object): Call {
  return async ({ address, token }) => {
    const origin = `http://${address}`
    const headers = { authorization: `Bearer ${token}`, ...(path.startsWith('/console') && { origin }) }
    await fetch(origin + path, { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) })
      .then((response) => response.body?.cancel())
      // A node cuts off a response that has already begun.
      .catch(() => {})
  }
}

/** The library retries, so it must succeed despite one fault. */
function libraryCall(use: (client: BalsaClient) => Promise<unknown>): Call {
  return async ({ address, token }) => {
    await using client = new BalsaClient({ endpoints: [address], login: { token }, timeoutMs: 20_000 })
    await use(client)
  }
}

async function watchPut(client: BalsaClient): Promise<void> {
  const { revision } = await client.put('watched', '')
  for await (const change of client.watch({ prefix: 'watched' }, { fromRevision: revision })) {
    if (change.revision > revision) break
    await client.put('watched', '')
  }
}

/** A call of each method in the service definitions and of the console, and of each kind of HTTP route and library request. */
export function everyCall(): Map<string, Call> {
  const methods = Object.values({ ...loadProtos(), ...LOCKS_PROTOS, ...loadEtcdProtos() })
    .flatMap((service) => ('format' in service ? [] : Object.values(service)))
    .filter(({ path }) => !path.startsWith('/balsa.v1.Raft/'))
  const pages = ['/metrics', '/livez', '/readyz', '/health', '/version', '/console']
  const gateway = ['kv/put', 'kv/range', 'kv/txn', 'watch', 'lease/keepalive'].map((path) => `/v3/${path}`)
  const webConsole = Object.keys(CLASSES).map((name) => `/console/api/${name}`)
  return new Map([
    ...pages.map((path) => [path, httpCall(path)] as const),
    ...[...gateway, ...webConsole].map(
      (path) => [path, httpCall(path, { ...FIELDS, to: 'unknown' })] as const,
    ),
    ['a relayed stream', relayedCall],
    ['library: put', libraryCall((client) => client.put(TEXT, TEXT))],
    ['library: scan', libraryCall((client) => client.scan({ prefix: TEXT }).toArray())],
    ['library: watch', libraryCall(watchPut)],
    ...methods.map((method) => [method.path, grpcCall(method)] as const),
  ])
}
