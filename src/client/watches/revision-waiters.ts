import type { Clock, Timer } from '../../common/clock.ts'
import type { BalsaError } from '../../common/errors.ts'
import { listenForAbort } from '../calls/abort-signals.ts'
import { abortedBy } from '../calls/retry.ts'
import type { Watch } from './watch.ts'

/** On a local network, a change in the range usually arrives within this time, and then no probe is needed. */
const MIN_PROBE_DELAY_MS = 10
const MAX_PROBE_DELAY_MS = 2000

/** A mirror, as seen by its waiters. */
export interface WaitTarget {
  revision(): number
  /** Opens a watch that starts after `revision`, unless the mirror is disconnected. */
  openProbe(): Watch | undefined
  /** Reports that the range did not change from the start of the probe up to this revision. */
  unchangedUpTo(revision: number): void
}

interface Waiter {
  readonly revision: number
  settle(error?: BalsaError): void
}

/**
 * The callers that wait for a mirror to reach a revision.
 *
 * A node reports revisions outside a watch's range only every few seconds, but responds to a new watch immediately. So
 * the waiters share a probe: a second watch that is closed after its first response. A read would not do, because it
 * misses a key that was created and deleted again, which the mirror has yet to show.
 */
export class RevisionWaiters {
  readonly #target: WaitTarget
  readonly #clock: Clock
  readonly #waiters = new Set<Waiter>()
  #delayMs = MIN_PROBE_DELAY_MS
  #timer: Timer | undefined
  #probe: Watch | undefined
  #failure: BalsaError | undefined

  constructor(target: WaitTarget, clock: Clock) {
    this.#target = target
    this.#clock = clock
  }

  wait(revision: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure
      if (signal?.aborted) throw abortedBy(signal)
      if (revision <= this.#target.revision()) return resolve()
      const waiter: Waiter = {
        revision,
        settle: (error) => {
          unsubscribe?.()
          this.#waiters.delete(waiter)
          if (this.#waiters.size === 0) this.#cancelProbe()
          if (error === undefined) resolve()
          else reject(error)
        },
      }
      const unsubscribe = signal && listenForAbort(signal, () => waiter.settle(abortedBy(signal)))
      this.#waiters.add(waiter)
      // The backoff of a caller that waits for a future revision must not delay this one.
      if (this.#waiters.size === 1 || this.#delayMs > MIN_PROBE_DELAY_MS) this.restart()
    })
  }

  /** Call when the mirror's revision may have advanced. */
  update(): void {
    const reached = this.#target.revision()
    for (const waiter of this.#waiters) if (waiter.revision <= reached) waiter.settle()
  }

  /** Discards the probe and the backoff. Call when the mirror's watch connects, disconnects or ends. */
  restart(): void {
    this.#scheduleProbe(MIN_PROBE_DELAY_MS)
  }

  /** Rejects all waiters, including later ones. */
  fail(error: BalsaError): void {
    this.#failure ??= error
    for (const waiter of this.#waiters) waiter.settle(error)
  }

  #scheduleProbe(delayMs: number): void {
    this.#cancelProbe()
    this.#delayMs = delayMs
    if (this.#waiters.size > 0) this.#timer = this.#clock.after(delayMs, () => this.#startProbe())
  }

  #startProbe(): void {
    this.update()
    const probe = this.#waiters.size > 0 ? this.#target.openProbe() : undefined
    if (probe === undefined) return
    this.#probe = probe
    const retry = (): void => this.#scheduleProbe(Math.min(2 * this.#delayMs, MAX_PROBE_DELAY_MS))
    probe.progressed = () => {
      // Nobody consumes the probe, so its revision stays below its first change.
      this.#target.unchangedUpTo(probe.revision)
      this.update()
      // The node may be behind the one that acknowledged the write.
      retry()
    }
    probe.connectionChanged = () => {
      // An error that matters also ends the mirror's own watch.
      if (probe.isOver && probe === this.#probe) retry()
    }
  }

  #cancelProbe(): void {
    const probe = this.#probe
    this.#probe = undefined
    probe?.close()
    this.#timer?.cancel()
  }
}
