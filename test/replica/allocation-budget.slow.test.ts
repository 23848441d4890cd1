import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { BalsaClient } from '../../src/client/client.ts'
import type { Connector } from '../../src/client/network/runtime.ts'
import { systemRuntime } from '../../src/client/network/system-runtime.ts'
import { ETCD_PROTOS } from '../api/etcd/support/etcd-client.ts'
import { Watching } from '../api/etcd/support/watching.ts'
import { PlainClient } from '../requests/support/plain-client.ts'
import { until } from '../support/until.ts'
import { AllocationCounter, type Allocations } from './support/count-allocations.ts'
import type { Responses } from './support/counted-cluster.ts'

/** The size of a value, and how many are measured: enough to average out memory that is allocated in blocks. */
const SIZES = [
  // Node takes its messages from the buffer pool.
  { bytes: 3900, count: 66 },
  { bytes: 32_000, count: 16 },
  { bytes: 500_000, count: 3 },
]

/**
 * The maximum buffer bytes allocated per byte of value, for each of `SIZES`. `etcd` and `balsa` are the sums over three
 * nodes that serve that API, and `library` is the client. There is room for about half a copy on each node that handles
 * the value. Lower a budget when a copy is removed. `BALSA_SHOW_ALLOCATIONS=1` prints all figures and call sites
 * if Node runs this file directly.
 */
const BUDGETS = {
  'cold list': { etcd: [2.6, 2.6, 2.5], balsa: [3.1, 2.9, 2.9], library: [2.6, 2.6, 2.6] },
  'warm list': { etcd: [1.6, 1.6, 2.5], balsa: [2.1, 1.9, 2.9], library: [2.6, 2.6, 2.6] },
  get: { etcd: [2.6, 1.5, 2.5], balsa: [2.5, 1.5, 2.5], library: [2.5, 2.6, 2.6] },
  'put with previous': { etcd: [19.8, 14.8, 16.1], balsa: [27.8, 19.0, 19.3], library: [5.5, 4.5, 4.6] },
  'watched update': { etcd: [17.8, 11.9, 12.1], balsa: [17.8, 12.0, 12.1], library: [7.5, 6.8, 6.8] },
  'watched update at a follower': {
    etcd: [20.9, 14.0, 14.2],
    balsa: [18.8, 13.0, 13.2],
    library: [7.5, 6.8, 6.8],
  },
}

const PROGRAM = new URL('support/counted-cluster.ts', import.meta.url)
const APIS = { etcd: etcdApi, balsa: balsaApi }

/** Each API and size has its own keys. */
const DATA_SETS = (['etcd', 'balsa'] as const).flatMap((api) =>
  SIZES.map(({ bytes, count }, column) => {
    const prefix = `${api}/${bytes}/`
    const keys = Array.from({ length: count }, (_, i) => `${prefix}${i}`)
    return { api, column, prefix, keys, value: randomBytes(bytes) }
  }),
)

const exited = new AbortController()
let cluster: ChildProcess
let observer: BalsaClient
let addresses: Record<'leader' | 'follower', string>

describe('the bytes allocated per byte of value', () => {
  before(async () => {
    cluster = fork(PROGRAM, { execArgv: RUN_TYPESCRIPT })
    cluster.on('exit', (code) => exited.abort(`the nodes exited with code ${code}`))
    await startNodes()
    for (const { keys, value } of DATA_SETS) await Promise.all(keys.map((key) => observer.put(key, value)))
    await allApplied()
    await observer.close()
    // After a restart, the values are only in LevelDB.
    await startNodes()
  })
  after(async () => {
    if (cluster.connected) cluster.disconnect()
    await observer.close()
  })

  for (const data of DATA_SETS) {
    const { api, keys, prefix, value } = data

    it(`reads of ${value.length} bytes through the ${api} API stay within their budgets`, async () => {
      await using client = APIS[api](addresses.leader)
      await client.get('missing')
      for (const row of ['cold list', 'warm list'] as const)
        await assertBudget(row, data, async () => assert.equal(await client.list(prefix), keys.length))
      await assertBudget('get', data, async () => {
        for (const key of keys) assert.ok(await client.get(key))
      })
    })

    it(`puts of ${value.length} bytes through the ${api} API stay within their budgets`, async () => {
      await using client = APIS[api](addresses.leader)
      await client.get('missing')
      await assertBudget('put with previous', data, async () => {
        for (const key of keys) assert.ok(await client.put(key, value))
      })
    })

    for (const role of ['leader', 'follower'] as const) {
      const row = role === 'leader' ? 'watched update' : 'watched update at a follower'
      it(`a ${row} of ${value.length} bytes through the ${api} API stays within its budgets`, async () => {
        await using client = APIS[api](addresses[role])
        await client.get('missing')
        const nextEvent = await client.watch(prefix)
        await assertBudget(row, data, async () => {
          for (const key of keys) {
            await client.update(key, value)
            assert.ok(await nextEvent())
          }
        })
      })
    }
  }
})

