// The program behind `.ci/run`. It runs in a fresh clone, so it imports no packages.
import { parseArgs } from 'node:util'
import {
  coverChange,
  describeOrder,
  gateOrderOf,
  marked,
  namesOf,
  OPTIONS,
  OPTIONS_HELP,
  orExit,
  shareOfCommit,
  SHARES,
} from './plan.mjs'
import { GATE_SECONDS, runChecks } from './runner.mjs'
import { CHECKS } from './table.mjs'

const USAGE = `Usage: bash .ci/run [options] [PATH...]

Runs the checks that every commit needs, those that cover the change, the simulator's, and one of ${SHARES.length} shares of the others.
It skips and names those that do not fit into ${GATE_SECONDS / 60} minutes.
${OPTIONS_HELP}
  --share N     run this share instead of the commit's`

const { values, positionals } = orExit(USAGE, () =>
  parseArgs({ allowPositionals: true, options: { ...OPTIONS, share: { type: 'string' } } }),
)
if (values.help) console.log(USAGE)
else {
  const plan = orExit(USAGE, planGate)
  console.log(plan.text)
  if (!values.list) process.exitCode = await runChecks(plan, GATE_SECONDS)
}

/** @returns {import('./runner.mjs').Plan} */
function planGate() {
  const share = values.share === undefined ? shareOfCommit() : Number(values.share)
  const shared = SHARES[share - 1]
  if (shared === undefined) throw new Error(`--share must be a number from 1 to ${SHARES.length}`)
  const { change, covering, lines } = coverChange(values.base, positionals, process.cwd())
  const checks = gateOrderOf(covering, share)
  const left = CHECKS.filter((it) => !checks.includes(it))
  const sameChange = change.base === undefined ? positionals : ['--base', change.base]
  const text = [
    `always: ${namesOf(marked('always'))}`,
    `if there is time: ${namesOf(marked('if time'))}`,
    ...lines,
    `share ${share} of ${SHARES.length}: ${namesOf(shared)}`,
    `to repeat: bash .ci/run ${['--share', share, ...sameChange].join(' ')}`,
    `left to other shares and to npm run campaign -- all: ${namesOf(left)}`,
    describeOrder(checks),
    `the gate skips what does not fit into ${GATE_SECONDS / 60} min`,
  ].join('\n')
  return { checks, text }
}
