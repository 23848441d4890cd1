import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { RANGE_KEYS } from '../workload.ts'
import { listOf, oneOf, wholeNumber } from '../values.ts'
import { startBalsa, type BalsaCluster } from './balsa-cluster.ts'
import { addContestant, BASELINE, THIS_CHECKOUT, type Contestant } from './contestants.ts'
import { duel, DUEL_PARTS, type DuelOptions, type DuelPart } from './duel.ts'
import { startEtcd } from './etcd-cluster.ts'
import { HARMS, silenceOf, type Harm } from './gap.ts'
import { libraryRun, settle, unaryRun, type Op, type Run } from './pairs.ts'
import { measureWatchOf, type WatchBenchResult } from '../watch.ts'
import { missing } from './preconditions.ts'
import { leaderBytesOf, measureQuiet, type QuietResult } from './quiet.ts'
import {
  quietTable,
  ratiosOf,
  ratioTable,
  runTable,
  silenceTable,
  throughputPlot,
  watchTable,
} from './report.ts'
import { Scoreboard } from './scoreboard.ts'
import { fill, type Api, type System } from './system.ts'
import { ROLES, type Role } from './target.ts'

const PARTS = ['a', 'b', 'c', 'd', 'e'] as const

type Part = (typeof PARTS)[number]

interface Options {
  readonly parts: readonly Part[]
  readonly duel?: true | readonly DuelPart[]
  readonly contestant?: readonly Contestant[]
  readonly roles: readonly Role[]
  readonly wait: number
  readonly rounds: number
  readonly warmCalls: number
  readonly ops: readonly Op[]
  readonly inFlight: readonly number[]
  readonly pairs: number
  readonly keys: number
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
  readonly harm: Harm
  readonly api: Api
  readonly times: number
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
    'Balsa beside etcd on this machine, three nodes each, alternating. The parts: (a) unary calls, both under ' +
      "h2load; (b) Balsa's client library, whose calls share messages, against the best that etcd did in (a), whose " +
      'calls each are a request of their own; (c) the time without service after kill -9 of the leader, or after ' +
      'a transfer of its leadership; (d) watchers of one prefix at one node; (e) transactions, locks, ranges and events on a ' +
      'quiet cluster. --duel instead compares etcd, this checkout and other builds in one Markdown table.',
  )
  .option('--parts <list>', `which of ${PARTS.join(', ')}`, listOf(oneOf<Part>(PARTS)), [...PARTS])
  .option(
    '--ops <list>',
    `which of put, get, range (${RANGE_KEYS} keys), all linearizable`,
    listOf(oneOf<Op>(['put', 'get', 'range'])),
    ['put', 'get'],
  )
  .option('--in-flight <list>', 'how many operations at a time', listOf(wholeNumber), [1, 16, 64, 256, 1024])
  .option('--pairs <n>', 'how many times each is measured, on fresh clusters each time', wholeNumber, 5)
  .option('--keys <n>', 'how many keys', wholeNumber, 100_000)
  .option('--value-bytes <n>', 'bytes of a value', wholeNumber, 256)
  .option('--warm-up <s>', 'seconds before each measurement', wholeNumber, 3)
  .option('--seconds <s>', 'seconds of each measurement', wholeNumber, 10)
  .option(
    '--api <name>',
    "the API by which Balsa is asked in (a) and (d): balsa, or etcd's",
    oneOf<Api>(['balsa', 'etcd']),
    'balsa',
  )
  .option('--harm <kind>', 'what is done to the leader in (c): kill, transfer', oneOf<Harm>(HARMS), 'kill')
  .option('--times <n>', 'how many times it is done', wholeNumber, 20)
  .option('--watchers <n>', 'how many watchers', wholeNumber, 1000)
  .option('--processes <n>', 'h2load processes: one connection and one random key each', wholeNumber, 4)
  .option('--base-port <port>', "Balsa's lowest port, or the next that are free", wholeNumber, 21_001)
  .option('--etcd-base-port <port>', "etcd's lowest port, or the next that are free", wholeNumber, 23_790)
  .option('--dir <folder>', 'where both put their data: on a disk, not in memory', tmpdir())
  .option('--plot <file>', 'a picture of the throughput besides (SVG)')
  .option('--json', 'one JSON object instead of tables')
  .option(
    '--duel [list]',
    'run the duel, or some of its parts: cold and warm (quiet puts and gets), serial (one put at a time), load ' +
      "(64 in flight), list (the leader's CPU time). Its defaults are --pairs 3 --seconds 2 --warm-up 1",
    listOf(oneOf<DuelPart>(DUEL_PARTS)),
  )
  .option(
    '--contestant <build>',
    'add a built checkout to the duel, as "[LABEL=]DIRECTORY [VARIABLE=value]... [--node-flag]..." (repeatable)',
    addContestant,
  )
  .option('--roles <list>', 'the nodes that the duel calls', listOf(oneOf<Role>(ROLES)), [...ROLES])
  .option('--wait <s>', "seconds from the start to the duel's cold calls", wholeNumber, 60)
  .option('--rounds <n>', "timed calls per cell of the duel's quiet rows", wholeNumber, 60)
  .option('--warm-calls <n>', "puts, and as many gets, before the duel's warm calls", wholeNumber, 2000)
  .action((options: Options) => main(options, duelOf(options)))