async function assertBudget(
  row: keyof typeof BUDGETS,
  { api, column, keys, value }: (typeof DATA_SETS)[number],
  work: () => Promise<void>,
): Promise<void> {
  const perByte = (bytes: number): number => bytes / (keys.length * value.length)
  const check = (part: typeof api | 'library', allocations: Allocations): void => {
    // The value cache grows in large steps, and only until it is full.
    const sites = Object.entries(allocations)
      .filter(([site]) => !site.includes('#growOrCompact'))
      .sort(([, a], [, b]) => b - a)
    const total = perByte(sites.reduce((sum, [, bytes]) => sum + bytes, 0))
    const budget = BUDGETS[row][part][column]!
    const report = [
      `${row}, ${part}, ${value.length} bytes: ${total.toFixed(2)} per byte, budget ${budget}`,
      ...sites.slice(0, 12).map(([site, bytes]) => `${perByte(bytes).toFixed(2).padStart(6)} ${site}`),
    ].join('\n')
    if (process.env.BALSA_SHOW_ALLOCATIONS !== undefined) console.log(report)
    assert.ok(total > 0 && total <= budget, report)
  }
  await request('count')
  const counter = api === 'balsa' ? new AllocationCounter() : undefined
  let library: Allocations | undefined
  let nodes: Allocations
  try {
    await work().finally(() => (library = counter?.stop()))
    await allApplied()
  } finally {
    nodes = await request('report')
  }
  check(api, nodes)
  if (library !== undefined) check('library', library)
}

async function request<Message extends keyof Responses>(message: Message): Promise<Responses[Message]> {
  cluster.send(message)
  const responses = await once(cluster, 'message', { signal: exited.signal })
  return responses[0] as Responses[Message]
}

async function startNodes(): Promise<void> {
  const endpoints = await request('start')
  observer = new BalsaClient({ endpoints, timeoutMs: 30_000 })
  await allApplied()
  const { nodes } = await observer.status()
  const leader = nodes.find(({ role }) => role === 'leader')!.clientAddress
  addresses = { leader, follower: endpoints.find((endpoint) => endpoint !== leader)! }
}

async function allApplied(): Promise<void> {
  await until('all nodes to apply the writes', async () => {
    const { nodes } = await observer.status()
    return nodes.every(({ health, revision }) => health === 'serving' && revision === nodes[0]!.revision)
  })
}

/** A client of one node. The boolean results report whether a value or a previous value was returned. */
interface Api extends AsyncDisposable {
  get(key: string): Promise<boolean>
  /** Resolves to the number of entries. */
  list(prefix: string): Promise<number>
  put(key: string, value: Buffer): Promise<boolean>
  /** Writes in a transaction, as Kubernetes does. */
  update(key: string, value: Buffer): Promise<unknown>
  /** Resolves to a function that waits for the next event. */
  watch(prefix: string): Promise<() => Promise<boolean>>
}

function etcdApi(address: string): Api {
  const kv = new PlainClient(address, ETCD_PROTOS, 'etcdserverpb.KV')
  const rangeOf = (prefix: string) => ({ key: Buffer.from(prefix), range_end: Buffer.from(`${prefix}~`) })
  let watching: Watching | undefined
  return {
    get: async (key) => 'kvs' in (await kv.call('Range', { key: Buffer.from(key) })),
    list: async (prefix) => ((await kv.call('Range', rangeOf(prefix))).kvs as unknown[]).length,
    put: async (key, value) =>
      'prev_kv' in (await kv.call('Put', { key: Buffer.from(key), value, prev_kv: true })),
    update: (key, value) => kv.call('Txn', { success: [{ request_put: { key: Buffer.from(key), value } }] }),
    async watch(prefix) {
      const stream = (watching = new Watching(address))
      await stream.create({ ...rangeOf(prefix), prev_kv: true })
      return async () => (await stream.next()).events?.[0]?.prev_kv !== undefined
    },
    [Symbol.asyncDispose]() {
      watching?.[Symbol.dispose]()
      kv.close()
      return Promise.resolve()
    },
  }
}

function balsaApi(address: string): Api {
  // As behind a tunnel, only this node is reachable. Otherwise the library would bypass a follower.
  const runtime = systemRuntime()
  const connector: Connector = {
    ...runtime.connector,
    connect: (_endpoint, listener) => runtime.connector.connect(address, listener),
    watch: (_endpoint, listener) => runtime.connector.watch(address, listener),
  }
  const client = new BalsaClient({ endpoints: [address], timeoutMs: 30_000 }, { ...runtime, connector })
  return {
    get: async (key) => (await client.get(key)) !== undefined,
    list: async (prefix) => (await client.scan({ prefix }).toArray()).length,
    put: async (key, value) => (await client.put(key, value, { previous: true })).previous !== undefined,
    update: (key, value) => client.transaction({ then: [{ put: key, value }] }),
    async watch(prefix) {
      const watch = client.watch({ prefix }, { previous: true })
      await watch.begun
      const changes = watch[Symbol.asyncIterator]()
      return async () => 'previous' in ((await changes.next()).value as object)
    },
    [Symbol.asyncDispose]: () => client.close(),
  }
}
