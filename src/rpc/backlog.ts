import { type Clock, systemClock } from '../clock.ts'

/** The reads of a client are refused while more than this waits for it, in bytes. */
const CONGESTED_BYTES = 16 * 1024 * 1024

/** A client is disconnected if more than this waits for it, in bytes, unless it is reading. */
const FULL_BYTES = 64 * 1024 * 1024

/** A client is reading if it has taken this many bytes within this many milliseconds. */
const PROGRESS_BYTES = 256 * 1024
const PROGRESS_MS = 10_000

/** The bytes by which clients that are reading may exceed the limit at which a node disconnects the others. */
const READERS_BYTES = 128 * 1024 * 1024

/** The limits for the whole node do not concern clients with less than this waiting, in bytes. */
const MODEST_BYTES = 1024 * 1024

/** Waiting streams go on only when no more than this waits for their client, in bytes. Otherwise each packet would wake them. */
const RELIEVED_BYTES = CONGESTED_BYTES / 2

/** The limit of a node that has plenty of memory, in bytes. */
export const AMPLE_BYTES = 256 * 1024 * 1024

/** The total size of the answers that the clients of a node have not read. */
export class NodeBacklog {
  /** In bytes, including the memory around the answers. */
  bytes = 0
  /** Beyond this, clients with much waiting have their reads refused. Beyond twice as much, those that do not read are disconnected. */
  readonly limit: number
  readonly clock: Pick<Clock, 'now'>

  constructor(limit = AMPLE_BYTES, clock: Pick<Clock, 'now'> = systemClock()) {
    this.limit = limit
    this.clock = clock
  }
}

/**
 * The size of the answers that one client has not read. HTTP/2 lets clients send requests without reading the answers. Each
 * stream that another node forwards counts as a client.
 */
export class Backlog {
  readonly #node: NodeBacklog
  /** Streams to tell when the client has read much of what waited for it. */
  readonly streams = new Set<{ relieved(): void }>()
  #bytes = 0
  /** The bytes that the client has taken since it last made progress, and the time of that. */
  #taken = 0
  #progressAt = -Infinity

  constructor(node: NodeBacklog) {
    this.#node = node
  }

  /** True if reads should be refused. */
  get isCongested(): boolean {
    const isNodeCongested = this.#bytes > MODEST_BYTES && this.#node.bytes > this.#node.limit
    return this.#bytes > CONGESTED_BYTES || isNodeCongested
  }

  /** True if nothing more may be added. */
  get isFull(): boolean {
    if (this.#bytes <= MODEST_BYTES) return false
    const { bytes, clock, limit } = this.#node
    if (this.#bytes <= FULL_BYTES && bytes <= 2 * limit) return false
    return clock.now() - this.#progressAt > PROGRESS_MS || bytes > 2 * limit + READERS_BYTES
  }

  /** Adds to the size. @param bytes negative if they are no longer waiting */
  add(bytes: number): void {
    const before = this.#bytes
    this.#bytes += bytes
    this.#node.bytes += bytes
    if (bytes < 0 && (this.#taken -= bytes) >= PROGRESS_BYTES) {
      this.#taken = 0
      this.#progressAt = this.#node.clock.now()
    }
    const fellTo = (level: number): boolean => before > level && this.#bytes <= level
    if (fellTo(RELIEVED_BYTES) || fellTo(MODEST_BYTES)) for (const stream of this.streams) stream.relieved()
  }
}
