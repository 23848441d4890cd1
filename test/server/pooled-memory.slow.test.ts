import { type EventEmitter, once } from 'node:events'
import { request } from 'node:http'
import { type ClientHttp2Session, type ClientHttp2Stream, connect, type Settings } from 'node:http2'
import { after, before, describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { BalsaClient } from '../../src/client/client.ts'
import { watchRequest } from '../../src/wire/keys/watch.ts'
import { queued } from '../api/support/locks-client.ts'
import { base64, jsonPathOf, METHODS } from '../api/support/long-calls.ts'
import { assertKeepsNoPools } from '../support/garbage.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Authority, writeFiles } from '../support/tls/authority.ts'

const WATCH = '/balsa.v1.Kv/Watch'
const ETCD_WATCH = '/etcdserverpb.Watch/Watch'
const KEEP_ALIVE = '/etcdserverpb.Lease/LeaseKeepAlive'
const OBSERVE = '/v3electionpb.Election/Observe'
const CAMPAIGN = '/v3electionpb.Election/Campaign'
const ETCD_LOCK = '/v3lockpb.Lock/Lock'

const NOT_READING: Settings = { initialWindowSize: 0 }

let node: LiveNode
let client: BalsaClient
let session: ClientHttp2Session
const connections: { destroy(): void }[] = []

/** Starts a call with one request. */
type Call = (path: string, message: object) => EventEmitter

function newSession(settings: Settings = {}): ClientHttp2Session {
  const opened = connect(`http://${node.clientAddress}`, { settings })
  connections.push(opened)
  return opened
}

function framed(path: string, message: object, isCompressed = false): Buffer {
  const plain = message instanceof Uint8Array ? message : methodOf(path).requestSerialize(message)
  const bytes = isCompressed ? gzipSync(plain) : plain
  const frame = Buffer.alloc(5 + bytes.length)
  frame.writeUInt8(Number(isCompressed))
  frame.writeUInt32BE(bytes.length, 1)
  frame.set(bytes, 5)
  return frame
}

function methodOf(path: string): (typeof METHODS)[number] {
  return METHODS.find((method) => method.path === path)!
}

function grpc(path: string, message: object, on = session, isCompressed = false): ClientHttp2Stream {
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
  const stream = on.request({ ...headers, ...(isCompressed && { 'grpc-encoding': 'gzip' }) })
  stream.on('error', () => {}).write(framed(path, message, isCompressed))
  return methodOf(path)?.requestStream === true ? stream : stream.end()
}

const json: Call = (path, message) => {
  const call = request(`http://${node.clientAddress}${jsonPathOf(path)}`, { method: 'POST', agent: false })
  connections.push(call)
  call.on('response', (response) => response.on('error', () => {}).on('data', () => call.emit('data')))
  return call.on('error', () => {}).end(JSON.stringify(message))
}

const newLease = async (): Promise<string> => (await client.lease({ ttlMs: 600_000 })).id

/** Lets calls join a queue whose head stays. */
async function assertWaitersKeepNoPools(name: string, join: (lease: string) => void): Promise<void> {
  await client.lock(name, { ttlMs: 600_000 })
  await assertKeepsNoPools(async (i) => {
    join(await newLease())
    await queued(client, name, i + 2)
  })
}

describe("a node keeps no views of Node's buffer pool for", () => {
  before(async () => {
    node = await startLiveNode()
    client = new BalsaClient({ endpoints: [node.clientAddress] })
    session = newSession()
  })
  after(async () => {
    for (const connection of connections) connection.destroy()
    await client.close()
    await node.stop()
  })

  const watchOf = (i: number): Uint8Array => {
    const [from, to, clusterId] = [Buffer.from(`w${i}/`), Buffer.from(`w${i}0`), new Uint8Array()]
    return watchRequest.encode({ from, to, revision: 0, previous: false, clusterId })
  }

  it('a connection', () =>
    assertKeepsNoPools(() =>
      once(grpc('/etcdserverpb.KV/Range', { key: 'aa==' }, newSession()).resume(), 'close'),
    ))

  it('a TLS connection, at either end', async () => {
    const authority = await Authority.create()
    const files = await writeFiles(temporaryDirectory(), 'node', await authority.issue('node'), authority.ca)
    await using secure = await startLiveNode({ tlsCert: files.cert, tlsKey: files.key })
    await using clients = new AsyncDisposableStack()
    const options = { endpoints: [secure.clientAddress], tls: { ca: authority.ca } }
    await assertKeepsNoPools(() => clients.use(new BalsaClient(options)).get('key'))
  })

  it('an Exchange stream and its session', () =>
    assertKeepsNoPools(async (i) => {
      const other = new BalsaClient({ endpoints: [node.clientAddress] })
      connections.push({ destroy: () => void other.close() })
      await other.put(`session/${i}`, 'old')
      await other.cas(`session/${i}`, { value: 'other' }, 'new')
      await other.transaction({ then: [{ get: `session/${i}` }] })
    }))

  it('a watch', () => assertKeepsNoPools((i) => once(grpc(WATCH, watchOf(i)), 'data')))

  it('a watch with a compressed request', () =>
    assertKeepsNoPools((i) => once(grpc(WATCH, watchOf(i), session, true), 'data')))

  it('a watch whose client does not read', () => {
    const stalled = newSession(NOT_READING)
    return assertKeepsNoPools((i) => once(grpc(WATCH, watchOf(i), stalled), 'response'))
  })

  // Small changes wait in the response, and once that is full, in the gateway's queue.
  for (const [place, firstBytes] of Object.entries({ response: 1, queue: 100_000 })) {
    it(`an unread JSON event in the ${place}`, async () => {
      const request = { create_request: { key: base64(place) } }
      const stalled = newSession(NOT_READING).request({ ':method': 'POST', ':path': jsonPathOf(ETCD_WATCH) })
      await once(stalled.on('error', () => {}).end(JSON.stringify(request)), 'response')
      // This watch shows when the node has sent a change to both.
      const witness = grpc(ETCD_WATCH, request)
      await once(witness, 'data')
      await assertKeepsNoPools((i) =>
        Promise.all([once(witness, 'data'), client.put(place, 'x'.repeat(i === 0 ? firstBytes : 1))]),
      )
    })
  }

  it('a health watch', () =>
    assertKeepsNoPools(() => once(grpc('/grpc.health.v1.Health/Watch', new Uint8Array()), 'data')))

  it('a waiter for a lock', () =>
    assertWaitersKeepNoPools('lock', (lease) =>
      grpc('/balsa.v1.Locks/Lock', { name: 'lock', lease, value: Buffer.from('mine') }),
    ))

  it('a waiter for a shared lock', () =>
    assertWaitersKeepNoPools('shared', (lease) =>
      grpc('/balsa.v1.Locks/Lock', { name: 'shared', lease, mode: 'LOCK_MODE_SHARED' }),
    ))

  it('a waiter for a job', () =>
    assertWaitersKeepNoPools('job', (lease) =>
      grpc('/balsa.v1.Locks/StartJob', { id: 'job', lease, rememberForever: true }),
    ))

  it("a waiter for a job's lock", () =>
    assertWaitersKeepNoPools('named', (lease) =>
      grpc('/balsa.v1.Locks/StartJob', { id: `job-${lease}`, lock: 'named', lease, rememberForever: true }),
    ))

  for (const [protocol, call] of Object.entries<Call>({ gRPC: grpc, JSON: json })) {
    const nameOf = (kind: string): string => `${kind} ${protocol}`

    it(`an etcd watch, with ${protocol}`, () =>
      assertKeepsNoPools((i) => once(call(ETCD_WATCH, { create_request: { key: base64(`e${i}`) } }), 'data')))

    it(`a keepalive stream, with ${protocol}`, () =>
      assertKeepsNoPools(async () => once(call(KEEP_ALIVE, { ID: await newLease() }), 'data')))

    it(`an observer, with ${protocol}`, () =>
      assertKeepsNoPools(async (i) => {
        const name = nameOf(`observed ${i}`)
        await client.elect(name, { value: 'leader', ttlMs: 600_000 })
        await once(call(OBSERVE, { name: base64(name) }), 'data')
      }))

    it(`a waiter for an etcd lock, with ${protocol}`, () =>
      assertWaitersKeepNoPools(nameOf('lock'), (lease) =>
        call(ETCD_LOCK, { name: base64(nameOf('lock')), lease }),
      ))

    it(`a candidate, with ${protocol}`, () =>
      assertWaitersKeepNoPools(nameOf('election'), (lease) =>
        call(CAMPAIGN, { name: base64(nameOf('election')), lease, value: base64('mine') }),
      ))
  }
})
