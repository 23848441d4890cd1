// This is a stand-in for Maelstrom's lin-kv and txn-list-append workloads, because Maelstrom itself needs a JVM. Its
// checkers are our own. The nodes keep their data in memory, so it tests replication but not storage, and kills no
// node. docs/testing.md#maelstrom says how to run the original.
import { writeFile } from 'node:fs/promises'
import { Command, InvalidArgumentError, Option } from 'commander'
import { LATENCIES, type LatencyDistribution } from './network.ts'
import { balsaMaelstrom } from './node-process.ts'
import { runWorkbench, WORKLOAD_NAMES, type Report, type WorkloadName } from './workbench.ts'

/** Options use Maelstrom's names where it has an equivalent. */
interface Flags {
  readonly workload: WorkloadName
  readonly nodes: number
  readonly concurrency: number
  readonly rate: number
  readonly latency: number
  readonly latencyDist: LatencyDistribution
  readonly loss: number
  readonly nemesis?: 'partition'
  readonly nemesisInterval: number
  readonly timeLimit: number
  readonly seed: number
  readonly runs: number
  readonly leastOk: number
  readonly reads: string
  readonly heartbeatMs?: string
  readonly electionMs?: string
  readonly bin?: string
  readonly history?: string
}

function numberInRange(min: number, max = Infinity): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (!(value >= min && value <= max) || text.trim() === '') {
      const bound = max === Infinity ? `of at least ${min}` : `from ${min} to ${max}`
      throw new InvalidArgumentError(`Must be a number ${bound}.`)
    }
    return value
  }
}

const program = new Command('npm run campaign -- maelstrom')
  .description(
    'Runs nodes as Maelstrom does, on a network with delays, loss and partitions. Register reads, writes and cas ' +
      'must be linearizable, list transactions must be strictly serializable, and enough operations must complete.',
  )
  .addOption(new Option('-w, --workload <name>', 'client workload').choices(WORKLOAD_NAMES).default('lin-kv'))
  .option('--nodes <count>', 'number of nodes', numberInRange(1), 5)
  .option('--concurrency <count>', 'number of clients, each with one request at a time', numberInRange(1), 20)
  .option('--rate <hz>', 'requests per second, across all clients', numberInRange(0.1), 100)
  .option('--latency <ms>', 'mean latency between nodes', numberInRange(0), 5)
  .addOption(
    new Option('--latency-dist <name>', 'latency distribution').choices(LATENCIES).default('exponential'),
  )
  .option('--loss <share>', 'fraction of messages between nodes to drop', numberInRange(0, 1), 0)
  .addOption(new Option('--nemesis <name>', 'fault to inject').choices(['partition']))
  .option('--nemesis-interval <s>', 'time between nemesis operations', numberInRange(0.1), 5)
  .option('--time-limit <s>', 'duration of the load', numberInRange(0.1), 60)
  .option('--seed <seed>', 'random seed for latency, loss, partitions and requests', numberInRange(0), 1)
  .option('--runs <count>', 'number of runs, with consecutive seeds', numberInRange(1), 1)
  .option(
    '--least-ok <percent>',
    'minimum percentage of operations that must complete',
    numberInRange(0, 100),
    60,
  )
  .option('--reads <how>', 'as of `balsa maelstrom`', 'index')
  .option('--heartbeat-ms <ms>', 'as of `balsa maelstrom`')
  .option('--election-ms <ms>', 'as of `balsa maelstrom`')
  .option('--bin <file>', 'node program to run instead of `balsa maelstrom`')
  .option('--history <file>', 'write the last history; `balsa check` can read lin-kv histories')
  .action(main)

await program.parseAsync()

async function main(flags: Flags): Promise<void> {
  const { seed, runs, leastOk } = flags
  let failures = 0
  for (let run = 0; run < runs; run++) {
    const report = await runWorkbench({
      workload: flags.workload,
      nodes: flags.nodes,
      concurrency: flags.concurrency,
      rate: flags.rate,
      latencyMs: flags.latency,
      distribution: flags.latencyDist,
      loss: flags.loss,
      partitionMs: flags.nemesis === undefined ? undefined : flags.nemesisInterval * 1000,
      durationMs: flags.timeLimit * 1000,
      seed: seed + run,
      command: commandOf(flags),
    })
    if (flags.history !== undefined) await writeFile(flags.history, report.history)
    const isOk = report.verdict === 'valid' && report.problems.length === 0 && report.okShare * 100 >= leastOk
    if (!isOk) failures++
    console.log(`seed ${seed + run}: ${summary(report)}`)
    for (const problem of report.problems) console.log(`PROBLEM: ${problem}`)
    if (report.explanation !== '') console.log(report.explanation)
  }
  console.log(`runs: ${runs}, failures: ${failures}`)
  process.exitCode = failures === 0 ? 0 : 1
}

function commandOf({ bin, reads, heartbeatMs, electionMs }: Flags): readonly string[] {
  if (bin !== undefined) return [bin]
  const timing = [
    ...(heartbeatMs === undefined ? [] : ['--heartbeat-ms', heartbeatMs]),
    ...(electionMs === undefined ? [] : ['--election-ms', electionMs]),
  ]
  return balsaMaelstrom('--reads', reads, ...timing)
}

function summary({ verdict, okShare, operations, tally, partitions, messages }: Report): string {
  const errors = [...tally.errors].sort().map(([code, count]) => `${code}: ${count}`)
  const sorted = tally.latencies.sort((a, b) => a - b)
  const percentile = (share: number): string => (sorted[Math.floor(share * sorted.length)] ?? 0).toFixed(0)
  return [
    verdict === 'valid' ? 'valid' : verdict === 'violation' ? 'NOT VALID' : 'UNDECIDED',
    `${operations} operations, ${(100 * okShare).toFixed(1)} % ok (${tally.mismatches} of them mismatches)`,
    `errors {${errors.join(', ')}}`,
    `ms: ${percentile(0.5)} median, ${percentile(0.99)} p99`,
    `partitions: ${partitions.join(' ') || 'none'}`,
    `messages: ${messages}`,
  ].join('; ')
}
