import type { Clock } from '../../common/clock.ts'
import { MIN_WINDOW_BYTES, SendWindow, WINDOW_MS } from '../../raft/send-window.ts'
import type { ServerResponse } from '../../wire/exchange/frames.ts'

/** One write in this many bytes is tracked, so that small ones cost next to nothing. */
const MARK_BYTES = MIN_WINDOW_BYTES / 4

/**
 * Limits the writes in flight on one stream, so that the client's reads and renewals do not wait long behind them. A
 * stream is ordered, so the response to a write shows that all earlier ones have arrived.
 */
export class WriteWindow {
  readonly #clock: Pick<Clock, 'now'>
  readonly #window: SendWindow
  /** The bytes that had been sent up to each tracked write, by its id. */
  readonly #marks = new Map<number, number>()
  #sentBytes = 0
  #markedBytes = 0
  #arrivedBytes = 0

  /** @param latencyMs the stream's round trip, which no smaller window would shorten */
  constructor(clock: Pick<Clock, 'now'>, latencyMs: number) {
    this.#clock = clock
    this.#window = new SendWindow(WINDOW_MS + Math.min(latencyMs, WINDOW_MS), Infinity)
  }

  get isFull(): boolean {
    return this.#markedBytes - this.#arrivedBytes >= this.#window.bytes
  }

  sent(id: number, bytes: number): void {
    this.#sentBytes += bytes
    if (this.#sentBytes - this.#markedBytes < MARK_BYTES) return
    this.#marks.set(id, (this.#markedBytes = this.#sentBytes))
    const inFlightBytes = this.#sentBytes - this.#arrivedBytes
    if (inFlightBytes >= MIN_WINDOW_BYTES) this.#window.sent(id, inFlightBytes, this.#clock.now())
  }

  responded(responses: readonly ServerResponse[]): void {
    if (this.#marks.size === 0) return
    for (const { id } of responses) {
      const mark = this.#marks.get(id)
      if (mark === undefined) continue
      this.#marks.delete(id)
      this.#arrivedBytes = Math.max(this.#arrivedBytes, mark)
      if (id === this.#window.timed?.id) this.#window.measure(this.#clock.now())
    }
  }
}
