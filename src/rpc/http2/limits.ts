import type { Clock } from '../../clock.ts'
import { ConnectionError, ErrorCode } from './frames.ts'

/** The limits of one connection. */
export interface ConnectionLimits {
  /** The largest number of open streams. */
  readonly streams: number
  /** The largest size of a request's headers, in bytes. Each field counts 32 bytes more than its text. A larger one is refused. */
  readonly headerBytes: number
  /**
   * The largest size of headers as they are sent, in bytes. Those of a refused request have to be read, too, because later ones
   * depend on them. Beyond this, the connection is closed.
   */
  readonly sentHeaderBytes: number
  /** The largest number of useless frames in `PERIOD_MS`: pings, settings, empty data, streams that are reset at once. */
  readonly uselessFrames: number
  /** The largest size of unread frames that are not subject to flow control, such as answers to pings, in bytes. */
  readonly unreadBytes: number
  /** Paused streams may hold this much data that has arrived, in bytes. Beyond it, the one that holds the most is reset. */
  readonly heldBytes: number
  /**
   * The connection takes no further streams after one with this number, and its client opens another one. Clients should
   * not run out of numbers, because grpc-js 1.14 then fails every call with INTERNAL and never reconnects.
   */
  readonly lastStream: number
}

export const CONNECTION_LIMITS: ConnectionLimits = Object.freeze({
  streams: 10_000,
  headerBytes: 16 * 1024,
  sentHeaderBytes: 256 * 1024,
  uselessFrames: 10_000,
  unreadBytes: 1024 * 1024,
  heldBytes: 64 * 1024 * 1024,
  lastStream: 2 ** 30,
})

/** The limits for another node, which may cancel the calls of all its clients at once. */
export const PEER_LIMITS: ConnectionLimits = Object.freeze({ ...CONNECTION_LIMITS, uselessFrames: 1_000_000 })

/** Useless frames are counted over this time, in milliseconds. */
const PERIOD_MS = 10_000

/** A DATA frame cancels this many useless frames. gRPC in C and Python sends two WINDOW_UPDATE frames for each message. */
const PER_DATA = 4

/**
 * Counts frames that cost time but make no progress. Some of them are necessary, so a request cancels one, and a sent DATA
 * frame cancels `PER_DATA`. A connection that sends little else is closed.
 */
export class FloodLimit {
  readonly #limit: number
  readonly #clock: Pick<Clock, 'now'>
  #count = 0
  #since: number

  constructor({ uselessFrames }: ConnectionLimits, clock: Pick<Clock, 'now'>) {
    this.#limit = uselessFrames
    this.#clock = clock
    this.#since = clock.now()
  }

  /** Counts useless frames. Throws a ConnectionError if there are too many. */
  add(count = 1): void {
    this.#count += count
    if (this.#count <= this.#limit) return
    const now = this.#clock.now()
    if (now - this.#since < PERIOD_MS) {
      throw new ConnectionError(ErrorCode.EnhanceYourCalm, 'too many frames that make no progress')
    }
    this.#since = now
    this.#count = 0
  }

  /** Counts a frame that made progress. It cancels `count` useless ones. */
  madeProgress(count = PER_DATA): void {
    this.#count = Math.max(0, this.#count - count)
  }
}
