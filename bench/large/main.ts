import { existsSync, writeFileSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rm, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import Table from 'cli-table3'
import { Command } from 'commander'
import { indexBudgetsFor } from '../../src/config/memory.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { listOf, oneOf, wholeNumber } from '../option-parsers.ts'
import { formatNumber } from '../statistics.ts'
import { BalsaCluster } from '../clusters/balsa.ts'
import { startEtcd } from '../clusters/etcd.ts'
import { PEER_PORT_OFFSET } from '../clusters/node.ts'
import { freeBasePort } from '../clusters/ports.ts'
import { directoryBytes, diskBytesOf, fill, KEY_BYTES, ETCD_FLAGS } from './data.ts'
import {
  BALSA_STEPS,
  COMMON_STEPS,
  type Figures,
  observe,
  type Run,
  settle,
  TIMEOUT_MS,
  createBalsa,
} from './steps.ts'

const MIB = 2 ** 20

/** What a node counts against its budget for each key, besides the key itself, with padding; see docs/memory.md. */
const INDEX_BYTES_PER_KEY = 80

/** The temporary disk space that steps need, as a multiple of the data. */
const SCRATCH_FACTORS: Readonly<Record<string, number>> = {
  backup: 2.05,
  export: 1.4,
  'etcd-snapshot': 2.8,
  archive: 2.05,
  delete: 0.5,
}

const STEP_NAMES = ['fill', ...Object.keys(COMMON_STEPS), ...Object.keys(BALSA_STEPS)]

interface Options {
  readonly nodes: number
  readonly keys: number
  readonly valueBytes: number
  readonly memory?: number
  readonly dir?: string
  readonly only: readonly string[]
  readonly seconds: number
  readonly settleSeconds: number
  readonly basePort: number
  readonly etcd?: boolean
  readonly json?: boolean
}

/** Saved with a store, so that a later run can reuse it. */
interface StoreState {
  /** Members remember each other's ports. */
  readonly basePort: number
  /** Fewer than all after an interrupted fill. */
  readonly filledKeys: number
}

const program = new Command('npm run bench -- large')
  .description('Fill a large store, and measure what its size does to each operation. Requires Linux.')
  .option('--nodes <n>', 'number of nodes: 1 or 3', (text) => Number(oneOf(['1', '3'])(text)), 1)
  .option('--keys <n>', 'number of keys', wholeNumber, 500_000)
  .option('--value-bytes <n>', 'value size in bytes', wholeNumber, 2000)
  .option('--memory <MiB>', "each node's memory limit (default: the keys use 80% of its budget)", wholeNumber)
  .option('--dir <dir>', 'keep the stores in this directory, and reuse those that it has')
  .option(
    '--only <list>',
    `steps to run, of ${STEP_NAMES.join(', ')}; a store is always filled first`,
    listOf(oneOf(STEP_NAMES)),
  )
  .option('--seconds <s>', 'duration of each rate measurement', wholeNumber, 10)
  .option('--settle-seconds <s>', 'maximum wait for background work before a step', wholeNumber, 30)
  .option('--base-port <port>', 'first port to try for a new store', wholeNumber, 24_001)
  .option('--etcd', `measure etcd ($ETCD) instead: fill, ${Object.keys(COMMON_STEPS).join(', ')}`)
  .option('--json', 'print one JSON object per line')
  .addHelpText(
    'after',
    `
Memory is the peak of the largest node (node…), or of the balsa command that the step runs.
Anonymous memory must stay below the limit. Mapped files are page cache, which the kernel can reclaim.
machinePauseMs is the longest pause of an idle thread, to compare with the nodes' longestPauseMs.
The delete step runs last, and uses up the store: the next run fills a new one.

Example: npm run bench -- large --keys 10000000 --dir /var/tmp/large --only restart,rates`,
  )
  .action((options: Omit<Options, 'only'> & Partial<Options>) => main({ only: STEP_NAMES, ...options }))

// Exiting kills the nodes.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130))
await program.parseAsync()

async function main(options: Options): Promise<void> {
  if (options.keys < 10) program.error('a store needs at least 10 keys')
  if (options.seconds === 0) program.error('the duration must be at least 1 second')
  const root = resolve(options.dir ?? (await mkdtemp(join(tmpdir(), 'balsa-large-'))))
  await mkdir(root, { recursive: true })
  let problem: string | undefined
  try {
    problem =
      (await checkPrerequisites(root, options.etcd ? ['etcd'] : [])) ?? (await checkSpace(root, options))
    if (problem === undefined) await measure(root, options)
  } finally {
    if (options.dir === undefined) await rm(root, { recursive: true, force: true })
  }
  if (problem !== undefined) program.error(problem)
}

async function measure(root: string, options: Options): Promise<void> {
  const memoryMib = options.memory ?? memoryLimitMib(options.keys)
  const memoryLimitMb = options.etcd ? undefined : Math.round((memoryMib * MIB) / 1e6)
  const { nodes, keys, valueBytes } = options
  const store = { system: options.etcd ? 'etcd' : 'balsa', nodes, keys, valueBytes, memoryLimitMb }
  const results = new Map<string, Figures>()
  if (memoryLimitMb !== undefined) log(`memory limit: ${memoryLimitMb} MB`)
  await measureStore(root, options, memoryMib, (step, figures) => {
    results.set(step, figures)
    if (options.json) console.log(JSON.stringify({ ...store, step, ...figures }))
    const parts = definedEntries(figures).map(([name, value]) => `${name} ${formatNumber(value)}`)
    log(`  ${step}: ${parts.join(', ')}`)
  })
  if (!options.json) console.log(tableOf(results, memoryLimitMb))
}

async function measureStore(
  root: string,
  options: Options,
  memoryMib: number,
  report: Run['report'],
): Promise<void> {
  const dir = storeDirectory(root, options)
  const stateFile = join(dir, 'state.json')
  // The delete step leaves a store that cannot be reused.
  if (!existsSync(stateFile)) await rm(dir, { recursive: true, force: true })
  const { basePort, filledKeys }: StoreState = existsSync(stateFile)
    ? (JSON.parse(await readFile(stateFile, 'utf8')) as StoreState)
    : {
        basePort: await freeBasePort(options.basePort, options.nodes, PEER_PORT_OFFSET),
        filledKeys: 0,
      }
  // Otherwise the benchmark would write to whatever listens there.
  if ((await freeBasePort(basePort, options.nodes, PEER_PORT_OFFSET)) !== basePort)
    throw new Error(`the store in ${dir} needs the ports from ${basePort}, which are in use`)
  const saveState = (keys: number): void =>
    writeFileSync(stateFile, JSON.stringify({ basePort, filledKeys: keys } satisfies StoreState))
  const scratch = join(dir, 'scratch')
  const removeScratch = (): Promise<void> => rm(scratch, { recursive: true, force: true })
  await removeScratch()
  await mkdir(dir, { recursive: true })
  saveState(filledKeys)

  log(`${options.keys.toLocaleString('en')} keys: starting the nodes in ${dir}`)
  const place = { dir, basePort, nodes: options.nodes }
  await using cluster = options.etcd
    ? await startEtcd({ ...place, flags: ETCD_FLAGS, timeoutMs: TIMEOUT_MS })
    : await (await createBalsa('large', memoryMib, place)).startAll()
  const run: Run = { ...options, cluster, memoryMib, scratch, report }
  const onProgress = (text: string, resumeAt: number): void => {
    log(`  ${text}`)
    saveState(resumeAt)
  }
  if (filledKeys < options.keys) {
    const name = filledKeys === 0 ? 'fill' : 'fill the rest'
    await observe(run, name, () => fill(cluster, options, filledKeys, onProgress))
    saveState(options.keys)
  }

  const steps = Object.entries(COMMON_STEPS).map(([name, step]) => ({ name, start: () => step(run) }))
  if (cluster instanceof BalsaCluster)
    for (const [name, step] of Object.entries(BALSA_STEPS))
      steps.push({ name, start: () => step({ ...run, cluster }) })
  for (const { name, start } of steps.filter((step) => options.only.includes(step.name))) {
    log(`${options.keys.toLocaleString('en')} keys: ${name}`)
    if (name === 'delete') await rm(stateFile)
    await settle(run)
    await mkdir(run.scratch)
    await start().finally(removeScratch)
  }
  await cluster.stopAll('SIGTERM')
}

function storeDirectory(root: string, { etcd, nodes, keys, valueBytes }: Options): string {
  return join(root, `${etcd ? 'etcd' : 'balsa'}-${nodes}-nodes-${keys}x${valueBytes}`)
}

/** The manual's formula: the lowest limit at which the keys stay below the warning at 80% of the budget. */
function memoryLimitMib(keys: number): number {
  let mib = 256
  while (0.8 * indexBudgetsFor(mib * MIB).liveBytes < keys * (INDEX_BYTES_PER_KEY + KEY_BYTES)) mib += 16
  return mib
}

/** Returns a message if the disk is too small. */
async function checkSpace(root: string, options: Options): Promise<string | undefined> {
  const { etcd, nodes, keys, valueBytes, only } = options
  const dataBytes = keys * (KEY_BYTES + valueBytes)
  const storeBytes = nodes * diskBytesOf(options, etcd)
  const scratchBytes = etcd ? 0 : dataBytes * Math.max(...only.map((step) => SCRATCH_FACTORS[step] ?? 0))
  const dir = storeDirectory(root, options)
  const needed = storeBytes + scratchBytes - (existsSync(dir) ? await directoryBytes(dir) : 0)
  const { bavail, bsize } = await statfs(root)
  if (needed <= bavail * bsize) return undefined
  const gb = (bytes: number): string => `${(bytes / 1e9).toFixed(1)} GB`
  return `this run needs about ${gb(needed)} in ${root}, which has ${gb(bavail * bsize)} free: use --dir, --only or fewer --keys`
}

function tableOf(results: ReadonlyMap<string, Figures>, memoryLimitMb: number | undefined): string {
  const table = new Table({
    head: ['step', 'figure', 'result', 'of the memory limit'],
    colAligns: ['left', 'left', 'right', 'right'],
    style: { head: [], border: [], compact: true },
  })
  for (const [step, figures] of results) {
    for (const [i, [name, value]] of definedEntries(figures).entries()) {
      const share =
        /anonymous/i.test(name) && memoryLimitMb ? `${Math.round((100 * value) / memoryLimitMb)}%` : ''
      table.push([i === 0 ? step : '', name, formatNumber(value), share])
    }
  }
  return table.toString()
}

function definedEntries(figures: Figures): [string, number][] {
  return Object.entries(figures).filter((entry): entry is [string, number] => entry[1] !== undefined)
}

function log(text: string): void {
  process.stderr.write(`${text}\n`)
}
