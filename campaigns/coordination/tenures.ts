/** A time in milliseconds, by the clock that all processes of a machine share. */
export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

export interface Span {
  readonly from: number
  readonly until: number
}

/** The time during which a process believed that it alone had something: a lock, the leadership or a job. */
export interface Tenure extends Span {
  readonly resource: string
  /** The process. */
  readonly holder: string
  /** The fencing token. Jobs have none. */
  readonly token?: number | undefined
  /** True if the nodes took it away while the process counted on it. */
  readonly taken?: boolean
}

/** For each process, the times in which it stood still: it was paused, or had no processor. */
export type Stalls = ReadonlyMap<string, readonly Span[]>

/** A process that has stood still may go on with what it had received before, for this long, in milliseconds. */
const AFTER_STALL_MS = 100

/**
 * The part of a tenure for which its holder must have been right. A process that stood still finds out too late that its time is over,
 * so nothing counts from then on. Undefined if it stood still just before the tenure began.
 */
export function sureSpan(tenure: Tenure, stalls: Stalls): Span | undefined {
  let { until } = tenure
  for (const stall of stalls.get(tenure.holder) ?? []) {
    if (stall.from > tenure.from) until = Math.min(until, stall.from)
    else if (stall.until + AFTER_STALL_MS > tenure.from) return undefined
  }
  return { from: tenure.from, until }
}

/** Finds the resources that two had at a time, and tokens that did not grow. Returns a line for each. */
export function conflicts(tenures: readonly Tenure[], stalls: Stalls): string[] {
  const problems: string[] = []
  const last = new Map<string, Tenure>()
  const sure = tenures
    .map((tenure) => ({ ...tenure, span: sureSpan(tenure, stalls) }))
    .filter(({ span }) => span !== undefined)
    .sort((a, b) => a.from - b.from)
  for (const { span, ...rest } of sure) {
    const tenure = { ...rest, ...span! }
    const before = last.get(tenure.resource)
    if (before !== undefined && tenure.from < before.until) {
      const ms = Math.min(before.until, tenure.until) - tenure.from
      problems.push(`${inWords(before)} and ${inWords(tenure)} both had ${tenure.resource} for ${ms} ms`)
    }
    if (before?.token !== undefined && tenure.token! <= before.token)
      problems.push(`${inWords(tenure)} had ${tenure.resource} after ${inWords(before)}`)
    if (before === undefined || tenure.until > before.until) last.set(tenure.resource, tenure)
  }
  return problems
}

/** Finds processes that lost something although they had counted on it, and did not stand still. */
export function thefts(tenures: readonly Tenure[], stalls: Stalls): string[] {
  return tenures
    .filter((tenure) => tenure.taken && sureSpan(tenure, stalls)?.until === tenure.until)
    .map((tenure) => `${tenure.resource} was taken from ${inWords(tenure)}`)
}

function inWords({ holder, token }: Tenure): string {
  return token === undefined ? holder : `${holder} (token ${token})`
}

/** The times between the first tenure and `end` in which nobody had the resource. */
export function gaps(tenures: readonly Tenure[], end: number): Span[] {
  const found: Span[] = []
  let until = Infinity
  for (const tenure of [...tenures, { from: end, until: end }].sort((a, b) => a.from - b.from)) {
    if (tenure.from > until) found.push({ from: until, until: tenure.from })
    until = until === Infinity ? tenure.until : Math.max(until, tenure.until)
  }
  return found
}

/** The longest time, in milliseconds, that any of the spans has in common with any of the others. */
export function longestOverlap(spans: readonly Span[], others: readonly Span[]): number {
  let longest = 0
  for (const one of spans)
    for (const other of others)
      longest = Math.max(longest, Math.min(one.until, other.until) - Math.max(one.from, other.from))
  return longest
}
