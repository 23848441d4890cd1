import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { RANGE_KEYS } from '../workload.ts'
import { listOf, oneOf, wholeNumber } from '../option-parsers.ts'
import { startBalsa, type BalsaCluster } from '../clusters/balsa.ts'
import { addContestant, BASELINE, THIS_CHECKOUT, type Contestant } from './contestants.ts'
import { CALL_PARTS, duel, DUEL_PARTS, type DuelOptions, type DuelPart } from './duel.ts'
import { startEtcd } from '../clusters/etcd.ts'
import { libraryRun, settle, unaryRun, type Op, type Run } from './pairs.ts'
import { measureWatchOf, type WatchBenchResult, type WatchLoad } from '../watch-load.ts'
import { checkPrerequisites } from './preconditions.ts'
import { leaderBytesOf, measureQuiet, type QuietResult } from './quiet.ts'
import { quietTable, ratiosOf, ratioTable, runTable, throughputPlot, watchTable } from './report.ts'
import { Scoreboard } from './scoreboard.ts'
import { fill, type Api, type Cluster } from '../clusters/cluster.ts'
import { ROLES, type Role } from './target.ts'

const PARTS = ['a', 'b', 'd', 'e'] as const

type Part = (typeof PARTS)[number]

interface Options {
  readonly parts: readonly Part[]
  readonly duel?: true | readonly (DuelPart | 'all')[]
  readonly contestant?: readonly Contestant[]
  readonly roles: readonly Role[]
  readonly loadRoles?: readonly Role[]
  readonly wait: number
  readonly percent: number
  readonly rounds: number
  readonly warmCalls: number
  readonly ops: readonly Op[]
  readonly inFlight: readonly number[]
  readonly pairs: number
  readonly keys: number
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
  readonly api: Api
  readonly watchers: number
  readonly processes: number
  readonly basePort: number
  readonly etcdBasePort: number
  readonly dir: string
  readonly plot?: string
  readonly json?: boolean
}

const program = new Command('npm run bench -- etcd')
  .description(
    'Compare Balsa with etcd on this machine, alternating between two three-node clusters. Parts: ' +
      "(a) unary calls from h2load; (b) Balsa's client library, which batches calls, against etcd's best " +
      'unbatched result in (a); ' +
      '(d) watchers of one key on one node; (e) transactions, locks, ranges, and events on a quiet ' +
      'cluster. --duel instead compares etcd, this checkout, and other builds in one Markdown table. ' +
      'For failover, see `npm run bench -- failover` and `npm run bench -- availability --etcd`.',
  )
  .option('--parts <list>', `parts to run: ${PARTS.join(', ')}`, listOf(oneOf<Part>(PARTS)), [...PARTS])
  .option(
    '--ops <list>',
    `operations to measure: put, get, range (${RANGE_KEYS} keys); all are linearizable`,
    listOf(oneOf<Op>(['put', 'get', 'range'])),
    ['put', 'get'],
  )
  .option(
    '--in-flight <list>',
    'number of concurrent operations',
    listOf(wholeNumber),
    [1, 16, 64, 256, 1024],
  )
  .option('--pairs <n>', 'number of runs per system, each on a fresh cluster', wholeNumber, 5)
  .option('--keys <n>', 'number of keys', wholeNumber, 100_000)
  .option('--value-bytes <n>', 'value size in bytes', wholeNumber, 256)
  .option('--warm-up <s>', 'warm-up before each measurement, in seconds', wholeNumber, 3)
  .option('--seconds <s>', 'duration of each measurement in seconds', wholeNumber, 10)
  .option(
    '--api <name>',
    'API used to call Balsa in (a) and (d): balsa or etcd',
    oneOf<Api>(['balsa', 'etcd']),
    'balsa',
  )
  .option('--watchers <n>', 'number of watchers', wholeNumber, 1000)
  .option(
    '--processes <n>',
    'number of h2load processes, each with one connection and one random key',
    wholeNumber,
    4,
  )
  .option('--base-port <port>', 'first port to try for Balsa', wholeNumber, 21_001)
  .option('--etcd-base-port <port>', 'first port to try for etcd', wholeNumber, 23_790)
  .option('--dir <dir>', 'data directory for both systems; must be on disk, not in memory', tmpdir())
  .option('--plot <file>', 'also write a throughput plot to this file (SVG)')
  .option('--json', 'print one JSON object instead of tables')
  .option(
    '--duel [list]',
    'run the duel, or some of its parts: cold and warm (quiet puts and gets), serial (one put at a time), load ' +
      "(64 in flight), list (the leader's CPU time). These run only if listed, or with `all`: idle (disk writes), memory " +
      '(after 100,000 keys), rebuild (1 GB), restart (4 million keys). Its defaults are --pairs 3 --seconds 2 --warm-up 1',
    listOf(oneOf<DuelPart | 'all'>([...DUEL_PARTS, 'all'])),
  )
  .option(
    '--contestant <build>',
    'add a built checkout to the duel, as "[LABEL=]DIRECTORY [VARIABLE=value]... [--node-flag]..." (repeatable)',
    addContestant,
  )
  .option('--roles <list>', 'roles of the nodes that the duel calls', listOf(oneOf<Role>(ROLES)), [...ROLES])
  .option('--load-roles <list>', "limit the duel's load part to some of --roles", listOf(oneOf<Role>(ROLES)))
  .option('--wait <s>', "seconds to wait between startup and the duel's cold calls", wholeNumber, 60)
  .option(
    '--percent <n>',
    "shrink the duel's idle, memory, rebuild and restart parts to this size",
    wholeNumber,
    100,
  )
  .option('--rounds <n>', "timed calls per cell of the duel's quiet rows", wholeNumber, 60)
  .option(
    '--warm-calls <n>',
    "number of puts, and of gets, before the duel's warm calls, unless its serial part has run",
    wholeNumber,
    2000,
  )
  .action((options: Options) => main(options, duelOf(options)))

