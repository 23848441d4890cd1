import type { Duplex } from 'node:stream'
import { queueMicrotask } from '../../clock.ts'
import { DEFAULT_WINDOW, Flag, FrameType, MAX_FRAME_BYTES, MAX_WINDOW, HEAD_BYTES } from './frames.ts'
import { NO_TABLE, TABLE_BYTES } from './hpack.ts'
import type { FloodLimit } from './limits.ts'

/** The largest number of open streams until the server has announced its own limit. */
const FIRST_STREAMS = 100

/** The result of an attempt to send. `blocked`: the window of the stream or the connection is used up. `done`: nothing waits. */
export type Sent = 'sent' | 'stream blocked' | 'connection blocked' | 'done'

/** A stream that has something to send. */
export interface Sender {
  /** True if this side has opened the stream. */
  readonly isOurs: boolean
  /** True if the stream is still waiting to be opened, so that the other side does not know it. */
  readonly isIdle: boolean
  /** True if anything is waiting to be sent. */
  readonly isWaiting: boolean
  /** Sends the next frame. */
  sendNext(): Sent
}

/** The sending half of a connection. Data waits until both the other side and the socket can take it. */
export class Sending {
  readonly #outbox = new Outbox()
  readonly #flood: FloodLimit
  /** The streams with waiting data. */
  readonly #waiting = new Set<Sender>()
  /** The streams that are waiting to be opened, in the order of their numbers. */
  readonly #idle = new Set<Sender>()
  /** The number of this side's open streams, and the largest number that is allowed. */
  #begun = 0
  #allowed = Infinity
  #settled = false
  #sendable = DEFAULT_WINDOW
  /** True if the next header block has to begin with `NO_TABLE`. */
  #disclaimsTable = false
  #scheduled = false

  constructor(flood: FloodLimit) {
    this.#flood = flood
  }

