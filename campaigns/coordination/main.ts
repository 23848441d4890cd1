import { Command, InvalidArgumentError } from 'commander'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { runCampaign } from './campaign.ts'

interface Flags {
  readonly seconds: number
  readonly seed: number
}

function parsePositiveInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 1)
    throw new InvalidArgumentError('Must be a positive integer.')
  return number
}

const program = new Command('npm run campaign -- coordination')
  .description(
    'Runs watches, mirrors, locks, an election and a job queue while nodes and clients are killed and paused, ' +
      'then compares what each of them observed.',
  )
  .option('--seconds <seconds>', 'how long to inject faults', parsePositiveInteger, 45)
  .option('--seed <seed>', 'random seed for the faults', parsePositiveInteger, 1)
const { seconds, seed } = program.parse().opts<Flags>()

const dir = temporaryDirectory()
const checks = await runCampaign({ dir, seconds, seed, print: (line) => console.log(line) })
const failed = checks.filter(({ problems }) => problems.length > 0)
for (const { name, problems } of failed) {
  console.log(`failed: coordination, seed ${seed}: ${name}`)
  for (const problem of problems.slice(0, 5)) console.log(`  ${problem.slice(0, 1000)}`)
  if (problems.length > 5) console.log(`  and ${problems.length - 5} more`)
}
console.log(`${checks.length - failed.length} passed, ${failed.length} failed, 0 skipped`)
process.exitCode = failed.length > 0 ? 1 : 0
