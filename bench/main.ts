import { writeFile } from 'node:fs/promises'
import Table from 'cli-table3'
import { Command, Option } from 'commander'
import { measureArchive } from './archive.ts'
import { startBalsa } from './clusters/balsa.ts'
import { measureKeyMemory } from './key-memory.ts'
import type { KeyDistribution } from './keys.ts'
import { measure, type MeasuredCluster, type MeasureOptions, type Row } from './measure.ts'
import { compareTls, tlsTable } from './tls.ts'
import { latencyPlot, mediansOf } from './rounds.ts'
import { tableOf } from './table.ts'
import { listOf, oneOf, wholeNumber } from './option-parsers.ts'
import { isFast, OPS } from './workload.ts'

interface Options extends MeasureOptions {
  readonly nodes: number
  readonly endpoints?: readonly string[]
  readonly basePort: number
  readonly delay: number
  readonly tls?: boolean
  readonly json?: boolean
  readonly plot?: string
  readonly archive?: boolean
  readonly keyMemory?: boolean
}

const program = new Command('npm run bench --')
  .description(
    'Benchmark a local cluster: a closed loop through the client library, counting only acknowledged operations.',
  )
  .addHelpText('after', '\nTo list the other benchmarks: npm run bench -- help')
  .option('--nodes <n>', 'number of nodes', wholeNumber, 3)
  .option('--keys <n>', 'number of keys, reduced if their values would exceed 256 MB', wholeNumber, 100_000)
  .option(
    '--keys-distribution <name>',
    'how keys are chosen: uniform or zipfian',
    oneOf<KeyDistribution>(['uniform', 'zipfian']),
    'uniform',
  )
  .option('--value-bytes <list>', 'value size in bytes', listOf(wholeNumber), [256])
  .option(
    '--in-flight <list>',
    'number of concurrent operations',
    listOf(wholeNumber),
    [1, 16, 64, 256, 1024],
  )
  .option('--clients <n>', 'number of client processes, which share --in-flight', wholeNumber, 1)
  .option('--ops <list>', `operations to measure: ${OPS.join(', ')}`, listOf(oneOf(OPS)), ['put', 'get'])
  .option(
    '-p, --percent <n>',
    'percentage of operations that are puts (mixed), or a put and a get of the same key (recent)',
    wholeNumber,
    50,
  )
  .option('--scans <n>', 'number of extra clients that continuously scan all keys', wholeNumber, 0)
  .option('--warm-up <s>', 'warm-up before each measurement, in seconds', wholeNumber, 3)
  .option('--seconds <s>', 'duration of each measurement in seconds', wholeNumber, 10)
  .option(
    '--rounds <n>',
    'number of times to repeat all measurements; the table shows medians',
    wholeNumber,
    1,
  )
  .option(
    '--others-at-most <percent>',
    'repeat a measurement if other processes use more than this percentage of all CPUs',
    wholeNumber,
    100,
  )
  .option(
    '--delay <ms>',
    'one-way delay between nodes, and between nodes and clients; use with low concurrency',
    wholeNumber,
    0,
  )
  .option('--tls', 'compare a cluster without TLS to one with TLS')
  .addOption(
    new Option('--grpc-js', 'run the clients and the traffic between nodes on grpc-js').conflicts([
      'tls',
      'archive',
      'keyMemory',
    ]),
  )
  .option('--endpoints <list>', 'use a running cluster instead of starting one', listOf(String))
  .option('--base-port <port>', 'first port to try for the cluster', wholeNumber, 21_001)
  .option('--json', 'print one JSON object per line')
  .option('--plot <file>', 'also write a plot of the median latencies to this file (SVG)')
  .option('--archive', 'instead, measure archiving --keys keys and restoring from the archive')
  .option('--key-memory', 'measure the memory per key by adding --keys keys, instead of load')
  .action(bench)

await program.parseAsync()

async function bench(options: Options): Promise<void> {
  const settings = { ...options, valueBytes: options.valueBytes[0]! }
  if (options.archive) return printResults(options, await measureArchive(settings, log))
  if (options.keyMemory) return printResults(options, await measureKeyMemory(options.keys))
  if (options.tls) return tls(options)
  if (options.endpoints !== undefined) return load(options, { endpoints: options.endpoints, nodes: [] })
  const { nodes, basePort, delay: delayMs, ops } = options
  // Fast writes are enabled only if a measured operation uses them.
  const flags = ['--write-mode', ops.some(isFast) ? 'nilext' : 'raft']
  if (options.grpcJs) flags.push('--peer-transport', 'grpc-js')
  await using cluster = await startBalsa({ nodes, basePort, delayMs, flags })
  await load(options, cluster)
}

async function tls(options: Options): Promise<void> {
  if (options.endpoints !== undefined || options.delay > 0)
    throw new Error('--tls starts its own clusters and cannot be combined with --endpoints or --delay')
  const results = await compareTls(options, log)
  if (options.json) for (const result of results) console.log(JSON.stringify(result))
  else console.log(tlsTable(results))
}

async function load(options: Options, cluster: MeasuredCluster): Promise<void> {
  const rows: Row[] = []
  await measure(options, cluster, (row) => {
    rows.push(row)
    if (options.json) console.log(JSON.stringify({ ...row, acknowledged: undefined }))
    else log(`${row.op} of ${row.valueBytes} B at ${row.inFlight}: ${row.opsPerSecond}/s, p50 ${row.p50} ms`)
  })
  const medians = mediansOf(rows)
  if (!options.json) console.log(tableOf(medians))
  if (options.plot !== undefined) await writeFile(options.plot, latencyPlot(medians))
}

function printResults(options: Options, results: object): void {
  if (options.json) return console.log(JSON.stringify(results))
  const table = new Table({
    head: ['metric', 'value'],
    colAligns: ['left', 'right'],
    style: { head: [], border: [] },
  })
  table.push(...Object.entries(results))
  console.log(table.toString())
}

function log(text: string): void {
  process.stderr.write(`${text}\n`)
}
