import type { Clock } from '../../common/clock.ts'

/** The operations that completed in one second. Latencies cover successful operations only, in milliseconds. */
export interface Second {
  readonly ok: number
  /** Definitely failed. */
  readonly failed: number
  readonly unknown: number
  /** Null if none succeeded. */
  readonly p50: number | null
  readonly p99: number | null
}

/** A period in which no operation succeeded, in milliseconds since the start of the run. */
export interface Gap {
  readonly fromMs: number
  readonly toMs: number
}

/** Shorter gaps are not reported. */
const MIN_GAP_MS = 250

type Outcome = 'ok' | 'failed' | 'unknown'

/** Counts operation outcomes per second. */
export class Meter {
  readonly #clock: Clock
  readonly #startedAt: number
  readonly #seconds: Second[] = []
  readonly #gaps: Gap[] = []
  readonly #latencies: number[] = []
  readonly #totals: Record<Outcome, number> = { ok: 0, failed: 0, unknown: 0 }
  #current: Record<Outcome, number> = { ok: 0, failed: 0, unknown: 0 }
  #lastOk = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#startedAt = clock.now()
  }

  get totals(): Readonly<Record<Outcome, number>> {
    return this.#totals
  }

  /** Records a completed operation. */
  record(outcome: Outcome, latencyMs: number): void {
    const now = this.#advance()
    this.#current[outcome]++
    this.#totals[outcome]++
    if (outcome !== 'ok') return
    this.#latencies.push(latencyMs)
    if (now - this.#lastOk >= MIN_GAP_MS) this.#gaps.push({ fromMs: this.#lastOk, toMs: now })
    this.#lastOk = now
  }

  /** Call this after deliberately pausing the workload, so that the pause does not count as a gap. */
  resetGap(): void {
    this.#lastOk = this.#advance()
  }

  /** Statistics for every full second so far. */
  seconds(): readonly Second[] {
    this.#advance()
    return this.#seconds
  }

  /** All periods without a successful operation, including an ongoing one. */
  gaps(): readonly Gap[] {
    const now = this.#advance()
    return now - this.#lastOk >= MIN_GAP_MS
      ? [...this.#gaps, { fromMs: this.#lastOk, toMs: now }]
      : this.#gaps
  }

  /** Finalizes the statistics of all elapsed seconds. Returns the milliseconds since the start. */
  #advance(): number {
    const now = this.#clock.now() - this.#startedAt
    while (this.#seconds.length < Math.floor(now / 1000)) {
      const sorted = this.#latencies.splice(0).sort((a, b) => a - b)
      this.#seconds.push({ ...this.#current, p50: quantile(sorted, 0.5), p99: quantile(sorted, 0.99) })
      this.#current = { ok: 0, failed: 0, unknown: 0 }
    }
    return now
  }
}

/** The quantile of a sorted list: 0.99 gives p99. Null if the list is empty. */
export function quantile(sorted: readonly number[], fraction: number): number | null {
  return sorted[Math.min(sorted.length - 1, Math.ceil(sorted.length * fraction) - 1)] ?? null
}
