import { writeFile } from 'node:fs/promises'
import Table from 'cli-table3'
import { Command } from 'commander'
import { openComposeTarget } from '../../src/tools/chaos/compose.ts'
import { LocalTarget } from '../../src/tools/chaos/local/target.ts'
import { plot } from './plot.ts'
import { percentileOf } from '../statistics.ts'
import { measureRound, ROUNDS, type Outcome } from './rounds.ts'

interface Options {
  readonly compose?: readonly string[]
  readonly dir: string
  readonly times: string
  readonly only?: string
  readonly plot?: string
  readonly title: string
  readonly json?: boolean
}

await new Command('npm run bench -- availability')
  .description('Measure downtime after a fault: the longest time without an acknowledged put.')
  .option('--compose <file...>', 'Compose files of a running project (default: a local cluster)')
  .option('--dir <dir>', 'directory used by `balsa cluster start --relay`', '.balsa')
  .option('--times <n>', 'number of times to inject each fault', '20')
  .option('--only <text>', 'run only the faults whose name contains this text')
  .option('--plot <file>', 'write a plot to this file (SVG)')
  .option('--title <text>', 'title of the plot', 'Downtime')
  .option(
    '--json',
    'print one JSON object per line: the fault, each downtime in milliseconds, and failed puts',
  )
  .action(availability)
  .parseAsync()

async function availability(options: Options): Promise<void> {
  await using target = options.compose
    ? await openComposeTarget({ files: options.compose })
    : await LocalTarget.open(options.dir)
  const rounds = ROUNDS.filter(({ name, needs }) => {
    if (!name.includes(options.only ?? '')) return false
    if (needs === undefined || target.supports.has(needs)) return true
    console.error(`skipped: ${name} (not supported by the target)`)
    return false
  })
  const outcomes: Outcome[] = []
  for (const round of rounds) {
    process.stderr.write(`${round.name}:`)
    const printGap = (gap: number) => process.stderr.write(` ${gap.toFixed(0)}`)
    const outcome = await measureRound(target, round, Number(options.times), printGap)
    process.stderr.write('\n')
    outcomes.push(outcome)
    if (options.json) console.log(JSON.stringify(outcome))
  }
  if (options.plot !== undefined) await writeFile(options.plot, plot(options.title, outcomes))
  if (!options.json) console.log(tableOf(outcomes))
}

function tableOf(outcomes: readonly Outcome[]): string {
  const table = new Table({
    head: ['fault', 'runs', 'p50 ms', 'p99 ms', 'max ms', 'failed puts'],
    colAligns: ['left', 'right', 'right', 'right', 'right', 'right'],
    style: { head: [], border: [] },
  })
  for (const { round, gaps, failed } of outcomes) {
    const stats = [percentileOf(gaps, 50), percentileOf(gaps, 99), gaps.at(-1)!]
    table.push([round, gaps.length, ...stats.map((ms) => ms.toFixed(0)), failed])
  }
  return table.toString()
}
