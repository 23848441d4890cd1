// Measures how much a flood slows a neighbor down, without and with a rate limit.
import { fork, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { startLocalCluster, stopProcess } from '../../bench/local-cluster.ts'
import { waitUntilIdle } from '../../bench/processes.ts'
import { percentileOf } from '../../bench/statistics.ts'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { setLimit } from '../../src/client/operator-call.ts'
import { BalsaClient } from '../../src/index.ts'
import type { HeavyClientOptions } from './heavy-client.ts'

const FLOODS = Object.freeze({
  'write-flood-library': 'library',
  'write-flood-etcd': 'etcd API, ignoring errors',
})

const MAX_SLOWDOWN = 2
const INTERVAL_MS = 5
const MEASURED_SECONDS = 5
/** The start of a flood is not measured: the limit allows a burst, and the flood's own process is still warming up. */
const RAMP_SECONDS = 2
const WARM_UP_SECONDS = 5
/** One 99th percentile varies by a factor of four with the disk, so the loads alternate and their medians are compared. */
const ROUNDS = 9
const MAX_SETTLE_MS = 2000

/** Otherwise the flood's compiler and garbage collector would occupy every CPU of a small machine at times. */
const FLOOD_FLAGS = ['--single-threaded', '--min-semi-space-size=64', '--max-semi-space-size=64']

const loginOf = (user: string) => ({ user, password: `${user}-password` })

/** Prints a Markdown table, and resolves to the problems. */
export async function measureRateLimit(
  requestsPerSecond: number,
  scale: number,
  checksLatency: boolean,
): Promise<string[]> {
  await using cluster = await startLocalCluster(3)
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
  const address = cluster.nodes.find(({ id }) => id === leader)!.clientAddress
  const pids = cluster.nodes.map(({ pid }) => pid)

  const setFloodLimit = (action: 'setRateLimit' | 'removeRateLimit'): Promise<unknown> => {
    const rates = { requestsPerSecond, bytesPerSecond: 0 }
    return setLimit({ action, rateLimit: { subject: 'flood', ...rates, mode: 'enforce' } }, operator)
  }
  const rows = new Map<string, Measurement[]>()
  const record = async (title: string, name?: string, isLimited = false): Promise<void> => {
    await waitUntilIdle(pids, MAX_SETTLE_MS)
    const seconds = RAMP_SECONDS + MEASURED_SECONDS
    const flood = { address, scale, seconds, firstRevision: 0, login: loginOf('flood') }
    const measurement =
      name === undefined
        ? { outcome: '', p99: await measure(neighbor, MEASURED_SECONDS) }
        : await measureDuring({ name, ...flood }, neighbor, isLimited)
    rows.set(title, [...(rows.get(title) ?? []), measurement])
  }

  await measure(neighbor, WARM_UP_SECONDS)
  // The limited floods come first, so that the checkpoints and compactions of the others do not count against them.
  await setFloodLimit('setRateLimit')
  const rounds = checksLatency ? ROUNDS : 1
  for (let round = 1; round <= rounds; round++) {
    await record('none')
    for (const [name, api] of Object.entries(FLOODS))
      await record(`${api}, limited to ${requestsPerSecond}/s`, name, true)
    const latest = Array.from(rows.values(), (row) => row.at(-1)!.p99)
    const figures = latest.map(({ put, get }) => `${put.toFixed(1)}/${get.toFixed(1)}`)
    console.error(`round ${round} of ${rounds}, put/get p99 in ms: ${figures.join(', ')}`)
  }
  const limited = [...rows.keys()]
  await setFloodLimit('removeRateLimit')
  for (const [name, api] of Object.entries(FLOODS)) await record(`${api}, unlimited`, name)

  const medianOf = (title: string, kind: keyof Percentiles): number =>
    percentileOf(Float64Array.from(rows.get(title)!, ({ p99 }) => p99[kind]).sort(), 50)
  const slowdownOf = (title: string, kind: keyof Percentiles): number =>
    medianOf(title, kind) / medianOf('none', kind)
  console.log("| Flood | Its outcome | Neighbor's put p99 (ms) | Get p99 (ms) |\n| --- | --- | --- | --- |")
  for (const [title, measurements] of rows) {
    const cell = (kind: keyof Percentiles): string =>
      `${medianOf(title, kind).toFixed(1)} (${slowdownOf(title, kind).toFixed(1)}x)`
    console.log(`| ${title} | ${measurements.at(-1)!.outcome} | ${cell('put')} | ${cell('get')} |`)
  }
  return limited.flatMap((title) => {
    const slowdown = Math.max(slowdownOf(title, 'put'), slowdownOf(title, 'get'))
    if (!checksLatency || slowdown <= MAX_SLOWDOWN) return []
    return `${title}: the neighbor's p99 grew ${slowdown.toFixed(1)} times`
  })
}

interface Measurement {
  readonly outcome: string
  readonly p99: Percentiles
}

type Percentiles = Readonly<Record<'put' | 'get', number>>

async function measureDuring(
  options: HeavyClientOptions,
  neighbor: BalsaClient,
  isLimited: boolean,
): Promise<Measurement> {
  const program = fileURLToPath(new URL('heavy-client.ts', import.meta.url))
  const child = fork(program, [JSON.stringify(options)], { execArgv: [...FLOOD_FLAGS, ...RUN_TYPESCRIPT] })
  const receive = async (): Promise<string> =>
    String((await once(child, 'message', { signal: AbortSignal.timeout(30_000) }))[0])
  try {
    await receive()
    // A real client has its own machine. Whatever its priority, it would keep a node waiting for a whole time slice.
    if (isLimited) spawnSync('chrt', ['--all-tasks', '--idle', '--pid', '0', String(child.pid)])
    child.send('start')
    const measured = sleep(RAMP_SECONDS * 1000).then(() => measure(neighbor, MEASURED_SECONDS))
    const [outcome, p99] = await Promise.all([receive(), measured])
    return { outcome, p99 }
  } finally {
    await stopProcess(child, 'SIGKILL')
  }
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
