import { writeFileSync } from 'node:fs'
import { Command, InvalidArgumentError, Option } from 'commander'
import { defaultJobs, runAll } from './jobs.ts'
import { sequenceDiagram } from './mermaid.ts'
import type { PlanOptions } from './plan.ts'
import { LAGGING_SUCCESSOR } from './recovery/target.ts'
import { lastLine, progressLine, summary } from './report.ts'
import { defaultsOf, scenarioOf } from './scenario.ts'
import { shrink } from './shrink.ts'
import { Totals } from './totals.ts'
import type { TraceLine } from './trace.ts'
import type { Breach } from './stage.ts'
import { type Feature, FEATURES } from './swarm/plan.ts'

interface Flags {
  readonly seeds: number
  readonly from: number
  readonly minutes?: number
  readonly jobs: number
  readonly recovery?: boolean
  readonly selfRepair?: boolean
  readonly core?: boolean
  readonly features?: Feature[]
  readonly nodes?: number[]
  readonly faults?: string[]
  readonly seconds?: number
  readonly rate?: number
  readonly leaseHolders?: number
  readonly clockDrift?: number
  readonly lockTakers?: number
  readonly only?: number[]
  readonly replay?: number
  readonly shrink?: number
  readonly trace?: boolean
  readonly mermaid?: string
  readonly window?: [number, number]
}

const PROGRESS_MS = 5000

function parseInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 0)
    throw new InvalidArgumentError('Expected a non-negative integer.')
  return number
}

function parsePositive(text: string): number {
  const number = Number(text)
  if (!(number > 0)) throw new InvalidArgumentError('Expected a number greater than 0.')
  return number
}

function parseIntegers(text: string): number[] {
  return text === '' ? [] : text.split(',').map(parseInteger)
}

function parseSizes(text: string): number[] {
  const found = parseIntegers(text)
  if (found.length === 0 || found.includes(0))
    throw new InvalidArgumentError('Expected a list of positive integers.')
  return found
}

function parseNames(text: string): string[] {
  return text === 'none' ? [] : text.split(',')
}

function parseFeatures(text: string): Feature[] {
  const names = parseNames(text) as Feature[]
  if (!names.every((name) => FEATURES.includes(name)))
    throw new InvalidArgumentError(`Expected some of ${FEATURES.join(', ')}.`)
  return names
}

function parseWindow(text: string): [number, number] {
  const [from, to] = text.split('-').map(Number)
  if (from === undefined || to === undefined || !(from < to))
    throw new InvalidArgumentError('Expected a range, such as 12.5-14.')
  return [from * 1000, to * 1000]
}

const program = new Command('npm run campaign -- sim')
  .description(
    'Runs whole clusters on simulated machines, injects faults, and checks invariants at every step.',
  )
  .addOption(
    new Option(
      '--features <names>',
      'features to turn on, or `none` (default: a random subset for each seed)',
    )
      .argParser(parseFeatures)
      .conflicts(['core', 'recovery', 'selfRepair']),
  )
  .addOption(
    new Option('--core', 'concentrate on consensus and storage: longer runs, with few features').conflicts([
      'recovery',
      'selfRepair',
    ]),
  )
  .addOption(
    new Option('--self-repair', "concentrate on lost disks, followed by an operator's mistakes").conflicts(
      'recovery',
    ),
  )
  .option('--recovery', 'concentrate on failovers and restores across several clusters')
  .option('--seeds <count>', 'number of runs', parseInteger, 100)
  .option('--from <seed>', 'first seed', parseInteger, 1)
  .option('--minutes <minutes>', 'run for this long instead of a fixed number of seeds', parsePositive)
  .option(
    '--nodes <sizes>',
    'cluster sizes to choose from (default: 1,3,5; 1,3,5,7 with --core; 1,3 with --recovery; 3,5 with --self-repair)',
    parseSizes,
  )
  .option('--faults <names>', 'faults to choose from, or `none` (default: all)', parseNames)
  .option('--jobs <count>', 'number of parallel processes', parseInteger, defaultJobs())
  .option('--seconds <seconds>', 'how long to inject faults in each run', parsePositive)
  .option('--rate <operations>', 'client operations per simulated second', parsePositive)
  .option('--lease-holders <count>', 'number of clients that hold leases', parseInteger)
  .option('--lock-takers <count>', 'number of clients that compete for locks', parseInteger)
  .option(
    '--clock-drift <fraction>',
    'maximum clock drift when leases are used (default: the most that leases tolerate)',
    parsePositive,
  )
  .option('--only <numbers>', 'inject only the planned faults with these numbers', parseIntegers)
  .option('--replay <seed>', 'replay a single seed exactly', parseInteger)
  .option('--trace', 'with --replay: print every event')
  .option('--mermaid <file>', 'with --replay: write a sequence diagram')
  .option(
    '--window <from-to>',
    'time range of the trace and diagram, in seconds (diagram default: the last second)',
  )
  .option('--shrink <seed>', 'find a minimal set of faults that still causes the violation', parseInteger)
program.options.find(({ long }) => long === '--window')!.argParser(parseWindow)

const flags = program.parse().opts<Flags>()
const swarm = !(flags.core ?? flags.recovery ?? flags.selfRepair)
const defaults = defaultsOf({ ...flags, swarm })
const known = [...defaults.faults, ...(flags.recovery ? [LAGGING_SUCCESSOR.name] : [])]
const unknown = flags.faults?.find((name) => !known.includes(name))
if (unknown !== undefined)
  program.error(`error: unknown fault ${unknown}. Available faults: ${known.join(', ')}.`)
