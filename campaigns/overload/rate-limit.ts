// Measures how much a flood slows a neighbor down, without and with a rate limit.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { markdownTable } from '../../bench/all/page.ts'
import { requireNone } from '../../bench/failed-run.ts'
import { unaryLoad } from '../../bench/etcd/h2load.ts'
import { startBalsa } from '../../bench/clusters/balsa.ts'
import { stopProcess, waitUntilIdle } from '../../bench/processes.ts'
import { percentileOf } from '../../bench/statistics.ts'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { setLimit } from '../../src/client/admin/operator-call.ts'
import { BalsaClient } from '../../src/index.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { ETCD } from './etcd-api.ts'
import type { HeavyClientOptions } from './heavy-client.ts'

const REQUESTS_PER_SECOND = 500
const MAX_SLOWDOWN = 2
const INTERVAL_MS = 5
const WARM_UP_SECONDS = 5
const MEASURED_SECONDS = 5
/** The start of a flood is not measured: the limit allows a burst, and the flood's own process is still warming up. */
const RAMP_SECONDS = 2
const FLOOD_SECONDS = RAMP_SECONDS + MEASURED_SECONDS
/** One 99th percentile varies by a factor of four with the disk, so the loads alternate and their medians are compared. */
const ROUNDS = 9
const MAX_SETTLE_MS = 2000

const loginOf = (user: string) => ({ user, password: `${user}-password` })

type Percentiles = Readonly<Record<'put' | 'get', number>>

/** Runs a load against a node, calls `started` when it begins, and resolves to its outcome. */
type Load = (address: string, started: () => void) => Promise<string>

const FLOODS: Readonly<Record<string, Load>> = Object.freeze({
  'The library': floodWithLibrary,
  'An etcd client that ignores errors': (address, started) => putWithEtcd(address, started),
})

/** Rejects if a node exits, or a call of the neighbor fails. */
export async function measureRateLimit(
  checksLatency: boolean,
  rounds = checksLatency ? ROUNDS : 1,
): Promise<{ markdown: string; problems: string[] }> {
  await using cluster = await startBalsa()
  const { endpoints } = cluster
  // Users tell the clients apart, since all have the same address.
  await using setup = new BalsaClient({ endpoints, timeoutMs: 20_000 })
  for (const user of ['root', 'flood']) {
    await setup.changeAccessControl({ action: 'addUser', ...loginOf(user) })
    await setup.changeAccessControl({ action: 'grantRole', user, role: 'root' })
  }
  await setup.changeAccessControl({ action: 'enable' })
  const operator = { endpoints, timeoutMs: 5000, login: loginOf('root') }
  await using neighbor = new BalsaClient(operator)
  const { leader } = await neighbor.status()
  const address = cluster.nodes.find(({ id }) => id === leader)!.address
  const pids = cluster.nodes.map(({ pid }) => pid)

  const setFloodLimit = (action: 'setRateLimit' | 'removeRateLimit'): Promise<unknown> => {
    const rates = { requestsPerSecond: REQUESTS_PER_SECOND, bytesPerSecond: 0 }
    return setLimit({ action, rateLimit: { subject: 'flood', ...rates, mode: 'enforce' } }, operator)
  }
  const rows = new Map<string, Percentiles[]>()
  const record = async (title: string, load?: Load): Promise<void> => {
    await waitUntilIdle(pids, MAX_SETTLE_MS)
    let started = (): void => {}
    const start =
      load && new Promise<void>((resolve) => (started = resolve)).then(() => sleep(RAMP_SECONDS * 1000))
    const measured = Promise.resolve(start).then(() => measure(neighbor, MEASURED_SECONDS))
    const [outcome, p99] = await Promise.all([load?.(address, started), measured])
    requireNone(cluster.nodes.filter((node) => !node.isRunning).length, 'nodes exited')
    if (outcome !== undefined) console.error(`${title}: ${outcome}`)
    rows.set(title, [...(rows.get(title) ?? []), p99])
  }

  await measure(neighbor, WARM_UP_SECONDS)
  // The limited floods come first, so that the checkpoints and compactions of the others do not count against them.
  await setFloodLimit('setRateLimit')
  const limitedTitle = (name: string): string => `${name}, limited to ${REQUESTS_PER_SECOND} per second`
  for (let round = 1; round <= rounds; round++) {
    await record('None')
    for (const [name, flood] of Object.entries(FLOODS)) await record(limitedTitle(name), flood)
    // What the permitted writes alone do to the neighbor.
    await record('An etcd client that stays within that limit', (node, started) =>
      putWithEtcd(node, started, REQUESTS_PER_SECOND),
    )
    const latest = Array.from(rows.values(), (row) => row.at(-1)!)
    const figures = latest.map(({ put, get }) => `${put.toFixed(1)}/${get.toFixed(1)}`)
    console.error(`round ${round} of ${rounds}, put/get p99 in ms: ${figures.join(', ')}`)
  }
  await setFloodLimit('removeRateLimit')
  for (const [name, flood] of Object.entries(FLOODS)) await record(`${name}, unlimited`, flood)

  const medianOf = (title: string, kind: keyof Percentiles): number =>
    percentileOf(Float64Array.from(rows.get(title)!, (p99) => p99[kind]).sort(), 50)
  const slowdownOf = (title: string, kind: keyof Percentiles): number =>
    medianOf(title, kind) / medianOf('None', kind)
  const body = [...rows.keys()].map((title) => [
    title,
    medianOf(title, 'put').toFixed(1),
    medianOf(title, 'get').toFixed(1),
  ])
  const markdown = markdownTable(['Load', "The neighbor's put p99 (ms)", 'Get p99 (ms)'], body)
  const problems = Object.keys(FLOODS)
    .map(limitedTitle)
    .flatMap((title) => {
      const slowdown = Math.max(slowdownOf(title, 'put'), slowdownOf(title, 'get'))
      if (!checksLatency || slowdown <= MAX_SLOWDOWN) return []
      return `${title}: the neighbor's p99 grew ${slowdown.toFixed(1)} times`
    })
  return { markdown, problems }
}

