// Runs the checks of the gate or of `npm run check`, one at a time.
import { git } from './change.mjs'
import { SHIPPED_MAJOR } from '../lib/node-versions.mjs'
import { provide, provideNode, ROOT } from './needs.mjs'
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
  provideNode,
}

/**
 * The last line that this prints is `N passed, N failed, N skipped`.
 *
 * @param {readonly Check[]} checks
 * @returns {Promise<number>} the exit code
 */
export async function runChecks(checks, { usesCallersNode = false, machine = MACHINE } = {}) {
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
    outcomes.set(check.name, await runCheck(check, nodeEnv, machine))
  }
  for (const line of ['', ...summaryOf(outcomes)]) machine.print(line)
  return [...outcomes.values()].some(({ failed }) => failed > 0) ? 1 : 0
}

/** @type {(check: Check, nodeEnv: NodeJS.ProcessEnv, machine: typeof MACHINE) => Promise<Outcome>} */
async function runCheck(check, nodeEnv, { isCommitted, print }) {
  if (check.needsCommit && !isCommitted())
    return skippedOutcome(`it needs a clean clone. Commit, and run: npm run check -- --only ${check.name}`)
  print(`\n==== ${check.name}: ${commandOf(check)}`)
  const env = provide(check.needs, nodeEnv)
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
