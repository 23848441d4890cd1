import { tmpdir } from 'node:os'
import { Command } from 'commander'
import { formatted, markdownTable } from '../all/page.ts'
import { addContestant, type Contestant, THIS_CHECKOUT } from '../etcd/contestants.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { listOf, oneOf, wholeNumber } from '../option-parsers.ts'
import { type StreamName, STREAMS } from './streams.ts'
import { withTrial } from './trial.ts'

interface Options {
  readonly keys: number
  readonly valueBytes: number
  readonly roundTrips: readonly number[]
  readonly only: readonly StreamName[]
  readonly contestant?: readonly Contestant[]
  readonly json?: boolean
}

const NAMES = Object.keys(STREAMS) as StreamName[]

const program = new Command('npm run bench -- links')
  .description('Time bulk transfers over a delayed link. If a result is wrong, no table is printed.')
  .option('--keys <number>', 'number of keys', wholeNumber, 20_000)
  .option('--value-bytes <number>', 'size of each value', wholeNumber, 1000)
  .option('--round-trips <list>', 'round trips of the link, in milliseconds', listOf(wholeNumber), [0, 30])
  .option('--only <list>', 'transfers to time; standby-etcd needs $ETCD', listOf(oneOf(NAMES)), NAMES)
  .option('--contestant <build>', 'add a built checkout, as [LABEL=]DIRECTORY; repeatable', addContestant)
  .option('--json', 'print the figures and the table as JSON')
  .parse()

const { keys, valueBytes, roundTrips, only, contestant = [], json } = program.opts<Options>()

// The nodes are killed on exit, which a signal would otherwise skip.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

const problem =
  keys === 0
    ? '--keys must be at least 1.'
    : await checkPrerequisites(tmpdir(), only.includes('standby-etcd') ? ['etcd'] : [])
if (problem !== undefined) program.error(problem, { exitCode: 2 })

const columns: string[] = []
const rows = NAMES.filter((name) => only.includes(name)).map((name) => ({ name, seconds: [] as number[] }))
for (const build of [THIS_CHECKOUT, ...contestant]) {
  for (const roundTripMs of roundTrips) {
    const link = roundTripMs === 0 ? 'Loopback' : `Round trip of ${roundTripMs} ms`
    const column = contestant.length === 0 ? link : `${link}, ${build.label}`
    columns.push(column)
    await withTrial({ build, keys, valueBytes, roundTripMs }, async (trial) => {
      for (const { name, seconds } of rows) {
        seconds.push(await STREAMS[name].measure(trial))
        if (!trial.cluster.nodes.every((node) => node.isRunning)) throw new Error(`${name}: a node exited`)
        console.error(`${column}: ${name}: ${seconds.at(-1)!.toFixed(2)} s`)
      }
    })
  }
}

const markdown = markdownTable(
  [
    `Seconds for ${keys.toLocaleString('en-US')} keys of ${valueBytes.toLocaleString('en-US')} bytes`,
    ...columns,
  ],
  rows.map(({ name, seconds }) => [STREAMS[name].title, ...seconds.map((each) => each.toFixed(2))]),
)
console.log(json ? JSON.stringify({ columns, rows, markdown }) : await formatted(markdown, 'table.md'))
