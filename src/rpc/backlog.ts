import { type Clock, systemClock } from '../common/clock.ts'
import { ErrorCode } from './http2/frames.ts'
import type { CallStream } from './http2/stream.ts'

/** A client's reads are rejected while its backlog exceeds this many bytes. */
const CONGESTED_BYTES = 16 * 1024 * 1024

/** A client whose backlog exceeds this many bytes is disconnected, unless it is reading. */
const FULL_BYTES = 64 * 1024 * 1024

/** A client counts as reading if it has consumed this many bytes within this many milliseconds. */
const PROGRESS_BYTES = 256 * 1024
const PROGRESS_MS = 10_000

/**
 * Extra bytes allowed for clients that are reading, beyond the node-wide limit at which the others are disconnected.
 */
export const READER_ALLOWANCE_BYTES = 128 * 1024 * 1024

/** Clients with a backlog below this many bytes are exempt from the node-wide limits. */
const SMALL_BACKLOG_BYTES = 1024 * 1024

/**
 * Blocked streams resume only once the client's backlog falls to this many bytes. Otherwise every packet would wake
 * them.
 */
const LOW_WATER_BYTES = CONGESTED_BYTES / 2

/** Complete responses of at least this many bytes may together take this multiple of the node's limit. */
const MIN_HELD_BYTES = 128 * 1024
export const MAX_HELD_FACTOR = 2

/** The limit for a node with plenty of memory, in bytes. */
export const DEFAULT_BACKLOG_BYTES = 256 * 1024 * 1024

/** The total size of the responses that a node's clients have not yet read. */
export class NodeBacklog {
  /** In bytes, including per-response memory overhead. */
  bytes = 0
  /**
   * Above this, reads from clients with a large backlog are rejected. Above twice this, clients that are not reading
   * are disconnected.
   */
  readonly limit: number
  readonly clock: Pick<Clock, 'now'>
  /** Oldest first. */
  readonly #held = new Set<{ readonly bytes: number; drop(): void }>()
  #heldBytes = 0

  constructor(limit = DEFAULT_BACKLOG_BYTES, clock: Pick<Clock, 'now'> = systemClock()) {
    this.limit = limit
    this.clock = clock
  }

  /**
   * Registers a response that could not wait for the response budget, such as that of a write. The limits per client
   * do not help against many clients with one each, so the oldest are dropped if there are too many.
   *
   * @returns the function to call once it has left; undefined if it is too small to count
   */
  hold(bytes: number, drop: () => void): (() => void) | undefined {
    if (bytes < MIN_HELD_BYTES) return undefined
    for (const oldest of this.#held) {
      if (this.#heldBytes <= MAX_HELD_FACTOR * this.limit) break
      this.#held.delete(oldest)
      this.#heldBytes -= oldest.bytes
      oldest.drop()
    }
    const held = { bytes, drop }
    this.#held.add(held)
    this.#heldBytes += bytes
    return () => {
      if (this.#held.delete(held)) this.#heldBytes -= bytes
    }
  }
}

/**
 * The size of the responses that one client has not yet read. HTTP/2 lets clients send requests without reading the
 * responses. Each stream forwarded by another node counts as a separate client.
 */
export class Backlog {
  readonly #node: NodeBacklog
  /** Streams to notify when the backlog has drained. */
  readonly streams = new Set<{ backlogDrained(): void }>()
  #bytes = 0
  /** Bytes consumed since the client last made progress, and when that was. */
  #consumed = 0
  #progressAt = -Infinity

  constructor(node: NodeBacklog) {
    this.#node = node
  }

  /** See `NodeBacklog.hold`. The stream has been sent a whole response, and has no other listener. */
  hold(stream: CallStream): void {
    // Not EnhanceYourCalm, which clients report as RESOURCE_EXHAUSTED: that would claim that a write was not applied.
    const closed = this.#node.hold(stream.unsentBytes, () => stream.reset(ErrorCode.InternalError))
    if (closed !== undefined) stream.listen({ headers() {}, data() {}, ended() {}, closed })
  }

  /** True if reads should be rejected. */
  get isCongested(): boolean {
    const isNodeCongested = this.#bytes > SMALL_BACKLOG_BYTES && this.#node.bytes > this.#node.limit
    return this.#bytes > CONGESTED_BYTES || isNodeCongested
  }

  /** True if nothing more may be added. */
  get isFull(): boolean {
    if (this.#bytes <= SMALL_BACKLOG_BYTES) return false
    const { bytes, clock, limit } = this.#node
    if (this.#bytes <= FULL_BYTES && bytes <= 2 * limit) return false
    return clock.now() - this.#progressAt > PROGRESS_MS || bytes > 2 * limit + READER_ALLOWANCE_BYTES
  }

  /**
   * Adjusts the backlog.
   *
   * @param bytes negative for bytes that are no longer queued
   */
  add(bytes: number): void {
    const before = this.#bytes
    this.#bytes += bytes
    this.#node.bytes += bytes
    if (bytes < 0 && (this.#consumed -= bytes) >= PROGRESS_BYTES) {
      this.#consumed = 0
      this.#progressAt = this.#node.clock.now()
    }
    const fellTo = (level: number): boolean => before > level && this.#bytes <= level
    if (fellTo(LOW_WATER_BYTES) || fellTo(SMALL_BACKLOG_BYTES))
      for (const stream of this.streams) stream.backlogDrained()
  }
}
