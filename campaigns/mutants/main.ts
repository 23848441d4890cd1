// A mutant that does not compile, runs out of time, or whose tests do not pass on the unchanged source fails the
// campaign.
//
// To add one, describe the bug, its edits and the test that catches it in ./table. The code to replace must occur
// exactly once; `npm test` reports mutants that no longer match. Focus on subtle bugs in Raft, the state machine, fast
// writes and storage, and prefer a targeted test to a many-seed simulation.
import { availableParallelism } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Command, InvalidArgumentError, Option } from 'commander'
import { filesAt } from '../../scripts/checks/change.mjs'
import { parseChecks } from '../../scripts/checks/table.mjs'
import { recordMatrix } from './matrix.ts'
import type { Mutant } from './mutant.ts'
import { line, medianSeeds, table } from './report.ts'
import { MUTANTS } from './table.ts'
import { MutantRunner } from './runner.ts'
import { affectedBy } from './selection.ts'

interface Options {
  readonly only: readonly string[]
  readonly changed?: readonly string[]
  readonly checks?: string
  readonly jobs: number
  readonly list?: boolean
}

const ROOT = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
const MATRIX_FILE = join('.cache', 'mutants.json')

const program = new Command('npm run campaign -- mutants')
  .description('Injects known bugs into copies of the source, and checks that each one is caught.')
  .option(
    '--only <names>',
    'run only mutants whose name contains one of these, separated by commas',
    split,
    [],
  )
  .option('--changed <paths...>', 'run only mutants whose source, catcher or table is in these paths')
  .addOption(
    new Option(
      '--checks <names>',
      `run these checks instead of the catchers, and record in ${MATRIX_FILE} which catch each mutant`,
    ).conflicts('jobs'),
  )
  .option('--jobs <n>', 'number of mutants to run in parallel', wholeNumber, availableParallelism())
  .option('--list', 'list the mutants')
  .action(main)
await program.parseAsync().catch((error: Error) => program.error(`error: ${error.message}`))

async function main(options: Options): Promise<void> {
  const named = MUTANTS.filter(
    ({ name }) => options.only.length === 0 || options.only.some((part) => name.includes(part)),
  )
  const mutants = options.changed ? await affectedBy(ROOT, named, filesAt(ROOT, options.changed)) : named
  if (options.list) {
    for (const { name, mistake } of mutants) console.log(`${name}: ${mistake}`)
    return
  }
  if (named.length === 0) throw new Error('--only matches no mutant; --list prints their names')
  if (mutants.length === 0) return console.log('no mutant depends on these paths')
  if (options.checks === undefined) return runCatchers(mutants, options)
  const checks = parseChecks(options.checks)
  await recordMatrix(ROOT, { mutants, checks, file: join(ROOT, MATRIX_FILE), print: console.log })
}

async function runCatchers(mutants: readonly Mutant[], options: Options): Promise<void> {
  const abort = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => abort.abort())
  const startedAt = performance.now()
  using workshop = new MutantRunner(ROOT, options.jobs, abort.signal)
  let tried = 0
  const verdicts = await workshop.runAll(mutants, (verdict) => {
    console.log(`[${++tried}/${mutants.length}] ${line(verdict)}`)
  })
  if (abort.signal.aborted) {
    process.exitCode = 130
    return
  }
  console.log('running the same tests and seeds on the unchanged source…')
  const problems: string[] = []
  await workshop.checkUnchanged(verdicts, (problem) => {
    problems.push(problem)
    console.log(`✖ the unchanged source fails: ${problem}`)
  })
  const caught = verdicts.filter((verdict) => verdict.caught !== undefined)
  console.log(`\n${table(verdicts)}\n`)
  console.log(
    `unchanged source: ${problems.length === 0 ? 'everything passes' : `${problems.length} failures`}`,
  )
  console.log(`seeds until caught: median ${medianSeeds(verdicts) ?? 'none'}`)
  console.log(`${((performance.now() - startedAt) / 1000).toFixed(0)} s with ${options.jobs} jobs`)
  console.log(`mutants: ${verdicts.length}, caught: ${caught.length}`)
  // Use the format that the gate repeats in its summary.
  for (const problem of problems) console.log(`failed: the unchanged source: ${problem}`)
  for (const { mutant, caught, timedOut } of verdicts)
    if (caught === undefined)
      console.log(`failed: ${timedOut ? 'ran out of time' : 'not caught'}: ${mutant.name}`)
  if (caught.length < verdicts.length || problems.length > 0) process.exitCode = 1
}

function split(list: string): string[] {
  return list.split(',')
}

function wholeNumber(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 1)
    throw new InvalidArgumentError('Must be a positive integer.')
  return number
}
