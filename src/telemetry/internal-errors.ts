import type { Logger } from 'pino'
import type { Clock } from '../common/clock.ts'
import { throttle } from '../transport/throttle.ts'

/** A client may repeat a failing call thousands of times per second. */
const LOG_INTERVAL_MS = 1000

/** Counts and logs the unexpected errors that a node survives. */
export class InternalErrors {
  count = 0
  readonly #logger: Logger
  readonly #mayLog: () => boolean

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger
    this.#mayLog = throttle(clock, LOG_INTERVAL_MS)
  }

  add(error: unknown): void {
    this.count++
    if (this.#mayLog())
      this.#logger.error(
        { err: error, total: this.count },
        'internal error: the node continues; report this as a bug',
      )
  }
}
