// The program behind `npm run campaign -- all`.
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command, InvalidArgumentError, Option } from 'commander'
import { TESTED_NODES as NODES } from '../lib/node-versions.mjs'
import { provide, provideNode, ROOT } from './needs.mjs'
import { hasPassed, readReport, statusOf, writeReport } from './report.mjs'
import { countsOf, runStep, skippedOutcome } from './step.mjs'
import { CHECKS, findCheck, parseChecks, secondsOf, timeoutOf } from './table.mjs'

/** @typedef {import('./report.mjs').Entry} Entry */

const PROGRESS_MS = 60_000

const program = new Command('npm run campaign -- all')
  .description(
    `Run every check with a fresh seed, on Node.js ${NODES.join(', ')}, and write a report. Takes hours.`,
  )
  .option('--resume', 'continue the last run with the checks that have not passed')
  .option('--only <names>', 'run only these checks, in this order', parseNames)
  .option('--skip <names>', 'do not run these checks', parseNames, [])
  .option('--allow-skips <names>', 'let these checks skip parts that this machine cannot run', parseNames, [])
  .addOption(new Option('--node <version>', 'run only on this version').choices(NODES))
  .addOption(
    new Option('--seed <n>', 'repeat the run with this seed').argParser(parseSeed).conflicts('resume'),
  )
  .option('--dir <dir>', 'directory for the report and the logs', join('.cache', 'checks'))
  .addHelpText('after', `\nNames are separated by commas: ${CHECKS.map(({ name }) => name).join(', ')}`)
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))

/** @type {{ resume?: true, only?: string[], skip: string[], allowSkips: string[], node?: string, seed?: number, dir: string }} */
const options = program.parse().opts()
const dir = resolve(ROOT, options.dir)
const earlier = options.resume
  ? (readReport(dir) ?? program.error(`there is no run to resume in ${dir}`))
  : undefined
const seed = earlier?.seed ?? options.seed ?? randomInt(1_000_000, 1_000_000_000)
const report = {
  startedAt: earlier?.startedAt ?? new Date().toISOString(),
  seed,
  entries: NODES.flatMap(entriesOn),
}

const open = report.entries.filter((entry) => statusOf(entry) !== 'passed')
const rankOf = (/** @type {Entry} */ { name }) => options.only?.indexOf(name) ?? 0
const queue = open
  .filter(isChosen)
  .sort((a, b) => NODES.indexOf(a.node) - NODES.indexOf(b.node) || rankOf(a) - rankOf(b))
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
console.log(`seed ${seed}; the report and the logs are in ${dir}`)
for (const [i, entry] of queue.entries()) {
  const minutes = Math.ceil(secondsOf(queue.slice(i).map(checkOf)) / 60)
  console.log(
    `\n[${i + 1}/${queue.length}, about ${minutes} min left] ${entry.name} on Node.js ${entry.node}: ${entry.command}`,
  )
  const result = (entry.result = await run(entry))
  writeReport(dir, report)
  console.log(`${statusOf(entry)} in ${result.seconds} s`)
  for (const line of [...result.failures, ...result.skips]) console.log(`  ${line}`)
}
console.log()
for (const entry of report.entries)
  if (['failed', 'skipped'].includes(statusOf(entry)))
    console.log(`${statusOf(entry)}: ${entry.name} on Node.js ${entry.node}`)
if (!hasPassed(report))
  console.log('A skip fails the run unless --skip or --allow-skips names the check. To try again: --resume')
console.log(`report: ${join(dir, 'report.md')}`)
console.log(countsOf(report.entries.flatMap(({ result }) => result ?? [])))
process.exitCode = hasPassed(report) ? 0 : 1

/**
 * @param {string} node
 * @param {number} index
 * @returns {Entry[]}
 */
function entriesOn(node, index) {
  return CHECKS.filter(({ usesOwnNode }) => index === 0 || !usesOwnNode).map(
    ({ name, command: template }) => {
      // The simulator's runs are the same on every version, so each version gets seeds of its own.
      const command = template.replace('SEED', `${seed + 100_000 * index}`)
      const before = earlier?.entries.find(
        (it) => it.name === name && it.node === node && it.command === command,
      )
      return before ?? { name, node, command }
    },
  )
}

/** @param {Entry} entry */
function isChosen({ name, node }) {
  return (
    (options.only?.includes(name) ?? true) && !options.skip.includes(name) && (options.node ?? node) === node
  )
}

/** @param {Entry} entry */
function checkOf({ name }) {
  return /** @type {import('./table.mjs').Check} */ (findCheck(name))
}

/**
 * @param {Entry} entry
 * @returns {Promise<import('./report.mjs').Result>}
 */
async function run(entry) {
  const { name, node, command } = entry
  const commit = outputOf(
    'git',
    ['describe', '--always', '--dirty', '--abbrev=8', '--exclude=*'],
    process.env,
  )
  const context = { commit, isSkipAllowed: options.allowSkips.includes(name) }
  const nodeEnv = provideNode(node)
  if (nodeEnv === undefined)
    return { ...skippedOutcome(`Node.js ${node} cannot be installed`), ...context, nodeVersion: '' }
  const check = checkOf(entry)
  const env = provide(check.needs, nodeEnv)
  const log = join(dir, `${name}-${node}.log`)
  writeFileSync(log, '')
  let latest = ''
  const onLine = (/** @type {string} */ line) => {
    appendFileSync(log, `${line}\n`)
    latest = line.trim() || latest
  }
  const progress = setInterval(() => console.log(`  … ${latest.slice(0, 160)}`), PROGRESS_MS)
  const outcome = await runStep(command, { env, limitSeconds: timeoutOf(check), onLine })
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
