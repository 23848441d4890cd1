import { type BalsaClient, depsOf } from '../../../src/client/client.ts'
import type { Lease } from '../../../src/client/leases/leases.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { Rng } from '../engine/rng.ts'
import { Process } from '../engine/process.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { clockRateOf } from '../settings.ts'
import type { WorldView } from '../world-view.ts'
import { createClient } from './library.ts'
import { UNTRACKED_PREFIX } from './operation.ts'

/** The maximum TTL of a lease, in milliseconds. */
export const MAX_TTL_MS = 4000

/**
 * Repeatedly acquires a lease, attaches a key, and then revokes or abandons the lease. It also puts keys with a TTL.
 * No key may be deleted while its holder can still rely on it, and no lease may be renewed once its key is gone.
 */
export class LeaseHolder {
  readonly name: string
  readonly #world: WorldView
  readonly #process: Process
  readonly #client: BalsaClient
  readonly #rng: Rng
  /** For each key that was put, whether it may have expired by now. */
  readonly #mayExpire = new Map<string, () => boolean>()
  /** The lease of each key that has one. */
  readonly #leases = new Map<string, bigint>()
  #stopped = false

  constructor(world: WorldView, name: string) {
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
    const lease = now.value === undefined ? this.#leases.get(key) : undefined
    if (lease !== undefined && !this.#stopped) this.#process.clock.soon(() => this.#expectNoRenewal(lease))
  }

  #expectNoRenewal(lease: bigint): void {
    const renewed = ([status]: readonly { readonly ttlMs: number }[]): void => {
      if (status!.ttlMs > 0) this.#world.broken('leases', `lease ${lease} was renewed after it had ended`)
    }
    const query = { leases: [lease], renew: true, keys: false }
    if (!this.#stopped) depsOf(this.#client).requests.queryLeases(query, MAX_TTL_MS, renewed, () => {})
  }

  async #hold(): Promise<void> {
    for (let number = 1; !this.#stopped; number++) {
      const ttlMs = Math.round(this.#rng.between(1000, MAX_TTL_MS))
      await this.#try(async () => {
        const lease = await this.#client.lease({ ttlMs })
        const key = `${UNTRACKED_PREFIX}${this.name}-${number}`
        this.#mayExpire.set(key, () => lease.signal.aborted)
        this.#leases.set(key, BigInt(lease.id))
        await this.#client.put(key, key, { leaseId: lease.id })
        // A grant that waits behind a long entry may arrive too late to be of use.
        const wasHeld = !lease.signal.aborted
        await this.#sleep(this.#rng.exponential(2 * MAX_TTL_MS))
        await this.#release(lease, wasHeld)
      })
    }
  }

  async #release(lease: Lease, wasHeld: boolean): Promise<void> {
    const { isInjectingFaults, leaderNode, plan } = this.#world
    const slowMs = isInjectingFaults && this.#rng.chance(0.3) ? this.#rng.between(0, 1.2 * lease.ttlMs) : 0
    if (slowMs > 0) leaderNode?.applySlowly(slowMs)
    if (this.#rng.chance(0.5)) return await lease.revoke()
    if (plan.limits.longLeaseMs <= MAX_TTL_MS || plan.swarm !== undefined) return
    await this.#sleep(slowMs)
    if (wasHeld && lease.signal.aborted && !this.#stopped)
      this.#world.broken('leases', `lease ${lease.id} was lost without a fault`)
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
