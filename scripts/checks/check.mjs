// The program behind `npm run check`. Like the gate, it imports no packages.
import { parseArgs } from 'node:util'
import { setUp } from '../lib/setup.mjs'
import { ROOT } from './needs.mjs'
import {
  coverChange,
  describeOrder,
  namesOf,
  OPTIONS,
  OPTIONS_HELP,
  orExit,
  shareOfCommit,
  SHARES,
} from './plan.mjs'
import { runChecks } from './runner.mjs'
import { CHECKS, parseChecks } from './table.mjs'

const USAGE = `Usage: npm run check -- [options] [PATH...]

Prints and runs the checks that cover the change, cheapest first. Without a known base, it runs the commit's share.
${OPTIONS_HELP}
  --only NAMES  run these checks instead, whatever has changed
  --skip NAMES  do not run these checks

Names are separated by commas: ${namesOf(CHECKS)}`

const NAMES = /** @type {const} */ ({ type: 'string', multiple: true })

const { values, positionals } = orExit(USAGE, () =>
  parseArgs({ allowPositionals: true, options: { ...OPTIONS, only: NAMES, skip: NAMES } }),
)
if (values.help) console.log(USAGE)
else {
  const plan = orExit(USAGE, planChecks)
  console.log(plan.text)
  if (!values.list && plan.checks.length > 0) {
    // `verify` may come first, and installs nothing itself.
    const isReady = await setUp(ROOT)
    process.exitCode = isReady ? await runChecks(plan, Infinity) : 1
  }
}

/** @returns {import('./runner.mjs').Plan} */
function planChecks() {
  const skipped = values.skip?.flatMap(parseChecks) ?? []
  const { chosen, lines } = choose()
  const checks = [...new Set(chosen)]
    .filter((it) => !skipped.includes(it))
    .sort((a, b) => a.seconds - b.seconds)
  if (skipped.length > 0) lines.push(`skipped on request: ${namesOf(skipped)}`)
  return { checks, text: [...lines, describeOrder(checks)].join('\n') }
}

/** @returns {{ chosen: import('./table.mjs').Check[], lines: string[] }} */
function choose() {
  if (values.only !== undefined) {
    if (values.base !== undefined || positionals.length > 0)
      throw new Error('--only cannot be combined with paths or --base')
    return { chosen: values.only.flatMap(parseChecks), lines: [] }
  }
  // npm runs scripts in the root, and names the caller's directory in INIT_CWD.
  const { change, covering, lines } = coverChange(values.base, positionals, process.env.INIT_CWD ?? '.')
  if (change.isKnown) return { chosen: covering, lines }
  const share = shareOfCommit()
  const shared = SHARES[share - 1] ?? []
  lines.push(`share ${share} of ${SHARES.length}: ${namesOf(shared)}`)
  return { chosen: [...covering, ...shared], lines }
}