const options: PlanOptions = {
  recovery: flags.recovery,
  selfRepair: flags.selfRepair,
  swarm,
  features: flags.features,
  nodes: flags.nodes ?? defaults.nodes,
  faults: flags.faults ?? defaults.faults,
  troubleMs: flags.seconds === undefined ? undefined : flags.seconds * 1000,
  only: flags.only,
  rate: flags.rate,
  leaseHolders: flags.leaseHolders,
  lockTakers: flags.lockTakers,
  clockDrift: flags.clockDrift,
}

if (flags.replay !== undefined) await replay(flags.replay)
else if (flags.shrink !== undefined) await shrinkSeed(flags.shrink)
else await runMany()

async function runMany(): Promise<void> {
  const totals = new Totals()
  const startedAt = performance.now()
  const elapsed = (): number => performance.now() - startedAt
  let seed = flags.from
  const next = () => {
    const isDone =
      flags.minutes === undefined ? seed >= flags.from + flags.seeds : elapsed() > flags.minutes * 60_000
    return isDone ? undefined : { ...options, seed: seed++ }
  }
  const failures: [seed: number, rule: string][] = []
  const fail = (failing: number, breach: Breach): void => {
    failures.push([failing, breach.rule])
    printViolation(failing, breach, options)
  }
  const progress = setInterval(() => console.log(progressLine(totals, elapsed())), PROGRESS_MS)
  try {
    await runAll(
      flags.jobs,
      next,
      (result) => {
        totals.add(result)
        if (result.breach !== undefined) fail(result.seed, result.breach)
      },
      ({ seed: lost }, reason) => {
        totals.addLost()
        fail(lost, { rule: 'the run ends', what: reason, at: 0 })
      },
    )
  } finally {
    clearInterval(progress)
  }
  console.log(summary(totals, elapsed()))
  // Repeat the failures at the end, where they are easy to find after a long run.
  for (const [failing, rule] of failures) console.log(`${rule}: ${replayCommand(failing, options)}`)
  console.log(lastLine(totals))
  process.exitCode = totals.violations > 0 ? 1 : 0
}

async function replay(seed: number): Promise<void> {
  const lines: TraceLine[] = []
  const [from, to] = flags.window ?? [0, Infinity]
  const isWanted = flags.trace === true || flags.mermaid !== undefined
  const write = (line: TraceLine): void => {
    if (line.at < from || line.at > to) return
    if (flags.trace) console.log(formatTraceLine(line))
    if (flags.mermaid !== undefined) lines.push(line)
  }
  const result = await scenarioOf(seed, options).run(isWanted ? write : undefined)
  if (flags.mermaid !== undefined) {
    const shown = flags.window ? lines : lines.filter(({ at }) => at >= result.simulatedMs - 1000)
    const ids = Array.from({ length: result.nodes }, (_, i) => `n${i + 1}`)
    writeFileSync(flags.mermaid, sequenceDiagram(shown, ids))
  }
  const totals = new Totals()
  totals.add(result)
  console.log(summary(totals, result.realMs))
  if (result.swarm) console.log(`features: ${result.swarm.features.join(', ') || 'none'}`)
  console.log(`trace hash: ${result.traceHash}`)
  if (result.breach !== undefined) printViolation(seed, result.breach, options)
  console.log(lastLine(totals))
  process.exitCode = result.breach === undefined ? 0 : 1
}

async function shrinkSeed(seed: number): Promise<void> {
  const shrunk = await shrink(seed, options, (message) => console.log(message))
  if (shrunk === undefined) {
    console.log(`seed ${seed} has no violations`)
    return
  }
  console.log(`faults remaining after ${shrunk.runs} runs:`)
  for (const { at, fault, durationMs } of shrunk.faults) {
    console.log(`  at ${(at / 1000).toFixed(3)} s ${fault.name}, for ${Math.round(durationMs)} ms`)
  }
  printViolation(seed, shrunk.breach, shrunk.options)
  process.exitCode = 1
}

/** Prints which rule was violated, how, and the command that reproduces it. */
function printViolation(seed: number, { rule, what, at }: Breach, failing: PlanOptions): void {
  console.log(`\nseed ${seed}: ${rule} violated at ${(at / 1000).toFixed(3)} s: ${what}`)
  console.log(`  ${replayCommand(seed, failing)}\n`)
}

function replayCommand(seed: number, failing: PlanOptions): string {
  return `npm run campaign -- sim --replay ${seed}${flagsOf(failing)}`
}

function flagsOf(failing: PlanOptions): string {
  const { nodes, faults, troubleMs, only, rate, leaseHolders, lockTakers, clockDrift } = failing
  const parts = failing.recovery ? [' --recovery'] : failing.selfRepair ? [' --self-repair'] : []
  if (flags.core) parts.push(' --core')
  if (failing.features) parts.push(` --features ${failing.features.join(',') || 'none'}`)
  if (String(nodes) !== String(defaults.nodes)) parts.push(` --nodes ${nodes.join(',')}`)
  if (String(faults) !== String(defaults.faults)) parts.push(` --faults ${faults.join(',') || 'none'}`)
  if (troubleMs !== undefined) parts.push(` --seconds ${troubleMs / 1000}`)
  if (rate !== undefined) parts.push(` --rate ${rate}`)
  if (leaseHolders !== undefined) parts.push(` --lease-holders ${leaseHolders}`)
  if (lockTakers !== undefined) parts.push(` --lock-takers ${lockTakers}`)
  if (clockDrift !== undefined) parts.push(` --clock-drift ${clockDrift}`)
  if (only !== undefined) parts.push(` --only ${only.join(',')}`)
  return parts.join('')
}

function formatTraceLine({ at, who, to, what }: TraceLine): string {
  return `${(at / 1000).toFixed(4).padStart(8)} ${who}${to === undefined ? '' : ` → ${to}`} ${what}`
}
