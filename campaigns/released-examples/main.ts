import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command, Option } from 'commander'
import { canRun, type Example, examplesIn } from '../../test/example-effects/extract.ts'
import { ROOT } from '../../test/example-effects/program.ts'
import {
  CONCURRENCY,
  type Fault,
  FAULTS,
  faultsOf,
  runScenario,
} from '../../test/example-effects/scenario.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { buildPrevious, PREVIOUS } from '../release/previous.ts'
import { withUpgradeSteps } from '../release/upgrade-steps.ts'
import { CORRECTIONS, differencesOf } from './differences.ts'

const command = new Command('npm run campaign -- released-examples')
  .description(
    "Run the previous release's examples with its library and with this one, and compare the results.",
  )
  .option('--old <directory>', `a built tree of a release (default: build ${PREVIOUS.commit} from Git)`)
  .option('--only <text>', 'run only the examples whose page or heading contains this text')
  .addOption(new Option('--faults <names...>', 'the faults to try').choices(FAULTS).default(FAULTS, 'all'))
const { old, only = '', faults } = command.parse().opts<{ old?: string; only?: string; faults: Fault[] }>()

const released = resolve(old ?? (await buildPrevious(temporaryDirectory())))
if (!existsSync(join(released, 'dist/index.js')))
  command.error(`${released} is not a built tree: run "npm run build" there, or omit --old`)
const pending = examplesIn(released)
  .filter((example) => canRun(example) && example.name.includes(only))
  .flatMap((example) => faultsOf(example).map((fault) => ({ example, fault })))
  .filter(({ fault }) => faults.includes(fault))
if (pending.length === 0) command.error(`no example matches "${only}": try a page, such as README.md`)

const counts = { passed: 0, failed: 0 }
await Promise.all(Array.from({ length: CONCURRENCY }, comparePending))
console.log(`${counts.passed} passed, ${counts.failed} failed, 0 skipped`)
process.exitCode = counts.failed > 0 ? 1 : 0

async function comparePending(): Promise<void> {
  while (pending.length > 0) {
    const { example, fault } = pending.shift()!
    const name = `${example.name} [${fault}]`
    const differences = await compare(example, fault).catch((error) => [String(error)])
    const hasPassed = differences.every((difference) => CORRECTIONS[name]?.includes(difference))
    counts[hasPassed ? 'passed' : 'failed']++
    console.log([`${hasPassed ? '✔' : '✖'} ${name}`, ...differences].join('\n    '))
  }
}

async function compare(example: Example, fault: Fault): Promise<string[]> {
  const before = await runScenario(example, fault, released)
  // Two failures would be equal, and prove nothing.
  if (fault === 'none' && before.exits.some((exit) => exit !== '0'))
    throw new Error(`it fails with its own library (${before.exits.join(', ')}): check its driver`)
  const upgraded = { ...example, code: withUpgradeSteps(example.code) }
  return differencesOf(before, await runScenario(upgraded, fault, ROOT), fault)
}
