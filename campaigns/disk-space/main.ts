import { Command, InvalidArgumentError } from 'commander'
import { smallDiskObstacle } from '../../test/cluster/support/small-disk.ts'
import { measure, type Flags } from './campaign.ts'

function number(text: string): number {
  const value = Number(text)
  if (!(value > 0)) throw new InvalidArgumentError('It must be a number above 0.')
  return value
}

function count(text: string): number {
  const value = Number(text)
  if (!Number.isSafeInteger(value) || value < 0)
    throw new InvalidArgumentError('It must be a whole number from 0.')
  return value
}

const program = new Command('npm run campaign -- disk-space')
  .description(
    'Writes far more to a few keys than the disk of a real node can hold, while the node is killed now and then. The ' +
      'space must come back: under load, at rest, and after writes were refused because the disk was nearly full.',
  )
  .option('--gigabytes <n>', 'how much is written', number, 2)
  .option('--kills <count>', 'how often the node is killed (kill -9) meanwhile', count, 2)
  .option('--disk-mib <n>', 'the size of the disk, which is in memory', count, 1024)
  .option('--seed <seed>', 'which keys are written, how large, and when the kills come', count, 1)
  .action(async (flags: Flags) => {
    const obstacle = smallDiskObstacle()
    if (obstacle !== undefined) {
      console.log(`SKIP  space that comes back: ${obstacle}\n0 passed, 0 failed, 1 skipped`)
      return
    }
    const problems = await measure(flags)
    for (const problem of problems) console.log(`failed: disk-space: ${problem}`)
    console.log(problems.length === 0 ? '1 passed, 0 failed, 0 skipped' : '0 passed, 1 failed, 0 skipped')
    process.exitCode = problems.length === 0 ? 0 : 1
  })

await program.parseAsync()
