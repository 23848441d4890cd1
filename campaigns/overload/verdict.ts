import type { Api } from '../../bench/clusters/cluster.ts'
import type { Summary } from '../../bench/overload-summary.ts'
import { percentileOf } from '../../bench/statistics.ts'

/** What a well-behaved client saw. */
export interface Observations {
  readonly api: Api
  /** In milliseconds. A watch's latency runs from sending a put to receiving its event. */
  readonly latencies: Readonly<Record<'put' | 'get' | 'stale' | 'watch', readonly number[]>>
  readonly errors: readonly string[]
  readonly isLeaseLost: boolean
}

/** A node's anonymous resident memory, and the sum of its ledger. */
export interface MemorySample {
  readonly processMiB: number
  readonly ledgerMiB: number
}

/** What happened in one scenario. */
export interface Result {
  readonly clients: readonly Observations[]
  readonly deaths: readonly string[]
  readonly hasLeaderChanged: boolean
  /** The nodes that sent their clients away. */
  readonly staleNodes?: readonly string[]
  /** The highest sample of any node's anonymous resident memory. */
  readonly peakMiB: number
  /** How much an average node has grown since it started, as of the end of the scenario. */
  readonly growth?: MemorySample | undefined
  readonly heavy?: { readonly outcome: string; readonly seconds: number } | undefined
  /** See `Scenario.holdsLog`. */
  readonly holdsLog?: boolean
  /** Why the scenario did not finish. */
  readonly failure?: string | undefined
}

const MAX_P99_MS = 100
const API_NAMES = Object.freeze({ balsa: 'library', etcd: 'etcd API' })

/** Why a scenario failed; empty if it passed. */
export function problemsOf(result: Result, limitMiB: number, checksLatency = true): string[] {
  const problems = [...result.deaths]
  if (result.failure !== undefined) problems.push(result.failure)
  if (result.hasLeaderChanged) problems.push('leader changed')
  for (const id of result.staleNodes ?? []) problems.push(`${id} became stale`)
  if (result.peakMiB > limitMiB) problems.push(`memory above ${limitMiB} MiB`)
  for (const client of result.clients) {
    const name = API_NAMES[client.api]
    if (client.isLeaseLost) problems.push(`${name} lost its lease`)
    // Writes are refused while a checkpoint catches up with a large delete, and etcd's client does not retry them.
    const errors = client.errors.filter(
      (error) => !(result.holdsLog && /^put: .*too many requests/.test(error)),
    )
    if (errors.length > 0) problems.push(`${name} had ${errors.length} errors`)
    for (const [kind, latencies] of Object.entries(client.latencies)) {
      if (latencies.length === 0) problems.push(`${name} measured no ${kind}`)
    }
    if (checksLatency && worstP99(client, result.holdsLog) >= MAX_P99_MS) problems.push(`${name} too slow`)
  }
  return problems
}

export function summaryOf(
  { name, title }: Pick<Summary, 'name' | 'title'>,
  result: Result,
  {
    memory,
    cgroup,
    latencyCheck,
  }: { readonly memory: number; readonly cgroup: boolean; readonly latencyCheck: boolean },
): Summary {
  const { clients, peakMiB, heavy } = result
  const summary = { name, title, cgroup, problems: problemsOf(result, memory, latencyCheck) }
  if (heavy === undefined || hasFailed(result, memory)) return summary
  const p99Of = (isStaleOnly: boolean): number =>
    Math.max(...clients.map((client) => worstP99(client, isStaleOnly)))
  return { ...summary, figures: { p99Ms: p99Of(false), staleP99Ms: p99Of(true), peakMiB, heavy } }
}

/** Such a scenario has no figures: a node that is dead, or that refuses calls, responds very quickly. */
function hasFailed(result: Result, limitMiB: number): boolean {
  return problemsOf(result, limitMiB, false).length > 0
}

/** A Markdown table with one row per scenario. */
export function tableOf(
  rows: readonly (readonly [title: string, result: Result])[],
  limitMiB: number,
): string {
  const apis = (['balsa', 'etcd'] as const).filter((api) =>
    rows.some(([, { clients }]) => clients.some((client) => client.api === api)),
  )
  const columns = apis.map((api) => `p99, ${API_NAMES[api]} (ms)`)
  const memory = ['Peak memory (MiB)', 'Growth in the ledger (MiB)']
  const header = ['Heavy client', 'Its outcome', 'Its time (s)', ...columns, ...memory, 'Result']
  const figuresOf = (result: Result): string[] => [
    result.heavy?.seconds.toFixed(1) ?? '',
    ...apis.map((api) => {
      const client = result.clients.find((each) => each.api === api)
      if (client === undefined) return ''
      return (
        worstP99(client).toFixed(0) + (result.holdsLog ? `; stale ${worstP99(client, true).toFixed(0)}` : '')
      )
    }),
    result.peakMiB.toFixed(0),
    result.growth ? `${result.growth.ledgerMiB.toFixed(0)} of ${result.growth.processMiB.toFixed(0)}` : '',
  ]
  const body = rows.map(([title, result]) => [
    title,
    result.heavy?.outcome ?? '',
    ...figuresOf(result).map((figure) => (hasFailed(result, limitMiB) ? '' : figure)),
    problemsOf(result, limitMiB).join(', ') || 'passed',
  ])
  return [header, header.map(() => '---'), ...body]
    .map((cells) => `| ${cells.map((cell) => cell.replace(/[|\s]+/g, ' ')).join(' | ')} |`)
    .join('\n')
}

/** Per kind of call, so that fast gets cannot hide slow puts. */
function worstP99({ latencies }: Observations, isStaleOnly = false): number {
  const measured = (isStaleOnly ? [latencies.stale] : Object.values(latencies)).filter(
    (each) => each.length > 0,
  )
  return Math.max(0, ...measured.map((each) => percentileOf(Float64Array.from(each).sort(), 99)))
}
