// Runs every command with the previous release and with this one, each against its own node: without limits, under a
// rate limit and under a nearly full quota, on small and large values. differences.ts decides what fails.
import { existsSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Command } from 'commander'
import { reservePorts } from '../../test/support/ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { buildPrevious, PREVIOUS } from '../release/previous.ts'
import { coverageProblems, listCommands, missingIn } from './commands.ts'
import { type Correction, CORRECTIONS } from './corrections.ts'
import { differencesOf, type Outcome } from './differences.ts'
import { EXCLUDED, linesOf, type Scenario, SCENARIOS, type Step } from './scenarios.ts'
import { type Condition, PORTS, type Release, type Size, Testbed } from './testbed.ts'

/** A regression repeats, but a timeout on a busy machine does not. So a command must differ this many times. */
const ATTEMPTS = 3

/** Scenarios at a time, each with both releases. One uses the CPU while the other waits. */
const CONCURRENCY = 2

const MAX_PRINTED_LENGTH = 600

interface Variant {
  readonly scenario: Scenario
  readonly condition: Condition
  readonly size: Size
  readonly label: string
}

const command = new Command('npm run campaign -- released-commands')
  .description(
    'Run every command with the previous release and with this one, and compare results and costs.',
  )
  .option('--old <directory>', `a built tree of a release (default: build ${PREVIOUS.commit} from Git)`)
  .option('--new <directory>', 'the built tree to compare with it (default: this one)')
  .option(
    '--only <text...>',
    'run only the scenarios with one of these texts in their name, commands or conditions',
  )
  .option('--verbose', "also print each command's costs and output")
const options = command.parse().opts<{ old?: string; new?: string; only?: string[]; verbose?: boolean }>()

const pending = SCENARIOS.flatMap(variantsOf).filter(({ scenario, label }) =>
  [scenario.name, ...linesOf(scenario)].some((text) =>
    (options.only ?? ['']).some((only) => `${text} ${label}`.includes(only)),
  ),
)
if (pending.length === 0)
  command.error(`no scenario matches "${options.only!.join(' ')}": try "cas", or "[quota, large]"`)

const current = await load(options.new ?? join(import.meta.dirname, '..', '..'))
const old = await load(options.old ?? (await buildPrevious(temporaryDirectory())))
const corrections = CORRECTIONS[old.version] ?? []
const unusedCorrections = new Set(corrections)
const unreached = new Set<Condition>(['rate limit', 'quota'])
const failedSteps = new Set<Step>()
const counts = { passed: 0, failed: 0, notComparable: 0 }

const problems = coverageProblems(current.commands, SCENARIOS.flatMap(linesOf), Object.keys(EXCLUDED))
await Promise.all(Array.from({ length: CONCURRENCY }, comparePending))
if (options.only === undefined) {
  // A limit that refuses nothing would only repeat the plain condition.
  for (const condition of unreached) problems.push(`no command has reached the ${condition}`)
  if (options.new === undefined)
    for (const { reason } of unusedCorrections) problems.push(`this correction no longer occurs: ${reason}`)
}
for (const [name, reason] of Object.entries(EXCLUDED)) console.log(`excluded: ${name}: ${reason}`)
for (const problem of problems) console.log(`✖ ${problem}`)
counts.failed += problems.length
console.log(`${counts.notComparable} not comparable`)
console.log(`${counts.passed} passed, ${counts.failed} failed, 0 skipped`)
process.exitCode = counts.failed > 0 ? 1 : 0

async function load(directory: string) {
  const tree = resolve(directory)
  const cli = join(tree, 'dist/cli/main.js')
  if (!existsSync(cli)) command.error(`${tree} is not a built tree: run "npm run build" there`)
  const module = (file: string) => import(pathToFileURL(join(tree, 'dist', file)).href) as Promise<object>
  const modules = { ...(await module('cli/program.js')), ...(await module('cli/run.js')) }
  const commands = await listCommands(modules as Parameters<typeof listCommands>[0])
  const { version } = JSON.parse(readFileSync(join(tree, 'package.json'), 'utf8')) as { version: string }
  return { cli, commands, version, library: (await module('index.js')) as Release['library'] }
}

function variantsOf(scenario: Scenario): Variant[] {
  const { conditions = ['plain', 'rate limit', 'quota'], sizes = ['small', 'large'] } = scenario
  return conditions.flatMap((condition) =>
    sizes.map((size) => ({ scenario, condition, size, label: `[${condition}, ${size}]` })),
  )
}

function lackedByOld(line: string): string | undefined {
  return missingIn(old.commands, line, current.commands)
}

