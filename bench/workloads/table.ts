import { advantageOf, comparisonHead } from '../all/comparison.ts'
import { markdownTable } from '../all/page.ts'
import { formatNumber, spreadOf } from '../statistics.ts'
import { ratioChart } from './chart.ts'

/** One round of a workload. */
export interface Sample {
  readonly workload: string
  readonly rate: number
  readonly p99Ms: number
  /** The CPU time of all nodes per call. */
  readonly cpuUs: number
  /** The same for the main thread of the busiest node. In Balsa, that runs all JavaScript. */
  readonly threadUs: number
}

/** One cluster's results. Memory is that of its largest node, without mapped files. */
export interface Result {
  readonly label: string
  readonly samples: readonly Sample[]
  readonly peakMb: number
  readonly finalMb: number
}

const METRICS = [
  ['rate', 'Calls per second'],
  ['p99Ms', 'p99 (ms)'],
  ['cpuUs', 'CPU per call (µs)'],
] as const

const MEMORY = [
  ['peakMb', 'Peak'],
  ['finalMb', 'Idle after the last workload'],
] as const

/** The workloads in which a single thread is the limit, rather than a caller's round trips. */
const SATURATING = /^(Get a random key|List 100 keys|Update \S+ K?B, watched|Put a random key.*)$/

/** Formats the medians and the memory in Markdown. The first result is etcd's. */
export function workloadTables([etcd, ...builds]: readonly Result[]): string {
  const head = comparisonHead(builds.map(({ label }) => label))
  const cellsOf = (
    figureOf: (result: Result) => number,
    better: 'higher' | 'lower',
    format = formatNumber,
  ): string[] => [
    ...[...builds, etcd!].map((result) => format(figureOf(result))),
    ...builds.map((build) => advantageOf(figureOf(build) / figureOf(etcd!), better)),
  ]
  const tables = METRICS.map(([metric, title]) => {
    const better = metric === 'rate' ? 'higher' : 'lower'
    const rows = workloadsOf(etcd!).map((name) => [
      name,
      ...cellsOf((each) => medianOf(each, name, metric), better),
    ])
    return markdownTable([title, ...head], rows)
  })
  const memory = MEMORY.map(([field, title]) => [title, ...cellsOf((each) => each[field], 'lower', String)])
  return [...tables, markdownTable(['Memory of the largest node (MB)', ...head], memory)].join('\n\n')
}

/** Draws the rates of the first build, relative to etcd's. */
export function workloadChart([etcd, build]: readonly Result[]): string {
  const ratioOf = (workload: string): number =>
    medianOf(build!, workload, 'rate') / medianOf(etcd!, workload, 'rate')
  const ratios = new Map(etcd!.samples.map(({ workload }) => [workload, ratioOf(workload)]))
  return ratioChart(ratios, "Balsa's calls per second, relative to etcd's")
}

/** The busiest thread limits the cluster's rate on any number of cores of this speed. */
export function ceilingTable(result: Result): string {
  const workloads = workloadsOf(result).filter((name) => SATURATING.test(name))
  const rows = workloads.map((workload) => {
    const threadUs = medianOf(result, workload, 'threadUs')
    return [workload, formatNumber(threadUs), Number((1e6 / threadUs).toPrecision(2)).toLocaleString('en-US')]
  })
  return markdownTable(
    ["Balsa's busiest JavaScript thread", 'CPU per call (µs)', 'Calls per second, at most'],
    rows,
  )
}

function medianOf({ samples }: Result, workload: string, metric: Exclude<keyof Sample, 'workload'>): number {
  const rounds = samples.filter((sample) => sample.workload === workload)
  return spreadOf(rounds.map((sample) => sample[metric])).median
}

function workloadsOf({ samples }: Result): string[] {
  return [...new Set(samples.map(({ workload }) => workload))]
}
