import { spawnSync } from 'node:child_process'
import { Command, Option } from 'commander'
import { LARGE, SMALL, VARIANTS } from './instances.ts'
import { TRACE_BOUNDS } from './projection.ts'
import { search, type SearchResult } from './search.ts'
import { RULES } from './spin.ts'
import { TraceChecker } from './trace-checker.ts'
import { checkSeed } from './traces.ts'

const PARTS = ['traces', 'variants', 'exhaustive', 'random']

const flags = new Command('npm run campaign -- spec')
  .description('Checks spec/balsa.pml with Spin, and simulated clusters against it. See spec/README.md.')
  .addOption(new Option('--only <part...>', 'run only these parts').choices(PARTS).default(PARTS))
  .option('--seed <n>', 'the first seed of the traces, and that of the random search', Number, 1)
  .option('--seeds <n>', 'the number of traces', Number, 60)
  .parse()
  .opts<{ only: string[]; seed: number; seeds: number }>()

const counts = { passed: 0, failed: 0, skipped: 0 }

/** @param check resolves to a report, or rejects with the problem */
async function report(name: string, check: () => Promise<string>): Promise<void> {
  const start = performance.now()
  try {
    const text = await check()
    console.log(`passed: ${name} (${Math.round((performance.now() - start) / 1000)} s): ${text}`)
    counts.passed++
  } catch (error) {
    console.log(`failed: spec, ${name}: ${(error as Error).message}`)
    counts.failed++
  }
}

function format({ invariant, steps }: NonNullable<SearchResult['counterexample']>): string {
  return [`violates "${invariant}"`, ...steps].join('\n    ')
}

async function expectSafe(searching: Promise<SearchResult>): Promise<string> {
  const { states, counterexample } = await searching
  if (counterexample !== undefined) throw new Error(format(counterexample))
  return `${states.toLocaleString('en-US')} states`
}

async function checkVariant(rule: string): Promise<string> {
  if (VARIANTS[rule] === undefined) throw new Error('instances.ts has no variant for this rule')
  const { counterexample } = await search(VARIANTS[rule], 'exhaustive', rule)
  if (counterexample === undefined) throw new Error('there is no counterexample')
  return format(counterexample)
}

async function checkTraces(): Promise<string> {
  using checker = await TraceChecker.compile(TRACE_BOUNDS)
  const steps = new Map<string, number>()
  for (let seed = flags.seed; seed < flags.seed + flags.seeds; seed++) {
    const problem = await checkSeed(checker, seed, steps)
    if (problem !== undefined) throw new Error(`--only traces --seed ${seed} --seeds 1: ${problem}`)
    if (seed % 20 === 0) console.log(`checked the traces up to seed ${seed}`)
  }
  return Array.from(steps, ([name, count]) => `${count} ${name}`).join(', ')
}

type Job = readonly [name: string, check: () => Promise<string>]

const jobsOf: Readonly<Record<string, readonly Job[]>> = {
  traces: [[`${flags.seeds} traces`, checkTraces]],
  variants: RULES.map((rule) => [`without ${rule}`, () => checkVariant(rule)]),
  exhaustive: Object.entries(SMALL).map(([name, each]) => [
    `all of "${name}"`,
    () => expectSafe(search(each, 'exhaustive')),
  ]),
  random: [
    ['a random search, which proves nothing', () => expectSafe(search(LARGE, { randomSeed: flags.seed }))],
  ],
}
const jobs = flags.only.flatMap((part) => jobsOf[part]!)

if (['spin', 'cc'].some((program) => spawnSync(program, ['-V']).error !== undefined)) {
  console.log('######## SKIPPED: the specification was not checked: install spin and a C compiler ########')
  counts.skipped = jobs.splice(0).length
}
const lane = async (): Promise<void> => {
  for (let job; (job = jobs.shift());) await report(...job)
}
await Promise.all([lane(), lane()])
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed > 0 ? 1 : 0
