import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase, STEP_MS } from './late-phase.ts'

const HOST = 'laptop'
const KEY = `${UNTRACKED_PREFIX}draft`
const LOCK = `${UNTRACKED_PREFIX}editor`
const TTL_MS = 9000
const HOUR_MS = 3_600_000

/** The manual's bounds for a holder that wakes after its lease has expired. */
const NOTICE_MS = Object.freeze({ online: 1000, offline: 3000 })

/** A client's wall clock is stepped, and then its machine is suspended, while the cluster is healthy. */
export class SuspendedClient {
  readonly #world: World
  readonly #rng: Rng
  readonly #phase: LatePhase
  readonly #laptop: Process
  readonly #client: BalsaClient
  #writes = 0

  constructor(world: World) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'suspended client')
    this.#phase = new LatePhase(world, 'successor')
    this.#laptop = new Process(HOST, world.events)
    this.#client = this.#connect(this.#laptop)
  }

  expectRecovery(): void {
    this.#world.checked('a suspended client')
    this.#phase.run(
      () => this.#run(),
      (what) => this.#fail(what),
    )
  }

  async #run(): Promise<void> {
    const phase = this.#phase
    const lock = await phase.retry(() => this.#client.lock(LOCK, { ttlMs: TTL_MS }))
    // A lock also watches its key, so only a bare lease depends on renewals alone.
    const lease = await phase.retry(() => this.#client.lease({ ttlMs: TTL_MS }))
    const signals = [lock.signal, lease.signal]
    phase.begin('writing with a stepped clock', STEP_MS)
    await this.#stepBetweenWrites()
    await this.#stepDuringWrite()
    await phase.process.sleep(NOTICE_MS.offline)
    this.#laptop.clock.skewMs += this.#rng.between(-2, 2) * this.#rng.pick([TTL_MS, HOUR_MS])
    await phase.process.sleep(this.#rng.between(0, TTL_MS / 2))
    for (const signal of signals)
      if (signal.aborted) this.#fail(`a stepped clock cost a lease: ${String(signal.reason)}`)

    phase.begin("taking over a suspended holder's lock", STEP_MS)
    await this.#suspendUntilTakeover(BigInt(lease.id))
    const state = this.#rng.pick(['online', 'offline'] as const)
    this.#world.countRequest(`a lock's holder woke ${state}`)
    const reconnect = state === 'offline' ? this.#disconnect() : undefined
    const written = this.#writeInLiveSession('the first write after a suspension')
    phase.begin(`stopping a holder that woke ${state}`, NOTICE_MS[state])
    await phase.until(() => signals.every(({ aborted }) => aborted))
    phase.begin('writing after a suspension', STEP_MS)
    reconnect?.()
    await written
    await phase.retry(() => this.#write())
    await this.#client.close()
  }

  async #stepBetweenWrites(): Promise<void> {
    const world = this.#world
    const countSessions = (): number => world.leaderNode?.replica?.machine.sessionCount ?? NaN
    await this.#phase.retry(() => this.#write())
    const [before, opened] = [countSessions(), world.ledger.sessions.length]
    this.#laptop.clock.skewMs += HOUR_MS
    await this.#phase.retry(() => this.#write())
    const added = world.ledger.sessions.length - opened
    if (added > 0 && countSessions() > before && !world.excuse('other sessions were opened', added > 1))
      this.#fail('a stepped clock used up a session')
  }

  async #stepDuringWrite(): Promise<void> {
    const { defaultSessionTtlMs, maxSessions } = this.#world.plan.limits
    const isLimited =
      defaultSessionTtlMs < KV_LIMITS.defaultSessionTtlMs || maxSessions < KV_LIMITS.maxSessions
    if (this.#world.excuse('sessions are few or short', isLimited)) return
    const reconnect = this.#disconnect()
    const written = this.#writeInLiveSession('a write during a step of the clock')
    await this.#phase.process.sleep(50)
    this.#laptop.clock.skewMs += HOUR_MS
    reconnect()
    await written
  }

  async #suspendUntilTakeover(lease: bigint): Promise<void> {
    const laptop = this.#laptop
    const successor = this.#connect(this.#phase.process)
    laptop.pause()
    // At a rate of 0, timers would be due at infinity.
    laptop.clock.setRate(1e-6)
    await this.#phase.retry(() => successor.lock(LOCK))
    await successor.close()
    await this.#phase.until(() => {
      const leases = this.#world.leaderNode?.replica?.machine.leases
      return leases !== undefined && leases.find(lease) === undefined
    })
    // Simulating the hours would take too long. In the runs with short sessions, this client's has expired anyway. A
    // suspension shows only as far as it exceeds a step back just before it.
    laptop.clock.skewMs += 3 * HOUR_MS
    laptop.clock.setRate(1)
    laptop.resume()
  }

  /** The client's connections go silent. They are reset when the returned function restores the network. */
  #disconnect(): () => void {
    const { ids, network } = this.#world
    for (const id of ids) network.block(id, HOST)
    return () => {
      for (const id of ids) {
        network.reset(id, HOST)
        network.unblock(id, HOST)
      }
    }
  }

  /** A guard may refuse the write, but the session must not fail it. */
  async #writeInLiveSession(what: string): Promise<void> {
    try {
      await this.#write()
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      if (error.code === 'SESSION_EXPIRED') this.#fail(`${what} failed: ${error.message}`)
    }
  }

  #write(): Promise<unknown> {
    return this.#client.put(KEY, `draft ${++this.#writes}`)
  }

  #connect(process: Process): BalsaClient {
    const { ids, network } = this.#world
    return createClient(process, { network, plan: { timeoutMs: 5000 } }, ids, this.#rng)
  }

  #fail(what: string): void {
    this.#world.broken('suspended client', what)
  }
}
