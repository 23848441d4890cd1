import { performance } from 'node:perf_hooks'
import type { Duplex } from 'node:stream'
import { setTimeout } from 'node:timers'
import { ChurnMap } from '../../churn-map.ts'
import type { Clock } from '../../clock.ts'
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
import { Sending } from './sending.ts'
import { Http2Stream, type StreamListener, type StreamOwner } from './stream.ts'

export interface ConnectionOptions {
  /**
   * Each stream's flow-control window, in bytes. The connection may have the same amount in flight. Default: 64 KiB.
   */
  readonly windowBytes?: number | undefined
  /** Default: `CONNECTION_LIMITS`. */
  readonly limits?: ConnectionLimits
  /** Tracks the bytes waiting to be sent. */
  readonly backlog?: { add(bytes: number): void }
  /** Wraps the socket's data listener, to control when data is processed. Default: immediately. */
  readonly reader?:
    ((socket: Duplex, receive: (bytes: Buffer) => void) => (bytes: Buffer) => void) | undefined
  /** The clock used for limits. Default: the system clock. */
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
  requested?(stream: Http2Stream, headers: Headers): StreamListener | undefined
  /** Bytes have arrived, and are about to be processed. */
  heard?(): void
  /** The last open stream has ended. */
  idle?(): void
  /** The connection and its socket are closed. `Connection.closeReason` may say why. */
  closed(): void
}

/**
 * `greeting`: the peer has not sent its settings yet. `open`: streams can be opened. `draining`: open streams run to
 * completion, but no new ones are accepted. `closed`: nothing more is sent or received.
 */
type Stage = 'greeting' | 'open' | 'draining' | 'closed'

const NO_BYTES = new Uint8Array(0)

/** Maximum number of reset streams that a connection remembers. */
const MOST_RESET = 1000

/**
 * How long the peer gets to read the close reason, in milliseconds, and how many of its bytes are discarded
 * meanwhile.
 */
const LINGER_MS = 1000
const MOST_IGNORED_BYTES = 1024 * 1024

/** Either side of an HTTP/2 connection (RFC 9113), on any socket. */
export class Connection implements StreamOwner, FrameHandler {
  readonly sending: Sending
  readonly backlog: ConnectionOptions['backlog']
  readonly #isServer: boolean
  readonly #listener: ConnectionListener
  readonly #windowBytes: number
  readonly #limits: ConnectionLimits
  readonly #flood: FloodLimit
  readonly #reader: FrameReader
  readonly #streams = new ChurnMap<number, Http2Stream>()
  /** The streams most recently reset by this side. Frames for them may still arrive. */
  readonly #reset = new Set<number>()
  #socket: Duplex | undefined
  #stage: Stage = 'greeting'
  #why: string | undefined
  /** The number of client preface bytes still expected. */
  #preface: number
  /** The ID of the last stream opened by the peer. */
  #lastTheirs = 0
  /** The ID of the last stream opened by this side. */
  #lastOurs = -1
  /** The peer's initial window for each stream, in bytes. */
  #streamWindow = DEFAULT_WINDOW
  /** The number of data bytes that the peer may still send. */
  #receivable: number
  /** The number of bytes received since the last WINDOW_UPDATE. */
  #arrived = 0
  /** Memory used by paused streams to buffer received data, in bytes. */
  #held = 0
  #ignored = 0
  readonly #pongs: (() => void)[] = []

