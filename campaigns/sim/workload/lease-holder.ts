import type { BalsaClient } from '../../../src/client/client.ts'
import type { Lease } from '../../../src/client/leases.ts'
import { BalsaError } from '../../../src/errors.ts'
import { Rng } from '../engine/rng.ts'
import { Process } from '../engine/process.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { clockRateOf } from '../plan.ts'
import type { World } from '../world.ts'
import { createClient } from './library.ts'
import { UNTRACKED_PREFIX } from './operation.ts'

/** The maximum TTL of a lease, in milliseconds. */
export const MAX_TTL_MS = 4000

/**
 * Repeatedly acquires a lease, attaches a key, and then revokes or abandons the lease. It also puts keys with a TTL.
 * No key may be deleted while its holder can still rely on it.
 */
export class LeaseHolder {
  readonly name: string
  readonly #world: World
  readonly #process: Process
  readonly #client: BalsaClient
  readonly #rng: Rng
  /** For each key that was put, whether it may have expired by now. */
  readonly #mayExpire = new Map<string, () => boolean>()
  #stopped = false

  constructor(world: World, name: string) {
    this.name = name
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, `lease holder ${name}`)
    this.#process = new Process(name, world.events)
    this.#process.clock.setRate(clockRateOf(world.plan, name))
    this.#client = createClient(this.#process, world, world.ids, this.#rng)
  }

  start(): void {
    void this.#hold()
    void this.#putExpiringKeys()
  }

  /** Stops acquiring leases and keeping them alive. */
  end(): void {
    this.#stopped = true
    void this.#client.close()
  }

  /**
   * A key was changed in the committed log. Its holder never deletes it, so a deletion means that its lease ended.
   */
  changed({ key, now }: LedgerChange): void {
    const mayExpire = now.value === undefined ? this.#mayExpire.get(key) : undefined
    if (mayExpire !== undefined && !mayExpire()) this.#world.broken('leases', `${key} expired too early`)
  }

  async #hold(): Promise<void> {
    for (let number = 1; !this.#stopped; number++) {
      const ttlMs = Math.round(this.#rng.between(1000, MAX_TTL_MS))
      await this.#try(async () => {
        const lease = await this.#client.lease({ ttlMs })
        const key = `${UNTRACKED_PREFIX}${this.name}-${number}`
        this.#mayExpire.set(key, () => lease.signal.aborted)
        await this.#client.put(key, key, { leaseId: lease.id })
        await this.#sleep(this.#rng.exponential(2 * MAX_TTL_MS))
        await this.#release(lease)
      })
    }
  }

  async #release(lease: Lease): Promise<void> {
    if (this.#rng.chance(0.5)) await lease.revoke()
  }

  async #putExpiringKeys(): Promise<void> {
    for (let number = 1; !this.#stopped; number++) {
      const ttlMs = Math.round(this.#rng.between(10, MAX_TTL_MS))
      await this.#try(() => this.#putWithTtl(`${number}`, ttlMs))
    }
  }

  #putWithTtl(name: string, ttlMs: number, client = this.#client): Promise<unknown> {
    const key = `${UNTRACKED_PREFIX}${this.name}-${name} for ${ttlMs} ms`
    const end = this.#world.events.now + ttlMs / (1 + this.#world.plan.clockDrift)
    this.#mayExpire.set(key, () => this.#world.events.now >= end)
    return client.put(key, key, { ttlMs })
  }

  /** Puts one more key with a TTL, after `end` was called. Resolves once it is stored. */
  async putLast(ttlMs: number): Promise<void> {
    const client = createClient(this.#process, this.#world, this.#world.ids, this.#rng)
    await this.#putWithTtl('last', ttlMs, client).finally(() => client.close())
  }

  /** Runs `work`, ignoring Balsa errors, and then waits for a while. */
  async #try(work: () => Promise<unknown>): Promise<void> {
    try {
      await work()
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
    }
    await this.#sleep(this.#rng.exponential(500))
  }

  #sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.#process.clock.after(milliseconds, resolve))
  }
}
