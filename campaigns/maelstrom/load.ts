import type { Rng } from '../sim/engine/rng.ts'
import type { Client, Reply } from './client.ts'
import type { Workload } from './workload.ts'

/** How much longer the load may run to complete its minimum of operations. */
const MAX_OVERTIME_MS = 30_000

export interface LoadOptions {
  readonly rng: Rng
  /** Requests per second, across all clients. */
  readonly rate: number
}

/** The outcomes of the operations. */
export interface Tally {
  /** Operations that completed. A cas mismatch and a missing key both count. */
  answered: number
  /** Completed cas operations that found a different value or no key. */
  mismatches: number
  /** Counts by error code, or `none` for timeouts. */
  readonly errors: Map<string, number>
  readonly latencies: number[]
}

/** Sends requests at a given rate, one at a time per client, and tallies the outcomes. */
export class Load {
  readonly #options: LoadOptions
  readonly #workload: Workload
  readonly #free: Client[]
  readonly #inFlight = new Set<Promise<void>>()
  #freed: (() => void) | undefined
  readonly tally: Tally = { answered: 0, mismatches: 0, errors: new Map(), latencies: [] }

  constructor(clients: readonly Client[], workload: Workload, options: LoadOptions) {
    this.#free = [...clients]
    this.#workload = workload
    this.#options = options
  }

  /** Sends uncounted requests until one completes. Returns false if none does within the given time. */
  async waitForFirstReply(milliseconds: number): Promise<boolean> {
    const end = performance.now() + milliseconds
    while (!this.#isCompleted(await this.#workload.sendRandom(this.#free[0]!))) {
      if (performance.now() >= end) return false
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
    return true
  }

  /**
   * Sends requests for the given time, and beyond it until `minCompleted` have completed. Then waits for the outstanding
   * replies.
   */
  async run(milliseconds: number, minCompleted: number): Promise<void> {
    const { rng, rate } = this.#options
    const end = performance.now() + milliseconds
    const deadline = (): number => (this.tally.answered < minCompleted ? end + MAX_OVERTIME_MS : end)
    for (let next = performance.now(); next < deadline();) {
      const pause = next - performance.now()
      if (pause > 0) await new Promise((resolve) => setTimeout(resolve, pause))
      if (this.#free.length === 0) await new Promise<void>((resolve) => (this.#freed = resolve))
      const [client] = this.#free.splice(rng.below(this.#free.length), 1)
      this.#startRequest(client!)
      // Requests that could not be sent on schedule are not made up for.
      next = Math.max(next, performance.now() - 100) + rng.between(0, 2000 / rate)
    }
    await Promise.all(this.#inFlight)
  }

  #startRequest(client: Client): void {
    const startedAt = performance.now()
    const work = this.#workload.sendRandom(client).then((reply) => {
      this.#count(reply, performance.now() - startedAt)
      this.#inFlight.delete(work)
      this.#free.push(client)
      this.#freed?.()
      this.#freed = undefined
    })
    this.#inFlight.add(work)
  }

  #isCompleted(reply: Reply): boolean {
    return reply !== undefined && (reply.type !== 'error' || this.#workload.expectedErrors.has(reply.code))
  }

  #count(reply: Reply, milliseconds: number): void {
    const { tally } = this
    const isError = reply?.type === 'error'
    if (this.#isCompleted(reply)) {
      tally.answered++
      if (isError) tally.mismatches++
      tally.latencies.push(milliseconds)
    } else {
      const code = reply === undefined ? 'none' : JSON.stringify(reply.code)
      tally.errors.set(code, (tally.errors.get(code) ?? 0) + 1)
    }
  }
}
