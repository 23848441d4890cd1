import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { formatted } from '../all/page.ts'
import { addContestant, type Contestant, THIS_CHECKOUT } from '../etcd/contestants.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { listOf, wholeNumber } from '../option-parsers.ts'
import { buildDriver, startDriver } from './driver.ts'
import { compare, type Plan } from './measure.ts'
import { ceilingTable, workloadTables } from './table.ts'

/** One page of a list. */
const MIN_KEYS = 500
const MAX_VALUE_BYTES = 2 ** 20

interface Options extends Plan {
  readonly only?: string
  readonly node?: string
  readonly contestant?: readonly Contestant[]
  readonly dir: string
  readonly json?: boolean
}

const program = new Command('npm run bench -- workloads')
  .description(
    "Compare Balsa with etcd ($ETCD) through etcd's Go client: gets, lists, watched updates, leases and locks. " +
      'Exits with 1 and prints no results if a call fails, a watch misses an event, or a node exits.',
  )
  .option('--only <regexp>', 'run only the workloads whose name matches, ignoring case')
  .option('--seconds <s>', 'duration of a round', Number, 3)
  .option('--rounds <n>', 'rounds per workload and cluster; the table shows medians', wholeNumber, 3)
  .option('--keys <n>', 'number of stored keys', wholeNumber, 50_000)
  .option(
    '--value-bytes <n>',
    'size of the stored values, and of updates with three writers or access control',
    wholeNumber,
    4000,
  )
  .option(
    '--update-bytes <list>',
    'sizes of the other watched updates',
    listOf(wholeNumber),
    [500, 4000, 32_000, 500_000],
  )
  .option('--random', 'use values that do not compress', false)
  .option('--tls', 'use mutual TLS for clients and peers', false)
  .option('--node <file>', "Node.js binary for Balsa's nodes (default: $BALSA_NODE, or this one)")
  .option(
    '--contestant <build>',
    'add a built checkout, as "[LABEL=]DIRECTORY [VARIABLE=value]... [--node-flag]..." (repeatable)',
    addContestant,
  )
  .option('--dir <dir>', 'directory for temporary data; must be on disk', tmpdir())
  .option('--json', 'print one JSON object per cluster, with every round, instead of the tables')
  .parse()

const options = program.opts<Options>()

try {
  await main()
} catch (error) {
  program.error(`No results: ${error instanceof Error ? error.message : String(error)}`)
}

async function main(): Promise<void> {
  const problem = await findProblem()
  if (problem !== undefined) program.error(problem, { exitCode: 2 })
  console.error('building the Go client')
  buildDriver()
  const workloads = await selectWorkloads()

  if (options.node !== undefined) process.env.BALSA_NODE = options.node
  const dir = mkdtempSync(join(options.dir, 'balsa-workloads-'))
  process.env.TMPDIR = dir
  const removeData = (): void => rmSync(dir, { recursive: true, force: true, maxRetries: 5 })
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.once(signal, () => {
      // This runs after the listeners that kill the nodes.
      process.once('exit', removeData)
      process.exit(1)
    })
  }

  const builds = [THIS_CHECKOUT, ...(options.contestant ?? [])]
  const results = await compare(builds, workloads, options).finally(removeData)
  if (options.json) for (const result of results) console.log(JSON.stringify(result))
  else
    console.log(await formatted(`${workloadTables(results)}\n\n${ceilingTable(results[1]!)}`, 'workloads.md'))
}

async function findProblem(): Promise<string | undefined> {
  const { seconds, rounds, keys, valueBytes, updateBytes, node, dir } = options
  if (!Number.isFinite(seconds) || seconds <= 0) return '--seconds must be a positive number, such as 0.5.'
  if (rounds === 0) return '--rounds must be at least 1.'
  if (keys < MIN_KEYS) return `--keys must be at least ${MIN_KEYS}.`
  if ([valueBytes, ...updateBytes].some((bytes) => bytes === 0 || bytes > MAX_VALUE_BYTES))
    return `--value-bytes and --update-bytes must be from 1 to ${MAX_VALUE_BYTES}.`
  if (node !== undefined && spawnSync(node, ['--version']).status !== 0)
    return `Cannot run ${node}. Set --node to the path of a Node.js binary.`
  if (process.platform !== 'linux') return 'This benchmark requires Linux.'
  if (spawnSync('go', ['version']).status !== 0) return 'This benchmark requires Go on the PATH.'
  return checkPrerequisites(dir, ['etcd'])
}

async function selectWorkloads(): Promise<string[]> {
  const pattern = new RegExp(options.only ?? '', 'i')
  await using driver = startDriver(options)
  const names = await driver.send<string[]>('list')
  const selected = names.filter((name) => pattern.test(name))
  if (selected.length === 0)
    program.error(`No workload matches --only. The workloads are:\n${names.join('\n')}`, { exitCode: 2 })
  return selected
}