  private constructor(isServer: boolean, listener: ConnectionListener, options: ConnectionOptions) {
    const { clock = performance, limits = CONNECTION_LIMITS, windowBytes = DEFAULT_WINDOW } = options
    this.#isServer = isServer
    this.#listener = listener
    this.#limits = limits
    this.#windowBytes = windowBytes
    this.#receivable = Math.max(windowBytes, DEFAULT_WINDOW)
    this.#flood = new FloodLimit(limits, clock)
    this.#reader = new FrameReader(new FrameParser(this, this.#flood, limits).take)
    this.sending = new Sending(this.#flood)
    this.backlog = options.backlog
    this.#preface = isServer ? PREFACE.length : 0
    if (!isServer) this.sending.raw(PREFACE)
    this.#writeSettings()
  }

  /** Creates the server side of a connection. */
  static accept(socket: Duplex, listener: ConnectionListener, options: ConnectionOptions): Connection {
    const connection = new Connection(true, listener, options)
    connection.attach(socket, options.reader)
    return connection
  }

  /** Creates the client side. Streams can be opened immediately; output is queued until a socket is attached. */
  static dial(listener: ConnectionListener, options: ConnectionOptions): Connection {
    return new Connection(false, listener, options)
  }

  /** Attaches a connected socket. The connection takes responsibility for closing it. */
  attach(socket: Duplex, reader?: ConnectionOptions['reader']): void {
    this.#socket = socket
    const receive = (piece: Buffer): void => this.receive(piece)
    socket.on('data', reader?.(socket, receive) ?? receive)
    socket.on('error', (error: Error) => (this.#why ??= error.message))
    socket.on('close', () => this.#end())
    this.sending.attach(socket)
  }

  /** True if new streams can be opened. */
  get isOpen(): boolean {
    return this.#stage === 'greeting' || this.#stage === 'open'
  }

  /** Why the connection closed, if known. */
  get why(): string | undefined {
    return this.#why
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
    this.#lastOurs += 2
    const stream = new Http2Stream(this.#lastOurs, this, this.#streamWindow, this.#windowBytes)
    stream.hear(listener)
    this.#streams.set(stream.id, stream)
    stream.request(block, last)
    // Close once the open streams finish. The next request needs a new connection.
    if (this.#lastOurs >= this.#limits.lastStream && this.isOpen) this.#stage = 'draining'
    return stream
  }

  /** Sends a ping. Calls `onAck` when it is acknowledged. */
  sendPing(heard: () => void): void {
    this.#pongs.push(heard)
    this.sending.write(FrameType.Ping, 0, 0, new Uint8Array(8))
  }

  /**
   * Stops accepting streams, and closes once the open ones finish.
   *
   * @param reason sent to the peer
   */
  drain(words = '', code: number = ErrorCode.NoError): void {
    if (!this.isOpen) return
    this.#stage = 'draining'
    this.#sendGoAway(code, words)
    this.#closeIfDone()
  }

  /**
   * Closes the connection and its streams immediately.
   *
   * @param reason sent to the peer
   */
  destroy(words?: string, code: number = ErrorCode.NoError): void {
    // The socket may have been left open so that the peer could read the reason.
    if (this.#stage === 'closed') this.#socket?.destroy()
    else this.#hangUp(words, code)
  }

  /** @param linger true to delay closing the socket. Otherwise a peer that is still sending could miss the reason. */
  #hangUp(words: string | undefined, code: number, { patient = false } = {}): void {
    if (words !== undefined) {
      this.#sendGoAway(code, words)
      this.sending.flush()
    }
    const socket = this.#socket
    this.#end()
    if (socket === undefined || (socket.writableLength === 0 && !patient)) {
      socket?.destroy()
      return
    }
    socket.end()
    setTimeout(() => socket.destroy(), LINGER_MS).unref()
  }

  /** Processes received bytes. */
  receive(piece: Buffer): void {
    if (this.#stage === 'closed') {
      this.#ignored += piece.length
      if (this.#ignored > MOST_IGNORED_BYTES) this.#socket?.pause()
      return
    }
    this.#listener.heard?.()
    try {
      this.#reader.read(this.#preface > 0 ? this.#readPreface(piece) : piece)
      const { arriving } = this.#reader
      if (arriving !== 0) this.#streams.get(arriving)?.arriving()
      if (this.sending.unread > this.#limits.unreadBytes) {
        throw new ConnectionError(ErrorCode.EnhanceYourCalm, 'too many unread responses')
      }
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error
      this.#why ??= error.message
      this.#hangUp(error.message, error.code, { patient: true })
    }
  }

  #readPreface(piece: Buffer): Buffer {
    const length = Math.min(piece.length, this.#preface)
    const from = PREFACE.length - this.#preface
    if (PREFACE.compare(piece, 0, length, from, from + length) !== 0) {
      throw new ConnectionError(ErrorCode.ProtocolError, 'this port speaks HTTP/2')
    }
    this.#preface -= length
    return piece.subarray(length)
  }

  // ---- received frames ----

  data(id: number, bytes: Buffer, from: number, to: number, length: number, ended: boolean): void {
    this.#receivable -= length
    if (this.#receivable < 0)
      throw new ConnectionError(ErrorCode.FlowControlError, 'flow-control window exceeded')
    this.#makeRoom(length)
    const stream = this.#streams.get(id)
    if (stream === undefined) {
      this.#assertBegun(id)
      // If this side reset the stream, the data was already in flight. Otherwise the peer had already ended the
      // stream.
      if (!this.#reset.has(id)) this.refuse(id, ErrorCode.StreamClosed)
      return
    }
    const wrong = stream.receiveData(bytes, from, to, length, ended)
    if (wrong !== undefined) this.refuse(id, wrong)
    if (this.#held > this.#limits.heldBytes) this.#dropGreediest()
  }

  /**
   * Replenishes the connection window as soon as data arrives, not when it is read. Otherwise a paused stream would
   * exhaust it and block all the others. Backpressure comes from each stream's own window.
   */
  #makeRoom(arrived: number): void {
    this.#arrived += arrived
    if (this.#arrived < this.#windowBytes / 2) return
    this.#receivable += this.#arrived
    this.sending.write(FrameType.WindowUpdate, 0, 0, uint32(this.#arrived))
    this.#arrived = 0
  }

  /** Resets the paused stream that is buffering the most data. */
  #dropGreediest(): void {
    const streams = [...this.#streams.values()]
    const greediest = streams.reduce((one, other) => (other.heldBytes > one.heldBytes ? other : one))
    this.refuse(greediest.id, ErrorCode.EnhanceYourCalm)
  }

  headers(id: number, headers: Headers, ended: boolean, isWrong: boolean): void {
    const stream = this.#streams.get(id)
    if (stream !== undefined) {
      if (headers.isCut) return this.refuse(id, ErrorCode.EnhanceYourCalm)
      const fits = this.#isServer ? ended && headers.isTrailers : headers.isResponse || headers.isTrailers
      const wrong = fits && !isWrong ? stream.receiveHeaders(headers, ended) : ErrorCode.ProtocolError
      if (wrong !== undefined) this.refuse(id, wrong)
      return
    }
    if (!this.#isServer || this.#reset.has(id)) return this.#assertBegun(id)
    if (id % 2 === 0) throw new ConnectionError(ErrorCode.ProtocolError, `a client cannot open stream ${id}`)
    if (id <= this.#lastTheirs) throw new ConnectionError(ErrorCode.StreamClosed, `stream ${id} is closed`)
    this.#lastTheirs = id
    if (!(headers.isRequest || headers.isCut) || isWrong) this.refuse(id, ErrorCode.ProtocolError)
    else if (!this.isOpen || this.#streams.size >= this.#limits.streams)
      this.refuse(id, ErrorCode.RefusedStream)
    else this.#accept(id, headers, ended)
  }

  #accept(id: number, headers: Headers, ended: boolean): void {
    this.#flood.madeProgress(1)
    const stream = new Http2Stream(id, this, this.#streamWindow, this.#windowBytes)
    this.#streams.set(id, stream)
    stream.begun(headers.get('content-length'))
    stream.hear(this.#listener.requested?.(stream, headers))
    const wrong = ended ? stream.receiveEnd() : undefined
    if (wrong !== undefined) this.refuse(id, wrong)
    if (id >= this.#limits.lastStream) this.drain('stream limit reached for this connection')
  }

  reset(id: number, code: number): void {
    const stream = this.#streams.get(id)
    if (stream === undefined) return this.#assertBegun(id)
    // Count two, because the request that opened the stream offset one.
    this.#flood.add(2)
    stream.broken(code)
  }

  initialWindow(bytes: number): void {
    const more = bytes - this.#streamWindow
    this.#streamWindow = bytes
    for (const stream of this.#streams.values()) {
      if (!stream.enlargeWindow(more))
        throw new ConnectionError(ErrorCode.FlowControlError, 'flow-control window overflow')
    }
  }

  maxStreams(count: number): void {
    this.sending.allow(count)
  }

  headerTable(bytes: number): void {
    this.sending.limitTable(bytes)
  }

  settled(): void {
    this.sending.write(FrameType.Settings, Flag.Ack, 0, NO_BYTES)
    this.sending.settled()
    if (this.#stage !== 'greeting') return
    this.#stage = 'open'
    this.#listener.ready?.()
  }

  ping(bytes: Uint8Array): void {
    this.sending.write(FrameType.Ping, Flag.Ack, 0, bytes)
  }

  pong(): void {
    this.#pongs.shift()?.()
  }

  goAway(last: number, words: string): void {
    if (words !== '') this.#why ??= words
    if (this.isOpen) this.#stage = 'draining'
    const unseen = [...this.#streams.values()].filter(({ id }) => !this.#isServer && id > last)
    for (const stream of unseen) stream.broken(ErrorCode.RefusedStream)
    this.#closeIfDone()
  }

  windowUpdate(id: number, bytes: number): void {
    if (id === 0) {
      if (bytes === 0)
        throw new ConnectionError(ErrorCode.ProtocolError, 'WINDOW_UPDATE has an increment of 0')
      if (this.sending.enlargeWindow(bytes)) return
      throw new ConnectionError(ErrorCode.FlowControlError, 'flow-control window overflow')
    }
    const stream = this.#streams.get(id)
    if (stream === undefined) this.#assertBegun(id)
    else if (bytes === 0) this.refuse(id, ErrorCode.ProtocolError)
    else if (!stream.enlargeWindow(bytes)) this.refuse(id, ErrorCode.FlowControlError)
  }

  refuse(id: number, code: number): void {
    this.#flood.add()
    this.#rememberReset(id)
    this.sending.write(FrameType.RstStream, 0, id, Uint8Array.of(0, 0, 0, code))
    this.#streams.get(id)?.broken(code)
  }

  #assertBegun(id: number): void {
    const last = (id % 2 === 1) === this.#isServer ? this.#lastTheirs : this.#lastOurs
    if (id > last) throw new ConnectionError(ErrorCode.ProtocolError, `stream ${id} has not been opened`)
  }

  // ---- called by streams ----

  held(bytes: number): void {
    this.#held += bytes
  }

  forget(stream: Http2Stream, reset: boolean): void {
    this.#streams.delete(stream.id)
    if (reset) this.#rememberReset(stream.id)
    if (this.#stage === 'draining') this.#closeIfDone()
    else if (this.#streams.size === 0) this.#listener.idle?.()
  }

  #rememberReset(id: number): void {
    this.#reset.add(id)
    if (this.#reset.size <= MOST_RESET) return
    const [oldest] = this.#reset
    this.#reset.delete(oldest!)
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
    this.sending.write(FrameType.Settings, 0, 0, encodeSettings(settings))
    const more = this.#receivable - DEFAULT_WINDOW
    if (more > 0) this.sending.write(FrameType.WindowUpdate, 0, 0, uint32(more))
  }

  #sendGoAway(code: number, words: string): void {
    const head = Buffer.concat([uint32(this.#lastTheirs), uint32(code)])
    this.sending.write(FrameType.GoAway, 0, 0, head, Buffer.from(words))
  }

  #closeIfDone(): void {
    if (this.#stage !== 'draining' || this.#streams.size > 0) return
    this.sending.flush()
    this.#socket?.end()
  }

  #end(): void {
    if (this.#stage === 'closed') return
    this.#stage = 'closed'
    this.#reader.stop()
    for (const stream of [...this.#streams.values()]) stream.broken(ErrorCode.Cancel)
    this.sending.stop()
    const socket = this.#socket
    if (socket === undefined || socket.closed) this.#listener.closed()
    else socket.once('close', () => this.#listener.closed())
  }
}
