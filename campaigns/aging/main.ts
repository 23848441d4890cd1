// Gives a cluster a long life, and compares its costs at two ages. See "Aging" in docs/testing.md.
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Command } from 'commander'
import { type BalsaCluster, type BalsaOptions, startBalsa } from '../../bench/clusters/balsa.ts'
import { eventually } from '../../bench/clusters/cluster.ts'
import type { NodeProcess } from '../../bench/clusters/node.ts'
import { runBalsa } from '../../bench/command.ts'
import { wholeNumber } from '../../bench/option-parsers.ts'
import { waitUntilIdle } from '../../bench/processes.ts'
import { CALLS, COMMANDS, type Page, pagesAt } from './calls.ts'
import { AGE_RATIO, type Cost, tableOf, violationsOf } from './growth.ts'
import { HOT_KEY, Life, ROOT, TTL_MS } from './life.ts'
import { Meter } from './meter.ts'

/** A call or a page is too cheap to be measured alone. */
const REPETITIONS = 20

/** Each round measures all calls, so that a node's background work, such as a collection, cannot hit one of them twice. */
const ROUNDS = 2

/** The log's tail and the caches of closed segments fill up to their limits only at the second age. */
const MEMORY_SLACK_MB = 16

const STEPS_PER_REPORT = 5000

const { steps, cli } = new Command('npm run campaign -- aging')
  .description('Fails if a cost grows with the age of a cluster faster than its history. Linux only.')
  .option('--steps <n>', 'length of the life; a step makes about nine changes', wholeNumber, 40_000)
  .option('--cli <file>', "the nodes' program (default: this checkout's)", (file) => resolve(file))
  .parse()
  .opts<{ steps: number; cli?: string }>()

/** Syncs cost nothing on tmpfs. */
const dir = await mkdtemp('/dev/shm/balsa-aging-')
const archive = join(dir, 'archive')
let paths = 0
const newPath = (): string => join(dir, `path-${++paths}`)

function start(options: BalsaOptions): Promise<BalsaCluster> {
  const nodeFlags = ['--expose-gc', `--import=${new URL('report-memory.mjs', import.meta.url).href}`]
  const flags = ['--min-free-bytes', '0', '--max-history-bytes', '1GiB', ...(options.flags ?? [])]
  return startBalsa({ ...options, dir: newPath(), flags, nodeFlags, ...(cli && { cli }) })
}

async function work(life: Life, until: number): Promise<void> {
  while (life.age < until) {
    await life.work(Math.min(STEPS_PER_REPORT, until - life.age))
    console.log(`${life.age} of ${steps} steps`)
  }
}

/** Lives until an age. A follower misses the second half, and its catch-up is measured. */
async function growTo(age: number, cluster: BalsaCluster, life: Life, meter: Meter): Promise<void> {
  const [first, second] = cluster.nodes as [NodeProcess, NodeProcess]
  const upheavals = Math.ceil((age * 2) / (steps / 2))
  for (const from = life.age, end = age / 2; life.age < end;) {
    await work(life, Math.min(end, life.age + Math.ceil((end - from) / upheavals)))
    await life.upheaval()
  }
  await cluster.transferTo(first)
  await second.stop('SIGTERM')
  await work(life, age)
  await sleep(2 * TTL_MS)
  await meter.procedure('a catch-up from the log', 'history', async () => {
    cluster.start(second)
    await hasRevision(cluster, second, await cluster.revision())
  })
}

function hasRevision({ client }: BalsaCluster, node: NodeProcess, revision: number): Promise<true> {
  return eventually(async () => {
    await sleep(200)
    const { nodes } = await client.status()
    return (nodes.find(({ id }) => id === node.id)?.revision ?? 0) >= revision || undefined
  })
}

async function measureCalls(cluster: BalsaCluster, meter: Meter, oldest: number): Promise<void> {
  const repeat = (call: () => Promise<unknown>) => async (): Promise<void> => {
    for (let i = 0; i < REPETITIONS; i++) await call()
  }
  const newest = await cluster.revision()
  for (const [name, call] of Object.entries(CALLS))
    await meter.call(
      `${name}, ${REPETITIONS} times`,
      'constant',
      repeat(() => call(cluster.client, oldest)),
    )
  for (const page of pagesAt(oldest, newest))
    await meter.call(
      `console: ${page[0]}, ${REPETITIONS} times`,
      page[2],
      repeat(() => request(cluster, page)),
    )
  const variables = { $OLDEST: () => oldest + 1, $RECENT: () => newest - 100, $OUT: newPath }
  for (const growth of ['constant', 'history'] as const)
    for (const line of COMMANDS[growth]) {
      const args = (): string[] =>
        line.split(' ').map((word) => (word in variables ? `${variables[word as '$OUT']()}` : word))
      await meter.command(line, growth, () => runBalsa(['--endpoints', cluster.endpoints.join(), ...args()]))
    }
}

