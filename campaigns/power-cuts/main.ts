// Each node has a file system image on a loop device. To cut the power, the campaign kills nodes with `kill -9`, copies
// their images before unmounting them, and starts the nodes from the copies.
//
// strace aims each cut at a sync, rename or removal, and a cut takes one node or all. Afterward, no acknowledged write
// may be lost, every node must start by itself, and a file that was reported as written must be whole. Every run ends
// with a control, in which syncs do nothing and writes must be lost.
//
// The loop device completes every write that it is given, in order. So this does not cover torn sectors, a drive's
// volatile cache, or a drive that reports syncs too early. The simulator loses unsynced writes in any order, and the
// damage campaign corrupts files.
import { Command, InvalidArgumentError, Option } from 'commander'
import { injectionObstacle } from '../../test/cluster/support/injection.ts'
import { Rng } from '../sim/engine/rng.ts'
import { COMMAND_SCENARIOS } from './command-scenarios.ts'
import { FILE_SYSTEMS, type FileSystem, loopDiskObstacle } from './loop-disk.ts'
import { NODE_SCENARIOS } from './node-scenarios.ts'
import { Rack } from './rack.ts'
import { WITHOUT_SYNCS } from './tracer.ts'

const SCENARIOS = { ...NODE_SCENARIOS, ...COMMAND_SCENARIOS }

/** A cluster is replaced after this many cuts, because copying an image takes longer as it fills. */
const CUTS_PER_CLUSTER = 4

interface Options {
  readonly cuts: number
  readonly fs: FileSystem
  readonly only?: string
  readonly seed: number
  readonly verbose?: boolean
}

function parseCount(text: string): number {
  if (!/^[1-9]\d{0,14}$/.test(text)) throw new InvalidArgumentError('Must be a positive integer.')
  return Number(text)
}

const program = new Command('npm run campaign -- power-cuts')
  .description(
    'Cut the power of real nodes: kill them, and keep only what their file systems had written to the device. ' +
      'Each cut is aimed at a system call of one activity. Needs strace, and permission to mount.',
  )
  .option('--cuts <n>', 'number of cuts for each activity', parseCount, CUTS_PER_CLUSTER)
  .addOption(new Option('--fs <type>', 'file system').choices(Object.keys(FILE_SYSTEMS)).default('ext4'))
  .option('--only <names>', `comma-separated parts of the names of: ${Object.keys(SCENARIOS).join(', ')}`)
  .option('--seed <n>', 'random seed for the aims and the machines', parseCount, 1)
  .option('--verbose', 'print the aim of each cut')
  .parse()
const options = program.opts<Options>()
const chosen = Object.entries(SCENARIOS).filter(([name]) =>
  (options.only ?? '').split(',').some((part) => name.includes(part)),
)
if (chosen.length === 0) program.error(`no activity matches --only ${options.only}`, { exitCode: 2 })
// Exit handlers unmount the disks.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130))

const counts = { passed: 0, failed: 0, skipped: 0 }
const total = { cuts: 0, writes: 0 }
const obstacle = injectionObstacle() ?? loopDiskObstacle(options.fs)
if (obstacle === undefined) {
  for (const [name, scenario] of chosen) {
    await check(name, async () => {
      const before = { ...total }
      const rng = Rng.of(options.seed, name)
      for (let left = options.cuts; left > 0; left -= CUTS_PER_CLUSTER) {
        await scenario({
          rng,
          type: options.fs,
          cuts: Math.min(left, CUTS_PER_CLUSTER),
          counted(aim) {
            total.cuts++
            if (options.verbose) console.log(`      cut ${total.cuts}: ${aim}`)
          },
          verified: (writes) => void (total.writes += writes),
        })
      }
      return `${total.cuts - before.cuts} cuts`
    })
  }
  await check('the control, with syncs disabled', control)
  console.log(
    `${total.cuts} cuts on ${options.fs}; ${total.writes} acknowledged writes were found after them`,
  )
} else {
  counts.skipped++
  console.log(`######## SKIPPED: power cuts: ${obstacle} ########`)
}
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exitCode = counts.failed === 0 ? 0 : 1

async function check(name: string, run: () => Promise<string>): Promise<void> {
  const startedAt = performance.now()
  try {
    const summary = await run()
    counts.passed++
    console.log(`ok    ${name}: ${summary} (${((performance.now() - startedAt) / 1000).toFixed(0)} s)`)
  } catch (error) {
    counts.failed++
    console.log(`failed: power-cuts: ${name}, with --seed ${options.seed} --fs ${options.fs}`)
    console.log(error instanceof Error ? error.stack : String(error))
  }
}

/** If nodes that never sync lose nothing, the cuts prove nothing. */
async function control(): Promise<string> {
  await using rack = await Rack.create(options.fs, 3)
  rack.powerOn()
  await rack.untilReady()
  await Promise.all(rack.machines.map(({ node }) => node.stop()))
  for (const { disk } of rack.machines) disk.sync()
  rack.powerOn(WITHOUT_SYNCS)
  await rack.startWriting()
  await rack.stopWriting()
  await rack.cut(rack.machines)
  rack.powerOn()
  await rack.untilReady()
  const lost = await rack.countLost()
  if (lost === 0) throw new Error(`none of ${rack.acknowledged} unsynced writes was lost`)
  return `lost ${lost} of ${rack.acknowledged} acknowledged writes`
}
