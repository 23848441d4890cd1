import { markdownTable } from '../all/page.ts'
import { THIS_CHECKOUT } from '../etcd/contestants.ts'
import { formatNumber, spreadOf } from '../statistics.ts'

/** One round of a workload. */
export interface Sample {
  readonly workload: string
  readonly rate: number
  readonly p99Ms: number
  /** The CPU time of all nodes per call. */
  readonly cpuUs: number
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
  ].join('\n\n')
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
