// Each client writes, watches the time that the campaign keeps writing, and renews a lease. It repeats what fails, as an
// application would.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client, credentials } from '@grpc/grpc-js'
import { Etcd3 } from 'etcd3'
import { ETCD_KV } from '../../bench/clusters/node.ts'
import { methodsOf, type UnaryMethod } from '../../bench/clusters/unary.ts'
import { BalsaClient } from '../../src/index.ts'
import { ETCD_GO } from '../impairments/clients/etcd-go.ts'
import { type ClientName, type Entrance, TIMEOUTS_MS } from './table.ts'

/** Patroni reads only the keys of its scope. */
export const TICK_KEYS = Object.freeze(['tick', '/service/db/initialize'] as const)
const [TICK] = TICK_KEYS

export const PATRONI_VERSIONS = Object.freeze({ 'patroni-3': '3.0.2', 'patroni-4': '4.1.6' })

const LEASE_SECONDS = 20
/** The library gives up a lock well before its lease can expire. */
const LOCK_TTL_MS = 30_000
const PAUSE_MS = 500

const LEASE = methodsOf('etcd/rpc.proto', 'etcdserverpb.Lease', String)
const WATCH = methodsOf('etcd/rpc.proto', 'etcdserverpb.Watch').Watch!

export interface Assignment {
  readonly name: string
  readonly entrance: Entrance
  /** The impaired node comes first. */
  readonly endpoints: readonly string[]
  /** Has a subdirectory for each version of Patroni. */
  readonly packages: string
  wrote(): void
  /** @param atMs when the latest change that it has seen was written */
  saw(atMs: number): void
  lostLease(): void
  /** The client's own circuit breaker has kept its watch from contacting any node. */
  blockedWatch(): void
}

export const CLIENT_STARTERS: Readonly<Record<ClientName, (assignment: Assignment) => Promise<void> | void>> =
  {
    library: startLibrary,
    'etcd-go': (assignment) => follow(assignment, ETCD_GO, assignment.endpoints),
    etcd3: startEtcd3,
    'grpc-js': startGrpc,
    http: startHttp,
    'patroni-3': (assignment) => startPatroni(assignment, 'patroni-3'),
    'patroni-4': (assignment) => startPatroni(assignment, 'patroni-4'),
  }

function repeat(attempt: () => Promise<unknown>, pauseMs = PAUSE_MS): void {
  const loop = async (): Promise<void> => {
    for (; ; await sleep(pauseMs)) await attempt().catch(() => {})
  }
  void loop()
}

async function startLibrary(assignment: Assignment): Promise<void> {
  const client = new BalsaClient({ endpoints: [...assignment.endpoints], timeoutMs: TIMEOUTS_MS.library })
  const lock = await client.lock(`lock/${assignment.name}`, { ttlMs: LOCK_TTL_MS })
  lock.signal.addEventListener('abort', () => assignment.lostLease())
  const mirror = await client.mirror({ key: TICK })
  setInterval(() => assignment.saw(Number(mirror.get(TICK)!.text())), 100)
  repeat(() => client.put(assignment.name, 'value').then(() => assignment.wrote()))
}

async function startEtcd3(assignment: Assignment): Promise<void> {
  const client = new Etcd3({
    hosts: [...assignment.endpoints],
    // Otherwise all channels of this process to one address would share a connection.
    grpcOptions: { 'grpc.use_local_subchannel_pool': 1 },
    defaultCallOptions: ({ isStream }) => (isStream ? {} : { deadline: Date.now() + TIMEOUTS_MS.etcd3 }),
  })
  await client
    .lease(LEASE_SECONDS)
    .on('lost', () => assignment.lostLease())
    .grant()
  const watcher = await client.watch().key(TICK).create()
  watcher.on('put', ({ value }) => assignment.saw(Number(value))).on('error', () => {})
  watcher.on('disconnected', (error) => {
    if ('isBrokenCircuitError' in error) assignment.blockedWatch()
  })
  repeat(() =>
    client
      .put(assignment.name)
      .value('value')
      .exec()
      .then(() => assignment.wrote()),
  )
}