await program.parseAsync()

/** Returns the duel's settings, or undefined if it was not requested. */
function duelOf(options: Options): DuelOptions | undefined {
  const { duel: parts = true, contestant = [], roles } = options
  if (options.duel === undefined && contestant.length === 0) return undefined
  for (const [part, role] of [
    ['serial', 'leader'],
    ['list', 'follower'],
  ] as const) {
    if (parts !== true && parts.includes(part) && !roles.includes(role)) {
      program.error(`error: --duel ${part} needs "${role}" in --roles`)
    }
  }
  return {
    ...options,
    parts:
      parts === true
        ? CALL_PARTS
        : parts.includes('all')
          ? DUEL_PARTS
          : parts.filter((part) => part !== 'all'),
    roles: ROLES.filter((role) => roles.includes(role)),
    contestants: [THIS_CHECKOUT, ...contestant],
    scale: options.percent / 100,
    runs: isFlagSet('pairs') ? options.pairs : 3,
    seconds: isFlagSet('seconds') ? options.seconds : 2,
    warmUp: isFlagSet('warmUp') ? options.warmUp : 1,
  }
}

function isFlagSet(option: keyof Options): boolean {
  return program.getOptionValueSource(option) === 'cli'
}

async function main(options: Options, duelOptions: DuelOptions | undefined): Promise<void> {
  if (options.ops.includes('range') && options.keys < 10 * RANGE_KEYS)
    program.error(`error: --ops range needs --keys ${10 * RANGE_KEYS} or more`)
  const problem = await checkPrerequisites(options.dir)
  if (problem !== undefined) {
    console.error(problem)
    process.exitCode = 1
    return
  }
  const interruption = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interruption.abort())
  const results: Results = { runs: [], watches: [], quiet: [] }
  const scores =
    duelOptions && new Scoreboard([BASELINE, ...duelOptions.contestants.map(({ label }) => label)])
  try {
    if (scores) await duel(duelOptions, scores, interruption.signal, log)
    if (!scores || isFlagSet('parts')) await measure(options, results, interruption.signal)
  } catch (error) {
    // Both clusters have stopped. The results so far are still printed.
    if (!interruption.signal.aborted) {
      log(`aborted: ${error instanceof Error ? error.message : String(error)}`)
      process.exitCode = 1
    }
  }
  await print(options, results, scores)
}

interface Results {
  readonly runs: Run[]
  readonly watches: WatchBenchResult[]
  readonly quiet: QuietResult[]
}

