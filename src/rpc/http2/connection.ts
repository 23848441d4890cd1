import { performance } from 'node:perf_hooks'
import type { Duplex } from 'node:stream'
import { setTimeout } from 'node:timers'
import { ChurnMap } from '../../common/churn-map.ts'
import type { Clock } from '../../common/clock.ts'
import { FrameParser, type FrameHandler, FrameReader } from './frame-parser.ts'
import {
  ConnectionError,
  DEFAULT_WINDOW,
  ErrorCode,
  Flag,
  FrameType,
  encodeSettings,
  PREFACE,
  Setting,
  uint32,
} from './frames.ts'
import type { Headers } from './headers.ts'
import { CONNECTION_LIMITS, FloodLimit, type ConnectionLimits } from './limits.ts'
import { SendQueue } from './send-queue.ts'
import {
  Http2Stream,
  type StreamListener,
  type StreamOwner,
  MAX_UPDATE_BYTES,
  type CallStream,
} from './stream.ts'
import { describeSocketError } from '../../common/system-errors.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { FlowWindow } from '../flow-window.ts'

export interface ConnectionOptions {
  /**
   * Each stream's flow-control window, in bytes. The connection may have the same amount in flight. Default: 64 KiB.
   */
  readonly windowBytes?: number | undefined
  /** The windows grow up to this size on a fast link with a long round trip. Default: they are fixed. */
  readonly maxWindowBytes?: number | undefined
  /** Default: `CONNECTION_LIMITS`. */
  readonly limits?: ConnectionLimits
  /** Tracks the bytes waiting to be sent. */
  readonly backlog?: { add(bytes: number): void }
  /** Wraps the socket's data listener, to control when data is processed. Default: immediately. */
  readonly reader?:
    ((socket: Duplex, receive: (bytes: Buffer) => void) => (bytes: Buffer) => void) | undefined
  /** Controls when the streams of a lost connection are closed, if it has many. Default: immediately. */
  readonly inTurn?: ((work: () => void) => void) | undefined
  /** The clock used for limits and windows. Default: the system clock. */
  readonly clock?: Pick<Clock, 'now'>
}

/** Receives the events of a connection. */
export interface ConnectionListener {
  /** The first SETTINGS frame has arrived, so the peer speaks HTTP/2. */
  ready?(): void
  /**
   * A request has started. It must be rejected if its headers are truncated. Returns the listener for its stream.
   * Called only on servers.
   */
  requested?(stream: CallStream, headers: Headers): StreamListener | undefined
  /** Bytes have arrived, and are about to be processed. */
  onActivity?(): void
  /** The last open stream has ended. */
  idle?(): void
  /** Processing the input threw an unexpected error, so the connection is closed next. Default: the error propagates. */
  failed?(error: unknown): void
  /** The connection and its socket are closed. `Connection.closeReason` may say why. */
  closed(): void
}

/**
 * `greeting`: the peer has not sent its settings yet. `open`: streams can be opened. `draining`: open streams run to
 * completion, but no new ones are accepted. `closed`: nothing more is sent or received.
 */
type Stage = 'greeting' | 'open' | 'draining' | 'closed'

const MAX_STREAM_ID = 2 ** 31 - 1

/** Maximum number of reset streams that a connection remembers. */
const MAX_RESET_STREAMS = 1000

/** A lost connection with this many streams closes them in a turn, because thousands can be lost simultaneously. */
const MANY_STREAMS = 16

/**
 * How long the peer gets to read the close reason, in milliseconds, and how many of its bytes are discarded
 * meanwhile.
 */
const LINGER_MS = 1000
const MAX_DISCARDED_BYTES = 1024 * 1024