async function request({ nodes }: BalsaCluster, [name, body]: Page): Promise<void> {
  const origin = `http://${nodes[0]!.address}`
  const headers = { origin, 'content-type': 'application/json' }
  const response = await fetch(`${origin}/console/api/${name}`, {
    method: 'POST',
    headers,
    body: JSON.stringify(body),
  })
  const text = await response.text()
  assert.ok(response.ok, `${name}: ${text}`)
}

async function measureProcedures(cluster: BalsaCluster, life: Life, meter: Meter): Promise<void> {
  const [first, , third] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess]
  const at = new Date().toISOString()
  await cluster.client.put(HOT_KEY, 'later')
  await cluster.waitForArchive()
  for (let round = 0; round < ROUNDS; round++)
    await meter.command('a restore to a time', 'history', () =>
      runBalsa(['restore', archive, '--at', at, '--dir', newPath(), '--nodes', '1']),
    )
  await meter.procedure('a new member', 'history', () => life.replace(third))
  await using standby = await start({ nodes: 1, basePort: 22_001, flags: ['--cluster-name', 'standby'] })
  const both = new Meter([...cluster.nodes, ...standby.nodes])
  await both.procedure('a standby', 'history', async () => {
    await standby.run(['follow', cluster.endpoints.join()])
    await eventually(() => sleep(200).then(() => standby.client.get(HOT_KEY, { timeoutMs: 1000 })))
  })
  meter.costs.push(...both.costs)
  await first.stop('SIGTERM')
  await meter.procedure('a start', 'history', async () => {
    cluster.start(first)
    await first.serving(600_000)
  })
}

/** Compacts the history, and returns what the second node then holds. It has run since the middle of this age. */
async function memoryAfterCompaction(cluster: BalsaCluster): Promise<Cost> {
  const node = cluster.nodes[1]!
  await cluster.client.compact(await cluster.revision())
  await waitUntilIdle([node.pid], 60_000)
  const logged = node.log().length
  node.signal('SIGUSR2')
  const bytes = await eventually(async () => /live bytes: (\d+)/.exec(node.log().slice(logged))?.[1])
  return {
    name: 'memory after a compaction (MB)',
    growth: 'constant',
    value: Number(bytes) / 1e6,
    slack: MEMORY_SLACK_MB,
  }
}

async function measure(): Promise<Cost[][]> {
  await using cluster = await start({})
  await cluster.run(['user', 'add', ROOT.user, ROOT.password])
  await cluster.run(['user', 'grant', ROOT.user, 'root'])
  await cluster.run(['archive', 'start', archive, '--archive-lag', '1s'])
  const life = new Life(cluster)
  const ages: Cost[][] = []
  for (const age of [Math.ceil(steps / AGE_RATIO), steps]) {
    const meter = new Meter(cluster.nodes)
    const oldest = (await cluster.client.put(HOT_KEY, 'first')).revision
    await growTo(age, cluster, life, meter)
    console.log(`measuring at ${await cluster.revision()} revisions`)
    await cluster.waitForArchive()
    // The follower that has caught up still writes its state, which would count for the first calls.
    await waitUntilIdle(
      cluster.nodes.map(({ pid }) => pid),
      60_000,
    )
    for (let round = 0; round < ROUNDS; round++) await measureCalls(cluster, meter, oldest)
    await measureProcedures(cluster, life, meter)
    ages.push([...meter.costs, await memoryAfterCompaction(cluster)])
  }
  return ages
}

const [young, old] = (await measure().finally(() => rm(dir, { recursive: true }))) as [Cost[], Cost[]]
const violations = violationsOf(young, old)
console.log(`\n${tableOf(young, old)}\n`)
for (const violation of violations) console.log(`failed: ${violation}`)
console.log(`${old.length - violations.length} passed, ${violations.length} failed`)
process.exitCode = violations.length === 0 ? 0 : 1
