import assert from 'node:assert/strict'
import { randomBytes, randomInt } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import type { BalsaClient } from '../../../src/index.ts'

/** Writers that put, delete and revoke leases until they are stopped. */
export class Load implements AsyncDisposable {
  readonly #puts: { revision: number; sentMs: number; acknowledgedMs: number }[] = []
  readonly #writers: Promise<PromiseSettledResult<void>[]>
  #isStopped = false

  constructor(client: BalsaClient) {
    this.#writers = Promise.allSettled(Array.from({ length: 8 }, () => this.#write(client)))
  }

  async #write(client: BalsaClient): Promise<void> {
    const key = (): string => `${randomInt(50)}/${randomInt(20)}`
    const value = (): string => randomBytes(randomInt(100)).toString('hex')
    // Use long leases, so that none expires in a restored cluster before the comparison.
    const ttlMs = 3_600_000
    while (!this.#isStopped) {
      const sentMs = Date.now()
      const { revision } = await client.put(key(), value())
      this.#puts.push({ revision, sentMs, acknowledgedMs: Date.now() })
      await client.put(key(), value(), { ttlMs })
      const lease = await client.lease({ ttlMs })
      await client.putMany(
        [
          [`${key()}a`, value()],
          [`${key()}b`, value()],
        ],
        { leaseId: lease.id },
      )
      await client.deleteRange({ prefix: key() })
      await lease.revoke()
      await setTimeout(20)
    }
  }

  /** Asserts that a revision includes nothing sent after `timeMs`, and everything acknowledged well before it. */
  assertFits(revision: number, timeMs: number): void {
    // A new leader records when it applied the last changes itself, which may be after its election.
    const mismatch = this.#puts.find((put) =>
      put.revision <= revision ? put.sentMs > timeMs : put.acknowledgedMs < timeMs - 5000,
    )
    assert.equal(mismatch, undefined)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const writer of await this.#writers) if (writer.status === 'rejected') throw writer.reason
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }
}