await program.parseAsync()

/** The settings of the duel, or undefined if it was not requested. */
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
    parts: parts === true ? DUEL_PARTS : parts,
    roles: ROLES.filter((role) => roles.includes(role)),
    contestants: [THIS_CHECKOUT, ...contestant],
    runs: isGiven('pairs') ? options.pairs : 3,
    seconds: isGiven('seconds') ? options.seconds : 2,
    warmUp: isGiven('warmUp') ? options.warmUp : 1,
  }
}

function isGiven(option: keyof Options): boolean {
  return program.getOptionValueSource(option) === 'cli'
}

async function main(options: Options, duelOptions: DuelOptions | undefined): Promise<void> {
  const problem = await missing(options.dir)
  if (problem !== undefined) {
    console.error(problem)
    process.exitCode = 1
    return
  }
  const interruption = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interruption.abort())
  const results: Results = { runs: [], silences: { etcd: [], balsa: [] }, watches: [], quiet: [] }
  const scores =
    duelOptions && new Scoreboard([BASELINE, ...duelOptions.contestants.map(({ label }) => label)])
  try {
    if (scores) await duel(duelOptions, scores, interruption.signal, say)
    if (!scores || isGiven('parts')) await measure(options, results, interruption.signal)
  } catch (error) {
    // What was measured until then is printed, and both clusters have ended.
    if (!interruption.signal.aborted) {
      say(`ended early: ${error instanceof Error ? error.message : String(error)}`)
      process.exitCode = 1
    }
  }
  await print(options, results, scores)
}

interface Results {
  readonly runs: Run[]
  readonly silences: { readonly etcd: number[]; readonly balsa: number[] }
  readonly watches: WatchBenchResult[]
  readonly quiet: QuietResult[]
}

