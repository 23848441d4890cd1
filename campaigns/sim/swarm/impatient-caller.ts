import { BalsaError } from '../../../src/common/errors.ts'
import { status } from '../../../src/rpc/status.ts'
import { waiterKey } from '../../../src/coordination/lock-transactions.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { lockMethod } from '../../../src/wire/unary/locks.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import { callOver } from '../engine/unary.ts'
import { Contender } from '../locks/contender.ts'
import type { SimulatedNode } from '../node.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'

/** Longer than any run, so that no expiry hides a key that was left behind. */
const TTL_MS = 600_000

/** The mean pause between calls, and the time that a client takes to reconnect, in milliseconds. */
const PAUSE_MS = 200
const RECONNECT_MS = 1000

/** This many calls expire after the faults have ended, when no restart can excuse their keys. */
const LATE_CALLS = 12

/**
 * A program with one long-lived lease, which calls `Lock` once for each name. If its deadline passes or it disconnects,
 * the lock must eventually be free. After a disconnection, its place must last long enough to reconnect.
 */
export class ImpatientCaller extends Contender {
  /** The keys of the calls that it has given up, each with a test for the manual's reasons why it may stay. */
  readonly #expired = new Map<string, () => boolean>()
  readonly #disconnected = new Map<string, () => boolean>()
  #lease = 0n
  #names = 0
  #lateCalls = 0
  #isDone = false

  get isServed(): boolean {
    return this.#isDone && this.#leftOf(this.#expired) === undefined
  }

  /** The key of the call whose connection it has closed, until the cluster deletes it. */
  get abandonedKey(): string | undefined {
    return this.#leftOf(this.#disconnected)
  }

  start(): void {
    this.#work().catch((error: unknown) => this.world.threw(error))
  }

  async #work(): Promise<void> {
    while (!this.#isDone) {
      try {
        this.#lease ||= BigInt((await this.client.lease({ ttlMs: TTL_MS })).id)
        const name = `${UNTRACKED_PREFIX}impatient ${++this.#names}`
        const node = this.rng.pick(this.world.nodes)
        if (this.world.isInjectingFaults || this.#lateCalls++ < LATE_CALLS) this.#expire(name, node)
        else await this.#disconnect(name, node)
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
      }
      await this.process.sleep(this.rng.exponential(PAUSE_MS))
    }
  }

  #expire(name: string, node: SimulatedNode): void {
    const key = waiterKey(name, this.#lease)
    const mayStay = this.#watch(node)
    const call = this.#call(name, node, (code) => {
      if (code !== status.DEADLINE_EXCEEDED)
        return void this.world.writeAsRoot({ type: 'delete', key: Buffer.from(key) })
      this.count('service calls expired')
      this.world.checked('canceled lock calls')
      this.#expired.set(key, mayStay)
      // The planned faults rarely strike while the call's write is still in flight.
      const { isInjectingFaults, leader, network } = this.world
      if (!this.#isDone && leader !== undefined && this.rng.chance(isInjectingFaults ? 0.05 : 0.5))
        network.reset(node.id, leader)
    })
    this.process.clock.after(this.rng.exponential(this.rng.pick([1, 1, 30])), () => call.end())
  }

  async #disconnect(name: string, node: SimulatedNode): Promise<void> {
    const key = waiterKey(name, this.#lease)
    const mayStay = this.#watch(node)
    await using _holder = await this.client.lock(name, { ttlMs: 2500 })
    let isWaiting = true
    const call = this.#call(name, node, () => (isWaiting = false))
    while (isWaiting && !this.#exists(key)) await this.process.sleep(PAUSE_MS)
    if (isWaiting) {
      call.abort()
      await this.process.sleep(RECONNECT_MS)
      if (!this.#exists(key)) this.world.broken('locks', `${key} lost its place with its connection`)
      this.count('service calls disconnected')
      this.#disconnected.set(key, mayStay)
    }
    this.#isDone = true
  }

  #call(name: string, node: SimulatedNode, ended: (code: number) => void): ReturnType<typeof callOver> {
    const request = {
      name,
      lease: this.#lease,
      permits: 1,
      value: NO_BYTES,
      noWait: false,
      mode: 'exclusive',
    } as const
    const dial = this.world.network.dialer(this.process, CLIENT_STALL_TIMEOUT_MS)
    return callOver(dial, clientAddress(node.id), lockMethod.path, lockMethod.request.encode(request), [], {
      succeeded: () => ended(status.OK),
      failed: ({ code }) => ended(code),
    })
  }

  /** Returns a test of whether the key of a call that is made now may stay. */
  #watch(node: SimulatedNode): () => boolean {
    const { world } = this
    const { replica } = node
    const machine = replica?.machine
    return () =>
      world.excuse(
        'the node stopped before the cleanup',
        !replica || node.replica !== replica || replica.machine !== machine,
      )
  }

  #leftOf(keys: ReadonlyMap<string, () => boolean>): string | undefined {
    return [...keys].find(([key, mayStay]) => this.#exists(key) && !mayStay())?.[0]
  }

  #exists(key: string): boolean {
    return this.world.ledger.newestOf(key)?.value !== undefined
  }
}