async function measure(options: Options, results: Results, signal: AbortSignal): Promise<void> {
  const pairs = options.parts.some((part) => part === 'a' || part === 'b') ? options.pairs : 0
  for (let pair = 1; pair <= pairs; pair++) {
    log(`pair ${pair} of ${pairs}`)
    await withBoth(options, (etcd, balsa, dir) =>
      measurePair(options, { etcd, balsa, dir, pair, signal }, results.runs),
    )
  }
  for (let pair = 1; pair <= (options.parts.includes('d') ? options.pairs : 0); pair++) {
    log(`watchers, pair ${pair} of ${options.pairs}`)
    await withBoth({ ...options, keys: 1000 }, async (etcd, balsa) => {
      for (const system of [etcd, balsa]) {
        await settle([etcd, balsa])
        signal.throwIfAborted()
        results.watches.push(await measureWatchOf(system, fanOutOf(options), log))
      }
    })
  }
  for (let pair = 1; pair <= (options.parts.includes('e') ? options.pairs : 0); pair++) {
    log(`quiet cluster, pair ${pair} of ${options.pairs}`)
    await withBoth({ ...options, keys: 0 }, async (etcd, balsa) => {
      for (const system of [etcd, balsa]) {
        await fill(system, options.keys, options.valueBytes)
        const leaderBytes = await leaderBytesOf(system)
        await settle([etcd, balsa])
        signal.throwIfAborted()
        results.quiet.push({ ...(await measureQuiet(system)), leaderBytes })
      }
    })
  }
}

/** Runs `use` with a fresh cluster of each system, filled identically and on the same file system. */
async function withBoth(
  options: Options,
  use: (etcd: Cluster, balsa: BalsaCluster, dir: string) => Promise<void>,
): Promise<void> {
  const dir = await mkdtemp(join(options.dir, 'balsa-etcd-'))
  try {
    await using etcd = await startEtcd({ dir: join(dir, 'etcd'), basePort: options.etcdBasePort })
    await using balsa = await startBalsa({
      dir: join(dir, 'balsa'),
      basePort: options.basePort,
      api: options.api,
    })
    await fill(etcd, options.keys, options.valueBytes)
    await fill(balsa, options.keys, options.valueBytes)
    await use(etcd, balsa, dir)
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

interface PairContext {
  readonly etcd: Cluster
  readonly balsa: BalsaCluster
  readonly dir: string
  readonly pair: number
  readonly signal: AbortSignal
}

async function measurePair(
  options: Options,
  { etcd, balsa, dir, pair, signal }: PairContext,
  runs: Run[],
): Promise<void> {
  const runOptions = { ...options, dir }
  const runAndRecord = async (run: () => Promise<Run>): Promise<void> => {
    await settle([etcd, balsa])
    signal.throwIfAborted()
    const result = await run()
    runs.push(result)
    log(`${result.system} ${result.load} ${result.op} at ${result.inFlight}: ${result.opsPerSecond}/s`)
  }
  for (const op of options.ops) {
    for (const inFlight of options.inFlight) {
      // (b) is compared with etcd's result from (a), so etcd always runs.
      await runAndRecord(() => unaryRun(etcd, op, inFlight, pair, runOptions))
      if (options.parts.includes('a'))
        await runAndRecord(() => unaryRun(balsa, op, inFlight, pair, runOptions))
      if (options.parts.includes('b'))
        await runAndRecord(() => libraryRun(balsa, op, inFlight, pair, runOptions))
    }
  }
}

async function print(
  options: Options,
  { runs, watches, quiet }: Results,
  scores: Scoreboard | undefined,
): Promise<void> {
  if (options.plot !== undefined && runs.length > 0) await writeFile(options.plot, throughputPlot(runs))
  const ratios = ratiosOf(runs)
  if (options.json) {
    const node = process.version
    const { seconds, warmUp, keys, valueBytes, processes } = options
    const settings = { node, seconds, warmUp, keys, valueBytes, processes }
    console.log(JSON.stringify({ ratios, watches, quiet, runs, settings, duel: scores }))
    return
  }
  if (scores) console.log(scores.toMarkdown())
  if (runs.length > 0) {
    console.log(ratioTable(ratios))
    console.log(
      "unary: both under h2load, compared pair by pair. library: Balsa's client library, which batches\n" +
        "calls, divided by etcd's best unary result in any pair, so batched versus individual requests.\n",
    )
    console.log(runTable(runs))
  }
  if (watches.length > 0) console.log(watchTable(watches))
  if (quiet.length > 0) console.log(quietTable(quiet))
}

/** Every put matches all watches. The burst produces at most five million events. */
function fanOutOf({ watchers, valueBytes, warmUp, seconds }: Options): WatchLoad {
  const burst = Math.min(5000, Math.ceil(5_000_000 / watchers))
  const load = { watches: watchers, matches: watchers, connections: 1, rate: 100, burst }
  return { ...load, valueBytes: Math.max(4, valueBytes), warmUp, seconds }
}

function log(text: string): void {
  process.stderr.write(`${text}\n`)
}
