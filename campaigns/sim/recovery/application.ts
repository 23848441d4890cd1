import type { BalsaClient } from '../../../src/client/client.ts'
import type { AccessControlChange } from '../../../src/client/access/access-control.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { ROOT } from '../../../src/kv/access/access-control.ts'
import type { Dial } from '../../../src/rpc/message-stream.ts'
import { clientAddress } from '../engine/addresses.ts'
import { Rng } from '../engine/rng.ts'
import { Process } from '../engine/process.ts'
import { createClient } from '../workload/library.ts'
import type { Cluster, ClusterHost } from './cluster.ts'

/** The prefix that a partial standby copies. */
export const PREFIX = 'a/'

const KEYS = ['a/1', 'a/2', 'a/3', 'b/1', 'b/2']

/** Names that resolve to the primary or, like stale DNS records, sometimes to another cluster. */
const ENDPOINTS = ['service1', 'service2', 'service3']

const HOUR_MS = 3_600_000

interface ApplicationHost extends ClusterHost {
  readonly applications: Application[]
}

/** A program that uses the real client library and keeps running when its cluster is replaced. */
export class Application {
  readonly name: string
  /** The cluster that it was started for. */
  readonly home: Cluster
  readonly #world: ApplicationHost
  readonly #process: Process
  readonly #rng: Rng
  readonly #client: BalsaClient
  #hasWritten = false
  #values = 0

  constructor(world: ApplicationHost, home: Cluster) {
    this.#world = world
    this.home = home
    this.name = `app${world.clusters.indexOf(home) + 1}`
    this.#process = new Process(this.name, world.events)
    this.#rng = Rng.of(world.plan.seed, this.name)
    const dialer = (process: Process, stallTimeoutMs: number): Dial => {
      const dial = world.network.dialer(process, stallTimeoutMs)
      return (address, path, listener) => dial(this.#resolve(address), path, listener)
    }
    this.#client = createClient(
      this.#process,
      { plan: world.plan, network: { dialer } },
      ENDPOINTS,
      this.#rng,
    )
    world.applications.push(this)
    for (let i = 0; i < 2; i++) this.#work(2000 / world.plan.rate).catch((error) => world.threw(error))
  }

  /** Kills the application without releasing its leases. */
  kill(): void {
    const { applications, network } = this.#world
    applications.splice(applications.indexOf(this), 1)
    this.#process.kill()
    network.died(this.#process, false)
    // A dead process sends nothing. But Node retains the signals of held locks until they abort, which would keep the
    // whole run in memory.
    void this.#client.close()
  }

  /** Writes this many revisions as fast as possible. */
  burst(count: number): void {
    for (let i = 0; i < count; i++) this.#put().catch(() => {})
  }

  #resolve(address: string): string {
    const index = ENDPOINTS.map(clientAddress).indexOf(address)
    if (index === -1) return address
    const { primary, running } = this.#world
    const isStale = running.length > 0 && this.#rng.chance(0.3)
    const { ids } = !this.#hasWritten ? this.home : isStale ? this.#rng.pick(running) : primary
    return clientAddress(ids[index % ids.length]!)
  }

  async #work(thinkMs: number): Promise<void> {
    for (;;) {
      await this.#process.sleep(this.#rng.exponential(thinkMs))
      try {
        await this.#next()
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
      }
    }
  }

  async #next(): Promise<unknown> {
    const [client, rng] = [this.#client, this.#rng]
    // The only writes that a standby accepts are access control changes and compactions.
    const isStandby = !this.#hasWritten && this.home !== this.#world.primary
    if (this.home !== this.#world.primary && rng.chance(0.6)) return undefined
    const kind = rng.below(isStandby ? 5 : 24)
    if (kind < 4) return client.changeAccessControl(this.#accessControlChange())
    if (kind < 5) return rng.chance(0.3) && client.compact((await client.read([PREFIX])).revision)
    if (kind < 10) return this.#put()
    if (kind < 15) return this.#put({ ttlMs: this.#ttlMs() })
    if (kind < 17) return client.put(rng.pick(KEYS), this.#value(), { fast: true })
    if (kind < 18) return client.delete(rng.pick(KEYS))
    if (kind < 19) return client.deleteRange({ prefix: rng.pick(['a/', 'b/']) })
    if (kind < 20) {
      const keys = rng.shuffled(KEYS).slice(0, 3)
      return client.transaction({
        then: keys.map((put) => ({ put, value: this.#value(), ttlMs: this.#ttlMs() })),
      })
    }
    if (kind < 22) {
      const lease = await client.lease({ ttlMs: this.#ttlMs() })
      this.#later(() => lease.revoke())
      return rng.chance(0.7) && this.#put({ leaseId: lease.id })
    }
    const lock = await client.lock(rng.pick(['a/lock', 'b/lock']), { ttlMs: 2000, waitMs: 0 })
    this.#world.count('clients: locks')
    return this.#later(() => lock.release())
  }

  async #put(options?: { ttlMs?: number; leaseId?: string }): Promise<void> {
    const value = this.#value()
    await this.#client.put(this.#rng.pick(KEYS), value, options)
    this.#hasWritten = true
    this.#world.lineages.acknowledged(this.name, value)
  }

  /** A value that is unique in the run, so that the checks can tell where its write was applied. */
  #value(): string {
    // The terminator lets the checks find a value among other bytes.
    const value = `${this.name}.${++this.#values}${this.#world.plan.encrypts ? ';' : ''}`
    this.#world.lineages.sent(this.name, value)
    return value
  }

  #ttlMs(): number {
    return (this.#rng.chance(0.5) ? HOUR_MS : 300) + this.#rng.below(1500)
  }

  #later(release: () => Promise<unknown>): void {
    this.#process.clock.after(this.#rng.between(0, 1500), () => void release().catch(() => {}))
  }

  #accessControlChange(): AccessControlChange {
    const rng = this.#rng
    const [user, role] = [rng.pick(['ann', 'bob']), 'dev']
    const range = { key: rng.pick(KEYS) }
    return rng.pick<AccessControlChange>([
      { action: 'addUser', user: ROOT },
      { action: rng.chance(0.7) ? 'enable' : 'disable', force: true },
      { action: 'addUser', user },
      { action: 'deleteUser', user },
      { action: rng.chance(0.7) ? 'addRole' : 'deleteRole', role },
      { action: 'grantRole', user, role },
      { action: 'grantPermission', role, range, read: true },
    ])
  }
}
