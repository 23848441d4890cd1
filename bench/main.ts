import { writeFile } from 'node:fs/promises'
import Table from 'cli-table3'
import { Command } from 'commander'
import { measureArchive } from './archive.ts'
import { measureAvailability, type Availability } from './availability.ts'
import { measureBackup } from './backup.ts'
import { measureKeyMemory } from './key-memory.ts'
import type { KeyDistribution } from './keys.ts'
import { measureLeases } from './leases.ts'
import { startDistantCluster } from './distant-cluster.ts'
import { startLocalCluster, type LocalCluster } from './local-cluster.ts'
import { measure, type Measured, type MeasureOptions, type Row } from './measure.ts'
import { compareTls, tlsTable } from './tls.ts'
import { latencyPlot, mediansOf } from './rounds.ts'
import { htmlReport } from './report.ts'
import { measureSnapshot } from './snapshot.ts'
import { measureStartUp } from './start-up.ts'
import { tableOf } from './table.ts'
import { measureWatch } from './watch.ts'
import { listOf, oneOf, wholeNumber } from './values.ts'
import { isFast, OPS } from './workload.ts'

interface Options extends MeasureOptions {
  readonly nodes: number
  readonly endpoints?: readonly string[]
  readonly basePort: number
  readonly delay: number
  readonly tls?: boolean
  readonly json?: boolean
  readonly report?: string
  readonly plot?: string
  readonly availability?: boolean
  readonly startUp?: boolean
  readonly console?: boolean
  readonly archive?: boolean
  readonly backup?: boolean
  readonly watchers?: number
  readonly leases?: number
  readonly snapshot?: boolean
  readonly keyMemory?: boolean
}

const program = new Command('npm run bench --')
  .description(
    'Load on a cluster of this machine: closed loop, the client library, acknowledged operations only.',
  )
  .addHelpText('after', '\nTo list the other benchmarks: npm run bench -- help')
  .option('--nodes <n>', 'how many nodes', wholeNumber, 3)
  .option(
    '--keys <n>',
    'how many keys; fewer where their values would take more than 256 MB',
    wholeNumber,
    100_000,
  )
  .option(
    '--keys-distribution <name>',
    'how keys are chosen: uniform or zipfian',
    oneOf<KeyDistribution>(['uniform', 'zipfian']),
    'uniform',
  )
  .option('--value-bytes <list>', 'bytes of a value', listOf(wholeNumber), [256])
  .option('--in-flight <list>', 'how many operations at a time', listOf(wholeNumber), [1, 16, 64, 256, 1024])
  .option('--clients <n>', 'client processes, over which --in-flight is spread', wholeNumber, 1)
  .option('--ops <list>', `which of ${OPS.join(', ')}`, listOf(oneOf(OPS)), ['put', 'get'])
  .option(
    '-p, --percent <n>',
    'of mixed: so many of a hundred are puts; of recent: are a put and a get of the same key',
    wholeNumber,
    50,
  )
  .option('--scans <n>', 'further clients that read all keys over and over meanwhile', wholeNumber, 0)
  .option('--warm-up <s>', 'seconds before the measurement', wholeNumber, 3)
  .option('--seconds <s>', 'seconds of measurement', wholeNumber, 10)
  .option('--rounds <n>', 'so many times all of it, by turns; the table has medians', wholeNumber, 1)
  .option(
    '--others-at-most <percent>',
    'measure again while other processes use more of all processors',
    wholeNumber,
    100,
  )
  .option(
    '--delay <ms>',
    'one way, between the nodes and between them and the clients; for few operations at a time',
    wholeNumber,
    0,
  )
  .option('--tls', 'by turns without TLS and with it, on a cluster each, and the ratio')
  .option('--endpoints <list>', 'a running cluster instead of one of its own', listOf(String))
  .option(
    '--base-port <port>',
    'the lowest port of its own cluster, or the next that are free',
    wholeNumber,
    21_001,
  )
  .option('--json', 'one JSON object a line')
  .option('--report <file>', 'an HTML file with plots besides')
  .option('--plot <file>', 'a picture of the median latencies besides (SVG)')
  .option(
    '--availability',
    'puts second by second while the leader is killed and comes back, instead: three times --seconds, at the first --in-flight',
  )
  .option('--start-up', 'how long a node with --keys keys takes to start, instead of load')
  .option(
    '--snapshot',
    'a node that comes back and is brought --keys keys, and what the others notice, instead of load',
  )
  .option('--watchers <n>', 'so many watchers of what is put, instead of load', wholeNumber)
  .option('--leases <n>', 'so many leases that one client keeps alive, instead of load', wholeNumber)
  .option('--archive', 'an archive of --keys keys, and the ways back from it, instead of load')
  .option('--backup', 'backup, verification and restore of --keys keys, instead of load')
  .option(
    '--console',
    'the cost of ten tabs of the console, and how soon it shows a dead node, instead of load',
  )
  .option('--key-memory', 'measure the memory per key by adding --keys keys, instead of load')
  .action(bench)

