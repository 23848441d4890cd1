import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import Table from 'cli-table3'
import { Command } from 'commander'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { formatNumber, spreadOf } from '../statistics.ts'
import { wholeNumber } from '../option-parsers.ts'
import { EchoServer, type Cost } from './echo.ts'

const MODES = { 'grpc-js': 'grpc', 'raw HTTP/2 streams': 'direct' }

interface Options {
  readonly seconds: number
  readonly inFlight: number
  readonly times: number
}

await new Command('npm run bench -- echo')
  .description("Compare the cost of an empty unary call in grpc-js and in Balsa's server, using h2load.")
  .option('--seconds <s>', 'duration of each measurement in seconds', wholeNumber, 5)
  .option('--in-flight <n>', 'number of concurrent calls', wholeNumber, 64)
  .option('--times <n>', 'number of runs per server', wholeNumber, 3)
  .action(main)
  .parseAsync()

async function main({ seconds, inFlight, times }: Options): Promise<void> {
  const problem = await checkPrerequisites(tmpdir(), ['h2load'])
  if (problem !== undefined) {
    console.error(problem)
    process.exitCode = 1
    return
  }
  const dir = await mkdtemp(join(tmpdir(), 'balsa-echo-'))
  const costs = new Map<string, Cost[]>()
  const servers = new Map<string, EchoServer>()
  try {
    for (const [name, mode] of Object.entries(MODES)) servers.set(name, await EchoServer.start(mode))
    for (let run = 1; run <= times; run++) {
      for (const [name, server] of servers) {
        const cost = await server.measure({ seconds, inFlight, dir })
        costs.set(name, [...(costs.get(name) ?? []), cost])
        process.stderr.write(
          `${run} of ${times}: ${name} ${cost.perSecond}/s, ${formatNumber(cost.cpuUs)} us\n`,
        )
      }
    }
  } finally {
    await Promise.all([...servers.values()].map((server) => server.stop()))
    await rm(dir, { recursive: true, force: true })
  }
  const table = new Table({
    head: [`empty call on Node ${process.version}`, 'calls/s', 'CPU µs/call'],
    colAligns: ['left', 'right', 'right'],
    style: { head: [], border: [] },
  })
  for (const [name, all] of costs) {
    table.push([
      name,
      spreadOf(all.map(({ perSecond }) => perSecond)).median.toLocaleString('en-US'),
      formatNumber(spreadOf(all.map(({ cpuUs }) => cpuUs)).median),
    ])
  }
  console.log(table.toString())
}
