// The program behind `npm run check`. Like the gate, it imports no packages.
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { setUp } from '../lib/setup.ts'
import { findChange } from './change.mjs'
import { ROOT } from './needs.mjs'
import { firstTierOf } from './parts.mjs'
import { runChecks } from './runner.mjs'
import { CHECKS, NAME_WIDTH, namesOf, parseChecks } from './table.mjs'
import { orExit } from './usage.mjs'

const USAGE = `Usage: npm run check -- [options] [PATH...]

Runs the first tier: types, lint and formatting of the changed files, the tests of their subjects, and their mutants.
The change is the PATHs, or else all that differs from the base, whether it is committed or not.

Options:
  --base REF    compare with the merge base of REF and HEAD (default: the upstream branch, origin/HEAD or main)
  --list        print the checks instead of running them
  --only NAMES  run these checks instead, whatever has changed
  --skip NAMES  do not run these checks

Names are separated by commas: ${namesOf(CHECKS)}`

const NAMES = /** @type {const} */ ({ type: 'string', multiple: true })

const { values, positionals } = orExit(USAGE, () =>
  parseArgs({
    allowPositionals: true,
    options: {
      base: { type: 'string' },
      list: { type: 'boolean' },
      only: NAMES,
      skip: NAMES,
      help: { type: 'boolean', short: 'h' },
    },
  }),
)
if (values.help) console.log(USAGE)
else {
  const skipped = orExit(USAGE, () => values.skip?.flatMap(parseChecks) ?? [])
  const checks = orExit(USAGE, choose).filter(({ name }) => !skipped.some((it) => it.name === name))
  if (skipped.length > 0) console.log(`skipped on request: ${namesOf(skipped)}`)
  console.log(checks.length === 0 ? 'nothing to run' : 'to run:')
  for (const { name, part = 'all' } of checks) console.log(`  ${name.padEnd(NAME_WIDTH)} ${part}`)
  if (!values.list && checks.length > 0) {
    // `verify` may come first, and installs nothing itself.
    const isReady = await setUp(ROOT)
    process.exitCode = isReady ? await runChecks(checks) : 1
  }
}

/** @returns {import('./table.mjs').Check[]} */
function choose() {
  const { base, only } = values
  if (only !== undefined) {
    if (base !== undefined || positionals.length > 0)
      throw new Error('--only cannot be combined with paths or --base')
    return [...new Set(only.flatMap(parseChecks))]
  }
  // npm runs scripts in the root, and names the caller's directory in INIT_CWD.
  const paths = positionals.map((path) => resolve(process.env.INIT_CWD ?? '.', path))
  const { description, files } = findChange(ROOT, { base, paths })
  console.log(description)
  return firstTierOf(files)
}
