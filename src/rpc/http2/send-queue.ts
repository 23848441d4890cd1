import type { Duplex } from 'node:stream'
import { queueMicrotask } from '../../common/clock.ts'
import { DEFAULT_WINDOW, Flag, FrameType, MAX_FRAME_BYTES, MAX_WINDOW, FRAME_HEADER_BYTES } from './frames.ts'
import { NO_TABLE, TABLE_BYTES } from './hpack.ts'
import type { FloodLimit } from './limits.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'

/** Maximum number of open streams until the server announces its own limit. */
const INITIAL_MAX_STREAMS = 100

/**
 * The result of an attempt to send. `blocked`: the stream's or connection's window is exhausted. `done`: nothing is
 * queued.
 */
export type SendResult = 'sent' | 'stream blocked' | 'connection blocked' | 'done'

/** A stream that has something to send. */
export interface Sender {
  /** True if this side opened the stream. */
  readonly isLocallyOpened: boolean
  /** True if the stream is still waiting to be opened, so the peer does not know about it. */
  readonly isIdle: boolean
  /** True if anything is queued. */
  readonly hasQueued: boolean
  /** Sends the next frame. */
  sendNext(): SendResult
}

/** The sending half of a connection. Data is queued until both the peer and the socket can accept it. */
export class SendQueue {
  readonly #outbox = new Outbox()
  readonly #flood: FloodLimit
  /** Streams with queued data. */
  readonly #waiting = new Set<Sender>()
  /** Streams waiting to be opened, in ID order. */
  readonly #idle = new Set<Sender>()
  /** The number of open streams started by this side, and the maximum allowed. */
  #openStreams = 0
  maxStreams = Infinity
  #hasSettings = false
  #sendWindow = DEFAULT_WINDOW
  /** True if the next header block must start with `NO_TABLE`. */
  #needsTableUpdate = false
  #scheduled = false

  constructor(flood: FloodLimit) {
    this.#flood = flood
  }

