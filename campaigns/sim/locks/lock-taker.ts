import type { Lock } from '../../../src/client/locks/locks.ts'
import { BalsaError, type ErrorCode } from '../../../src/common/errors.ts'
import type { LockMode } from '../../../src/coordination/lock-queue.ts'
import { MAX_TTL_MS } from '../workload/lease-holder.ts'
import { Contender } from './contender.ts'
import type { Grant, WatchedLock } from './watched-lock.ts'

/** The mean time for which a lock is held while faults are active, in milliseconds. */
const HOLD_MS = 1500
/** The mean time after which a waiter gives up while faults are active, in milliseconds. */
const WAIT_MS = 6000

/** The mean time between writes under a lock, in milliseconds. */
const WRITE_INTERVAL_MS = 200

/** Any other error indicates a bug in the library. */
const EXPECTED_ERRORS: readonly ErrorCode[] = [
  'ABORTED',
  'OUTCOME_UNKNOWN',
  'RESOURCE_EXHAUSTED',
  'SESSION_EXPIRED',
  'TIMEOUT',
  'UNAVAILABLE',
]

/**
 * Repeatedly acquires a lock with the client library and writes while holding it, then either releases it or crashes.
 * It reports every result to the `WatchedLock`.
 */
export class LockTaker extends Contender {
  /** The locks that it still has to acquire after the faults have ended. */
  readonly #wanted = new Set<WatchedLock>()
  #isTakingTurns = false
  #stopped = false

  start(): void {
    this.#isTakingTurns = true
    void this.#takeTurns()
  }

  /** Acquires each lock once more. */
  override heal(): void {
    super.heal()
    this.#stopped = true
    for (const lock of this.world.locks) {
      this.#wanted.add(lock)
      void this.#acquireEventually(lock)
    }
  }

  /** True once it has acquired and released every lock since the faults ended. */
  get isServed(): boolean {
    return !this.#isTakingTurns && this.#wanted.size === 0
  }

  async #takeTurns(): Promise<void> {
    while (!this.#stopped) {
      await this.#acquire(this.rng.pick(this.world.locks))
      await this.process.sleep(this.rng.exponential(300))
    }
    this.#isTakingTurns = false
  }

  async #acquireEventually(wanted: WatchedLock): Promise<void> {
    while (!(await this.#acquire(wanted))) await this.process.sleep(100)
    this.#wanted.delete(wanted)
  }

  /** Waits for a lock and does some work while holding it. Returns false if it could not be acquired. */
  async #acquire(wanted: WatchedLock): Promise<boolean> {
    const controller = new AbortController()
    const giveUp = (): void => {
      if (this.world.isInjectingFaults) controller.abort()
    }
    const timer = this.process.clock.after(this.rng.exponential(WAIT_MS), giveUp)
    const ttlMs = Math.round(this.rng.between(1000, MAX_TTL_MS))
    const mode = wanted.pickMode(this.rng)
    try {
      const lock = await this.client.lock(wanted.name, {
        ttlMs,
        mode,
        permits: wanted.permits,
        signal: controller.signal,
      })
      timer.cancel()
      await this.#workWhileHolding(lock, wanted, mode)
      await this.#release(lock)
      return true
    } catch (error) {
      timer.cancel()
      this.#failed(error)
      return false
    }
  }

  async #workWhileHolding({ key, token, signal }: Lock, lock: WatchedLock, mode: LockMode): Promise<void> {
    const grant: Grant = { holder: this.name, process: this.process, key, token, signal, mode }
    this.count(mode === 'shared' ? 'granted to a reader' : 'granted')
    this.world.trace.note(this.name, () => `acquires ${lock.name} with token ${token}`)
    lock.granted(grant)
    const { clock } = this.process
    const end = clock.now() + this.rng.exponential(HOLD_MS)
    do {
      if (this.world.isInjectingFaults && this.rng.chance(0.03)) {
        this.stall(this.rng.exponential(MAX_TTL_MS))
        await this.process.sleep(0)
      }
      lock.writeExternal(grant)
      await this.#write(lock, grant)
      await this.process.sleep(this.rng.exponential(WRITE_INTERVAL_MS))
    } while (this.world.isInjectingFaults && clock.now() < end && !signal.aborted)
    if (!signal.aborted) return
    const { code, message } = signal.reason as BalsaError
    this.count(`lost ${code}`)
    this.world.trace.note(this.name, () => `loses ${lock.name}: ${message}`)
    if (code === 'ABORTED') lock.deposed(grant)
  }

  /** Writes to Balsa, on the condition that the lock is still held. */
  async #write(lock: WatchedLock, grant: Grant): Promise<void> {
    const { key, token } = grant
    try {
      const { succeeded } = await this.client.transaction({
        if: [{ key, createRevision: token }],
        then: [{ put: lock.guarded, value: `${token}` }],
      })
      lock.writeCompleted(grant, succeeded)
      this.count(succeeded ? 'writes' : 'late writes refused')
    } catch (error) {
      this.#failed(error)
    }
  }

  async #release(lock: Lock): Promise<void> {
    if (!this.world.isInjectingFaults || this.rng.chance(0.7)) return lock.release()
    this.die()
    // Never resolves, because the process is dead.
    return this.process.sleep(0)
  }

  #failed(error: unknown): void {
    if (!(error instanceof BalsaError)) throw error
    if (!EXPECTED_ERRORS.includes(error.code)) this.world.broken('locks', `${this.name}: ${String(error)}`)
    this.count(`failed ${error.code}`)
  }
}
