import assert from 'node:assert/strict'
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2'
import type { MethodDefinition } from '@grpc/proto-loader'
import { BalsaClient } from '../../../src/client/client.ts'
import type { ImmediateLogin } from '../../../src/client/access/credentials.ts'
import { systemClock } from '../../../src/common/clock.ts'
import type { BalsaError } from '../../../src/common/errors.ts'
import { MessageReader } from '../../../src/rpc/message-framing.ts'
import { BalsaSource } from '../../../src/standby/balsa-source.ts'
import { decodeServerFrame, encodeClientFrame, encodeClientHello } from '../../../src/wire/exchange/frames.ts'
import { loadProtos } from '../../../src/wire/proto.ts'
import { keyAfter } from '../../../src/wire/keys/range.ts'
import { watchRequest, watchResponse } from '../../../src/wire/keys/watch.ts'
import { until } from '../../support/until.ts'
import { ETCD_PROTOS } from '../etcd/support/etcd-client.ts'
import { LOCKS_PROTOS } from './locks-client.ts'
import { HTTP_PATHS } from '../../../src/api/etcd/json/paths.ts'

/** Every method of both APIs. */
export const METHODS = Object.values({ ...loadProtos(), ...LOCKS_PROTOS, ...ETCD_PROTOS }).flatMap(
  (definition) => ('format' in definition ? [] : Object.values<MethodDefinition<object, object>>(definition)),
)

export const base64 = (text: string): string => Buffer.from(text).toString('base64')

export function jsonPathOf(path: string): string | undefined {
  return HTTP_PATHS[path]?.[0]
}

/** The setting of one call. */
export interface Scene {
  readonly leader: string
  readonly follower: string
  readonly root: BalsaClient
  readonly login: ImmediateLogin | undefined
  /** The name of a lock, and the key of its holder. The value is `public` at first, and `secret` later. */
  readonly name: string
  readonly key: string
  readonly lease: string
  readonly path: string
  readonly isJson: boolean
  readonly cleanUps: (() => unknown)[]
}

/** A number is the gRPC status with which a call failed. */
export type Outcome = 'continues' | 'refused' | 'told to reconnect' | number

export interface Row {
  readonly path: string
  readonly variant?: string
  readonly kind: 'watch' | 'feed' | 'observer' | 'waiter' | 'backup' | 'requests'
  /** Opens the call, and shows that it works. Resolves to a function that waits for its next delivery or its end. */
  open(scene: Scene): Promise<() => Promise<Outcome>>
}

/** A call over gRPC or JSON that never retries, and whose flow control window is small. */
class RawCall {
  readonly stream: ClientHttp2Stream
  readonly messages: Buffer[] = []
  /** The end of the response so far. */
  text = ''
  code: number | undefined
  readonly #scene: Scene

