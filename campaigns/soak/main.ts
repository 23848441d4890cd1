import { writeFile } from 'node:fs/promises'
import { Command, InvalidArgumentError } from 'commander'
import type { BalsaClient } from '../../src/index.ts'
import { Writer } from '../../test/cluster/support/writer.ts'
import { TestCluster } from '../../test/support/cluster.ts'
import { until } from '../../test/support/until.ts'
import { Rng } from '../sim/engine/rng.ts'
import { Killer } from './killer.ts'
import { plot } from './plot.ts'
import { RegisterClients } from './register-clients.ts'
import { NodeReplacer } from './replacer.ts'
import { restartAll } from './rolling.ts'
import { Timeline } from './timeline.ts'

interface Flags {
  readonly kills: number
  readonly seed: number
  readonly nodes: number
  readonly minutes?: number
  readonly rolling?: number
  readonly replace?: boolean
  readonly move?: boolean
  readonly singly?: boolean
  readonly plot?: string
}

const PROGRESS_MS = 5000

/** After each round of kills, the cluster must acknowledge this many writes within the timeout. */
const WRITES_BETWEEN = 10
const WRITES_TIMEOUT_MS = 60_000

/**
 * Frequent checkpoints in many small batches, short log tails and a short history, so that kills hit otherwise rare
 * operations.
 */
const NODE_FLAGS = {
  '--checkpoint-interval-ms': '300',
  '--checkpoint-bytes': '16KiB',
  '--log-tail-bytes': '64KiB',
  '--log-keep-bytes': '64KiB',
  '--history-revisions': '500',
  '--history-ms': '1000',
  '--log-level': 'warn',
}

function parsePositiveInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 1)
    throw new InvalidArgumentError('Must be a positive integer.')
  return number
}

const program = new Command('npm run campaign -- soak')
  .description(
    'Kills real nodes (kill -9) at random times under load. Acknowledged writes must be applied exactly once, ' +
      'all nodes must have the same state, and the client history must be linearizable.',
  )
  .option('--kills <count>', 'number of kills', parsePositiveInteger, 200)
  .option('--seed <seed>', 'which nodes, and when', parsePositiveInteger, 1)
  .option('--nodes <count>', 'number of nodes', parsePositiveInteger, 3)
  .option('--minutes <count>', 'run for this long, regardless of the number of kills', parsePositiveInteger)
  .option('--replace', 'also replace nodes continuously: two join, then the two oldest leave')
  .option('--singly', 'kill one node at a time, so that a majority is always up')
  .option('--plot <file>', 'write an SVG chart of writes, members and kills')
  .option('--rolling <rounds>', 'instead of kills, perform this many rolling restarts', parsePositiveInteger)
  .option('--move', 'with --rolling: restart each node on a different address')
  .action((flags: Flags) => (flags.rolling === undefined ? soak(flags) : roll(flags.rolling, flags)))

await program.parseAsync()

async function roll(rounds: number, { nodes, move = false }: Flags): Promise<void> {
  const result = await restartAll(rounds, nodes, move)
  const { restarts, operations, problems, p50, p99, longest, longestStop } = result
  const ms = (figure: number): string => `${figure.toFixed(0)} ms`
  console.log(
    `latencies: p50 ${ms(p50)}, p99 ${ms(p99)}, longest ${ms(longest)}; longest stop: ${ms(longestStop)}`,
  )
  for (const problem of problems.slice(0, 20)) console.log(`PROBLEM: ${problem}`)
  console.log(`restarts: ${restarts}, operations: ${operations}, problems: ${problems.length}`)
  process.exitCode = problems.length === 0 ? 0 : 1
}

