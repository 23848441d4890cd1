import {
  build,
  decodeFromCompressedBase64,
  encodeIntoCompressedBase64,
  type Histogram,
} from 'hdr-histogram-js'

/** Latencies in milliseconds. */
export interface Latencies {
  readonly p50: number
  readonly p95: number
  readonly p99: number
  readonly p999: number
}

/** One row of results. */
export interface LoadResult extends Latencies {
  readonly op: string
  readonly inFlight: number
  readonly opsPerSecond: number
  /** The latencies of the operation's individual calls, by name. Absent if it is a single call. */
  readonly calls?: Readonly<Record<string, Latencies>>
  /** Failed operations, which are excluded from all other statistics. */
  readonly errors: number
  /** Operations acknowledged during the measurement period. */
  readonly acknowledged: number
}

/** Makes one of an operation's calls and records its latency under `name`. */
export type CallTimer = <T>(name: string, call: () => Promise<T>) => Promise<T>

export interface LoadOptions {
  readonly op: string
  readonly inFlight: number
  readonly warmUpMs: number
  readonly measureMs: number
  /** Runs one operation. */
  readonly run: (timed: CallTimer) => Promise<unknown>
  /** The clock, in milliseconds. Defaults to `performance.now`; tests override it. */
  readonly now?: () => number
}

/** The counts from a closed loop, in a form that can be sent between processes. */
export interface SerializedCounts {
  readonly acknowledged: number
  readonly errors: number
  /** The first error's message, if any. */
  readonly firstError?: string | undefined
  /** A base64-encoded HDR histogram, in microseconds. */
  readonly latencies: string
  /** The same for each named call. */
  readonly calls: Readonly<Record<string, string>>
}

interface Counts {
  acknowledged: number
  errors: number
  firstError: string | undefined
  readonly latencies: Histogram
  readonly calls: Map<string, Histogram>
}

/**
 * Runs a closed loop: each of `inFlight` workers starts its next operation when the previous one completes.
 * Operations that start during the warm-up or end after the measurement period are not counted.
 */
export async function count(options: LoadOptions): Promise<SerializedCounts> {
  const counts: Counts = {
    ...{ acknowledged: 0, errors: 0, firstError: undefined },
    ...{ latencies: newHistogram(), calls: new Map() },
  }
  const now = options.now ?? (() => performance.now())
  const from = now() + options.warmUpMs
  const until = from + options.measureMs
  await Promise.all(
    Array.from({ length: options.inFlight }, () => runWorker({ run: options.run, now, from, until }, counts)),
  )
  const calls = [...counts.calls].map(([name, histogram]) => [name, encodeIntoCompressedBase64(histogram)])
  return {
    ...counts,
    latencies: encodeIntoCompressedBase64(counts.latencies),
    calls: Object.fromEntries(calls) as Record<string, string>,
  }
}

/** Runs a closed loop in this process and returns its result row. */
export async function closedLoop(options: LoadOptions): Promise<LoadResult> {
  return resultOf(options, [await count(options)])
}

/** Merges concurrent closed loops into one result row. */
export function resultOf(
  params: Pick<LoadOptions, 'op' | 'inFlight' | 'measureMs'>,
  parts: readonly SerializedCounts[],
): LoadResult {
  const acknowledged = parts.reduce((sum, part) => sum + part.acknowledged, 0)
  const names = new Set(parts.flatMap(({ calls }) => Object.keys(calls)))
  const calls = [...names].map((name) => [name, latenciesOf(parts.map(({ calls }) => calls[name]))] as const)
  return {
    op: params.op,
    inFlight: params.inFlight,
    opsPerSecond: Math.round(acknowledged / (params.measureMs / 1000)),
    ...latenciesOf(parts.map(({ latencies }) => latencies)),
    ...(names.size > 0 ? { calls: Object.fromEntries(calls) } : {}),
    errors: parts.reduce((sum, part) => sum + part.errors, 0),
    acknowledged,
  }
}

function latenciesOf(histograms: readonly (string | undefined)[]): Latencies {
  const all = newHistogram()
  for (const histogram of histograms) {
    if (histogram !== undefined) all.add(decodeFromCompressedBase64(histogram))
  }
  const percentile = (percent: number): number => milliseconds(all.getValueAtPercentile(percent))
  return { p50: percentile(50), p95: percentile(95), p99: percentile(99), p999: percentile(99.9) }
}

/** Covers one microsecond to ten minutes, with three significant digits. */
function newHistogram(): Histogram {
  return build({ highestTrackableValue: 600_000_000, numberOfSignificantValueDigits: 3 })
}

interface Plan {
  readonly run: LoadOptions['run']
  readonly now: () => number
  readonly from: number
  readonly until: number
}

async function runWorker({ run, now, from, until }: Plan, counts: Counts): Promise<void> {
  const timed: CallTimer = async (name, call) => {
    const startedAt = now()
    const result = await call()
    const endedAt = now()
    if (startedAt < from || endedAt > until) return result
    let latencies = counts.calls.get(name)
    if (latencies === undefined) counts.calls.set(name, (latencies = newHistogram()))
    record(latencies, endedAt - startedAt)
    return result
  }
  for (;;) {
    const startedAt = now()
    if (startedAt >= until) return
    try {
      await run(timed)
    } catch (error) {
      if (startedAt >= from) counts.errors++
      counts.firstError ??= String(error)
      continue
    }
    const endedAt = now()
    if (startedAt < from || endedAt > until) continue
    counts.acknowledged++
    record(counts.latencies, endedAt - startedAt)
  }
}

function record(latencies: Histogram, ms: number): void {
  latencies.recordValue(Math.max(1, Math.round(ms * 1000)))
}

/** Converts from microseconds, the histogram's unit. */
function milliseconds(microseconds: number): number {
  return Math.round(microseconds) / 1000
}
