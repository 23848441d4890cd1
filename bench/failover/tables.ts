import { markdownTable } from '../all/page.ts'
import { formatNumber, spreadOf } from '../statistics.ts'
import type { FaultResult } from './faults.ts'
import { hasSlowCall } from './goals.ts'
import type { SweepResult } from './sweep.ts'

const TITLES = Object.freeze({ balsa: 'Balsa', etcd: 'etcd' })

type Figure = (results: readonly FaultResult[]) => number
type Row = readonly [name: string, figure: Figure]

/** Has a column for each system. */
export function faultsTable(results: readonly FaultResult[]): string {
  const systems = distinct(results.map(({ system }) => system))
  const faults = distinct(results.map(({ fault }) => fault)).sort()
  const rows: Row[] = [
    ['Faults', total(() => 1)],
    ['Calls', total(({ calls }) => calls)],
    ['Failed calls', total(({ failures }) => failures.length)],
    ['Writes applied twice', total(({ duplicated }) => duplicated.length)],
    ['Acknowledged writes lost', total(({ lost }) => lost.length)],
    ...faults.map((fault): Row => [`Median election after a ${fault} (ms)`, medianElection(fault)]),
    [
      'Longest call, minus the election (ms)',
      (all) => Math.max(...all.map((it) => it.longestMs - it.electionMs)),
    ],
    ['Faults in which that exceeded a second', (all) => all.filter(hasSlowCall).length],
  ]
  const columns = systems.map((system) => results.filter((it) => it.system === system))
  return markdownTable(
    ['At the surviving nodes', ...systems.map((system) => TITLES[system])],
    rows.map(([name, figure]) => [name, ...columns.map((column) => figure(column).toLocaleString('en-US'))]),
  )
}

export function sweepTable(results: readonly SweepResult[]): string {
  const systems = distinct(results.map(({ system }) => system))
  const cellsOf = ({ medianMs, normalMs, hasLeaderMoved }: SweepResult): string[] => [
    formatNumber(medianMs),
    formatNumber(normalMs),
    hasLeaderMoved ? 'moved' : 'stayed',
  ]
  return markdownTable(
    [
      'Median put (ms)',
      ...systems
        .map((system) => TITLES[system])
        .flatMap((title) => [title, `${title}, healthy`, `${title}'s leader`]),
    ],
    distinct(results.map(({ name }) => name)).map((name) => [
      describe(name),
      ...results.filter((it) => it.name === name).flatMap(cellsOf),
    ]),
  )
}

/** Puts the name of a case into words. */
function describe(name: string): string {
  return name
    .replace(/^leader, /, 'The leader')
    .replace(/^follower, /, 'A follower')
    .replace(/sync \+(.*)/, "'s syncs take $1 longer")
    .replace(/round trip \+(.*)/, "'s round trips take $1 longer")
    .replace(/loss (.*)/, ' loses $1 of its packets')
}

function total(count: (result: FaultResult) => number): Figure {
  return (results) => results.reduce((sum, result) => sum + count(result), 0)
}

function medianElection(fault: string): Figure {
  return (results) =>
    Math.round(spreadOf(results.filter((it) => it.fault === fault).map((it) => it.electionMs)).median)
}

function distinct<T>(values: readonly T[]): T[] {
  return [...new Set(values)]
}
