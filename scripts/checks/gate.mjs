// The program behind `.ci/run`. It runs in a fresh clone, so it imports no packages.
import { spawnSync } from 'node:child_process'
import { parseArgs } from 'node:util'
import { hashOfSources } from '../lib/setup.mjs'
import { nodeVersions, provide, provideNode, ROOT } from './needs.mjs'
import { countsOf, runStep, skippedOutcome } from './step.mjs'
import { CHECKS, secondsOf, sharesOf } from './table.mjs'

/** On a slower machine, the gate skips the rest of its share to end within this many seconds. */
const LIMIT_SECONDS = 48 * 60

/** The same for every commit, so that a failure is the commit's. The full run takes fresh seeds. */
const SEED = '1'

const SHARES = sharesOf(CHECKS)

const USAGE = `Usage: bash .ci/run [--share N] [--list]

Runs the checks that every commit needs, and one of ${SHARES.length} shares of the others.

Options:
  --share N  run this share instead of the commit's
  --list     print the checks instead of running them`

const { share, isListed } = parseOptions()
const always = CHECKS.filter(({ gate }) => gate === 'always')
const shared = SHARES[share - 1] ?? []
const plan = [
  `always: ${namesOf(always)}`,
  `share ${share} of ${SHARES.length}: ${namesOf(shared)}`,
  `to repeat: bash .ci/run --share ${share}`,
  `left to other shares and to npm run campaign -- all: ${namesOf(CHECKS.filter((it) => ![...always, ...shared].includes(it)))}`,
].join('\n')
console.log(
  `${plan}\nthis takes about ${Math.round(secondsOf([...always, ...shared]) / 60)} minutes on two cores`,
)
if (!isListed) await runGate()

async function runGate() {
  const { image } = nodeVersions()
  const imageEnv = provideNode(image)
  /** @type {Map<string, import('./step.mjs').Outcome>} */
  const outcomes = new Map()
  if (imageEnv === undefined)
    outcomes.set(
      'node',
      skippedOutcome(`Node.js ${image} cannot be installed, so ${process.version} ran all checks`),
    )
  for (const check of [...always, ...shared]) {
    // `npm test` runs as a user would run it.
    const env = check.name === 'test' ? process.env : (imageEnv ?? process.env)
    outcomes.set(check.name, await runCheck(check, env))
  }
  console.log(`\n${plan}\n`)
  for (const [name, outcome] of outcomes)
    console.log(`${name.padEnd(13)} ${countsOf([outcome])} (${outcome.seconds} s)`)
  for (const [name, { skips }] of outcomes)
    for (const line of skips) console.log(`skipped in ${name}: ${line}`)
  for (const [name, { failures }] of outcomes) for (const line of failures) console.log(`${name}: ${line}`)
  console.log(countsOf([...outcomes.values()]))
  process.exitCode = [...outcomes.values()].some(({ failed }) => failed > 0) ? 1 : 0
}

/**
 * @param {import('./table.mjs').Check} check
 * @param {NodeJS.ProcessEnv} nodeEnv
 */
async function runCheck({ name, command: template, needs, gate, seconds }, nodeEnv) {
  const command = template.replace('SEED', SEED)
  const secondsLeft = () => Math.round(LIMIT_SECONDS - process.uptime())
  console.log(`\n==== ${name}: ${command}`)
  // Installing can take minutes, so it comes before the decision.
  const env = provide(needs, nodeEnv)
  if (gate === 'share' && secondsLeft() < 1.25 * seconds)
    return skippedOutcome(
      `it takes about ${seconds} s, but only ${secondsLeft()} s were left. Run: ${command}`,
    )
  const limitSeconds = gate === 'always' ? 1800 : secondsLeft()
  return runStep(command, { env, limitSeconds, onLine: (line) => console.log(line) })
}

function parseOptions() {
  try {
    const { values } = parseArgs({
      options: { share: { type: 'string' }, list: { type: 'boolean' }, help: { type: 'boolean' } },
    })
    if (values.help) {
      console.log(USAGE)
      process.exit(0)
    }
    const chosen = values.share === undefined ? shareOfCommit() : Number(values.share)
    if (SHARES[chosen - 1] === undefined)
      throw new Error(`--share must be a number from 1 to ${SHARES.length}`)
    return { share: chosen, isListed: values.list === true }
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n\n${USAGE}`)
    process.exit(2)
  }
}

/** Uses the commit's tree, which a rebase or a merge that changes no file leaves as it is. */
function shareOfCommit() {
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD^{tree}'], { cwd: ROOT, encoding: 'utf8' })
  const hash = status === 0 ? stdout : hashOfSources(ROOT)
  return 1 + (parseInt(hash.slice(0, 8), 16) % SHARES.length)
}

/** @param {readonly import('./table.mjs').Check[]} checks */
function namesOf(checks) {
  return checks.map(({ name }) => name).join(', ')
}
