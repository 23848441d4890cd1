import { Command, InvalidArgumentError } from 'commander'
import { smallDiskObstacle } from '../../test/cluster/support/small-disk.ts'
import { measure, type Flags } from './campaign.ts'

function parsePositive(text: string): number {
  const value = Number(text)
  if (!(value > 0)) throw new InvalidArgumentError('Must be a positive number.')
  return value
}

function parseCount(text: string): number {
  const value = Number(text)
  if (!Number.isSafeInteger(value) || value < 0)
    throw new InvalidArgumentError('Must be a non-negative integer.')
  return value
}

const program = new Command('npm run campaign -- disk-space')
  .description(
    "Writes far more data to a few keys than a real node's disk can hold, killing the node occasionally. Space " +
      'must be reclaimed under load, at rest, and after a nearly full disk caused writes to be refused.',
  )
  .option('--gigabytes <n>', 'amount of data to write', parsePositive, 2)
  .option('--kills <count>', 'number of times to kill the node (kill -9)', parseCount, 2)
  .option('--disk-mib <n>', 'size of the in-memory disk', parseCount, 1024)
  .option('--seed <seed>', 'random seed for keys, value sizes and kill times', parseCount, 1)
  .action(async (flags: Flags) => {
    const obstacle = smallDiskObstacle()
    if (obstacle !== undefined) {
      console.log(`SKIP  space reclamation: ${obstacle}\n0 passed, 0 failed, 1 skipped`)
      return
    }
    const problems = await measure(flags)
    for (const problem of problems) console.log(`failed: disk-space: ${problem}`)
    console.log(problems.length === 0 ? '1 passed, 0 failed, 0 skipped' : '0 passed, 1 failed, 0 skipped')
    process.exitCode = problems.length === 0 ? 0 : 1
  })

await program.parseAsync()