async function measure(options: Options, results: Results, signal: AbortSignal): Promise<void> {
  const pairs = options.parts.some((part) => part === 'a' || part === 'b') ? options.pairs : 0
  for (let pair = 1; pair <= pairs; pair++) {
    say(`pair ${pair} of ${pairs}`)
    await withBoth(options, (etcd, balsa, dir) =>
      measurePair(options, { etcd, balsa, dir, pair, signal }, results.runs),
    )
  }
  for (let pair = 1; pair <= (options.parts.includes('d') ? options.pairs : 0); pair++) {
    say(`watchers, pair ${pair} of ${options.pairs}`)
    await withBoth({ ...options, keys: 1000 }, async (etcd, balsa) => {
      for (const system of [etcd, balsa]) {
        await settle([etcd, balsa])
        signal.throwIfAborted()
        results.watches.push(await measureWatchOf(system, options, say))
      }
    })
  }
  for (let pair = 1; pair <= (options.parts.includes('e') ? options.pairs : 0); pair++) {
    say(`a quiet cluster, pair ${pair} of ${options.pairs}`)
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
  if (!options.parts.includes('c')) return
  const { silences } = results
  await withBoth(options, async (etcd, balsa) => {
    for (let time = 1; time <= options.times; time++) {
      for (const [system, figures] of [[etcd, silences.etcd] as const, [balsa, silences.balsa] as const]) {
        await settle([etcd, balsa])
        signal.throwIfAborted()
        figures.push(Math.round(await silenceOf(options.harm, system, options.valueBytes)))
        say(
          `${options.harm} ${time} of ${options.times}: ${system.name} ${figures.at(-1)!} ms without service`,
        )
      }
    }
  })
}

/** A fresh cluster of each, filled alike, on the same file system. */
async function withBoth(
  options: Options,
  use: (etcd: System, balsa: BalsaCluster, dir: string) => Promise<void>,
): Promise<void> {
  const dir = await mkdtemp(join(options.dir, 'balsa-etcd-'))
  try {
    await using etcd = await startEtcd(join(dir, 'etcd'), options.etcdBasePort)
    await using balsa = await startBalsa(join(dir, 'balsa'), options.basePort, options.api)
    await fill(etcd, options.keys, options.valueBytes)
    await fill(balsa, options.keys, options.valueBytes)
    await use(etcd, balsa, dir)
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

interface PairOfSystems {
  readonly etcd: System
  readonly balsa: BalsaCluster
  readonly dir: string
  readonly pair: number
  readonly signal: AbortSignal
}

async function measurePair(
  options: Options,
  { etcd, balsa, dir, pair, signal }: PairOfSystems,
  runs: Run[],
): Promise<void> {
  const wanted = { ...options, dir }
  const turn = async (run: () => Promise<Run>): Promise<void> => {
    await settle([etcd, balsa])
    signal.throwIfAborted()
    const done = await run()
    runs.push(done)
    say(`${done.system} ${done.load} ${done.op} at ${done.inFlight}: ${done.opsPerSecond}/s`)
  }
  for (const op of options.ops) {
    for (const inFlight of options.inFlight) {
      // (b) is measured against etcd's figure of (a), so etcd has its turn in any case.
      await turn(() => unaryRun(etcd, op, inFlight, pair, wanted))
      if (options.parts.includes('a')) await turn(() => unaryRun(balsa, op, inFlight, pair, wanted))
      if (options.parts.includes('b')) await turn(() => libraryRun(balsa, op, inFlight, pair, wanted))
    }
  }
}

async function print(
  options: Options,
  { runs, silences, watches, quiet }: Results,
  scores: Scoreboard | undefined,
): Promise<void> {
  if (options.plot !== undefined && runs.length > 0) await writeFile(options.plot, throughputPlot(runs))
  const ratios = ratiosOf(runs)
  if (options.json) {
    const node = process.version
    const { seconds, warmUp, keys, valueBytes, processes } = options
    const settings = { node, seconds, warmUp, keys, valueBytes, processes }
    console.log(JSON.stringify({ ratios, silences, watches, quiet, runs, settings, duel: scores }))
    return
  }
  if (scores) console.log(scores.toMarkdown())
  if (runs.length > 0) {
    console.log(ratioTable(ratios))
    console.log(
      "unary: both under h2load, pair by pair. library: Balsa's client library, whose calls share messages, in\n" +
        'the best that etcd did with single requests in any pair: that compares coalesced with single requests.\n',
    )
    console.log(runTable(runs))
  }
  if (watches.length > 0) console.log(watchTable(watches))
  if (quiet.length > 0) console.log(quietTable(quiet))
  if (silences.etcd.length > 0) console.log(silenceTable(options.harm, silences))
}

function say(text: string): void {
  process.stderr.write(`${text}\n`)
}
