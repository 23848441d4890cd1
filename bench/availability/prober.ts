import { BalsaError, type BalsaClient } from '../../src/index.ts'

/** The delay between puts in each loop, in milliseconds. Throughput is not measured here. */
const PUT_DELAY_MS = 4

/** Sends puts continuously, regardless of faults, and records when each is acknowledged. */
export class Prober {
  readonly #client: BalsaClient
  readonly #times: number[] = []
  readonly #loops: Promise<void>[]
  #failed = 0
  #stopping = false

  /** Starts immediately. The client's timeout should be longer than any fault. */
  constructor(client: BalsaClient, inFlight: number) {
    this.#client = client
    this.#loops = Array.from({ length: inFlight }, (_, i) => this.#put(`availability/${i}`))
  }

  /** The number of puts that failed even though the client retried until its deadline. */
  get failed(): number {
    return this.#failed
  }

  /** Returns the longest time without an acknowledgment after `since`, in milliseconds. */
  longestGap(since: number): number {
    let [longest, previous] = [0, since]
    for (const time of this.#times.filter((time) => time > since)) {
      longest = Math.max(longest, time - previous)
      previous = time
    }
    return longest
  }

  /** Resolves once `count` more puts have been acknowledged. */
  async waitForAcks(count: number, timeoutMs = 60_000): Promise<void> {
    const [target, deadline] = [this.#times.length + count, performance.now() + timeoutMs]
    while (this.#times.length < target) {
      if (performance.now() > deadline) throw new Error(`the cluster did not recover within ${timeoutMs} ms`)
      await new Promise((resolve) => setTimeout(resolve, 5))
    }
  }

  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all(this.#loops)
  }

  async #put(key: string): Promise<void> {
    while (!this.#stopping) {
      try {
        await this.#client.put(key, String(this.#times.length))
        this.#times.push(performance.now())
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        this.#failed++
      }
      await new Promise((resolve) => setTimeout(resolve, PUT_DELAY_MS))
    }
  }
}
