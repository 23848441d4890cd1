// With --large, the store starts without verifying its values (docs/node-reference.md#finding-damage). No read may be wrong,
// and the scrubber or a later start must find the damage.
import { Command, InvalidArgumentError, Option } from 'commander'
import { runCampaign, type Outcome } from './campaign.ts'
import { lastLine, table } from './report.ts'

interface Flags {
  readonly count: number
  readonly seed: number
  readonly only?: number
  readonly large?: boolean
  readonly segments?: boolean
  readonly verbose?: boolean
}

function parseInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 0)
    throw new InvalidArgumentError('Must be a non-negative integer.')
  return number
}

const program = new Command('npm run campaign -- damage')
  .description(
    'Randomly damages files in a data directory, and checks that a node either refuses it or reads the original content.',
  )
  .option('--count <count>', 'number of corruptions', parseInteger, 630)
  .option('--seed <seed>', 'random seed, to replay a run', parseInteger, 1)
  .option('--only <number>', 'run only this corruption', parseInteger)
  .option('--large', 'damage a store that verifies its values only after it has started')
  .addOption(new Option('--segments', 'damage a directory whose log has rotated').conflicts('large'))
  .option('--verbose', 'print every outcome')
const { count, seed, only, large, segments, verbose } = program.parse().opts<Flags>()
const layout = large ? 'large' : segments ? 'segments' : 'single'

function printOutcome({ number, fileClass, file, what, verdict, detail }: Outcome): void {
  if (verdict !== 'missed' && !verbose && only === undefined) return
  console.log(`${number} ${verdict}: ${fileClass}, ${file} ${what}\n    ${detail}`)
}

console.log(
  `seed ${seed}; replay one with \`npm run campaign -- damage ${layout === 'single' ? '' : `--${layout} `}--seed ${seed} --only NUMBER\``,
)
const outcomes = await runCampaign({ seed, count, only, layout, onOutcome: printOutcome })
console.log(table(outcomes))
console.log(lastLine(outcomes))
process.exitCode = outcomes.some(({ verdict }) => verdict === 'missed') ? 1 : 0
