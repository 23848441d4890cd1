import { markdownTable } from '../all/page.ts'
import { THIS_CHECKOUT } from '../etcd/contestants.ts'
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
  readonly emptyMb: number
  readonly peakMb: number
  readonly finalMb: number
}

const METRICS = [
  ['rate', 'Calls/s'],
  ['p99Ms', 'p99 (ms)'],
  ['cpuUs', 'CPU per call (µs)'],
] as const

const MEMORY = [
  ['emptyMb', 'Idle and empty'],
  ['peakMb', 'Peak'],
  ['finalMb', 'Idle after the last workload'],
] as const

/** Formats the medians and the memory in Markdown, with ratios to the first result in parentheses. */
export function workloadTables(results: readonly Result[]): string {
  const labels = results.map(({ label }) => (label === THIS_CHECKOUT.label ? 'Balsa' : label))
  const head = METRICS.flatMap(([, title]) => labels.with(0, `${title}: ${labels[0]!}`))
  const workloads = new Set(results[0]!.samples.map(({ workload }) => workload))
  const rows = [...workloads].map((workload) => [
    workload,
    ...METRICS.flatMap(([metric]) => withRatios(results.map((result) => medianOf(result, workload, metric)))),
  ])
  const memory = MEMORY.map(([field, title]) => [
    title,
    ...withRatios(
      results.map((result) => result[field]),
      String,
    ),
  ])
  return [
    markdownTable(['Workload', ...head], rows),
    markdownTable(['Memory of the largest node (MB)', ...labels], memory),
    ceilingTable(results[1]!, [...workloads]),
  ].join('\n\n')
}

/** Draws the rates of the first build, relative to etcd's. */
export function workloadChart([etcd, build]: readonly Result[]): string {
  const ratioOf = (workload: string): number =>
    medianOf(build!, workload, 'rate') / medianOf(etcd!, workload, 'rate')
  const ratios = new Map(etcd!.samples.map(({ workload }) => [workload, ratioOf(workload)]))
  return ratioChart(ratios, "Balsa's calls per second, relative to etcd's")
}

/** The busiest thread limits the cluster's rate on any number of cores of this speed. */
function ceilingTable(result: Result, workloads: readonly string[]): string {
  const rows = workloads.map((workload) => {
    const threadUs = medianOf(result, workload, 'threadUs')
    return [workload, formatNumber(threadUs), Number((1e6 / threadUs).toPrecision(2)).toLocaleString('en-US')]
  })
  return markdownTable(["Balsa's busiest JavaScript thread", 'CPU per call (µs)', 'Calls/s, at most'], rows)
}

function medianOf({ samples }: Result, workload: string, metric: Exclude<keyof Sample, 'workload'>): number {
  const rounds = samples.filter((sample) => sample.workload === workload)
  return spreadOf(rounds.map((sample) => sample[metric])).median
}

function withRatios(values: readonly number[], format = formatNumber): string[] {
  const baseline = values[0]!
  return values.map((value, i) =>
    i === 0 || baseline === 0 ? format(value) : `${format(value)} (${(value / baseline).toFixed(2)})`,
  )
}
