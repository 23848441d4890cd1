import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import Table from 'cli-table3'
import { Command } from 'commander'
import { openComposeTarget } from '../../src/tools/chaos/compose/target.ts'
import { LocalTarget } from '../../src/tools/chaos/local/target.ts'
import { startBalsa } from '../clusters/balsa.ts'
import { startEtcd } from '../clusters/etcd.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { wholeNumber } from '../option-parsers.ts'
import { plot } from './plot.ts'
import { percentileOf } from '../statistics.ts'
import { measureRound, ROUNDS, type Outcome } from './rounds.ts'
import { type Subject, withLibrary, withUnaryCalls } from './subjects.ts'

interface Options {
  readonly compose?: readonly string[]
  readonly dir: string
  readonly etcd?: boolean
  readonly times: number
  readonly only?: string
  readonly plot?: string
  readonly title: string
  readonly json?: boolean
}

const program = new Command('npm run bench -- availability')
  .description('Measure downtime after a fault: the longest time without an acknowledged put.')
  .option('--compose <file...>', 'Compose files of a running project (default: a local cluster)')
  .option('--dir <dir>', 'directory used by `balsa cluster start --relay`', '.balsa')
  .option(
    '--etcd',
    'instead, start Balsa and etcd ($ETCD), and compare them with unary calls of the etcd API',
  )
  .option('--times <n>', 'number of times to inject each fault', wholeNumber, 20)
  .option('--only <text>', 'run only the faults whose name contains this text')
  .option('--plot <file>', 'write a plot to this file (SVG)')
  .option('--title <text>', 'title of the plot', 'Downtime')
  .option(
    '--json',
    'print one JSON object per line: the fault, each downtime in milliseconds, and failed puts',
  )
  .action(availability)

await program.parseAsync()

async function availability(options: Options): Promise<void> {
  if (!options.etcd) {
    const { compose: files, dir } = options
    await using subject = withLibrary(await (files ? openComposeTarget({ files }) : LocalTarget.open(dir)))
    return await measure([subject], options)
  }
  const problem = await checkPrerequisites(tmpdir(), ['etcd'])
  if (problem !== undefined) program.error(problem)
  await using balsa = withUnaryCalls(await startBalsa({ api: 'etcd' }))
  await using etcd = withUnaryCalls(await startEtcd())
  await measure([balsa, etcd], options)
}

async function measure(subjects: readonly Subject[], options: Options): Promise<void> {
  const outcomes: Outcome[] = []
  for (const round of ROUNDS.filter(({ name }) => name.includes(options.only ?? ''))) {
    if (round.needs !== undefined && !subjects[0]!.target.supports.has(round.needs)) {
      console.error(`skipped: ${round.name} (not supported by the target)`)
      continue
    }
    for (const subject of subjects) {
      process.stderr.write(`${round.name}:`)
      const printGap = (gap: number) => process.stderr.write(` ${gap.toFixed(0)}`)
      const outcome = await measureRound(subject, round, options.times, printGap)
      process.stderr.write('\n')
      outcomes.push(outcome)
      if (options.json) console.log(JSON.stringify(outcome))
    }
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
