import type { Clock } from '../../common/clock.ts'
import { diagnosisOf } from '../../common/errors.ts'

/** No shorter than the longest pause between rounds, so that the next call can dial immediately. */
const OPEN_MS = 500

/** Lets fail-fast calls fail immediately while every endpoint refuses connections. */
export class CircuitBreaker {
  readonly #endpoints: readonly string[]
  readonly #clock: Clock
  readonly #refused = new Set<string>()
  #controller: AbortController | undefined
  #openUntil = 0

  constructor(endpoints: readonly string[], clock: Clock) {
    this.#endpoints = endpoints
    this.#clock = clock
  }

  /** Aborted, with the last connection error, while the circuit is open. */
  get signal(): AbortSignal {
    if (this.#controller?.signal.aborted && this.#clock.now() >= this.#openUntil) this.#controller = undefined
    return (this.#controller ??= new AbortController()).signal
  }

  connected(): void {
    this.#refused.clear()
    this.#openUntil = -Infinity
  }

  /** @param isLast no connection is open, and no other endpoint is left to try */
  failed(endpoint: string, error: Error, isLast: boolean): void {
    if (diagnosisOf(error) === 'CONNECTION_REFUSED') this.#refused.add(endpoint)
    else this.#refused.delete(endpoint)
    if (!isLast || !this.#endpoints.every((each) => this.#refused.has(each))) return
    this.#openUntil = this.#clock.now() + OPEN_MS
    this.#controller?.abort(error)
  }
}
