import type { Clock } from '../../common/clock.ts'
import { type Mark, SendWindow, WINDOW_MS } from '../../raft/send-window.ts'
import type { ServerFrame } from '../../wire/exchange/frames.ts'

/** A quick reply shows that the leader had room for the writes so far, but not for how many more. */
const MAX_GROWTH = 2

/** The minimum time before a ping is repeated, in milliseconds. */
const POLL_MS = 100

/**
 * Limits the writes in flight on one stream, so that the client's reads and renewals do not wait long behind them.
 *
 * A write stops counting when it gets its response, or earlier if a ping finds that the leader has it and waits only
 * for disks. So slow syncs do not limit the stream, while writes that the leader could only queue stay in the library.
 * A ping has the id of the write that it follows.
 */
export class WriteWindow {
  readonly #clock: Pick<Clock, 'now'>
  readonly #window: SendWindow
  readonly #sendPing: (id: number) => void
  /** The tracked writes that await their responses, by id. */
  readonly #marks = new Map<number, Mark>()
  #newestId = 0
  #pingedAt = 0

  /** @param latencyMs the stream's round trip, which no smaller window would shorten */
  constructor(clock: Pick<Clock, 'now'>, latencyMs: number, ping: (id: number) => void) {
    this.#clock = clock
    this.#window = new SendWindow(WINDOW_MS + Math.min(latencyMs, WINDOW_MS))
    this.#sendPing = ping
  }

  get isFull(): boolean {
    return this.#window.room <= 0
  }

  sent(id: number, bytes: number): void {
    const mark = this.#window.sent(bytes, this.#clock.now())
    if (mark === undefined) return
    this.#marks.set(id, mark)
    this.#newestId = id
    if (mark.needsPing) this.#ping()
  }

  received({ responses, holdings, hasRoom }: ServerFrame): void {
    if (this.#marks.size === 0) return
    if (hasRoom) for (const { notHeld } of holdings) for (const id of notHeld) this.#arrived(id, MAX_GROWTH)
    for (const { id } of responses) {
      this.#arrived(id)
      this.#marks.delete(id)
    }
    this.poll()
  }

  /** Call for each keepalive. A leader that had no room at the last ping may have some by now. */
  poll(): void {
    if (this.isFull && this.#clock.now() - this.#pingedAt >= POLL_MS) this.#ping()
  }

  #ping(): void {
    this.#pingedAt = this.#clock.now()
    this.#sendPing(this.#newestId)
  }

  #arrived(id: number, maxGrowth?: number): void {
    const mark = this.#marks.get(id)
    if (mark !== undefined) this.#window.arrived(mark, this.#clock.now(), maxGrowth)
  }
}