  constructor(scene: Scene, address = scene.follower) {
    const { cleanUps, isJson, login, path } = (this.#scene = scene)
    const session: ClientHttp2Session = connect(`http://${address}`)
    cleanUps.push(() => session.destroy())
    const isConsole = path.startsWith('/console/')
    this.stream = session.request({
      ':method': 'POST',
      ':path': isJson ? jsonPathOf(path) : path,
      'content-type': isJson || isConsole ? 'application/json' : 'application/grpc',
      ...(isConsole && { origin: `http://${address}` }),
      ...(login && { authorization: authorizationOf(login) }),
    })
    const reader = new MessageReader(Infinity, {
      take: (message) => void this.messages.push(Buffer.from(message)),
      tooLarge: () => assert.fail('any size is fine'),
    })
    let status: unknown
    for (const event of ['response', 'trailers'])
      this.stream.on(event, (headers: Record<string, string>) => (status = headers['grpc-status']))
    this.stream.on('data', (bytes: Buffer) => {
      this.text = this.text.slice(-10_000) + bytes.toString('latin1')
      if (!isJson && !isConsole) reader.read(bytes, 0, bytes.length)
    })
    this.stream.on('end', () => (this.code = Number(status ?? /"code":(\d+)/.exec(this.text)?.[1] ?? 0)))
    this.stream.on('error', () => {})
  }

  send(request: object): this {
    const { isJson, path } = this.#scene
    const method = METHODS.find((each) => each.path === path)!
    const bytes = request instanceof Uint8Array ? request : method.requestSerialize(request)
    const prefix = Buffer.alloc(5)
    prefix.writeUInt32BE(bytes.length, 1)
    this.stream.write(isJson ? JSON.stringify(request) : Buffer.concat([prefix, bytes]))
    if (isJson || !method.requestStream) this.stream.end()
    return this
  }

  has(value: string): boolean {
    return this.text.includes(value) || this.text.includes(base64(value))
  }

  /** Waits for a condition, or for the end of the call. */
  async wait(isMet: () => boolean): Promise<Outcome> {
    await until(this.#scene.name, () => isMet() || this.code !== undefined)
    return isMet() ? 'continues' : this.code!
  }

  async expect(isMet: () => boolean): Promise<void> {
    assert.equal(await this.wait(isMet), 'continues', `${this.#scene.name}: ${this.code} ${this.text}`)
  }
}

function authorizationOf(login: ImmediateLogin): string {
  const { token, user, password } = login as Partial<Record<'token' | 'user' | 'password', string>>
  return token === undefined ? `Basic ${base64(`${user}:${password}`)}` : `Bearer ${token}`
}

function exchange(forward: boolean): Row['open'] {
  return async (scene) => {
    const call = new RawCall(scene, forward ? scene.follower : scene.leader)
    const keys = [Buffer.from(scene.key)]
    const body = { type: 'read', keys, consistency: 'linearizable', revision: 0 } as const
    call.send(encodeClientHello({ protocolMin: 1, protocolMax: 1, forward, clusterId: new Uint8Array() }))
    await call.send(encodeClientFrame([{ id: 1, body }])).expect(() => call.has('public'))
    return async () => {
      call.send(encodeClientFrame([{ id: 2, body }]))
      await call.expect(() => call.messages.flatMap((each) => decodeServerFrame(each).responses).length > 1)
      return call.has('secret') ? 'continues' : 'refused'
    }
  }
}

const watch: Row['open'] = async (scene) => {
  const from = Buffer.from(scene.key)
  const revision = (await scene.root.get(scene.key))!.modRevision
  const call = new RawCall(scene)
  call.send(watchRequest.encode({ from, to: keyAfter(from), revision, previous: false }))
  await call.expect(() => call.has('public'))
  return async () => {
    const outcome = await call.wait(() => call.has('secret'))
    if (outcome !== 0) return outcome
    return watchResponse.decode(call.messages.at(-1)!).error ? 'refused' : 'told to reconnect'
  }
}

const standbyFeed: Row['open'] = async ({ cleanUps, follower, key, login, root }) => {
  const client = new BalsaClient({ endpoints: [follower], login })
  const source = new BalsaSource(client, Buffer.from(key), systemClock())
  cleanUps.push(() => source.close())
  await source.head()
  const batches = source.changesAfter((await root.get(key))!.modRevision - 1)[Symbol.asyncIterator]()
  const nextChange = async (): Promise<Outcome> => {
    for (;;) {
      const batch = await batches.next()
      assert.ok(batch.done !== true)
      if (batch.value.some(({ changes }) => changes.length > 0)) return 'continues'
    }
  }
  await nextChange()
  return () =>
    nextChange().catch(({ code }: BalsaError) => {
      assert.match(code, /UNAUTHENTICATED|PERMISSION_DENIED/)
      return 'refused'
    })
}

const etcdWatch: Row['open'] = async (scene) => {
  const { modRevision } = (await scene.root.get(scene.key))!
  const call = new RawCall(scene)
  call.send({ create_request: { key: base64(scene.key), start_revision: modRevision } })
  await call.expect(() => call.has('public'))
  return async () => {
    const isCanceled = (): boolean => call.has('permission denied') || call.has('there is no user')
    const outcome = await call.wait(() => call.has('secret') || isCanceled())
    if (call.has('secret')) return 'continues'
    return isCanceled() ? 'refused' : outcome === 14 ? 'told to reconnect' : outcome
  }
}

const keepAlive: Row['open'] = async (scene) => {
  const request = { ID: scene.lease }
  const first = new RawCall(scene)
  const renew = (call: RawCall): Promise<Outcome> => {
    const { length } = call.messages
    return call.send(request).wait(() => call.messages.length > length || call.has('"TTL"'))
  }
  assert.equal(await renew(first), 'continues')
  // The gateway reads a whole body before it serves any of it.
  const second = scene.isJson ? new RawCall(scene) : first
  return () => renew(second)
}

/** The client stops reading a response that is larger than all buffers. */
function download(request: object): Row['open'] {
  return async (scene) => {
    const call = new RawCall(scene).send(request)
    call.stream.once('data', () => call.stream.pause())
    await call.expect(() => call.text !== '' && !call.has('{"error"'))
    return () => {
      call.stream.resume()
      return call.wait(() => call.code === 0)
    }
  }
}

const observe: Row['open'] = async (scene) => {
  const call = new RawCall(scene).send({ name: base64(scene.name) })
  await call.expect(() => call.has('public'))
  return () => call.wait(() => call.has('secret'))
}

const waitInQueue: Row['open'] = async (scene) => {
  const { name, root } = scene
  const lease = scene.path.startsWith('/balsa.') ? (await root.lease({ ttlMs: 240_000 })).id : undefined
  const call = new RawCall(scene).send(
    lease ? { name, id: name, lease, rememberForever: true } : { name: base64(name) },
  )
  const isQueued = async (): Promise<boolean> => {
    for await (const { key } of root.scan({ prefix: `${name}/` }))
      if (Buffer.from(key).toString() !== scene.key) return true
    return false
  }
  await until(`the key of ${name}`, isQueued)
  return async () => {
    const outcome = await call.wait(() => call.code === 0)
    assert.equal(await isQueued(), outcome === 'continues', `the key of ${name}`)
    return outcome
  }
}

/** The console's pages poll, so a request lasts only as long as its body takes. */
const consoleRequest: Row['open'] = async (scene) => {
  const [slow, control] = [new RawCall(scene), new RawCall(scene)]
  slow.stream.write('{')
  control.stream.end('{}')
  await control.expect(() => control.has('mayControl'))
  return async () => {
    slow.stream.end('}')
    return (await slow.wait(() => slow.has('mayControl'))) === 'continues' ? 'continues' : 'refused'
  }
}

const BULK = { key: base64('app/bulk/'), range_end: base64('app/bulk0') }

export const ROWS: readonly Row[] = [
  { path: '/balsa.v1.Kv/Exchange', kind: 'requests', open: exchange(false) },
  { path: '/balsa.v1.Kv/Exchange', variant: 'relayed', kind: 'requests', open: exchange(true) },
  { path: '/balsa.v1.Kv/Watch', kind: 'watch', open: watch },
  { path: '/balsa.v1.Kv/Watch', variant: 'standby', kind: 'feed', open: standbyFeed },
  { path: '/balsa.v1.Cluster/Backup', kind: 'backup', open: download({}) },
  { path: '/balsa.v1.Locks/Lock', kind: 'waiter', open: waitInQueue },
  { path: '/balsa.v1.Locks/StartJob', kind: 'waiter', open: waitInQueue },
  { path: '/etcdserverpb.Watch/Watch', kind: 'watch', open: etcdWatch },
  { path: '/etcdserverpb.Lease/LeaseKeepAlive', kind: 'requests', open: keepAlive },
  { path: '/etcdserverpb.Maintenance/Snapshot', kind: 'backup', open: download({}) },
  { path: '/etcdserverpb.KV/RangeStream', kind: 'requests', open: download(BULK) },
  {
    path: '/etcdserverpb.KV/RangeStream',
    variant: 'sorted',
    kind: 'requests',
    open: download({ ...BULK, sort_target: 'VALUE' }),
  },
  { path: '/v3electionpb.Election/Observe', kind: 'observer', open: observe },
  { path: '/v3electionpb.Election/Campaign', kind: 'waiter', open: waitInQueue },
  { path: '/v3lockpb.Lock/Lock', kind: 'waiter', open: waitInQueue },
  { path: '/console/api/raft', kind: 'requests', open: consoleRequest },
]
