import { tmpdir } from 'node:os'
import { Command } from 'commander'
import { startBalsa } from './clusters/balsa.ts'
import { startEtcd } from './clusters/etcd.ts'
import { checkPrerequisites } from './etcd/preconditions.ts'
import { watchTable } from './watch-table.ts'
import type { Api } from './clusters/cluster.ts'
import { listOf, oneOf, wholeNumber } from './option-parsers.ts'
import { measureWatchOf, type WatchBenchResult, type WatchLoad } from './watch-load.ts'

interface Options extends WatchLoad {
  readonly api: readonly Api[]
  readonly nodes: number
  readonly goal: number
  readonly latencyCheck: boolean
  readonly basePort: number
  readonly etcd?: boolean
  readonly json?: boolean
}

const APIS: Api[] = ['balsa', 'etcd']

const program = new Command('npm run bench -- watches')
  .description(
    'Measure event delivery to many watches on one node, from the time at which each put is due. Exits with ' +
      'code 1 if Balsa misses --goal. Fails without figures unless every event arrives exactly once.',
  )
  .option('--watches <n>', 'number of watches; half watch a key, and half a prefix', wholeNumber, 100_000)
  .option('--connections <n>', 'number of connections that share the watches', wholeNumber, 1000)
  .option('--rate <n>', 'puts per second', wholeNumber, 1000)
  .option('--matches <n>', 'number of watches that each put matches', wholeNumber, 10)
  .option('--value-bytes <n>', 'value size in bytes', wholeNumber, 256)
  .option('--warm-up <s>', 'warm-up in seconds', wholeNumber, 2)
  .option('--seconds <s>', 'duration of each measurement in seconds', wholeNumber, 10)
  .option('--goal <ms>', 'maximum latency at the 99th percentile', wholeNumber, 50)
  .option('--no-latency-check', 'ignore --goal')
  .option('--api <list>', "Balsa's APIs to measure: balsa, etcd", listOf(oneOf(APIS)), APIS)
  .option('--nodes <n>', 'number of nodes; with several, the watches are on a follower', wholeNumber, 1)
  .option('--etcd', 'also measure etcd (set ETCD to choose the binary)')
  .option('--base-port <port>', 'first port to try', wholeNumber, 21_001)
  .option('--json', 'print one JSON object per line')
  .action(bench)

await program.parseAsync()

async function bench(options: Options): Promise<void> {
  const { watches, connections, matches, rate, seconds, nodes, valueBytes, basePort, goal } = options
  if ([watches, connections, matches, rate, seconds, nodes].includes(0))
    program.error(
      'error: --watches, --connections, --matches, --rate, --seconds and --nodes must be positive',
    )
  if (watches % matches !== 0) program.error('error: --watches must be a multiple of --matches')
  if (valueBytes < 4) program.error('error: --value-bytes must be at least 4')
  const problem = options.etcd ? await checkPrerequisites(tmpdir(), ['etcd']) : undefined
  if (problem !== undefined) program.error(problem)

  const results: WatchBenchResult[] = []
  for (const api of options.api) {
    await using balsa = await startBalsa({ nodes, basePort, api })
    results.push(await measureWatchOf(balsa, options, log))
  }
  const misses = results.filter(({ p99 }) => options.latencyCheck && p99 > goal)
  try {
    if (options.etcd) results.push(await measureEtcd(options))
  } finally {
    console.log(options.json ? results.map((each) => JSON.stringify(each)).join('\n') : watchTable(results))
  }
  for (const { api } of misses) log(`the ${api} API missed the goal: p99 within ${goal} ms`)
  if (misses.length > 0) process.exitCode = 1
}

async function measureEtcd(options: Options): Promise<WatchBenchResult> {
  await using etcd = await startEtcd({ nodes: options.nodes, basePort: options.basePort })
  return await measureWatchOf(etcd, options, log)
}

function log(text: string): void {
  process.stderr.write(`${text}\n`)
}
