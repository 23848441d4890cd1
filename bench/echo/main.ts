import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { formatted, markdownTable } from '../all/page.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { formatNumber, spreadOf } from '../statistics.ts'
import { wholeNumber } from '../option-parsers.ts'
import { EchoServer, type Cost } from './echo.ts'

const MODES = { 'grpc-js': 'grpc', "Balsa's HTTP/2": 'direct' }

interface Options {
  readonly seconds: number
  readonly inFlight: number
  readonly times: number
  readonly json?: boolean
}

await new Command('npm run bench -- echo')
  .description("Compare the cost of an empty unary call in grpc-js and in Balsa's server, using h2load.")
  .option('--seconds <s>', 'duration of each measurement in seconds', wholeNumber, 5)
  .option('--in-flight <n>', 'number of concurrent calls', wholeNumber, 64)
  .option('--times <n>', 'number of runs per server', wholeNumber, 3)
  .option('--json', 'print the table as JSON')
  .action(main)
  .parseAsync()

async function main({ seconds, inFlight, times, json }: Options): Promise<void> {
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
  const markdown = markdownTable(
    ['Server', 'Calls per second', 'CPU per call (µs)'],
    Array.from(costs, ([name, all]) => [
      name,
      formatNumber(spreadOf(all.map(({ perSecond }) => perSecond)).median),
      formatNumber(spreadOf(all.map(({ cpuUs }) => cpuUs)).median),
    ]),
  )
  console.log(json ? JSON.stringify({ markdown }) : await formatted(markdown, 'table.md'))
}
