// The program behind `.ci/run`. It runs in a fresh clone, so it imports no packages.
import { parseArgs } from 'node:util'
import { runChecks } from './runner.mjs'
import { checksOf } from './table.mjs'
import { orExit } from './usage.mjs'

const USAGE = `Usage: bash .ci/run [options]

Runs the same checks for every commit. For the others, see: npm run campaign -- all --help

Options:
  --list  print the checks instead of running them`

const { values } = orExit(USAGE, () =>
  parseArgs({ options: { list: { type: 'boolean' }, help: { type: 'boolean', short: 'h' } } }),
)
const checks = checksOf('gate')
if (values.help) console.log(USAGE)
else if (values.list) for (const { name } of checks) console.log(name)
else process.exitCode = await runChecks(checks)