/** Either side of an HTTP/2 connection (RFC 9113), on any socket. */
export class Connection implements StreamOwner, FrameHandler {
  readonly sendQueue: SendQueue
  readonly backlog: ConnectionOptions['backlog']
  readonly window: FlowWindow
  readonly #clock: Pick<Clock, 'now'>
  readonly #isServer: boolean
  readonly #listener: ConnectionListener
  readonly #windowBytes: number
  readonly #limits: ConnectionLimits
  readonly #flood: FloodLimit
  readonly #reader: FrameReader
  readonly #streams = new ChurnMap<number, Http2Stream>()
  /** The streams most recently reset by this side. Frames for them may still arrive. */
  readonly #resetStreams = new Set<number>()
  #socket: Duplex | undefined
  /** When this side's settings were sent. Their acknowledgment measures the round trip. */
  #attachedAt = 0
  #stage: Stage = 'greeting'
  #closeReason: string | undefined
  /** @internal The socket's error, if that is why the connection closed. */
  socketError: Error | undefined
  /** The number of client preface bytes still expected. */
  #prefaceRemaining: number
  /** The ID of the last stream opened by the peer. */
  #lastRemoteId = 0
  /** The ID of the last stream opened by this side. */
  #lastLocalId = -1
  /** The peer's initial window for each stream, in bytes. */
  #streamWindow = DEFAULT_WINDOW
  /** The number of data bytes that the peer may still send. */
  #receiveWindow: number
  /** The number of bytes received since the last WINDOW_UPDATE. */
  #unacknowledged = 0
  /** Memory used by paused streams to buffer received data, in bytes. */
  #heldBytes = 0
  #discardedBytes = 0
  readonly #pingCallbacks: (() => void)[] = []

