// Measures how much a flood slows a neighbor down, without and with a rate limit.
import { fork } from 'node:child_process'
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

const REQUESTS_PER_SECOND = 500
const MAX_SLOWDOWN = 2
const INTERVAL_MS = 5
const MEASURED_SECONDS = 5
/** The start of a flood is not measured: the limit allows a burst, and the flood's own process is still warming up. */
const RAMP_SECONDS = 1
const MAX_SETTLE_MS = 2000

const loginOf = (user: string) => ({ user, password: `${user}-password` })

/** Prints a Markdown table, and resolves to the problems. */
export async function measureRateLimit(scale: number, checksLatency: boolean): Promise<string[]> {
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

  await measure(neighbor, RAMP_SECONDS)
  await waitUntilIdle(pids, MAX_SETTLE_MS)
  const baseline = await measure(neighbor, MEASURED_SECONDS)
  const problems: string[] = []
  const print = (title: string, outcome: string, p99: Percentiles): void => {
    const cell = (kind: keyof Percentiles): string =>
      `${p99[kind].toFixed(1)} (${(p99[kind] / baseline[kind]).toFixed(1)}x)`
    console.log(`| ${title} | ${outcome} | ${cell('put')} | ${cell('get')} |`)
  }
  console.log("| Flood | Its outcome | Neighbor's put p99 (ms) | Get p99 (ms) |\n| --- | --- | --- | --- |")
  print('none', '', baseline)

  // The limited floods come first, so that the checkpoints and compactions of the others do not count against them.
  for (const action of ['setRateLimit', 'removeRateLimit'] as const) {
    const isLimited = action === 'setRateLimit'
    const rates = { requestsPerSecond: REQUESTS_PER_SECOND, bytesPerSecond: 0 }
    await setLimit({ action, rateLimit: { subject: 'flood', ...rates, mode: 'enforce' } }, operator)
    for (const [name, api] of Object.entries(FLOODS)) {
      const seconds = RAMP_SECONDS + MEASURED_SECONDS
      const options = { name, address, scale, seconds, firstRevision: 0, login: loginOf('flood') }
      await waitUntilIdle(pids, MAX_SETTLE_MS)
      const { outcome, p99 } = await measureDuring(options, neighbor)
      const title = `${api}, ${isLimited ? `limited to ${REQUESTS_PER_SECOND}/s` : 'unlimited'}`
      print(title, outcome, p99)
      const slowdown = Math.max(p99.put / baseline.put, p99.get / baseline.get)
      if (isLimited && checksLatency && slowdown > MAX_SLOWDOWN)
        problems.push(`${title}: the neighbor's p99 grew ${slowdown.toFixed(1)} times`)
    }
  }
  return problems
}

type Percentiles = Readonly<Record<'put' | 'get', number>>

async function measureDuring(
  options: HeavyClientOptions,
  neighbor: BalsaClient,
): Promise<{ readonly outcome: string; readonly p99: Percentiles }> {
  const program = fileURLToPath(new URL('heavy-client.ts', import.meta.url))
  const child = fork(program, [JSON.stringify(options)], { execArgv: RUN_TYPESCRIPT })
  const receive = async (): Promise<string> =>
    String((await once(child, 'message', { signal: AbortSignal.timeout(30_000) }))[0])
  try {
    await receive()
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
