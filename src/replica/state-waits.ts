import type { Clock, Timer } from '../common/clock.ts'
import type { ReplicaEvents } from './events.ts'

const TOPICS = [
  'advanced',
  'replaced',
  'checkpointed',
  'status',
  'readiness',
  'peerConnected',
  'stopping',
] as const

/** Not every change has an event, so conditions are also checked this often. */
const MAX_INTERVAL_MS = 20

/** Clients decide how many conditions there are, so a busy node must not check them after every batch. */
const MIN_INTERVAL_MS = 5

interface Waiter {
  readonly isReached: () => boolean
  readonly deadline: number
  readonly resolve: (isReached: boolean) => void
  readonly reject: (error: unknown) => void
}

/**
 * Waits for conditions on a replica's state. An event only brings the next check forward, so no condition runs on the
 * write path or sees half of a driver's cycle. While nobody waits, there is no listener and no timer.
 */
export class StateWaits {
  readonly #clock: Clock
  readonly #events: ReplicaEvents | undefined
  readonly #waiters = new Set<Waiter>()
  #subscriptions: (() => void)[] = []
  #nextCheck: { readonly at: number; readonly timer: Timer } | undefined
  #checkedAt = -Infinity

  /** @param events omit them for a state that has none, which is then checked at the shortest interval */
  constructor(clock: Clock, events?: ReplicaEvents) {
    this.#clock = clock
    this.#events = events
  }

  /** Resolves to true once the condition holds, or to false after the timeout. Rejects if the condition throws. */
  until(isReached: () => boolean, timeoutMs: number): Promise<boolean> {
    return new Promise((resolve, reject) => {
      if (isReached()) return resolve(true)
      const deadline = this.#clock.now() + timeoutMs
      if (this.#waiters.size === 0) this.#subscribe()
      this.#waiters.add({ isReached, deadline, resolve, reject })
      this.#pollBy(deadline)
    })
  }

  #subscribe(): void {
    const events = this.#events
    if (events === undefined) return
    const changed = (): void => this.#checkBy(this.#checkedAt + MIN_INTERVAL_MS)
    this.#subscriptions = TOPICS.map((topic) => events[topic].subscribe(changed))
  }

  #pollBy(deadline: number): void {
    const intervalMs = this.#events === undefined ? MIN_INTERVAL_MS : MAX_INTERVAL_MS
    this.#checkBy(Math.min(deadline, this.#clock.now() + intervalMs))
  }

  #checkBy(at: number): void {
    if (this.#nextCheck !== undefined && this.#nextCheck.at <= at) return
    this.#nextCheck?.timer.cancel()
    const delayMs = Math.max(0, Math.ceil(at - this.#clock.now()))
    this.#nextCheck = { at, timer: this.#clock.after(delayMs, () => this.#check()) }
  }

  #check(): void {
    this.#nextCheck = undefined
    this.#checkedAt = this.#clock.now()
    let firstDeadline = Infinity
    for (const waiter of this.#waiters) {
      if (settle(waiter, this.#checkedAt)) this.#waiters.delete(waiter)
      else firstDeadline = Math.min(firstDeadline, waiter.deadline)
    }
    if (this.#waiters.size > 0) this.#pollBy(firstDeadline)
    else for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe()
  }
}

/** Returns false if the wait continues. */
function settle({ isReached, deadline, resolve, reject }: Waiter, now: number): boolean {
  try {
    if (isReached()) resolve(true)
    else if (now >= deadline) resolve(false)
    else return false
  } catch (error) {
    reject(error)
  }
  return true
}
