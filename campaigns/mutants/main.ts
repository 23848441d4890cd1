// A mutant that does not compile, runs out of time, or whose tests do not pass on the unchanged source fails the
// campaign.
//
// To add one, describe the bug, its edits and the test that catches it in ./table. The code to replace must occur
// exactly once; `npm test` reports mutants that no longer match. Focus on subtle bugs in Raft, the state machine, fast
// writes and storage, and prefer a targeted test to a many-seed simulation.
import { availableParallelism } from 'node:os'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Command, InvalidArgumentError } from 'commander'
import { line, medianSeeds, table } from './report.ts'
import { MUTANTS } from './table.ts'
import { MutantRunner } from './runner.ts'

interface Options {
  readonly only: readonly string[]
  readonly jobs: number
  readonly list?: boolean
}

const ROOT = dirname(dirname(dirname(fileURLToPath(import.meta.url))))

await new Command('npm run campaign -- mutants')
  .description('Injects known bugs into copies of the source, and checks that each one is caught.')
  .option(
    '--only <names>',
    'run only mutants whose name contains one of these, separated by commas',
    split,
    [],
  )
  .option('--jobs <n>', 'number of mutants to run in parallel', wholeNumber, availableParallelism())
  .option('--list', 'list the mutants')
  .action(main)
  .parseAsync()

async function main(options: Options): Promise<void> {
  const mutants = MUTANTS.filter(
    ({ name }) => options.only.length === 0 || options.only.some((part) => name.includes(part)),
  )
  if (options.list) {
    for (const { name, mistake } of mutants) console.log(`${name}: ${mistake}`)
    return
  }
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
  if (verdicts.length === 0 || caught.length < verdicts.length || problems.length > 0) process.exitCode = 1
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
