import { eventually } from '../clusters/cluster.ts'

const PUT_INTERVAL_MS = 5
const KEYS = 1000

/** Starts a put at regular intervals, whether or not earlier ones have finished, and records the acknowledgments. */
export class Prober {
  readonly #times: number[] = []
  readonly #pending = new Set<Promise<unknown>>()
  readonly #timer: NodeJS.Timeout
  #failed = 0

  constructor(put: (key: string) => Promise<unknown>) {
    let count = 0
    this.#timer = setInterval(() => {
      const pending = put(`availability/${count++ % KEYS}`)
        .then(
          () => this.#times.push(performance.now()),
          () => this.#failed++,
        )
        .finally(() => this.#pending.delete(pending))
      this.#pending.add(pending)
    }, PUT_INTERVAL_MS)
  }

  get failed(): number {
    return this.#failed
  }

  /** Returns the longest time without an acknowledgment after `since`, in milliseconds. */
  longestGap(since: number): number {
    return longestGap(this.#times, since)
  }

  /** Resolves once `count` more puts have been acknowledged. */
  async waitForAcks(count: number): Promise<void> {
    const target = this.#times.length + count
    await eventually(async () => this.#times.length >= target || undefined)
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#pending)
  }
}

/** Responses that were in flight at the fault do not count as a recovery, because only the longest gap does. */
export function longestGap(times: readonly number[], since: number): number {
  let [longest, previous] = [0, since]
  for (const time of times.filter((time) => time > since)) {
    longest = Math.max(longest, time - previous)
    previous = time
  }
  return longest
}