  /** Attaches the socket and starts writing to it. */
  attach(socket: Duplex): void {
    this.#outbox.attach(socket)
    socket.on('drain', this.#pump)
    this.#pumpSoon()
  }

  /** Writes all buffered frames to the socket now. */
  flush(): void {
    this.#outbox.flush()
  }

  /** Discards all current and future output. */
  stop(): void {
    this.#outbox.detach()
    this.#waiting.clear()
    this.#idle.clear()
  }

  /** The number of bytes that the peer has not read, including frames exempt from flow control. */
  get unread(): number {
    return this.#outbox.unread
  }

  /** The connection window: the number of data bytes that may be sent across all streams. */
  get sendWindow(): number {
    return this.#sendWindow
  }

  /** True if data must wait because the socket's buffer is full. */
  get full(): boolean {
    return this.#outbox.full
  }

  /** Writes bytes that are not a frame. */
  raw(bytes: Uint8Array): void {
    this.#outbox.bytes(bytes)
  }

  /**
   * Writes a frame, whose payload may be in two parts. DATA consumes the connection window, and is merged into the
   * previous frame if that is DATA for the same stream.
   */
  write(type: number, flags: number, stream: number, first: Uint8Array, second?: Uint8Array): void {
    const length = first.length + (second?.length ?? 0)
    if (type === FrameType.Data) this.#sendWindow -= length
    if (type !== FrameType.Data || !this.#outbox.extend(flags, stream, length))
      this.#outbox.head(type, flags, stream, length)
    this.#outbox.bytes(first)
    if (second !== undefined) this.#outbox.bytes(second)
    if (type === FrameType.Data) this.#outbox.flushIfLarge()
  }

  /** Records that the peer limits the dynamic header table to `bytes`. */
  limitTable(bytes: number): void {
    if (bytes < TABLE_BYTES) this.#needsTableUpdate = true
  }

  /** Writes a header block, split across frames if necessary. */
  headers(stream: number, encoded: Uint8Array, last: boolean): void {
    let block = encoded
    if (this.#needsTableUpdate) {
      this.#needsTableUpdate = false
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

  /** Called once the peer's settings have arrived. Unless they set a limit, any number of streams is allowed. */
  settingsDone(): void {
    this.#hasSettings = true
    if (this.#idle.size > 0) this.#pumpSoon()
  }

  get #canOpenStream(): boolean {
    return this.#openStreams < (this.#hasSettings ? this.maxStreams : INITIAL_MAX_STREAMS) && !this.full
  }

  /** Claims a slot for a new stream. If this returns false, the caller must queue the stream instead. */
  tryOpenStream(): boolean {
    if (this.#idle.size > 0 || !this.#canOpenStream) return false
    this.#openStreams++
    return true
  }

  enqueue(stream: Sender): void {
    if (stream.isIdle) this.#idle.add(stream)
    else this.#waiting.add(stream)
    this.#pumpSoon()
  }

  /** Removes a closed stream. */
  forget(stream: Sender): void {
    this.#waiting.delete(stream)
    if (!stream.isLocallyOpened || this.#idle.delete(stream)) return
    this.#openStreams--
    if (this.#idle.size > 0) this.#pumpSoon()
  }

  /** Grows the connection window. Returns false if it overflows. */
  enlargeWindow(bytes: number): boolean {
    this.#sendWindow += bytes
    if (this.#waiting.size > 0) this.#pumpSoon()
    return this.#sendWindow <= MAX_WINDOW
  }

  #pumpSoon(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    queueMicrotask(this.#pump)
  }

  /** Sends one frame per stream, round-robin, so that no stream waits for another's long message. */
  readonly #pump = (): void => {
    this.#scheduled = false
    for (const stream of this.#idle) {
      if (!this.#canOpenStream) break
      this.#idle.delete(stream)
      this.#waiting.add(stream)
      this.#openStreams++
      stream.sendNext()
    }
    for (const stream of this.#waiting) {
      if (this.full) return
      const result = stream.sendNext()
      if (result === 'connection blocked') continue
      this.#waiting.delete(stream)
      // Move the stream to the back of the queue, where this loop will reach it again.
      if (result === 'sent' && stream.hasQueued) this.#waiting.add(stream)
    }
  }
}

/**
 * Frames are collected in buffers between these sizes, in bytes. What the last write copied determines the size of
 * the next buffer.
 */
const MIN_SLAB_BYTES = 512
const MAX_SLAB_BYTES = 64 * 1024

/** Payloads of at least this many bytes are passed to the socket without copying. */
const LARGE_BYTES = 2 * 1024

/**
 * Data waits while the socket has this many bytes buffered, so that pings and their acknowledgments are not delayed.
 */
const FULL_BYTES = 128 * 1024

/**
 * Collects the frames of one event loop turn and writes them to the socket together. Keeps no buffer between turns,
 * because most connections are idle.
 */
class Outbox {
  #socket: Duplex | undefined
  #slab: Buffer = NO_BYTES
  #slabBytes = MIN_SLAB_BYTES
  /** The unflushed part of the slab. */
  #from = 0
  #to = 0
  /** The buffers that precede that part. */
  #chunks: Uint8Array[] = []
  #bytes = 0
  /** The part of those bytes that is in slabs. */
  #copiedBytes = 0
  #scheduled = false
  /**
   * The last frame, if it is DATA and can be extended: its stream ID (otherwise 0), its length, and its header's
   * position.
   */
  #openStream = 0
  #openLength = 0
  #openSlab: Buffer = NO_BYTES
  #openAt = 0

  /** Attaches the socket and writes any buffered frames to it. */
  attach(socket: Duplex): void {
    this.#socket = socket
    this.#schedule()
  }

  /** Discards all current and future output. */
  detach(): void {
    this.#socket = undefined
    this.#chunks = []
    this.#slab = this.#openSlab = NO_BYTES
    this.#from = this.#to = 0
    this.#bytes = 0
    this.#openStream = 0
  }

  /**
   * True if data must wait, because there is no socket yet or its buffer is full. The socket's 'drain' event ends the
   * wait.
   */
  get full(): boolean {
    return this.#socket === undefined || this.unread >= FULL_BYTES
  }

  /** Bytes not yet handed to the operating system. */
  get unread(): number {
    return (this.#socket?.writableLength ?? 0) + this.#bytes
  }

  /** Writes a frame header. The payload must follow. */
  head(type: number, flags: number, stream: number, length: number): void {
    this.#reserve(FRAME_HEADER_BYTES)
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
    this.#wrote(FRAME_HEADER_BYTES)
  }

  /**
   * Extends the last DATA frame instead of starting a new one. The payload must follow. Returns false if that is not
   * possible.
   */
  extend(flags: number, stream: number, extraBytes: number): boolean {
    const length = this.#openLength + extraBytes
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

  /** Writes bytes, which must not be modified afterward. */
  bytes(bytes: Uint8Array): void {
    const { length } = bytes
    if (length === 0) return
    if (length < LARGE_BYTES) {
      this.#reserve(length)
      this.#slab.set(bytes, this.#to)
      this.#wrote(length)
      return
    }
    this.#sealChunk()
    this.#chunks.push(bytes)
    this.#bytes += length
    this.#schedule()
  }

  /**
   * Flushes early, so that the peer can start reading and the rest of this turn does not queue behind bytes that the
   * socket could take.
   */
  flushIfLarge(): void {
    if (this.#copiedBytes >= MAX_SLAB_BYTES || this.#bytes >= FULL_BYTES) this.flush()
  }

  /** Writes everything to the socket now. */
  readonly flush = (): void => {
    this.#scheduled = false
    const socket = this.#socket
    if (socket === undefined || this.#bytes === 0) return
    this.#sealChunk()
    const chunks = this.#chunks
    const bytes = this.#copiedBytes
    this.#chunks = []
    this.#bytes = this.#copiedBytes = 0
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
    this.#sealChunk()
    const size = Math.max(this.#slabBytes, bytes)
    // A socket that is backed up keeps each write, and with a view each would keep a whole pool.
    const isBackedUp = this.#socket !== undefined && this.#socket.writableLength > 0
    this.#slab = isBackedUp ? Buffer.allocUnsafeSlow(size) : Buffer.allocUnsafe(size)
    this.#slabBytes = Math.min(2 * this.#slabBytes, MAX_SLAB_BYTES)
    this.#from = 0
    this.#to = 0
  }

  #wrote(bytes: number): void {
    this.#to += bytes
    this.#copiedBytes += bytes
    this.#bytes += bytes
    this.#schedule()
  }

  #sealChunk(): void {
    if (this.#from < this.#to) this.#chunks.push(this.#slab.subarray(this.#from, this.#to))
    this.#from = this.#to
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    queueMicrotask(this.flush)
  }
}