async function soak({
  kills,
  seed,
  nodes,
  minutes = Infinity,
  replace,
  singly = false,
  plot: picture,
}: Flags): Promise<void> {
  const startedAt = performance.now()
  await using cluster = await TestCluster.create({ nodes, electionMs: 400, flags: NODE_FLAGS })
  const killer = new Killer(cluster, Rng.of(seed, 'killer'))
  killer.singly = singly
  for (const node of cluster.nodes) killer.start(node)
  await cluster.leader()
  const client = (): BalsaClient => cluster.client({ timeoutMs: 20_000 })
  const writers = ['a', 'b'].map((prefix) => new Writer(client(), { prefix, inFlight: 8, pauseMs: 10 }))
  const registers = new RegisterClients([client(), client()], {
    rng: Rng.of(seed, 'registers'),
    inFlight: 3,
    pauseMs: 20,
  })
  const replacing = replace ? new NodeReplacer(cluster, client()) : undefined
  const acknowledged = (): number => writers.reduce((sum, writer) => sum + writer.acknowledged.length, 0)
  const timeline = new Timeline({ nodes: () => cluster.nodes, acknowledged, client: client() })
  const ticker = setInterval(() => {
    const seconds = Math.round((performance.now() - startedAt) / 1000)
    process.stderr.write(`${killer.total} of ${kills} kills, ${acknowledged()} acknowledged, ${seconds} s\n`)
  }, PROGRESS_MS)
  const problems: string[] = []
  try {
    const end = startedAt + minutes * 60_000
    while (killer.total < kills && killer.deaths.length === 0 && performance.now() < end) {
      await (replacing?.round(killer) ?? killer.round())
      if (!(await grows(acknowledged, WRITES_BETWEEN))) {
        problems.push(
          `fewer than ${WRITES_BETWEEN} writes within ${WRITES_TIMEOUT_MS} ms after a round of kills`,
        )
        break
      }
    }
    await Promise.all([...writers.map((writer) => writer.stop()), registers.stop()])
  } finally {
    clearInterval(ticker)
    timeline.end()
  }
  problems.push(...killer.deaths)
  const killed = killer.total
  for (const node of cluster.nodes) killer.start(node)
  const hash = await cluster.converged().catch((error: unknown) => void problems.push(String(error)))
  const { lost, twice, undead: appliedFailures, unknown } = await verdictOf(writers, cluster)
  if (lost.length > 0) problems.push(`acknowledged, but lost: ${formatSample(lost)}`)
  if (twice.length > 0) problems.push(`applied twice: ${formatSample(twice)}`)
  if (appliedFailures.length > 0)
    problems.push(`reported as definitely failed, but applied: ${formatSample(appliedFailures)}`)
  const violation = registers.problem()
  if (violation !== undefined) {
    problems.push(`the history is not linearizable:\n${violation}`)
  }

  const seconds = ((performance.now() - startedAt) / 1000).toFixed(0)
  const kinds = Object.entries(killer.kills).map(([name, count]) => `${name} ${count}`)
  console.log(`${killed} kills in ${seconds} s with seed ${seed}: ${kinds.join(', ')}`)
  if (replacing !== undefined) console.log(`nodes replaced: ${replacing.total}`)
  console.log(`writes of unknown outcome: ${unknown}; all nodes at state hash ${hash ?? '(mismatch)'}`)
  const { definite, unknown: open } = registers.failures
  const verdict = violation === undefined ? 'linearizable' : 'NOT linearizable'
  console.log(`history: ${registers.operations} operations (${open} unknown, ${definite} failed): ${verdict}`)
  console.log(`longest time without an acknowledged write: ${(timeline.longestGapMs / 1000).toFixed(1)} s`)
  if (picture !== undefined)
    await writeFile(picture, plot('Member replacement and kill -9 under load', timeline))
  for (const problem of problems) console.log(`PROBLEM: ${problem}`)
  console.log(
    `kills: ${killed}, acknowledged: ${acknowledged()}, lost: ${lost.length}, applied twice: ${twice.length}`,
  )
  process.exitCode = problems.length === 0 ? 0 : 1
}

/** Whether a count increases by `by` before the timeout. */
async function grows(count: () => number, by: number): Promise<boolean> {
  const wanted = count() + by
  return until('more', () => count() >= wanted, { timeoutMs: WRITES_TIMEOUT_MS }).catch(() => false)
}

async function verdictOf(
  writers: readonly Writer[],
  cluster: TestCluster,
): Promise<{ lost: string[]; twice: string[]; undead: string[]; unknown: number }> {
  const client = cluster.client({ timeoutMs: 30_000 })
  const found = await Promise.all(writers.map((writer) => writer.verdict(client)))
  return {
    lost: found.flatMap(({ lost }) => lost),
    twice: found.flatMap(({ twice }) => twice),
    undead: found.flatMap(({ undead: appliedFailures }) => appliedFailures),
    unknown: writers.reduce((sum, writer) => sum + writer.unknown.length, 0),
  }
}

function formatSample(keys: readonly string[]): string {
  return `${keys.slice(0, 10).join(', ')}${keys.length > 10 ? `, and ${keys.length - 10} more` : ''}`
}
