/** The time in milliseconds, on a clock shared by all processes on the machine. */
export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

export interface Span {
  readonly from: number
  readonly until: number
}

/** A period in which a process believed that it exclusively held a lock, the leadership or a job. */
export interface Tenure extends Span {
  readonly resource: string
  /** The process. */
  readonly holder: string
  /** The fencing token. Jobs have none. */
  readonly token?: number | undefined
  /** True if the cluster revoked it while the process still relied on it. */
  readonly taken?: boolean
}

/** The periods in which each process stalled because it was paused or starved of CPU. */
export type Stalls = ReadonlyMap<string, readonly Span[]>

/** How long after a stall a process may still act on what it received before. */
const AFTER_STALL_MS = 100

/**
 * The part of a tenure in which the holder's belief must have been correct. A stalled process learns too late that
 * its tenure has ended, so nothing after a stall counts. Undefined if it stalled just before the tenure started.
 */
export function certainSpan(tenure: Tenure, stalls: Stalls): Span | undefined {
  let { until } = tenure
  for (const stall of stalls.get(tenure.holder) ?? []) {
    if (stall.from > tenure.from) until = Math.min(until, stall.from)
    else if (stall.until + AFTER_STALL_MS > tenure.from) return undefined
  }
  return { from: tenure.from, until }
}

/** Finds resources with two simultaneous holders, and tokens that did not increase. Returns one line for each. */
export function conflicts(tenures: readonly Tenure[], stalls: Stalls): string[] {
  const problems: string[] = []
  const last = new Map<string, Tenure>()
  const sure = tenures
    .map((tenure) => ({ ...tenure, span: certainSpan(tenure, stalls) }))
    .filter(({ span }) => span !== undefined)
    .sort((a, b) => a.from - b.from)
  for (const { span, ...rest } of sure) {
    const tenure = { ...rest, ...span! }
    const before = last.get(tenure.resource)
    if (before !== undefined && tenure.from < before.until) {
      const ms = Math.min(before.until, tenure.until) - tenure.from
      problems.push(
        `${formatHolder(before)} and ${formatHolder(tenure)} both had ${tenure.resource} for ${ms} ms`,
      )
    }
    if (before?.token !== undefined && tenure.token! <= before.token)
      problems.push(`${formatHolder(tenure)} had ${tenure.resource} after ${formatHolder(before)}`)
    if (before === undefined || tenure.until > before.until) last.set(tenure.resource, tenure)
  }
  return problems
}

/** Finds processes that lost a resource they relied on without having stalled. */
export function unexpectedLosses(tenures: readonly Tenure[], stalls: Stalls): string[] {
  return tenures
    .filter((tenure) => tenure.taken && certainSpan(tenure, stalls)?.until === tenure.until)
    .map((tenure) => `${tenure.resource} was taken from ${formatHolder(tenure)}`)
}

function formatHolder({ holder, token }: Tenure): string {
  return token === undefined ? holder : `${holder} (token ${token})`
}

/** The periods between the first tenure and `end` in which the resource had no holder. */
export function gaps(tenures: readonly Tenure[], end: number): Span[] {
  const found: Span[] = []
  let until = Infinity
  for (const tenure of [...tenures, { from: end, until: end }].sort((a, b) => a.from - b.from)) {
    if (tenure.from > until) found.push({ from: until, until: tenure.from })
    until = until === Infinity ? tenure.until : Math.max(until, tenure.until)
  }
  return found
}

/** The longest overlap between any of `spans` and any of `others`, in milliseconds. */
export function longestOverlap(spans: readonly Span[], others: readonly Span[]): number {
  let longest = 0
  for (const one of spans)
    for (const other of others)
      longest = Math.max(longest, Math.min(one.until, other.until) - Math.max(one.from, other.from))
  return longest
}
