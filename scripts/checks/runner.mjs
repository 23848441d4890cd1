// Runs the checks of the gate or of `npm run check`, one at a time.
import { git } from './change.mjs'
import { provide, ROOT } from './needs.mjs'
import { countsOf, runStep, skippedOutcome } from './step.mjs'
import { NAME_WIDTH } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */
/** @typedef {import('./step.mjs').Outcome} Outcome */

/** The same for every commit, so that a failure is the commit's. Groups and the full run take fresh seeds. */
const SEED = '1'

/** Tests replace these. */
export const MACHINE = {
  print: (/** @type {string} */ line) => console.log(line),
  isCommitted: () => git(ROOT, ['status', '--porcelain']) === '',
}

/**
 * The last line that this prints is `N passed, N failed, N skipped`.
 *
 * @param {readonly Check[]} checks
 * @returns {Promise<number>} the exit code
 */
export async function runChecks(checks, machine = MACHINE) {
  /** @type {Map<string, Outcome>} */
  const outcomes = new Map()
  for (const check of checks) outcomes.set(check.name, await runCheck(check, machine))
  for (const line of ['', ...summaryOf(outcomes)]) machine.print(line)
  return [...outcomes.values()].some(({ failed }) => failed > 0) ? 1 : 0
}

/** @type {(check: Check, machine: typeof MACHINE) => Promise<Outcome>} */
async function runCheck(check, { isCommitted, print }) {
  if (check.needsCommit && !isCommitted())
    return skippedOutcome(`it needs a clean clone. Commit, and run: npm run check -- --only ${check.name}`)
  print(`\n==== ${check.name}: ${commandOf(check)}`)
  const env = provide(check.needs, process.env)
  return runStep(commandOf(check), { env, limitSeconds: check.timeoutSeconds, onLine: print })
}

/** @param {Check} check */
export function commandOf({ command, part }) {
  // A part has no seed, but its files can have any name.
  return part === undefined ? command.replace('SEED', SEED) : command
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
