import type { Clock } from '../../common/clock.ts'
import { CIRCUIT_OPEN_MS } from '../search/timing.ts'

/** Lets fail-fast calls fail immediately while every endpoint refuses connections. */
export class CircuitBreaker {
  readonly #clock: Clock
  #controller: AbortController | undefined
  #openUntil = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Aborted, with the last connection error, while the circuit is open. */
  get signal(): AbortSignal {
    if (this.#controller?.signal.aborted && this.#clock.now() >= this.#openUntil) this.#controller = undefined
    return (this.#controller ??= new AbortController()).signal
  }

  open(reason: Error | undefined): void {
    this.#openUntil = this.#clock.now() + CIRCUIT_OPEN_MS
    this.#controller?.abort(reason)
  }

  close(): void {
    this.#openUntil = -Infinity
  }
}
