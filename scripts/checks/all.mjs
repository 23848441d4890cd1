// The program behind `npm run campaign -- all`.
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command, InvalidArgumentError, Option } from 'commander'
import { provide, ROOT } from './needs.mjs'
import { hasPassed, isInterrupted, minutesOf, readReport, statusOf, writeReport } from './report.mjs'
import { countsOf, runStep, skippedOutcome } from './step.mjs'
import { CHECKS, checksOf, findCheck, GROUPS, namesOf, parseChecks } from './table.mjs'

/** @typedef {import('./report.mjs').Entry} Entry */

const PROGRESS_MS = 60_000

const program = new Command('npm run campaign -- all')
  .description('Run every check with a fresh seed, and write a report. Takes hours.')
  .addOption(
    new Option('--group <name>', 'run one group; an interrupted run of this commit continues').choices(
      GROUPS,
    ),
  )
  .option('--resume', 'continue the last run with the checks that have not passed')
  .option('--only <names>', 'run only these checks, in this order', parseNames)
  .option('--skip <names>', 'do not run these checks', parseNames, [])
  .option('--allow-skips <names>', 'let these checks skip parts that this machine cannot run', parseNames, [])
  .addOption(
    new Option('--seed <n>', 'repeat the run with this seed').argParser(parseSeed).conflicts('resume'),
  )
  .option('--dir <dir>', 'directory for the report and the logs (default: .cache/checks, or GROUP in it)')
  .addHelpText(
    'after',
    ['', 'Names are separated by commas:', ...GROUPS.map((it) => `  ${it}: ${namesOf(checksOf(it))}`)].join(
      '\n',
    ),
  )
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))

/** @type {{ group?: import('./table.mjs').Group, resume?: true, only?: string[], skip: string[], allowSkips: string[], seed?: number, dir?: string }} */
const options = program.parse().opts()
const { group } = options
const dir = resolve(ROOT, options.dir ?? join('.cache', 'checks', group ?? ''))
const checks = group === undefined ? CHECKS : checksOf(group)
const stranger = options.only?.find((name) => !checks.some((check) => check.name === name))
if (stranger !== undefined) program.error(`${stranger} is not in the group ${group}: omit --group`)
const earlier = options.resume
  ? (readReport(dir) ?? program.error(`there is no run to resume in ${dir}`))
  : interruptedRun()
const seed = earlier?.seed ?? options.seed ?? randomInt(1_000_000, 1_000_000_000)
const report = {
  startedAt: earlier?.startedAt ?? new Date().toISOString(),
  seed,
  entries: checks.map(entryOf),
}

const open = report.entries.filter((entry) => !isDone(entry))
const rankOf = (/** @type {Entry} */ { name }) => options.only?.indexOf(name) ?? 0
const queue = open.filter(isChosen).sort((a, b) => rankOf(a) - rankOf(b))
for (const entry of open) {
  // Leaving a check out does not make up for its failure.
  if (isChosen(entry)) delete entry.result
  else
    entry.result ??= {
      ...skippedOutcome('it was not chosen'),
      commit: '',
      nodeVersion: '',
      isSkipAllowed: true,
    }
}
mkdirSync(dir, { recursive: true })
writeReport(dir, report)
if (earlier !== undefined) console.log(`continuing the run of ${earlier.startedAt}`)
console.log(`seed ${seed}; the report and the logs are in ${dir}`)
for (const [i, entry] of queue.entries()) {
  console.log(`\n[${i + 1}/${queue.length}] ${entry.name}: ${entry.command}`)
  const result = (entry.result = await run(entry))
  writeReport(dir, report)
  console.log(`${statusOf(entry)} in ${result.seconds} s`)
  for (const line of [...result.failures, ...result.skips]) console.log(`  ${line}`)
}
console.log()
for (const entry of report.entries)
  if (['failed', 'skipped'].includes(statusOf(entry))) console.log(`${statusOf(entry)}: ${entry.name}`)
if (!hasPassed(report))
  console.log('A skip fails the run unless --skip or --allow-skips names the check. To try again: --resume')
console.log(`${minutesOf(report)} minutes; report: ${join(dir, 'report.md')}`)
console.log(countsOf(report.entries.flatMap(({ result }) => result ?? [])))
process.exitCode = hasPassed(report) ? 0 : 1

/** The group's last run, if it was interrupted and nothing has changed since. */
function interruptedRun() {
  const last = group === undefined || options.seed !== undefined ? undefined : readReport(dir)
  return last !== undefined && isInterrupted(last, currentCommit()) ? last : undefined
}

/**
 * `--resume` repeats a check that has skipped a part, because what it lacked may be there by now.
 *
 * @param {Entry} entry
 */
function isDone(entry) {
  const hasRun = Boolean(entry.result?.commit)
  return (
    statusOf(entry) === 'passed' || (!options.resume && hasRun && statusOf(entry) === 'skipped on request')
  )
}

function currentCommit() {
  return outputOf('git', ['describe', '--always', '--dirty', '--abbrev=8', '--exclude=*'], process.env)
}

/**
 * @param {import('./table.mjs').Check} check
 * @returns {Entry}
 */
function entryOf({ name, command: template }) {
  const command = template.replace('SEED', `${seed}`)
  return earlier?.entries.find((it) => it.name === name && it.command === command) ?? { name, command }
}

/** @param {Entry} entry */
function isChosen({ name }) {
  return (options.only?.includes(name) ?? true) && !options.skip.includes(name)
}

/**
 * @param {Entry} entry
 * @returns {Promise<import('./report.mjs').Result>}
 */
async function run(entry) {
  const { name, command } = entry
  const check = /** @type {import('./table.mjs').Check} */ (findCheck(name))
  const isSkipAllowed = options.allowSkips.includes(name) || (group !== undefined && check.maySkip)
  const context = { commit: currentCommit(), isSkipAllowed }
  const env = provide(check.needs, process.env)
  const log = join(dir, `${name}.log`)
  writeFileSync(log, '')
  let latest = ''
  const onLine = (/** @type {string} */ line) => {
    appendFileSync(log, `${line}\n`)
    latest = line.trim() || latest
  }
  const progress = setInterval(() => console.log(`  … ${latest.slice(0, 160)}`), PROGRESS_MS)
  const outcome = await runStep(command, { env, limitSeconds: check.timeoutSeconds, onLine })
  clearInterval(progress)
  return { ...outcome, ...context, nodeVersion: outputOf('node', ['--version'], env) }
}

/** @type {(file: string, args: string[], env: NodeJS.ProcessEnv) => string} */
function outputOf(file, args, env) {
  return spawnSync(file, args, { cwd: ROOT, env, encoding: 'utf8' }).stdout?.trim() ?? ''
}

/** @param {string} text */
function parseNames(text) {
  try {
    return parseChecks(text).map(({ name }) => name)
  } catch (error) {
    throw new InvalidArgumentError(/** @type {Error} */ (error).message)
  }
}

/** @param {string} text */
function parseSeed(text) {
  if (!/^[1-9]\d{0,8}$/.test(text)) throw new InvalidArgumentError('Must be a number from 1 to 999999999.')
  return Number(text)
}