async function comparePending(): Promise<void> {
  const ports = await reservePorts(2 * PORTS)
  while (pending.length > 0) {
    const variant = pending.shift()!
    const startedAt = performance.now()
    const notes: string[] = []
    const results = await compareRepeatedly(variant, ports, notes)
    const failedBefore = counts.failed
    for (const [step, differences] of results) {
      const run = `${step.line} ${variant.label}`
      const hasPassed = isAccepted(run, differences)
      counts[hasPassed ? 'passed' : 'failed']++
      if (!hasPassed) failedSteps.add(step)
      for (const difference of differences) {
        const correction = correctionOf(run, difference)
        if (correction !== undefined) unusedCorrections.delete(correction)
        notes.push(`${correction ? 'corrected:' : '✖'} ${run}: ${shortened(difference)}`)
      }
    }
    for (const line of linesOf(variant.scenario).filter(lackedByOld)) {
      counts.notComparable++
      notes.push(`not comparable: ${line}: ${old.version} lacks ${lackedByOld(line)!}`)
    }
    const seconds = Math.round((performance.now() - startedAt) / 1000)
    const title = `${counts.failed === failedBefore ? '✔' : '✖'} ${variant.scenario.name} ${variant.label}`
    console.log([`${title} (${seconds} s)`, ...new Set(notes)].join('\n    '))
  }
}

/** Returns each step's differences, from the first attempt in which it passed, or else from the last one. */
async function compareRepeatedly(variant: Variant, ports: readonly number[], notes: string[]) {
  const results = new Map<Step, string[]>()
  let open = variant.scenario.steps.filter(isComparable)
  for (let attempt = 1; attempt <= ATTEMPTS && open.length > 0; attempt++) {
    const [before, after] = await Promise.all([
      play(variant, open.at(-1)!, old, ports.slice(0, PORTS)),
      play(variant, open.at(-1)!, current, ports.slice(PORTS)),
    ])
    open = open.filter((step) => {
      const run = `${step.line} ${variant.label}`
      const differences = compare(step, variant, before(step), after(step))
      const hasPassed = isAccepted(run, differences)
      if (hasPassed && attempt > 1)
        notes.push(`not repeated: ${run}: ${shortened(results.get(step)!.join('; '))}`)
      results.set(step, differences)
      return !hasPassed
    })
    // These have failed every attempt in another variant, so the campaign fails anyway.
    if (open.every((step) => failedSteps.has(step))) break
  }
  return results
}

function compare(step: Step, variant: Variant, before: Outcome | string, after: Outcome | string): string[] {
  if (typeof before === 'string') return [`not run with the old release: ${before}`]
  if (typeof after === 'string') return [`not run with the new release: ${after}`]
  if (options.verbose)
    for (const outcome of [before, after]) printOutcome(`${step.line} ${variant.label}`, outcome)
  const isOverQuota = before.costs['writes over a quota'] > 0
  if (before.wasLimited || isOverQuota) unreached.delete(variant.condition)
  const differences = differencesOf(before, after, step)
  // Two failures would be equal, and prove nothing. Only a quota is a reason for one.
  if (before.exit !== (step.exit ?? '0') && !isOverQuota)
    differences.push(`the old release exits with ${before.exit}: ${before.stderr.trim()}`)
  return differences
}

/** Runs a scenario up to a step. Returns a lookup of each step's outcome, or of the error that prevented it. */
async function play(
  { scenario, condition, size }: Variant,
  last: Step,
  release: Release,
  ports: readonly number[],
) {
  const outcomes = new Map<Step, Outcome>()
  let failure = ''
  try {
    await using testbed = new Testbed(release, ports, size)
    await testbed.start({ ...scenario, condition })
    for (const step of scenario.steps.slice(0, scenario.steps.indexOf(last) + 1)) {
      if (isComparable(step)) outcomes.set(step, await testbed.measure(step.line, step.stopAt))
      else if (typeof step === 'function') await testbed.prepare(step)
    }
  } catch (error) {
    failure = String(error)
  }
  return (step: Step) => outcomes.get(step) ?? failure
}

function isComparable(step: Scenario['steps'][number]): step is Step {
  return typeof step !== 'function' && lackedByOld(step.line) === undefined
}

function correctionOf(run: string, difference: string): Correction | undefined {
  return corrections.find((correction) => correction.run.test(run) && correction.difference.test(difference))
}

function isAccepted(run: string, differences: readonly string[]): boolean {
  return differences.every((difference) => correctionOf(run, difference) !== undefined)
}

function shortened(text: string): string {
  return text.length > MAX_PRINTED_LENGTH && !options.verbose ? `${text.slice(0, MAX_PRINTED_LENGTH)}…` : text
}

function printOutcome(run: string, { exit, costs, stdout, stderr }: Outcome): void {
  const texts = [stdout, stderr].map((text) => text.slice(0, MAX_PRINTED_LENGTH))
  console.log(`${run}: exit ${exit}, ${JSON.stringify(costs)}, ${JSON.stringify(texts)}`)
}