await program.parseAsync()

async function bench(options: Options): Promise<void> {
  const figures = { ...options, valueBytes: options.valueBytes[0]! }
  if (options.availability) return availability(options)
  if (options.startUp) return startUp(options, await measureStartUp(figures, say))
  if (options.watchers !== undefined)
    return printFigures(options, await measureWatch({ ...figures, watchers: options.watchers }, say))
  if (options.leases !== undefined)
    return printFigures(options, await measureLeases({ leases: options.leases }, say))
  if (options.archive) return printFigures(options, await measureArchive(figures, say))
  if (options.backup) return printFigures(options, await measureBackup(figures, say))
  if (options.snapshot) return printFigures(options, await measureSnapshot(figures, say))
  if (options.keyMemory) return printFigures(options, await measureKeyMemory(options.keys))
  if (options.console)
    return printFigures(options, await (await import('./console.ts')).measureConsole(options))
  if (options.tls) return tls(options)
  if (options.endpoints !== undefined) return load(options, { endpoints: options.endpoints, nodes: [] })
  await using cluster = await startCluster(options)
  await load(options, cluster)
}

/** The nodes allow fast writes only if some are measured. */
function startCluster({ nodes, basePort, delay, ops }: Options): Promise<LocalCluster> {
  const writeMode = ops.some(isFast) ? 'nilext' : 'raft'
  return delay > 0
    ? startDistantCluster(nodes, { delayMs: delay, basePort, flags: ['--write-mode', writeMode] })
    : startLocalCluster(nodes, { basePort, env: { BALSA_WRITE_MODE: writeMode } })
}

async function tls(options: Options): Promise<void> {
  if (options.endpoints !== undefined || options.delay > 0)
    throw new Error('--tls starts clusters of its own, and goes neither with --endpoints nor with --delay')
  const results = await compareTls(options, say)
  if (options.json) for (const result of results) console.log(JSON.stringify(result))
  else console.log(tlsTable(results))
}

async function load(options: Options, cluster: Measured): Promise<void> {
  const rows: Row[] = []
  await measure(options, cluster, (row) => {
    rows.push(row)
    if (options.json) console.log(JSON.stringify({ ...row, acknowledged: undefined }))
    else say(`${row.op} of ${row.valueBytes} B at ${row.inFlight}: ${row.opsPerSecond}/s, p50 ${row.p50} ms`)
  })
  const medians = mediansOf(rows)
  if (!options.json) console.log(tableOf(medians))
  if (options.plot !== undefined) await writeFile(options.plot, latencyPlot(medians))
  await report(options, medians)
}

async function availability(options: Options): Promise<void> {
  const result = await measureAvailability(options, say)
  if (options.json) {
    console.log(JSON.stringify(result))
  } else {
    const table = tableWith(['second', 'puts', 'errors', 'event'], ['right', 'right', 'right', 'left'])
    for (const { second, acknowledged, errors, event } of result.seconds) {
      table.push([second, acknowledged, errors, event ?? ''])
    }
    console.log(table.toString())
    console.log(`without service: ${result.withoutServiceMs} ms`)
  }
  await report(options, [], result)
}

async function report(options: Options, rows: readonly Row[], result?: Availability): Promise<void> {
  if (options.report === undefined) return
  const about =
    `${options.nodes} nodes, Node ${process.version}, ${options.clients} client processes, ` +
    `${options.keysDistribution} keys, ${options.seconds} s each.`
  await writeFile(options.report, htmlReport(about, rows, result))
  say(`the report is in ${options.report}`)
}

function startUp(options: Options, results: Awaited<ReturnType<typeof measureStartUp>>): void {
  if (options.json) {
    for (const result of results) console.log(JSON.stringify(result))
    return
  }
  const table = tableWith(['start after', 'up, s', 'serves, s'], ['left', 'right', 'right'])
  for (const { after, up, serves } of results) table.push([after, up, serves])
  console.log(table.toString())
}

function printFigures(options: Options, results: object): void {
  if (options.json) return console.log(JSON.stringify(results))
  const table = tableWith(['what', ''], ['left', 'right'])
  table.push(...Object.entries(results))
  console.log(table.toString())
}

function tableWith(head: string[], colAligns: ('left' | 'right')[]): Table.Table {
  return new Table({ head, colAligns, style: { head: [], border: [] } })
}

function say(text: string): void {
  process.stderr.write(`${text}\n`)
}