/** With the default policy, `pick_first`, a channel with several addresses returns to the first. */
async function startGrpc(assignment: Assignment): Promise<void> {
  const { endpoints, name } = assignment
  const policy = endpoints.length > 1 ? 'round_robin' : 'pick_first'
  const connect = (): Client =>
    new Client(`ipv4:${endpoints.join()}`, credentials.createInsecure(), {
      'grpc.service_config': JSON.stringify({ loadBalancingConfig: [{ [policy]: {} }] }),
      'grpc.use_local_subchannel_pool': 1,
    })
  const shared = connect()
  // Otherwise, renewals would take turns too, and chance would decide how many writes in a row meet the impaired node.
  const writer = policy === 'round_robin' ? connect() : shared
  const call = async <Response>(method: UnaryMethod, body: object): Promise<Response> => {
    const stream = open(method, body, { deadline: Date.now() + TIMEOUTS_MS['grpc-js'] })
    return ((await stream.end().toArray()) as Response[])[0]!
  }
  const open = (method: UnaryMethod, body: object, options = {}) => {
    const client = method === ETCD_KV.Put ? writer : shared
    const stream = client.makeBidiStreamRequest(
      method.path,
      method.requestSerialize,
      method.responseDeserialize,
      options,
    )
    stream.write(body)
    return stream
  }
  const { ID } = await call<{ ID: string }>(LEASE.LeaseGrant!, { TTL: LEASE_SECONDS })
  repeat(() => call(ETCD_KV.Put!, { key: Buffer.from(name) }).then(() => assignment.wrote()))
  repeat(async () => {
    if ((await call<{ TTL: string }>(LEASE.LeaseKeepAlive!, { ID })).TTL === '0') assignment.lostLease()
  }, 2000)
  let startRevision = 0
  repeat(async () => {
    const stream = open(WATCH, { createRequest: { key: Buffer.from(TICK), startRevision } })
    for await (const { events } of stream as AsyncIterable<{
      events: { kv: { value: Buffer; modRevision: number } }[]
    }>)
      for (const { kv } of events) {
        startRevision = kv.modRevision + 1
        assignment.saw(Number(kv.value))
      }
  })
}

/** It keeps its connections, and takes the next address after a failure. */
async function startHttp(assignment: Assignment): Promise<void> {
  const { endpoints, name } = assignment
  const agent = new Agent({ keepAlive: true })
  let turn = 0
  const post = async (path: string, body: object, signal?: AbortSignal): Promise<IncomingMessage> => {
    const ownTurn = turn
    const url = `http://${endpoints[ownTurn % endpoints.length]}/v3${path}`
    try {
      const sent = request(url, { method: 'POST', agent, signal }).on('error', () => {})
      const [response] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
      if (response.statusCode === 200) return response
      throw new Error(JSON.stringify(await json(response)))
    } catch (error) {
      if (turn === ownTurn) turn++
      throw error
    }
  }
  const call = async <Response>(path: string, body: object): Promise<Response> =>
    (await json(await post(path, body, AbortSignal.timeout(TIMEOUTS_MS.http)))) as Response
  const { ID } = await call<{ ID: string }>('/lease/grant', { TTL: LEASE_SECONDS })
  repeat(() => call('/kv/put', { key: btoa(name) }).then(() => assignment.wrote()))
  repeat(async () => {
    const { result } = await call<{ result: { TTL?: string } }>('/lease/keepalive', { ID })
    if (result.TTL === undefined) assignment.lostLease()
  }, 2000)
  let start = 0
  repeat(async () => {
    const response = await post('/watch', { create_request: { key: btoa(TICK), start_revision: start } })
    const lines = createInterface(response).on('error', () => {})
    lines.on('line', (line) => {
      const { result } = JSON.parse(line) as { result?: { events?: { kv: Record<string, string> }[] } }
      for (const { kv } of result?.events ?? []) {
        start = Number(kv.mod_revision) + 1
        assignment.saw(Number(atob(kv.value!)))
      }
    })
    await new Promise((resolve) => response.on('close', resolve))
  })
}

function startPatroni(assignment: Assignment, client: keyof typeof PATRONI_VERSIONS): void {
  const { endpoints, entrance, name, packages } = assignment
  const script = join(import.meta.dirname, 'patroni-member.py')
  const args = [script, name, entrance === 'all' ? 'discover' : 'fixed', ...endpoints]
  follow(assignment, 'python3', args, { PYTHONPATH: join(packages, client), PYTHONDONTWRITEBYTECODE: '1' })
}

/** Runs a program that prints its events, and exits when its input closes with this process. */
function follow(assignment: Assignment, program: string, args: readonly string[], env = {}): void {
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'], env: { ...process.env, ...env } })
  let hasSeenChange = false
  createInterface(child.stdout).on('line', (line) => {
    const { call, atMs } = JSON.parse(line) as { call: string; atMs: number }
    if (call === 'Put') assignment.wrote()
    if (call === 'lease lost') assignment.lostLease()
    if (call !== 'Watch') return
    assignment.saw(atMs)
    // etcd's client starts its streams at the first address, and then gets the others.
    if (!hasSeenChange) child.stdin.write('\n')
    hasSeenChange = true
  })
}
