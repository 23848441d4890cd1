// A process with a well-behaved client. It measures between two messages, and sends back what it observed.
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Api } from '../../bench/clusters/cluster.ts'
import { UnaryClient } from '../../bench/clusters/unary.ts'
import { ETCD, openStream, type WatchResponse } from './etcd-api.ts'
import type { Observations } from './verdict.ts'

/** The argument of the process, as JSON. */
export interface GoodClientOptions {
  readonly api: Api
  readonly address: string
  /** A key prefix that no other client uses. */
  readonly prefix: string
  readonly timeoutMs: number
}

interface Store {
  readonly put: (value: string) => Promise<unknown>
  readonly get: () => Promise<unknown>
  readonly getStale: () => Promise<unknown>
  readonly hasLease: () => Promise<boolean>
}

const INTERVAL_MS = 20
const STALE_EVERY = 2
const WARM_UP_MS = 1000
const LEASE_SECONDS = 3

const { api, address, prefix, timeoutMs } = JSON.parse(process.argv[2]!) as GoodClientOptions
const key = Buffer.from(`${prefix}/key`)
const leasedKey = Buffer.from(`${prefix}/leased`)
const latencies = {
  put: new Array<number>(),
  get: new Array<number>(),
  stale: new Array<number>(),
  watch: new Array<number>(),
}
const errors: string[] = []
const calls: Promise<unknown>[] = []
/** The send time of each put whose event has not arrived yet, by value. */
const awaited = new Map<string, number>()
let ticks = 0
let measuredFrom = Infinity
let isLeaseLost = false

process.once('disconnect', () => process.exit())
const store = await (api === 'balsa' ? connectLibrary() : connectEtcdApi())
// Calls do not wait for earlier ones, so a stall counts for every call that it delays.
const timer = setInterval(() => {
  const value = `${calls.length}`.padStart(100, '0')
  awaited.set(value, performance.now())
  measure(
    'put',
    () => store.put(value),
    () => awaited.delete(value),
  )
  measure('get', store.get)
  if (++ticks % STALE_EVERY === 0) measure('stale', store.getStale)
}, INTERVAL_MS)
await sleep(WARM_UP_MS)
process.send!('ready')
await once(process, 'message')
measuredFrom = performance.now()
await once(process, 'message')
clearInterval(timer)
await Promise.all(calls)
for (let waited = 0; awaited.size > 0 && waited < timeoutMs; waited += INTERVAL_MS) await sleep(INTERVAL_MS)
if (awaited.size > 0) errors.push(`watch: ${awaited.size} events never arrived`)
await store.hasLease().then((has) => (isLeaseLost ||= !has), failure('lease'))
process.send!({ api, latencies, errors, isLeaseLost } satisfies Observations)

function measure(kind: 'put' | 'get' | 'stale', call: () => Promise<unknown>, onFailure?: () => void): void {
  const startedAt = performance.now()
  const failed = (error: Error): void => {
    failure(kind)(error)
    onFailure?.()
  }
  calls.push(
    call()
      .catch(failed)
      .then(() => record(kind, startedAt)),
  )
}

function record(kind: keyof typeof latencies, startedAt: number): void {
  if (startedAt >= measuredFrom) latencies[kind].push(performance.now() - startedAt)
}

function onEvent(value: string): void {
  const startedAt = awaited.get(value)
  if (startedAt !== undefined) record('watch', startedAt)
  awaited.delete(value)
}

function failure(kind: string): (error: Error) => void {
  return ({ message }) => void errors.push(`${kind}: ${message}`)
}

async function connectLibrary(): Promise<Store> {
  const { BalsaClient } = await import('../../src/index.ts')
  const client = new BalsaClient({ endpoints: [address], timeoutMs })
  const lease = await client.lease({ ttlMs: LEASE_SECONDS * 1000 })
  lease.signal.addEventListener('abort', () => (isLeaseLost = true))
  const { revision } = await client.put(leasedKey, '', { leaseId: lease.id })
  const watch = async (): Promise<void> => {
    for await (const { entry } of client.watch({ prefix: key }, { fromRevision: revision + 1 })) {
      if (entry) onEvent(Buffer.from(entry.value).toString())
    }
  }
  watch().catch(failure('watch'))
  return {
    put: (value) => client.put(key, value),
    get: () => client.get(key),
    getStale: () => client.get(key, { consistency: 'stale' }),
    hasLease: async () => (await client.get(leasedKey)) !== undefined,
  }
}

async function connectEtcdApi(): Promise<Store> {
  const client = new UnaryClient(address)
  const { ID } = await client.call<{ ID: string }>(ETCD.lease.LeaseGrant!, { TTL: LEASE_SECONDS })
  const renewals = openStream(address, ETCD.lease.LeaseKeepAlive!)
  renewals
    .on('error', failure('lease'))
    .on('data', ({ TTL }: { TTL: string }) => (isLeaseLost ||= Number(TTL) <= 0))
  setInterval(() => renewals.writable && renewals.write({ ID }), (LEASE_SECONDS * 1000) / 3)
  await client.call(ETCD.kv.Put!, { key: leasedKey, lease: ID })
  const watch = openStream(address, ETCD.watch.Watch!)
  watch.on('error', failure('watch')).on('data', ({ events }: WatchResponse) => {
    for (const { kv } of events) onEvent(kv.value.toString())
  })
  watch.write({ createRequest: { key } })
  await once(watch, 'data')
  return {
    put: (value) => client.call(ETCD.kv.Put!, { key, value: Buffer.from(value) }, timeoutMs),
    get: () => client.call(ETCD.kv.Range!, { key }, timeoutMs),
    getStale: () => client.call(ETCD.kv.Range!, { key, serializable: true }, timeoutMs),
    hasLease: async () =>
      (await client.call<{ count: number }>(ETCD.kv.Range!, { key: leasedKey }, timeoutMs)).count === 1,
  }
}