  private constructor(isServer: boolean, listener: ConnectionListener, options: ConnectionOptions) {
    const { clock = performance, limits = CONNECTION_LIMITS, windowBytes = DEFAULT_WINDOW } = options
    this.#isServer = isServer
    this.#listener = listener
    this.#limits = limits
    this.#clock = clock
    this.#windowBytes = windowBytes
    this.window = new FlowWindow(windowBytes, options.maxWindowBytes)
    this.#receiveWindow = Math.max(windowBytes, DEFAULT_WINDOW)
    this.#flood = new FloodLimit(limits, clock)
    this.#reader = new FrameReader(new FrameParser(this, this.#flood, limits).onFrame)
    this.sendQueue = new SendQueue(this.#flood)
    this.backlog = options.backlog
    this.#prefaceRemaining = isServer ? PREFACE.length : 0
    if (!isServer) this.sendQueue.raw(PREFACE)
    this.#writeSettings()
  }

  /** Creates the server side of a connection. */
  static accept(socket: Duplex, listener: ConnectionListener, options: ConnectionOptions): Connection {
    const connection = new Connection(true, listener, options)
    connection.attach(socket, options)
    return connection
  }

  /** Creates the client side. Streams can be opened immediately; output is queued until a socket is attached. */
  static dial(listener: ConnectionListener, options: ConnectionOptions): Connection {
    return new Connection(false, listener, options)
  }

  /** Attaches a connected socket. The connection takes responsibility for closing it. */
  attach(socket: Duplex, { reader, inTurn }: ConnectionOptions = {}): void {
    this.#socket = socket
    this.#attachedAt = this.#clock.now()
    const receive = (chunk: Buffer): void => this.receive(chunk)
    socket.on('data', reader?.(socket, receive) ?? receive)
    socket.on('error', (error: Error) => {
      if (this.#closeReason !== undefined) return
      this.#closeReason = describeSocketError(error)
      this.socketError = error
    })
    socket.on('close', () => this.#end(this.#streams.size >= MANY_STREAMS ? inTurn : undefined))
    this.sendQueue.attach(socket)
  }

  /** True if new streams can be opened. */
  get isOpen(): boolean {
    return this.#stage === 'greeting' || this.#stage === 'open'
  }

  /** Why the connection closed, if known. */
  get closeReason(): string | undefined {
    return this.#closeReason
  }

  get isClosed(): boolean {
    return this.#stage === 'closed'
  }

  /**
   * Opens a stream. Clients only.
   *
   * @param block the encoded request headers
   * @param last true if the request has no body
   */
  request(block: Uint8Array, last: boolean, listener: StreamListener): Http2Stream {
    this.#lastLocalId += 2
    const stream = new Http2Stream(this.#lastLocalId, this, this.#streamWindow, this.#windowBytes)
    stream.listen(listener)
    this.#streams.set(stream.id, stream)
    stream.request(block, last)
    // Close once the open streams finish. The next request needs a new connection.
    if (this.#lastLocalId >= this.#limits.lastStream && this.isOpen) this.#stage = 'draining'
    return stream
  }

  /** Sends a ping. Calls `onAck` when it is acknowledged. */
  sendPing(onAck: () => void): void {
    this.#pingCallbacks.push(onAck)
    this.sendQueue.write(FrameType.Ping, 0, 0, new Uint8Array(8))
  }

  /** True if a dialed connection has as many streams as the server allows. */
  get isFull(): boolean {
    return this.#streams.size >= this.sendQueue.maxStreams
  }

  get hasStreams(): boolean {
    return this.#streams.size > 0
  }

  get streams(): Http2Stream[] {
    return [...this.#streams.values()]
  }

  /** Like `drain`, but accepts the streams that the peer opens before it learns of this (RFC 9113, section 6.8). */
  dismiss(): void {
    if (!this.isOpen) return
    this.#sendGoAway(ErrorCode.NoError, '', MAX_STREAM_ID)
    this.sendPing(() => this.drain())
  }

  /**
   * Stops accepting streams, and closes once the open ones finish.
   *
   * @param reason sent to the peer
   */
  drain(reason = '', code: number = ErrorCode.NoError): void {
    if (!this.isOpen) return
    this.#stage = 'draining'
    this.#sendGoAway(code, reason)
    this.#closeIfDone()
  }

  /**
   * Closes the connection and its streams immediately.
   *
   * @param reason sent to the peer
   */
  destroy(reason?: string, code: number = ErrorCode.NoError): void {
    // The socket may have been left open so that the peer could read the reason.
    if (this.#stage === 'closed') this.#socket?.destroy()
    else this.#terminate(reason, code)
  }

  /** @param linger true to delay closing the socket. Otherwise a peer that is still sending could miss the reason. */
  #terminate(reason: string | undefined, code: number, { patient: linger = false } = {}): void {
    if (reason !== undefined) {
      this.#sendGoAway(code, reason)
      this.sendQueue.flush()
    }
    const socket = this.#socket
    this.#end()
    if (socket === undefined || (socket.writableLength === 0 && !linger)) {
      socket?.destroy()
      return
    }
    socket.end()
    setTimeout(() => socket.destroy(), LINGER_MS).unref()
  }

  /** Processes received bytes. */
  receive(chunk: Buffer): void {
    if (this.#stage === 'closed') {
      this.#discardedBytes += chunk.length
      if (this.#discardedBytes > MAX_DISCARDED_BYTES) this.#socket?.pause()
      return
    }
    this.#listener.onActivity?.()
    try {
      this.#reader.read(this.#prefaceRemaining > 0 ? this.#readPreface(chunk) : chunk)
      const { arriving } = this.#reader
      if (arriving !== 0) this.#streams.get(arriving)?.arriving()
      if (this.sendQueue.unread > this.#limits.unreadBytes) {
        throw new ConnectionError(ErrorCode.EnhanceYourCalm, 'too many unread responses')
      }
    } catch (error) {
      if (!(error instanceof ConnectionError)) {
        if (this.#listener.failed === undefined) throw error
        this.#listener.failed(error)
        return this.destroy('internal error', ErrorCode.InternalError)
      }
      this.#closeReason ??= error.message
      this.#terminate(error.message, error.code, { patient: true })
    }
  }

  #readPreface(chunk: Buffer): Buffer {
    const length = Math.min(chunk.length, this.#prefaceRemaining)
    const from = PREFACE.length - this.#prefaceRemaining
    if (PREFACE.compare(chunk, 0, length, from, from + length) !== 0) {
      throw new ConnectionError(ErrorCode.ProtocolError, 'this port speaks HTTP/2')
    }
    this.#prefaceRemaining -= length
    return chunk.subarray(length)
  }

  // ---- received frames ----

  data(id: number, bytes: Buffer, from: number, to: number, length: number, ended: boolean): void {
    this.#receiveWindow -= length
    if (this.#receiveWindow < 0)
      throw new ConnectionError(ErrorCode.FlowControlError, 'flow-control window exceeded')
    this.#replenishWindow(length)
    const stream = this.#streams.get(id)
    if (stream === undefined) {
      this.#assertOpened(id)
      // If this side reset the stream, the data was already in flight. Otherwise the peer had already ended the
      // stream.
      if (!this.#resetStreams.has(id)) this.refuse(id, ErrorCode.StreamClosed)
      return
    }
    const errorCode = stream.receiveData(bytes, from, to, length, ended)
    if (errorCode !== undefined) this.refuse(id, errorCode)
    if (this.#heldBytes > this.#limits.heldBytes) this.#resetLargestStream()
  }

  /**
   * Replenishes the connection window as soon as data arrives, not when it is read. Otherwise a paused stream would
   * exhaust it and block all the others. Backpressure comes from each stream's own window.
   */
  #replenishWindow(bytes: number): void {
    this.#unacknowledged += bytes
    const { window } = this
    if (this.#unacknowledged < Math.min(window.bytes / 2, MAX_UPDATE_BYTES)) return
    window.recordDelivery(this.#unacknowledged, this.#clock.now())
    this.#unacknowledged = 0
    const increment = Math.max(window.bytes, DEFAULT_WINDOW) - this.#receiveWindow
    if (increment <= 0) return
    this.#receiveWindow += increment
    this.sendQueue.write(FrameType.WindowUpdate, 0, 0, uint32(increment))
  }

  /** Resets the paused stream that is buffering the most data. */
  #resetLargestStream(): void {
    const largest = this.streams.reduce((a, b) => (b.heldBytes > a.heldBytes ? b : a))
    this.refuse(largest.id, ErrorCode.EnhanceYourCalm)
  }

  headers(id: number, headers: Headers, ended: boolean, isMalformed: boolean): void {
    const stream = this.#streams.get(id)
    if (stream !== undefined) {
      if (headers.isTruncated) return this.refuse(id, ErrorCode.EnhanceYourCalm)
      const isExpected = this.#isServer
        ? ended && headers.isTrailers
        : headers.isResponse || headers.isTrailers
      const errorCode =
        isExpected && !isMalformed ? stream.receiveHeaders(headers, ended) : ErrorCode.ProtocolError
      if (errorCode !== undefined) this.refuse(id, errorCode)
      return
    }
    if (!this.#isServer || this.#resetStreams.has(id)) return this.#assertOpened(id)
    if (id % 2 === 0) throw new ConnectionError(ErrorCode.ProtocolError, `a client cannot open stream ${id}`)
    if (id <= this.#lastRemoteId) throw new ConnectionError(ErrorCode.StreamClosed, `stream ${id} is closed`)
    this.#lastRemoteId = id
    if (!(headers.isRequest || headers.isTruncated) || isMalformed) this.refuse(id, ErrorCode.ProtocolError)
    else if (!this.isOpen || this.#streams.size >= this.#limits.streams)
      this.refuse(id, ErrorCode.RefusedStream)
    else this.#accept(id, headers, ended)
  }

  #accept(id: number, headers: Headers, ended: boolean): void {
    this.#flood.madeProgress(1)
    const stream = new Http2Stream(id, this, this.#streamWindow, this.#windowBytes)
    this.#streams.set(id, stream)
    stream.setContentLength(headers.get('content-length'))
    stream.listen(this.#listener.requested?.(stream, headers))
    const errorCode = ended ? stream.receiveEnd() : undefined
    if (errorCode !== undefined) this.refuse(id, errorCode)
    if (id >= this.#limits.lastStream) this.drain('stream limit reached for this connection')
  }

  reset(id: number, code: number): void {
    const stream = this.#streams.get(id)
    if (stream === undefined) return this.#assertOpened(id)
    // Count two, because the request that opened the stream offset one.
    this.#flood.add(2)
    stream.abort(code)
  }

  initialWindow(bytes: number): void {
    const increment = bytes - this.#streamWindow
    this.#streamWindow = bytes
    for (const stream of this.#streams.values()) {
      if (!stream.enlargeWindow(increment))
        throw new ConnectionError(ErrorCode.FlowControlError, 'flow-control window overflow')
    }
  }

  maxStreams(count: number): void {
    this.sendQueue.maxStreams = count
  }

  headerTable(bytes: number): void {
    this.sendQueue.limitTable(bytes)
  }

  settingsDone(): void {
    this.sendQueue.write(FrameType.Settings, Flag.Ack, 0, NO_BYTES)
    this.sendQueue.settingsDone()
    if (this.#stage !== 'greeting') return
    this.#stage = 'open'
    this.#listener.ready?.()
  }

  settingsAcknowledged(): void {
    this.window.recordRoundTrip(this.#clock.now() - this.#attachedAt)
  }

  ping(bytes: Uint8Array): void {
    this.sendQueue.write(FrameType.Ping, Flag.Ack, 0, bytes)
  }

  pong(): void {
    this.#pingCallbacks.shift()?.()
  }

  goAway(last: number, reason: string): void {
    if (reason !== '') this.#closeReason ??= reason
    if (this.isOpen) this.#stage = 'draining'
    const unprocessed = [...this.#streams.values()].filter(({ id }) => !this.#isServer && id > last)
    for (const stream of unprocessed) stream.abort(ErrorCode.RefusedStream)
    this.#closeIfDone()
  }

  windowUpdate(id: number, bytes: number): void {
    if (id === 0) {
      if (bytes === 0)
        throw new ConnectionError(ErrorCode.ProtocolError, 'WINDOW_UPDATE has an increment of 0')
      if (this.sendQueue.enlargeWindow(bytes)) return
      throw new ConnectionError(ErrorCode.FlowControlError, 'flow-control window overflow')
    }
    const stream = this.#streams.get(id)
    if (stream === undefined) this.#assertOpened(id)
    else if (bytes === 0) this.refuse(id, ErrorCode.ProtocolError)
    else if (!stream.enlargeWindow(bytes)) this.refuse(id, ErrorCode.FlowControlError)
  }

  refuse(id: number, code: number): void {
    this.#flood.add()
    this.#rememberReset(id)
    this.sendQueue.write(FrameType.RstStream, 0, id, Uint8Array.of(0, 0, 0, code))
    this.#streams.get(id)?.abort(code)
  }

  #assertOpened(id: number): void {
    const last = (id % 2 === 1) === this.#isServer ? this.#lastRemoteId : this.#lastLocalId
    if (id > last) throw new ConnectionError(ErrorCode.ProtocolError, `stream ${id} has not been opened`)
  }

  // ---- called by streams ----

  addHeldBytes(bytes: number): void {
    this.#heldBytes += bytes
  }

  forget(stream: Http2Stream, reset: boolean): void {
    this.#streams.delete(stream.id)
    if (reset) this.#rememberReset(stream.id)
    if (this.#stage === 'draining') this.#closeIfDone()
    else if (this.#streams.size === 0) this.#listener.idle?.()
  }

  #rememberReset(id: number): void {
    this.#resetStreams.add(id)
    if (this.#resetStreams.size <= MAX_RESET_STREAMS) return
    const [oldest] = this.#resetStreams
    this.#resetStreams.delete(oldest!)
  }

  // ---- setup and shutdown ----

  #writeSettings(): void {
    const settings: [number, number][] = this.#isServer
      ? [
          [Setting.MaxConcurrentStreams, this.#limits.streams],
          [Setting.MaxHeaderListSize, this.#limits.headerBytes],
        ]
      : [[Setting.EnablePush, 0]]
    settings.push([Setting.InitialWindowSize, this.#windowBytes])
    this.sendQueue.write(FrameType.Settings, 0, 0, encodeSettings(settings))
    const increment = this.#receiveWindow - DEFAULT_WINDOW
    if (increment > 0) this.sendQueue.write(FrameType.WindowUpdate, 0, 0, uint32(increment))
  }

  #sendGoAway(code: number, reason: string, lastId = this.#lastRemoteId): void {
    const head = Buffer.concat([uint32(lastId), uint32(code)])
    this.sendQueue.write(FrameType.GoAway, 0, 0, head, Buffer.from(reason))
  }

  #closeIfDone(): void {
    if (this.#stage !== 'draining' || this.#streams.size > 0) return
    this.sendQueue.flush()
    this.#socket?.end()
  }

  #end(inTurn?: ConnectionOptions['inTurn']): void {
    if (this.#stage === 'closed') return
    this.#stage = 'closed'
    this.#reader.stop()
    if (inTurn === undefined) this.#closeStreams()
    else inTurn(() => this.#closeStreams())
  }

  #closeStreams(): void {
    for (const stream of [...this.#streams.values()]) stream.abort(ErrorCode.Cancel)
    this.sendQueue.stop()
    const socket = this.#socket
    if (socket === undefined || socket.closed) this.#listener.closed()
    else socket.once('close', () => this.#listener.closed())
  }
}
