import type { Timer } from '../../common/clock.ts'
import { AbortedError, LockLostError, TaskStoppedError } from '../../common/errors.ts'
import type { Runtime } from '../network/runtime.ts'
import type { Lock } from './locks.ts'

const REASON = Object.freeze({ reason: 'MAX_HOLD_EXCEEDED' })

/**
 * Applies `maxHoldMs` to one hold of some locks.
 *
 * @internal
 */
export class HoldLimit {
  /** Names the lock or job in messages. */
  readonly label: string
  readonly #runtime: Runtime
  readonly #maxHoldMs: number | undefined
  readonly #locks: readonly Lock[]
  #exceeded: AbortedError | undefined

  constructor(runtime: Runtime, maxHoldMs: number | undefined, label: string, locks: readonly Lock[]) {
    this.label = label
    this.#runtime = runtime
    this.#maxHoldMs = maxHoldMs
    this.#locks = locks
  }

  /** Set once the locks have been held for too long. */
  get exceeded(): AbortedError | undefined {
    return this.#exceeded
  }

  /** Limits a lock that has no task. Its holder notices through the signal. */
  start(): void {
    if (this.#maxHoldMs === undefined) return
    const timer = this.#runtime.clock.after(this.#maxHoldMs, () => this.#endHold())
    this.#locks[0]!.lossSignal.addEventListener('abort', () => timer.cancel(), { once: true })
  }

  /** Runs a task. At the limit, tells it to stop and lets its leases expire. If it has not ended by then, abandons it. */
  run<Result>(task: () => Result): Result | Promise<Awaited<Result>> {
    if (this.#maxHoldMs === undefined) return task()
    const { clock, keepAlive } = this.#runtime
    const deadline = clock.now() + this.#maxHoldMs
    const { promise: abandoned, reject } = Promise.withResolvers<never>()
    let timer: Timer = clock.after(this.#maxHoldMs, () => {
      const cause = this.#endHold()
      if (cause === undefined) return
      const message = `${cause.message}, and its task did not stop: it may still be running`
      const ttlMs = Math.max(...this.#locks.map((lock) => lock.ttlMs))
      timer = clock.after(ttlMs, () => reject(new LockLostError(message, { cause, ...REASON })))
    })
    const ended = new Promise<Result>((resolve) => resolve(task()))
    // Once the locks are lost, nothing else may keep the process alive for the rejection.
    keepAlive?.begin()
    return Promise.race([ended, abandoned]).finally(() => {
      timer.cancel()
      keepAlive?.end()
      // A task that blocks the event loop ends before the timer can fire.
      if (clock.now() > deadline) this.#noteExcess()
    })
  }

  /**
   * The error of a call that would otherwise fail with `error`. Past the limit, it has that reason, however the task ended.
   *
   * @param result the task's, if it returned
   */
  explain(error: unknown, result?: unknown): unknown {
    if (this.#exceeded === undefined) return error
    if (error instanceof LockLostError && error.cause === this.#exceeded) return error
    const isLost = this.#locks.some((lock) => lock.loss !== undefined)
    const options = { cause: error, result, ...REASON }
    return new (isLost ? LockLostError : TaskStoppedError)(this.#exceeded.message, options)
  }

  #noteExcess(): AbortedError | undefined {
    if (this.#locks.every(({ wasReleased }) => wasReleased)) return undefined
    const message = `${this.label} reached its maximum hold time of ${this.#maxHoldMs} ms`
    return (this.#exceeded ??= new AbortedError(message, REASON))
  }

  /** Returns the cause, unless the locks have been released. */
  #endHold(): AbortedError | undefined {
    const cause = this.#noteExcess()
    if (cause === undefined) return undefined
    for (const lock of this.#locks) lock.endHold(cause)
    // The task's signal cannot be aborted again, so its own lock has to show the loss of the other.
    const [first, last] = [this.#locks[0]!, this.#locks.at(-1)!]
    first.lossSignal.addEventListener('abort', () => first.loss && last.lose(first.loss), { once: true })
    return cause
  }
}
