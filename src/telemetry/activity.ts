import { type Clock, DURATION_BOUNDS_MS, type DurationHistogram, type Timer } from '../common/clock.ts'
import { ACTIVITY_RETENTION_MS } from '../health/activity.ts'
import type { NodeActivity } from '../wire/admin/cluster.ts'
import { type MethodName, METHODS, type RequestMeter } from '../requests/request-meter.ts'

const SAMPLE_MS = 1000

/** Latencies are computed over this many samples, because only some requests are timed. */
const LATENCY_SAMPLES = 10

const READ_METHODS: ReadonlySet<MethodName> = new Set([
  'Get',
  'GetMany',
  'Range',
  'LeaseTimeToLive',
  'Rights',
  'Times',
])

/** The resources that a node's process uses. */
export interface ProcessUsage {
  /** The CPU time so far, in milliseconds. */
  readonly cpuMs: () => number
  /** The resident set size. It may throw. */
  readonly residentBytes: () => number
}

/** A node's counters at one point in time. */
interface Totals {
  readonly at: number
  readonly reads: number
  readonly writes: number
  readonly failures: number
  readonly cpuMs: number
  readonly requests: readonly number[]
  readonly syncs: readonly number[]
}

/**
 * Turns the counters behind a node's metrics into rates and latencies once per second, and keeps the last few
 * minutes. It always runs, because people tend to open the console after something has happened.
 */
export class ActivityRecorder {
  readonly #meter: RequestMeter
  readonly #syncs: DurationHistogram
  readonly #clock: Clock
  readonly #usage: ProcessUsage
  readonly #totals: Totals[]
  readonly #samples: (Omit<NodeActivity, 'ageMs'> & { readonly at: number })[] = []
  #timer: Timer

  constructor(meter: RequestMeter, syncs: DurationHistogram, clock: Clock, usage: ProcessUsage) {
    this.#meter = meter
    this.#syncs = syncs
    this.#clock = clock
    this.#usage = usage
    this.#totals = [this.#read()]
    this.#timer = clock.after(SAMPLE_MS, () => this.#sample())
  }

  /** Returns the samples from the last `milliseconds`, oldest first. Always includes the newest. */
  recent(milliseconds: number): NodeActivity[] {
    const now = this.#clock.now()
    const older = this.#samples.findLastIndex(({ at }) => now - at > milliseconds)
    return this.#samples
      .slice(Math.min(older + 1, this.#samples.length - 1))
      .map(({ at, ...values }) => ({ ageMs: Math.round(now - at), ...values }))
  }

  stop(): void {
    this.#timer.cancel()
  }

  #sample(): void {
    const [first, last, now] = [this.#totals[0]!, this.#totals.at(-1)!, this.#read()]
    const rate = (counter: 'reads' | 'writes' | 'failures' | 'cpuMs'): number =>
      Math.round((Math.max(0, now[counter] - last[counter]) * 1000) / (now.at - last.at))
    const added = (histogram: 'requests' | 'syncs') =>
      now[histogram].map((count, i) => count - first[histogram][i]!)
    this.#samples.push({
      at: now.at,
      readsPerSecond: rate('reads'),
      writesPerSecond: rate('writes'),
      failuresPerSecond: rate('failures'),
      requestP50Micros: quantileMicros(added('requests'), 0.5),
      requestP99Micros: quantileMicros(added('requests'), 0.99),
      syncP99Micros: quantileMicros(added('syncs'), 0.99),
      millicores: rate('cpuMs'),
      memoryBytes: this.#memoryBytes(),
    })
    if (this.#samples.length > ACTIVITY_RETENTION_MS / SAMPLE_MS) this.#samples.shift()
    if (this.#totals.push(now) > LATENCY_SAMPLES) this.#totals.shift()
    this.#timer = this.#clock.after(SAMPLE_MS, () => this.#sample())
  }

  #read(): Totals {
    const counts = { reads: 0, writes: 0, failures: 0 }
    const syncs = [...this.#syncs.counts]
    const requests = syncs.map(() => 0)
    for (const method of METHODS) {
      counts[READ_METHODS.has(method) ? 'reads' : 'writes'] += this.#meter.countOf(method)
      this.#meter.durationsOf(method).counts.forEach((count, i) => (requests[i]! += count))
    }
    for (const { notExecuted, unknown } of this.#meter.failures.values())
      counts.failures += notExecuted + unknown
    return { at: this.#clock.now(), ...counts, cpuMs: this.#usage.cpuMs(), requests, syncs }
  }

  #memoryBytes(): number {
    try {
      return this.#usage.residentBytes()
    } catch {
      // On Linux this reads a file, and the process may be out of file descriptors.
      return this.#samples.at(-1)?.memoryBytes ?? 0
    }
  }
}

/** Interpolates within a bucket, like Prometheus's `histogram_quantile`. Returns 0 for an empty histogram. */
function quantileMicros(counts: readonly number[], quantile: number): number {
  let rank = quantile * counts.reduce((sum, count) => sum + count)
  if (rank === 0) return 0
  let lower = 0
  for (const [i, upper] of DURATION_BOUNDS_MS.entries()) {
    const count = counts[i]!
    if (rank <= count) return Math.round(1000 * (lower + ((upper - lower) * rank) / count))
    rank -= count
    lower = upper
  }
  return 1000 * lower
}