  /** Sets the socket, and begins to write to it. */
  attach(socket: Duplex): void {
    this.#outbox.attach(socket)
    socket.on('drain', this.#pump)
    this.#pumpSoon()
  }

  /** Writes everything that has been gathered to the socket now. */
  flush(): void {
    this.#outbox.flush()
  }

  /** Drops everything from now on. */
  stop(): void {
    this.#outbox.detach()
    this.#waiting.clear()
    this.#idle.clear()
  }

  /** The number of bytes that the other side has not read, including frames that are not subject to flow control. */
  get unread(): number {
    return this.#outbox.unread
  }

  /** The connection's window: the number of data bytes that may be sent on all streams together. */
  get sendable(): number {
    return this.#sendable
  }

  /** True if data has to wait, because the socket holds enough. */
  get full(): boolean {
    return this.#outbox.full
  }

  /** Writes bytes that are not a frame. */
  raw(bytes: Uint8Array): void {
    this.#outbox.bytes(bytes)
  }

  /**
   * Writes a frame. Its payload may have two parts. Data uses up the connection's window, and joins the frame before it if that has
   * data of the same stream.
   */
  write(type: number, flags: number, stream: number, one: Uint8Array, other?: Uint8Array): void {
    const length = one.length + (other?.length ?? 0)
    if (type === FrameType.Data) this.#sendable -= length
    if (type !== FrameType.Data || !this.#outbox.extend(flags, stream, length))
      this.#outbox.head(type, flags, stream, length)
    this.#outbox.bytes(one)
    if (other !== undefined) this.#outbox.bytes(other)
    if (type === FrameType.Data) this.#outbox.flushIfLarge()
  }

  /** The other side allows a dynamic table of `bytes` for headers. */
  limitTable(bytes: number): void {
    if (bytes < TABLE_BYTES) this.#disclaimsTable = true
  }

  /** Writes a header block, in as many frames as it needs. */
  headers(stream: number, encoded: Uint8Array, last: boolean): void {
    let block = encoded
    if (this.#disclaimsTable) {
      this.#disclaimsTable = false
      block = Buffer.concat([NO_TABLE, encoded])
    }
    let type: number = FrameType.Headers
    let flags: number = last ? Flag.EndStream : 0
    let from = 0
    for (; block.length - from > MAX_FRAME_BYTES; from += MAX_FRAME_BYTES) {
      this.write(type, flags, stream, block.subarray(from, from + MAX_FRAME_BYTES))
      type = FrameType.Continuation
      flags = 0
    }
    this.write(type, flags | Flag.EndHeaders, stream, from === 0 ? block : block.subarray(from))
  }

  /** Counts sent data as progress. */
  madeProgress(): void {
    this.#flood.madeProgress()
  }

  /** Sets the largest number of this side's open streams. */
  allow(streams: number): void {
    this.#allowed = streams
  }

  /** The other side's settings are here. Unless they say so, it allows any number of streams. */
  settled(): void {
    this.#settled = true
    if (this.#idle.size > 0) this.#pumpSoon()
  }

  get #mayBegin(): boolean {
    return this.#begun < (this.#settled ? this.#allowed : FIRST_STREAMS) && !this.full
  }

  /** Returns true if a stream of this side may be opened now. Otherwise it has to `wait`. */
  begin(): boolean {
    if (this.#idle.size > 0 || !this.#mayBegin) return false
    this.#begun++
    return true
  }

  /** Queues a stream. */
  wait(stream: Sender): void {
    if (stream.isIdle) this.#idle.add(stream)
    else this.#waiting.add(stream)
    this.#pumpSoon()
  }

  /** Removes a closed stream. */
  forget(stream: Sender): void {
    this.#waiting.delete(stream)
    if (!stream.isOurs || this.#idle.delete(stream)) return
    this.#begun--
    if (this.#idle.size > 0) this.#pumpSoon()
  }

  /** Enlarges the connection's window. Returns false if it exceeds the largest window. */
  enlargeWindow(bytes: number): boolean {
    this.#sendable += bytes
    if (this.#waiting.size > 0) this.#pumpSoon()
    return this.#sendable <= MAX_WINDOW
  }

  #pumpSoon(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    queueMicrotask(this.#pump)
  }

  /** Lets the streams send one frame each, in turn, so that none waits for another's long message. */
  readonly #pump = (): void => {
    this.#scheduled = false
    for (const stream of this.#idle) {
      if (!this.#mayBegin) break
      this.#idle.delete(stream)
      this.#waiting.add(stream)
      this.#begun++
      stream.sendNext()
    }
    for (const stream of this.#waiting) {
      if (this.full) return
      const went = stream.sendNext()
      if (went === 'connection blocked') continue
      this.#waiting.delete(stream)
      // Moves the stream behind all others. This loop reaches it again there.
      if (went === 'sent' && stream.isWaiting) this.#waiting.add(stream)
    }
  }
}

/** Frames are gathered in buffers between these sizes, in bytes. The newest write determines the size of the next buffer. */
const MIN_SLAB_BYTES = 512
const MAX_SLAB_BYTES = 64 * 1024

const NO_BYTES = Buffer.alloc(0)

/** A payload of at least this many bytes is passed to the socket without a copy. */
const LARGE_BYTES = 8 * 1024

/** Data waits while the socket holds this many bytes, so that pings and their answers are not delayed. */
const FULL_BYTES = 128 * 1024

/**
 * Gathers the frames of one turn of the event loop and writes them to the socket together. Keeps no buffer between turns,
 * because most connections are idle.
 */
class Outbox {
  #socket: Duplex | undefined
  #slab: Buffer = NO_BYTES
  #slabBytes = MIN_SLAB_BYTES
  /** The part of the slab that is not flushed yet. */
  #from = 0
  #to = 0
  /** The buffers that go before that part. */
  #chunks: Buffer[] = []
  #bytes = 0
  #scheduled = false
  /** The newest frame, if it has data and can take more: its stream (otherwise 0), its length, and the place of its head. */
  #openStream = 0
  #openLength = 0
  #openSlab: Buffer = NO_BYTES
  #openAt = 0

  /** Sets the socket, and writes to it what has been gathered. */
  attach(socket: Duplex): void {
    this.#socket = socket
    this.#schedule()
  }

  /** Drops everything from now on. */
  detach(): void {
    this.#socket = undefined
    this.#chunks = []
    this.#from = this.#to
    this.#bytes = 0
    this.#openStream = 0
  }

  /** True if data has to wait, because there is no socket yet or it holds enough. The socket's 'drain' event ends that. */
  get full(): boolean {
    return this.#socket === undefined || this.unread >= FULL_BYTES
  }

  /** Bytes that the system has not taken from this process. */
  get unread(): number {
    return (this.#socket?.writableLength ?? 0) + this.#bytes
  }

  /** Writes the head of a frame. Its payload must follow. */
  head(type: number, flags: number, stream: number, length: number): void {
    this.#reserve(HEAD_BYTES)
    const slab = this.#slab
    const at = this.#to
    slab[at] = length >> 16
    slab[at + 1] = length >> 8
    slab[at + 2] = length
    slab[at + 3] = type
    slab[at + 4] = flags
    slab[at + 5] = stream >> 24
    slab[at + 6] = stream >> 16
    slab[at + 7] = stream >> 8
    slab[at + 8] = stream
    this.#openStream = type === FrameType.Data && flags === 0 ? stream : 0
    this.#openLength = length
    this.#openSlab = slab
    this.#openAt = at
    this.#wrote(HEAD_BYTES)
  }

  /** Makes the newest frame longer, instead of a new one with data. The payload must follow. Returns false if that is not possible. */
  extend(flags: number, stream: number, more: number): boolean {
    const length = this.#openLength + more
    if (stream !== this.#openStream || length > MAX_FRAME_BYTES) return false
    const slab = this.#openSlab
    const at = this.#openAt
    slab[at + 1] = length >> 8
    slab[at + 2] = length
    slab[at + 4] = flags
    this.#openLength = length
    if (flags !== 0) this.#openStream = 0
    return true
  }

  /** Writes bytes. They must not change afterwards. */
  bytes(bytes: Uint8Array): void {
    const { length } = bytes
    if (length === 0) return
    if (length < LARGE_BYTES) {
      this.#reserve(length)
      this.#slab.set(bytes, this.#to)
      this.#wrote(length)
      return
    }
    this.#cut()
    this.#chunks.push(Buffer.from(bytes.buffer, bytes.byteOffset, length))
    this.#bytes += length
    this.#schedule()
  }

  /** The other side can begin to read, and the rest of this turn need not queue behind bytes that the socket would take. */
  flushIfLarge(): void {
    if (this.#bytes >= MAX_SLAB_BYTES) this.flush()
  }

  /** Writes everything to the socket now. */
  readonly flush = (): void => {
    this.#scheduled = false
    const socket = this.#socket
    if (socket === undefined || this.#bytes === 0) return
    this.#cut()
    const chunks = this.#chunks
    const bytes = this.#bytes
    this.#chunks = []
    this.#bytes = 0
    this.#slab = this.#openSlab = NO_BYTES
    this.#openStream = 0
    this.#slabBytes = Math.min(Math.max(2 ** Math.ceil(Math.log2(bytes)), MIN_SLAB_BYTES), MAX_SLAB_BYTES)
    this.#from = 0
    this.#to = 0
    if (socket.destroyed || !socket.writable) return
    if (chunks.length === 1) socket.write(chunks[0]!)
    else {
      socket.cork()
      for (const chunk of chunks) socket.write(chunk)
      socket.uncork()
    }
  }

  #reserve(bytes: number): void {
    if (this.#slab.length - this.#to >= bytes) return
    this.#cut()
    this.#slab = Buffer.allocUnsafe(Math.max(this.#slabBytes, bytes))
    this.#slabBytes = Math.min(2 * this.#slabBytes, MAX_SLAB_BYTES)
    this.#from = 0
    this.#to = 0
  }

  #wrote(bytes: number): void {
    this.#to += bytes
    this.#bytes += bytes
    this.#schedule()
  }

  #cut(): void {
    if (this.#from < this.#to) this.#chunks.push(this.#slab.subarray(this.#from, this.#to))
    this.#from = this.#to
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    queueMicrotask(this.flush)
  }
}
