// Runs the checks of the gate or of `npm run check`, one at a time, within a time limit.
import { git } from './change.mjs'
import { SHIPPED_MAJOR } from '../lib/node-versions.mjs'
import { provide, provideNode, ROOT } from './needs.mjs'
import { countsOf, hasTimedOut, runStep, skippedOutcome } from './step.mjs'
import { NAME_WIDTH, secondsOf, timeoutOf } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */
/** @typedef {import('./step.mjs').Outcome} Outcome */
/** @typedef {{ checks: readonly Check[], text: string, usesCallersNode?: boolean }} Plan */

/** Leaves a check that hangs two minutes to stop before the gate has taken 50. */
export const GATE_SECONDS = 48 * 60

/** The same for every commit, so that a failure is the commit's. The full run takes fresh seeds. */
const SEED = '1'

/** A check starts only if it has time to take this much longer than expected. */
const MARGIN = { factor: 1.6, seconds: 120 }

/** A simulation needs less, because it does not fail the gate by reaching the deadline. */
const SIMULATION_MARGIN = { factor: 1.2, seconds: 120 }

/** How the simulator reports a seed that fails or hangs, as soon as it does. */
const VIOLATION = /^seed \d+: /

/** Tests replace these. */
export const MACHINE = {
  uptime: () => process.uptime(),
  print: (/** @type {string} */ line) => console.log(line),
  isCommitted: () => git(ROOT, ['status', '--porcelain']) === '',
  provide,
  provideNode,
  runStep,
}

/**
 * The last line that this prints is `N passed, N failed, N skipped`.
 *
 * @param {Plan} plan
 * @param {number} deadline in seconds since this process started
 * @returns {Promise<number>} the exit code
 */
export async function runChecks({ checks, text, usesCallersNode }, deadline, machine = MACHINE) {
  const imageEnv = usesCallersNode ? process.env : machine.provideNode(SHIPPED_MAJOR)
  /** @type {Map<string, Outcome>} */
  const outcomes = new Map()
  if (imageEnv === undefined)
    outcomes.set(
      'node',
      skippedOutcome(`Node.js ${SHIPPED_MAJOR} cannot be installed, so ${process.version} ran all checks`),
    )
  for (const check of checks) {
    // `npm test` runs as a user would run it.
    const nodeEnv = check.name === 'test' ? process.env : (imageEnv ?? process.env)
    const expected = Math.round(check.seconds * slowdownOf(checks, outcomes))
    outcomes.set(check.name, await runCheck(check, { nodeEnv, expected, deadline }, machine))
  }
  machine.print(`\n${text}\n`)
  for (const line of summaryOf(outcomes)) machine.print(line)
  return [...outcomes.values()].some(({ failed }) => failed > 0) ? 1 : 0
}

/**
 * @param {Check} check
 * @param {{ nodeEnv: NodeJS.ProcessEnv, expected: number, deadline: number }} options times are in seconds
 * @param {typeof MACHINE} machine
 * @returns {Promise<Outcome>}
 */
async function runCheck(check, { nodeEnv, expected, deadline }, machine) {
  if (check.needsCommit && !machine.isCommitted())
    return skippedOutcome(`it needs a clean clone. Commit, and run: npm run check -- --only ${check.name}`)
  const isRequired = check.gate === 'always'
  const margin = check.gate === 'if time' ? SIMULATION_MARGIN : MARGIN
  const latestStart = isRequired ? deadline : deadline - margin.factor * expected - margin.seconds
  const secondsLeft = () => Math.max(0, Math.ceil(deadline - machine.uptime()))
  if (machine.uptime() < latestStart) {
    machine.print(`\n==== ${check.name}: ${commandOf(check)}`)
    const env = machine.provide(check.needs, nodeEnv, latestStart)
    // Installing can take minutes.
    if (machine.uptime() < latestStart) return runWithin(secondsLeft(), check, env, machine)
  }
  const reason = `it takes about ${expected} s, and might not end in the ${secondsLeft()} s left. Run: npm run check -- --only ${check.name}`
  if (!isRequired) return skippedOutcome(reason)
  return { passed: 0, failed: 1, skipped: 0, seconds: 0, failures: [`failed: ${reason}`], skips: [] }
}

/**
 * Simulations fill the gate's last minutes, so a busy machine can push one past the deadline. That is no fault of the
 * commit, and counts as a skip unless a seed has failed.
 *
 * @param {number} secondsLeft
 * @param {Check} check
 * @param {NodeJS.ProcessEnv} env
 * @param {typeof MACHINE} machine
 */
async function runWithin(secondsLeft, check, env, machine) {
  let mayBeCut = check.gate === 'if time' && secondsLeft < timeoutOf(check)
  const outcome = await machine.runStep(commandOf(check), {
    env,
    limitSeconds: Math.min(timeoutOf(check), secondsLeft),
    onLine(line) {
      if (VIOLATION.test(line)) mayBeCut = false
      machine.print(line)
    },
  })
  if (!mayBeCut || !hasTimedOut(outcome)) return outcome
  const reason = `time ran out before its last seed. Run: npm run check -- --only ${check.name}`
  return { ...skippedOutcome(reason), seconds: outcome.seconds }
}

/** @param {Check} check */
export function commandOf({ command, part }) {
  // A part has no seed, but its files can have any name.
  return part === undefined ? command.replace('SEED', SEED) : command
}

/**
 * How many times longer than the table says the checks have taken so far; at least 1. One that failed or passed
 * nothing may have hung or ended early, so it does not count. Nor does a part of a check.
 *
 * @param {readonly Check[]} checks
 * @param {ReadonlyMap<string, Outcome>} outcomes
 */
function slowdownOf(checks, outcomes) {
  const parts = checks.filter(({ part }) => part !== undefined).map(({ name }) => name)
  const complete = new Map(
    [...outcomes].filter(([name, { passed, failed }]) => passed > 0 && failed === 0 && !parts.includes(name)),
  )
  const typical = secondsOf(checks.filter(({ name }) => complete.has(name)))
  return typical === 0 ? 1 : Math.max(1, secondsOf([...complete.values()]) / typical)
}

/** @param {ReadonlyMap<string, Outcome>} outcomes */
function summaryOf(outcomes) {
  const all = [...outcomes]
  return [
    ...all.map(
      ([name, outcome]) => `${name.padEnd(NAME_WIDTH)} ${countsOf([outcome])} (${outcome.seconds} s)`,
    ),
    ...all.flatMap(([name, { skips }]) => skips.map((line) => `skipped in ${name}: ${line}`)),
    ...all.flatMap(([name, { failures }]) => failures.map((line) => `${name}: ${line}`)),
    countsOf([...outcomes.values()]),
  ]
}
