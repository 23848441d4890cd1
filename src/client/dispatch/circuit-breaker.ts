import type { Clock } from '../../common/clock.ts'
import { UnavailableError } from '../../common/errors.ts'
import { CIRCUIT_OPEN_MS } from '../search/timing.ts'

/** The circuit opens once all nodes have been silent, down or stale for this long, in milliseconds. */
const OUTAGE_MS = 3000

/** The rounds of a search end more often than this, in milliseconds. A longer gap makes their results outdated. */
const MAX_GAP_MS = 2000

/** The search goes on for this long after a call has failed fast, so that the next need not find out, in milliseconds. */
const KEEP_SEARCHING_MS = 60_000

/**
 * - `closed`: the last that was heard from the cluster gave no reason to give up.
 * - `failing`: no round of the search has found a node that expects to serve.
 * - `open`: that has lasted, or every endpoint refuses connections.
 */
type CircuitState =
  | { readonly name: 'closed' }
  | { readonly name: 'failing'; readonly since: number }
  | { readonly name: 'open'; readonly cause: Error | undefined }

/**
 * Tells an outage from a failover, by the rounds of the search for the leader. During an election, nodes respond and are
 * not stale yet, whatever their timeouts are.
 */
export class CircuitBreaker {
  readonly #clock: Pick<Clock, 'now'>
  #state: CircuitState = { name: 'closed' }
  #observedAt = -Infinity
  #searchUntil = -Infinity
  #controller: AbortController | undefined
  #refusedUntil = -Infinity

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  get isOpen(): boolean {
    return this.#state.name === 'open' && this.#clock.now() - this.#observedAt <= MAX_GAP_MS
  }

  /** True while the search must go on without any pending call. */
  get needsSearch(): boolean {
    return this.#state.name === 'open' && this.#clock.now() < this.#searchUntil
  }

  /** Returns the error for a call that fails fast. The circuit must be open. */
  reject(): UnavailableError {
    const cause = this.#state.name === 'open' ? this.#state.cause : undefined
    this.#searchUntil = this.#clock.now() + KEEP_SEARCHING_MS
    return new UnavailableError(
      `failing fast, because the cluster is unavailable${cause ? `: ${cause.message}` : ''}`,
      {
        cause,
      },
    )
  }

  /** Call after a round in which every address was silent, down or stale. */
  roundFailed(cause: Error | undefined): void {
    const now = this.#clock.now()
    const state = this.#state
    if (state.name === 'closed' || now - this.#observedAt > MAX_GAP_MS)
      this.#state = { name: 'failing', since: now }
    else if (state.name === 'open' || now - state.since >= OUTAGE_MS) this.#state = { name: 'open', cause }
    this.#observedAt = now
  }

  /** Call when every endpoint has refused a connection. */
  refused(cause: Error | undefined): void {
    this.#state = { name: 'open', cause }
    this.#observedAt = this.#clock.now()
    this.#refusedUntil = this.#observedAt + CIRCUIT_OPEN_MS
    this.#controller?.abort(cause)
  }

  /** Call when any node responds. */
  responded(): void {
    this.#refusedUntil = -Infinity
  }

  /** Call when a node serves, or expects to. */
  close(): void {
    this.#state = { name: 'closed' }
  }

  /** For Keyv, which gives up only while every endpoint refuses connections. Its reason is the last error. */
  get refusedSignal(): AbortSignal {
    if (this.#controller?.signal.aborted && this.#clock.now() >= this.#refusedUntil)
      this.#controller = undefined
    return (this.#controller ??= new AbortController()).signal
  }
}
