// The program behind `npm run check`. Like the gate, it imports no packages.
import { parseArgs } from 'node:util'
import { setUp } from '../lib/setup.mjs'
import { ROOT } from './needs.mjs'
import { firstTierOf } from './parts.mjs'
import {
  coverChange,
  describeOrder,
  namesOf,
  onceEach,
  OPTIONS,
  OPTIONS_HELP,
  orExit,
  shareOfCommit,
  SHARES,
} from './plan.mjs'
import { runChecks } from './runner.mjs'
import { CHECKS, NAME_WIDTH, parseChecks } from './table.mjs'

/** @typedef {import('./table.mjs').Check} Check */

const USAGE = `Usage: npm run check -- [options] [PATH...]

Runs the first tier: types, lint and formatting of the changed files, the tests of their subjects, and their mutants.
It prints what it leaves to the gate. Without a known base, it runs the commit's share.
${OPTIONS_HELP}
  --all         run all checks that cover the change instead, cheapest first
  --only NAMES  run these checks instead, whatever has changed
  --skip NAMES  do not run these checks

Names are separated by commas: ${namesOf(CHECKS)}`

const NAMES = /** @type {const} */ ({ type: 'string', multiple: true })

const { values, positionals } = orExit(USAGE, () =>
  parseArgs({
    allowPositionals: true,
    options: { ...OPTIONS, all: { type: 'boolean' }, only: NAMES, skip: NAMES },
  }),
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
  const { chosen, lines, left } = choose()
  const checks = onceEach(chosen)
    .filter(({ name }) => !skipped.some((it) => it.name === name))
    .sort((a, b) => a.seconds - b.seconds)
  if (skipped.length > 0) lines.push(`skipped on request: ${namesOf(skipped)}`)
  lines.push(describeOrder(checks))
  if (left?.length) lines.push(`left to the gate, or to --all: ${left.join(', ')}`)
  // The first tier stays on one version of Node.js, because each change of version rebuilds `dist`.
  return { checks, text: lines.join('\n'), usesCallersNode: left !== undefined }
}

/** @typedef {{ chosen: Check[], lines: string[], left?: string[] }} Choice only the first tier has `left` */

/** @returns {Choice} */
function choose() {
  if (values.only !== undefined) {
    if (values.base !== undefined || positionals.length > 0 || values.all)
      throw new Error('--only cannot be combined with paths, --base or --all')
    return { chosen: values.only.flatMap(parseChecks), lines: [] }
  }
  // npm runs scripts in the root, and names the caller's directory in INIT_CWD.
  const { change, covering, lines } = coverChange(values.base, positionals, process.env.INIT_CWD ?? '.')
  if (change.isKnown)
    return values.all ? { chosen: covering, lines } : firstTier(change.files, covering, lines)
  const share = shareOfCommit()
  const shared = SHARES[share - 1] ?? []
  lines.push(`share ${share} of ${SHARES.length}: ${namesOf(shared)}`)
  return { chosen: [...covering, ...shared], lines }
}

/** @type {(files: string[], covering: Check[], lines: string[]) => Choice} */
function firstTier(files, covering, lines) {
  const chosen = firstTierOf(files)
  const rows = chosen.map(({ name, part = 'all' }) => `  ${name.padEnd(NAME_WIDTH)} ${part}`)
  const left = covering.flatMap(({ name, part }) => {
    const first = chosen.find((it) => it.name === name)
    if (first === undefined) return name
    return first.part === part ? [] : `the rest of ${name}`
  })
  return { chosen, lines: rows.length > 0 ? [...lines, 'first tier:', ...rows] : lines, left }
}
