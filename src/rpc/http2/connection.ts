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
  /** The window of each stream, in bytes. The connection may have as much under way at a time. Default: 64 KiB. */
  readonly windowBytes?: number | undefined
  /** Default: `CONNECTION_LIMITS`. */
  readonly limits?: ConnectionLimits
  /** Counts the bytes that wait to be sent. */
  readonly backlog?: { add(bytes: number): void }
  /** Wraps the listener for the socket's data, to decide when that is processed. Default: right away. */
  readonly reader?:
    ((socket: Duplex, receive: (bytes: Buffer) => void) => (bytes: Buffer) => void) | undefined
  /** The clock for the limits. Default: the system's. */
  readonly clock?: Pick<Clock, 'now'>
}

/** Receives the events of a connection. */
export interface ConnectionListener {
  /** The first SETTINGS frame has arrived, so the other side speaks HTTP/2. */
  ready?(): void
  /** A request has begun. If its headers are cut, it must be refused. Returns the listener for its stream. Called only on servers. */
  requested?(stream: Http2Stream, headers: Headers): StreamListener | undefined
  /** Bytes have arrived. They have not been processed yet. */
  heard?(): void
  /** The last open stream has ended. */
  idle?(): void
  /** The connection and its socket are closed. The connection's property `why` may have the reason. */
  closed(): void
}

/**
 * `greeting`: the other side has not sent its settings. `open`: streams may begin. `draining`: open streams are finished, and
 * no new ones begin. `closed`: nothing is sent or received any more.
 */
type Stage = 'greeting' | 'open' | 'draining' | 'closed'

const NO_BYTES = new Uint8Array(0)

/** The number of reset streams that a connection remembers. */
const MOST_RESET = 1000

/** The other side has this long to read the reason, in milliseconds. At most this many of its bytes are read meanwhile. */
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
  /** The newest streams that this side has reset. Frames for them may still arrive. */
  readonly #reset = new Set<number>()
  #socket: Duplex | undefined
  #stage: Stage = 'greeting'
  /** The reason for the end of the connection. */
  #why: string | undefined
  /** The number of bytes of the client's preface that have not arrived yet. */
  #preface: number
  /** The newest stream that the other side has opened. */
  #lastTheirs = 0
  /** The newest stream that this side has opened. */
  #lastOurs = -1
  /** The initial window of the other side's streams, in bytes. */
  #streamWindow = DEFAULT_WINDOW
  /** The number of data bytes that may still arrive. */
  #receivable: number
  /** The number of bytes that have arrived since the last WINDOW_UPDATE. */
  #arrived = 0
  /** The memory that paused streams take for data that has arrived, in bytes. */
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

  /** Creates the server's side of a connection. */
  static accept(socket: Duplex, listener: ConnectionListener, options: ConnectionOptions): Connection {
    const connection = new Connection(true, listener, options)
    connection.attach(socket, options.reader)
    return connection
  }

  /** Creates the client's side. Streams may begin at once. Everything waits until a socket is attached. */
  static dial(listener: ConnectionListener, options: ConnectionOptions): Connection {
    return new Connection(false, listener, options)
  }

  /** Sets the socket, which must be connected. The connection closes it in the end. */
  attach(socket: Duplex, reader?: ConnectionOptions['reader']): void {
    this.#socket = socket
    const receive = (piece: Buffer): void => this.receive(piece)
    socket.on('data', reader?.(socket, receive) ?? receive)
    socket.on('error', (error: Error) => (this.#why ??= error.message))
    socket.on('close', () => this.#end())
    this.sending.attach(socket)
  }

  /** True if new streams may begin. */
  get isOpen(): boolean {
    return this.#stage === 'greeting' || this.#stage === 'open'
  }

  /** The reason for the end of the connection, if it is known. */
  get why(): string | undefined {
    return this.#why
  }

  get isClosed(): boolean {
    return this.#stage === 'closed'
  }

  /** Begins a stream. Only for clients. @param block the encoded request headers @param last the request has no data */
  request(block: Uint8Array, last: boolean, listener: StreamListener): Http2Stream {
    this.#lastOurs += 2
    const stream = new Http2Stream(this.#lastOurs, this, this.#streamWindow, this.#windowBytes)
    stream.hear(listener)
    this.#streams.set(stream.id, stream)
    stream.request(block, last)
    // Closes after its open streams. The next request needs another connection.
    if (this.#lastOurs >= this.#limits.lastStream && this.isOpen) this.#stage = 'draining'
    return stream
  }

  /** Sends a ping. Calls `heard` when it is answered. */
  sendPing(heard: () => void): void {
    this.#pongs.push(heard)
    this.sending.write(FrameType.Ping, 0, 0, new Uint8Array(8))
  }

  /** Finishes the open streams, accepts no new ones, and closes. @param words the reason, for the other side */
  drain(words = '', code: number = ErrorCode.NoError): void {
    if (!this.isOpen) return
    this.#stage = 'draining'
    this.#sendGoAway(code, words)
    this.#closeIfDone()
  }

  /** Closes the connection and its streams immediately. @param words the reason, for the other side */
  destroy(words?: string, code: number = ErrorCode.NoError): void {
    // The socket may still be open, so that the other side can read the reason.
    if (this.#stage === 'closed') this.#socket?.destroy()
    else this.#hangUp(words, code)
  }

  /** @param patient whether to wait with closing the socket. If the other side is still sending, it could miss the reason. */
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
      // If this side has reset the stream, this data was already on its way. Otherwise the other side had ended it before.
      if (!this.#reset.has(id)) this.refuse(id, ErrorCode.StreamClosed)
      return
    }
    const wrong = stream.receiveData(bytes, from, to, length, ended)
    if (wrong !== undefined) this.refuse(id, wrong)
    if (this.#held > this.#limits.heldBytes) this.#dropGreediest()
  }

  /**
   * Opens the window of the connection again as soon as data arrives, and not when it is read. Otherwise a paused stream would
   * use it up, and stop all others. The window of the stream itself makes its sender wait.
   */
  #makeRoom(arrived: number): void {
    this.#arrived += arrived
    if (this.#arrived < this.#windowBytes / 2) return
    this.#receivable += this.#arrived
    this.sending.write(FrameType.WindowUpdate, 0, 0, uint32(this.#arrived))
    this.#arrived = 0
  }

  /** Resets the paused stream that holds the most data. */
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
    // Two, because the request that opened the stream has cancelled one.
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

  // ---- start and end ----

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
