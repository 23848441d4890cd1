import type { Clock } from '../../common/clock.ts'
import { ConnectionError, ErrorCode } from './frames.ts'

/** Per-connection limits. */
export interface ConnectionLimits {
  /** Maximum number of open streams. */
  readonly streams: number
  /** Maximum size of a request's headers, in bytes, counting 32 extra bytes per field. Larger requests are rejected. */
  readonly headerBytes: number
  /**
   * Maximum size of headers on the wire, in bytes. Even a rejected request's headers must be decoded, because later
   * ones depend on them. Beyond this, the connection is closed.
   */
  readonly sentHeaderBytes: number
  /**
   * Maximum number of overhead frames per `PERIOD_MS`: pings, settings, empty data, and streams that are reset
   * immediately.
   */
  readonly overheadFrames: number
  /** Maximum size of unread frames that are exempt from flow control, such as ping acknowledgments, in bytes. */
  readonly unreadBytes: number
  /**
   * Maximum received data buffered by paused streams, in bytes. Beyond this, the stream that buffers the most is
   * reset.
   */
  readonly heldBytes: number
  /**
   * The connection accepts no more streams after this stream id, so the client opens a new one. Clients must not run
   * out of stream ids, because grpc-js 1.14 then fails every call with INTERNAL and never reconnects.
   */
  readonly lastStream: number
}

export const CONNECTION_LIMITS: ConnectionLimits = Object.freeze({
  streams: 10_000,
  headerBytes: 16 * 1024,
  sentHeaderBytes: 256 * 1024,
  overheadFrames: 10_000,
  unreadBytes: 1024 * 1024,
  heldBytes: 64 * 1024 * 1024,
  lastStream: 2 ** 30,
})

/** Limits for a connection from another node, which may cancel all of its clients' calls at the same time. */
export const PEER_LIMITS: ConnectionLimits = Object.freeze({
  ...CONNECTION_LIMITS,
  overheadFrames: 1_000_000,
})

/** Overhead frames are counted over this period, in milliseconds. */
const PERIOD_MS = 10_000

/**
 * Each DATA frame offsets this many overhead frames. gRPC for C and Python sends two WINDOW_UPDATE frames per
 * message.
 */
const CREDIT_PER_DATA_FRAME = 4

/**
 * Counts frames that cost time but make no progress. Some are necessary, so each request offsets one, and each DATA
 * frame sent offsets `CREDIT_PER_DATA_FRAME`. A connection that sends little else is closed.
 */
export class FloodLimit {
  readonly #limit: number
  readonly #clock: Pick<Clock, 'now'>
  #count = 0
  #since: number

  constructor({ overheadFrames }: ConnectionLimits, clock: Pick<Clock, 'now'>) {
    this.#limit = overheadFrames
    this.#clock = clock
    this.#since = clock.now()
  }

  /** Counts overhead frames. Throws ConnectionError if there are too many. */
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

  /** Records a frame that made progress, which offsets `count` overhead frames. */
  madeProgress(count = CREDIT_PER_DATA_FRAME): void {
    this.#count = Math.max(0, this.#count - count)
  }
}