async function floodWithLibrary(address: string, started: () => void): Promise<string> {
  const target = { address, scale: 1, seconds: FLOOD_SECONDS, firstRevision: 0, login: loginOf('flood') }
  const options: HeavyClientOptions = { name: 'write-flood-library', ...target }
  const program = fileURLToPath(new URL('heavy-client.ts', import.meta.url))
  const child = fork(program, [JSON.stringify(options)], { execArgv: RUN_TYPESCRIPT })
  const receive = async (): Promise<string> =>
    String((await once(child, 'message', { signal: AbortSignal.timeout(30_000) }))[0])
  try {
    await receive()
    child.send('start')
    started()
    return await receive()
  } finally {
    await stopProcess(child, 'SIGKILL')
  }
}

/**
 * Keeps 1,000 puts in flight, or sends them at a rate. It uses h2load, because Node's HTTP/2 client would take more
 * CPU time from the nodes than its requests do.
 */
async function putWithEtcd(address: string, started: () => void, rate?: number): Promise<string> {
  const { path, requestSerialize } = ETCD.kv.Put!
  const { user, password } = loginOf('flood')
  started()
  const { acknowledged } = await unaryLoad({
    address,
    path,
    messages: [requestSerialize({ key: Buffer.from('flood'), value: Buffer.alloc(256, 'x') })],
    authorization: `Basic ${btoa(`${user}:${password}`)}`,
    inFlight: 1000,
    connections: rate === undefined ? 8 : 1,
    rate,
    seconds: FLOOD_SECONDS,
    dir: temporaryDirectory(),
  })
  return `${acknowledged.toLocaleString('en-US')} responses`
}

/** Calls do not wait for earlier ones, so a stall counts for every call that it delays. Rejects if one fails. */
async function measure(client: BalsaClient, seconds: number): Promise<Percentiles> {
  const timed = async (call: () => Promise<unknown>): Promise<number> => {
    const startedAt = performance.now()
    await call()
    return performance.now() - startedAt
  }
  const puts: Promise<number>[] = []
  const gets: Promise<number>[] = []
  for (const end = performance.now() + seconds * 1000; performance.now() < end; await sleep(INTERVAL_MS)) {
    puts.push(timed(() => client.put('neighbor/put', 'x'.repeat(100))))
    gets.push(timed(() => client.get('neighbor/get')))
    // Failures are reported below.
    void Promise.allSettled([puts.at(-1), gets.at(-1)])
  }
  const p99Of = async (calls: Promise<number>[]): Promise<number> =>
    percentileOf(Float64Array.from(await Promise.all(calls)).sort(), 99)
  return { put: await p99Of(puts), get: await p99Of(gets) }
}
