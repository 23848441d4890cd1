import type { ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js'
import type { Server as HttpServer } from 'node:http'
import { createServer, type AddressInfo, type Server as NetServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { AcceptedStream } from './accepted-stream.ts'
import { Backlog, NodeBacklog } from './backlog.ts'
import {
  authorizationIn,
  CALLER_ADDRESS_HEADER,
  callerOf,
  isFromNode,
  NEEDS_LOGIN_HEADER,
  needsLeader,
  traceIn,
  tagIn,
  triesOtherNodes,
} from './caller-headers.ts'
import { isLocalCall } from './local-calls.ts'
import { type ClientAccount, type ClientAccounts, nextConnectionNumber } from './client-accounts.ts'
import { handlersOf } from './grpc-js-handlers.ts'
import { Connection, type ConnectionOptions } from './http2/connection.ts'
import { ErrorCode, PREFACE } from './http2/frames.ts'
import type { Headers } from './http2/headers.ts'
import { encodeHeaders } from './http2/hpack.ts'
import { CONNECTION_LIMITS, PEER_LIMITS, type ConnectionLimits } from './http2/limits.ts'
import type { CallStream, StreamListener } from './http2/stream.ts'
import { Keepalive, type KeepaliveOptions } from './keepalive.ts'
import { MessageWriter } from './message-framing.ts'
import type { AcceptedConnection, OpenConnections } from './open-connections.ts'
import { PlainExchange, socketAccounts } from './plain-request.ts'
import { status } from './status.ts'
import { parseTimeout } from './timeouts.ts'
import type { AcceptedSocket, TlsAcceptor } from './tls/acceptor.ts'
import { trailersOnly, type CallStatus } from './trailers.ts'
import { AcceptedCall, type UnaryContext } from './unary-call.ts'
import { Priority, type Scheduler } from '../common/scheduler.ts'
import { socketReader } from './socket-reader.ts'
import { type ErrorHandler, rethrow } from '../common/error-handler.ts'
import { internalStatus, notExecuted } from './grpc-errors.ts'
import { sleep, systemClock } from '../common/clock.ts'
import { unpooled } from '../common/unpooled.ts'
import { Http1Connection } from './http1-connection.ts'
import { NO_BYTES } from '../wire/encoding/protobuf.ts'
import type { IncomingConnection, ServerStack } from './stack.ts'

/** A dismissed client's requests are accepted for at most this long, in milliseconds. */
const DISMISSAL_MS = 250

/** This many streaming calls in one chunk of data are a burst. A client may well start with a watch and a lease. */
const BURST_STREAMS = 3

/** A stopping server polls for open calls, so that a running one need not count them. In milliseconds. */
const IDLE_POLL_MS = 5

/**
 * The connections that may wait to be accepted, unless the system's limit is lower. With Node's default of 511, the kernel
 * drops the rest of a crowd of reconnecting clients, and they retry after ever longer pauses.
 */
const MAX_UNACCEPTED = 65_535

export interface ServerOptions {
  /** Maximum size of a unary request message, in bytes. */
  readonly maxRequestBytes: number
  /** Maximum size of a stream message, in bytes. */
  readonly maxMessageBytes: number
  /**
   * Flow-control window: how many unread bytes a client may send. HTTP/2's default of 64 KiB is slow on high-latency
   * links.
   */
  readonly windowBytes: number
  /** By path, the streams whose connection may have a wider window. See `ConnectionOptions.maxWindowBytes`. */
  readonly maxWindowBytes?: ReadonlyMap<string, number>
  readonly connections: OpenConnections
  /** Tracks unread responses, if several of a node's servers share one total. */
  readonly backlog?: NodeBacklog
  /** Returns an error status to reject a call, or undefined to allow it. Default: all calls are allowed. */
  readonly refusalOf?: (
    headers: Headers,
    connection: AcceptedConnection,
    account: ClientAccount | undefined,
  ) => CallStatus | undefined
  /** True if calls come from other nodes, which forward them on behalf of their clients. Default: false. */
  readonly forwarded?: boolean
  /** Returns true for a streaming method that `whenIdle` should not wait for. Default: it waits for none. */
  readonly isOpenEnded?: (path: string) => boolean
  readonly keepalive?: KeepaliveOptions
  /** Default: our own HTTP/2, which `pages` and `scheduler` require. */
  readonly stack?: ServerStack | undefined
  /** Default: no TLS. */
  readonly tls?: TlsAcceptor | undefined
  /**
   * Handles all non-gRPC traffic: it receives HTTP/1.1 connections, and each `PlainRequest` that arrives over HTTP/2.
   * Default: gRPC only.
   */
  readonly pages?: HttpServer
  /** Shares time fairly between connections. Default: everything is processed as it arrives. */
  readonly scheduler?: Scheduler
  /** Records what each connection uses. Default: nothing is recorded. */
  readonly accounts?: ClientAccounts
  /** Per-connection limits. Default: `CONNECTION_LIMITS`, or `PEER_LIMITS` for other nodes. */
  readonly limits?: ConnectionLimits
  /** Receives the unexpected errors that end a call or a connection. Default: they are thrown. */
  readonly onError?: ErrorHandler
}

type UnaryHandler = UnaryContext['handler']

/** Handles a stream with access to all gRPC features, such as metadata. */
type AcceptedHandler = (stream: AcceptedStream) => void

/**
 * A gRPC server on one port, for unary calls and streams. A connection that does not start like HTTP/2 is treated as
 * HTTP/1.1.
 */
export class Server {
  readonly #options: ServerOptions
  readonly #net: NetServer = createServer({ noDelay: true }, (socket) => this.#accept(socket))
  readonly #unary = new Map<string, UnaryHandler>()
  readonly #streams = new Map<string, AcceptedHandler>()
  readonly #backlog: NodeBacklog
  readonly #http1 = new WeakMap<object, Http1Connection>()
  #isDismissing = false

  constructor(options: ServerOptions) {
    this.#options = options
    this.#backlog = options.backlog ?? new NodeBacklog()
    options.pages?.prependListener('request', ({ socket }, response) =>
      this.#http1.get(socket)?.requested(response),
    )
  }

  /** Adds a service written for the grpc-js server. */
  addService(definition: ServiceDefinition, implementation: UntypedServiceImplementation): void {
    for (const [path, handler] of handlersOf(definition, implementation)) this.#streams.set(path, handler)
  }

  /** Adds handlers for unary calls, by path. */
  addUnaryHandlers(handlers: ReadonlyMap<string, UnaryHandler>): void {
    for (const [path, handler] of handlers) this.#unary.set(path, handler)
  }

  /** Adds handlers for streams, by path. */
  addStreamHandlers(handlers: ReadonlyMap<string, AcceptedHandler>): void {
    for (const [path, handler] of handlers) this.#streams.set(path, handler)
  }

  /** Starts listening, and resolves to the port. Rejects with the system error, after which it may be called again. */
  listen(host: string, port: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const failed = (error: Error): void => {
        // Otherwise this listener would fire again on the next attempt.
        this.#net.off('listening', listening)
        reject(error)
      }
      const listening = (): void => {
        this.#net.off('error', failed)
        // The process has run out of file descriptors. Without a listener, the error would crash it.
        this.#net.on('error', (error) => this.#options.connections.exhausted(error.message))
        this.#net.on('drop', () => this.#options.connections.exhausted('too many open connections'))
        resolve((this.#net.address() as AddressInfo).port)
      }
      this.#net
        .once('error', failed)
        .once('listening', listening)
        .listen({ host, port, backlog: MAX_UNACCEPTED })
    })
  }

  /** Stops accepting connections, and asks the clients to make their next calls elsewhere. Open calls continue. */
  dismissClients(): void {
    const { connections } = this.#options
    this.#isDismissing = true
    this.#net.close()
    for (const connection of connections.all) connection.dismiss?.()
    // Timers run before input, so read the requests that have arrived first.
    setTimeout(() => setImmediate(() => connections.drain()), DISMISSAL_MS).unref()
  }

  /** Resolves once no calls but open-ended streams remain, or after `timeoutMs`. */
  async whenIdle(timeoutMs: number): Promise<void> {
    const clock = systemClock({ keepAlive: true })
    const deadline = clock.now() + timeoutMs
    while (this.#options.connections.all.some(({ isBusy }) => isBusy) && clock.now() < deadline)
      await sleep(clock, IDLE_POLL_MS)
  }

  /**
   * Stops accepting connections, finishes open requests, and closes. Connections still open after `graceMs` are
   * destroyed.
   */
  close(graceMs: number): Promise<void> {
    const { connections } = this.#options
    return new Promise((resolve) => {
      const timer = setTimeout(() => connections.destroy(), graceMs)
      this.#net.close(() => {
        clearTimeout(timer)
        connections.destroy()
        resolve()
      })
      connections.drain()
    })
  }

  /** Stops accepting connections, and closes the open ones immediately. */
  destroy(): void {
    this.#net.close()
    this.#options.connections.destroy()
  }

  #accept(socket: Socket): void {
    const { connections, tls } = this.#options
    const undetected = new Http1Connection(socket)
    connections.add(undetected)
    socket.on('error', () => {})
    socket.once('close', () => connections.closed(undetected))
    if (tls === undefined) this.#detectProtocol({ socket }, undetected)
    else tls.accept(socket, (incoming) => this.#detectProtocol(incoming, undetected))
  }

  /** Distinguishes HTTP/2 from HTTP/1.1 by the first bytes. */
  #detectProtocol(incoming: AcceptedSocket, undetected: Http1Connection): void {
    const { accounts, connections, pages } = this.#options
    const { socket, refusal } = incoming
    // This scope lives as long as the connection, so it holds only the bytes that do not decide yet.
    let undecided: Uint8Array = NO_BYTES
    const onData = (chunk: Buffer): void => {
      const first = Buffer.concat([undecided, chunk])
      const length = Math.min(first.length, PREFACE.length)
      const isHttp2 = PREFACE.compare(first, 0, length, 0, length) === 0
      // "PUT" and "POST" start with the same letter as the preface.
      if (isHttp2 && length < 3) {
        undecided = unpooled(first)
        return
      }
      socket.off('data', onData)
      if (isHttp2) {
        connections.closed(undetected)
        const client = new ClientConnection(
          incoming,
          this.#options,
          this.#backlog,
          this.#unary,
          this.#streams,
        )
        client.start(first)
        if (this.#isDismissing) client.dismiss()
      } else if (pages === undefined) socket.destroy()
      else if (refusal !== undefined) socket.end(`${FORBIDDEN_RESPONSE}${refusal.details}\n`)
      else {
        connections.established(undetected)
        this.#http1.set(socket, undetected)
        socket.pause()
        socket.unshift(first)
        if (accounts !== undefined)
          socketAccounts.set(
            socket,
            accounts.open(socket, () => undetected.dismiss()),
          )
        pages.emit('connection', socket)
        socket.resume()
      }
    }
    socket.on('error', () => {})
    socket.on('data', onData)
    socket.resume()
  }
}

/** The start of the response to a rejected HTTP/1.1 client. The reason is appended as the body. */
const FORBIDDEN_RESPONSE = 'HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n'

/** Matches gRPC content types, but not gRPC-Web's, which have the same prefix. */
const GRPC_CONTENT = /^application\/grpc(?:[+;]|$)/

function isGrpcCall(headers: Headers): boolean {
  return headers.get(':method') === 'POST' && GRPC_CONTENT.test(headers.get('content-type') ?? '')
}

/**
 * Responds immediately, but ends the stream only after the request has ended. Ending it earlier resets the stream, so
 * what the client sees would depend on whether its body arrived in the same packet as its headers.
 */
function respondWithText(stream: CallStream, request: Headers, code: number, text: string): StreamListener {
  const headers = encodeHeaders([
    [':status', String(code)],
    ['content-type', 'text/plain; charset=utf-8'],
  ])
  stream.headers(headers, request.get(':method') === 'HEAD')
  stream.data(Buffer.from(`${text}\n`), NO_BYTES)
  return { headers() {}, data() {}, ended: () => stream.end(), closed() {} }
}

/** A client's HTTP/2 connection. */
class ClientConnection implements AcceptedConnection {
  readonly #account: ClientAccount | undefined
  readonly #number: number
  readonly #incoming: AcceptedSocket
  readonly #options: ServerOptions
  readonly #unary: ReadonlyMap<string, UnaryHandler>
  readonly #streams: ReadonlyMap<string, AcceptedHandler>
  readonly #nodeBacklog: NodeBacklog
  readonly #backlog: Backlog
  readonly #writer = new MessageWriter()
  readonly #connection: IncomingConnection
  readonly #limits: ConnectionLimits
  #keepalive: Keepalive | undefined
  #isDismissed = false
  /** The number of streaming calls in the last chunk of data. */
  #newStreams = 0

  constructor(
    incoming: AcceptedSocket,
    options: ServerOptions,
    nodeBacklog: NodeBacklog,
    unary: ReadonlyMap<string, UnaryHandler>,
    streams: ReadonlyMap<string, AcceptedHandler>,
  ) {
    const { connections, forwarded = false, maxMessageBytes, scheduler, stack, windowBytes } = options
    this.#limits = options.limits ?? (forwarded ? PEER_LIMITS : CONNECTION_LIMITS)
    this.#account = options.accounts?.open(incoming.socket, () => this.#connection.dismiss())
    this.#number = this.#account?.number ?? nextConnectionNumber()
    this.#incoming = incoming
    this.#options = options
    this.#unary = unary
    this.#streams = streams
    this.#nodeBacklog = nodeBacklog
    this.#backlog = new Backlog(nodeBacklog)
    connections.add(this)
    const shared: ConnectionOptions = {
      windowBytes,
      backlog: this.#backlog,
      limits: this.#limits,
      reader: scheduler && ((socket, receive) => this.#reader(scheduler, socket, receive)),
      inTurn: scheduler && ((work) => scheduler.run(Priority.Background, this.#account ?? this, work)),
    }
    this.#connection =
      stack?.(incoming.socket, this, {
        ...shared,
        maxMessageBytes,
        paths: [...unary.keys(), ...streams.keys()],
      }) ?? Connection.accept(incoming.socket, this, shared)
  }

  /** A client that opens many watches at a time is likely to go on, and a thousand may do so together. */
  #reader(scheduler: Scheduler, socket: Duplex, receive: (bytes: Buffer) => void): (bytes: Buffer) => void {
    const receiveChunk = (bytes: Buffer): void => {
      this.#newStreams = 0
      receive(bytes)
    }
    return socketReader(
      scheduler,
      socket,
      receiveChunk,
      this.#account,
      () => this.#newStreams >= BURST_STREAMS,
    )
  }

  start(first: Buffer): void {
    // Go through the socket's listener, so that this data waits for its turn like the rest.
    this.#incoming.socket.emit('data', first)
  }

  get isBusy(): boolean {
    const { isOpen, streams } = this.#connection
    return (this.#isDismissed && isOpen) || streams.some(({ isOpenEnded }) => !isOpenEnded)
  }

  dismiss(): void {
    this.#isDismissed = true
    this.#connection.dismiss()
  }

  drain(): void {
    this.#connection.drain()
  }

  destroy(reason?: string): void {
    this.#connection.destroy(reason, reason === undefined ? ErrorCode.NoError : ErrorCode.EnhanceYourCalm)
  }

  get bytesWritten(): number {
    return this.#incoming.socket.bytesWritten
  }

  get certified(): readonly string[] | undefined {
    return this.#incoming.certificate?.names
  }

  sendPing(onAck: () => void): void {
    this.#connection.sendPing(onAck)
  }

  // ---- connection events ----

  ready(): void {
    const { connections, keepalive } = this.#options
    if (this.#incoming.refusal === undefined) connections.established(this)
    if (keepalive !== undefined) this.#keepalive = new Keepalive(this, keepalive, () => this.destroy())
  }

  onActivity(): void {
    this.#keepalive?.recordActivity()
    this.#account?.touch()
  }

  failed(error: unknown): void {
    const { onError = rethrow } = this.#options
    onError(error)
  }

  closed(): void {
    this.#keepalive?.stop()
    this.#options.connections.closed(this)
  }

  requested(stream: CallStream, headers: Headers): StreamListener | undefined {
    // Clients send the same headers many times, so interpret them only once.
    const cached = headers.memo as UnaryContext | undefined
    if (cached === undefined) {
      if (!isGrpcCall(headers)) return this.#acceptPlain(stream, headers)
      if (headers.isTruncated) {
        const details = `call metadata is too large: the limit is ${this.#limits.headerBytes} bytes`
        return this.#refuse(stream, headers, { code: status.RESOURCE_EXHAUSTED, details })
      }
    }
    if (this.#incoming.refusal !== undefined) {
      this.drain()
      return this.#refuse(stream, headers, { code: status.UNAUTHENTICATED, ...this.#incoming.refusal })
    }
    const refusal = this.#options.refusalOf?.(headers, this, this.#account)
    if (refusal !== undefined) return this.#refuse(stream, headers, refusal)
    if (cached !== undefined) return new AcceptedCall(stream, cached)
    const timeout = headers.get('grpc-timeout')
    const timeoutMs = timeout === undefined ? undefined : parseTimeout(timeout)
    if (timeout !== undefined && timeoutMs === undefined) {
      return this.#refuse(stream, headers, {
        code: status.INTERNAL,
        details: `Invalid grpc-timeout: ${timeout}`,
      })
    }
    const path = headers.get(':path')!
    this.#account?.identify(path, headers)
    const handler = this.#unary.get(path)
    if (handler !== undefined) {
      headers.memo = this.#contextOf(path, handler, headers, timeoutMs)
      return new AcceptedCall(stream, headers.memo as UnaryContext)
    }
    if (path === this.#options.keepalive?.exceptPath) this.#keepalive?.stop()
    const { window } = this.#connection
    if (window !== undefined) window.maxBytes = this.#options.maxWindowBytes?.get(path) ?? window.maxBytes
    return this.#acceptStream(stream, path, headers, timeoutMs)
  }

  /** Accepts a non-gRPC request. */
  #acceptPlain(stream: CallStream, headers: Headers): StreamListener | undefined {
    const { pages } = this.#options
    const { refusal } = this.#incoming
    const path = headers.get(':path')!
    if (this.#backlog.isFull) {
      stream.reset(ErrorCode.EnhanceYourCalm)
      return undefined
    }
    if (headers.isTruncated)
      return respondWithText(stream, headers, 431, 'The request headers are too large.')
    if (refusal !== undefined) {
      this.drain()
      return respondWithText(stream, headers, 403, refusal.details)
    }
    if (pages === undefined) return respondWithText(stream, headers, 415, 'This port speaks gRPC only.')
    if (this.#unary.has(path) || this.#streams.has(path))
      return respondWithText(stream, headers, 415, `${path} speaks gRPC only.`)
    const exchange = new PlainExchange(stream, headers, this.#backlog, this.#account)
    pages.emit('request', exchange.request, exchange.response)
    return exchange
  }

  #contextOf(
    path: string,
    handler: UnaryHandler,
    headers: Headers,
    timeoutMs: number | undefined,
  ): UnaryContext {
    const { forwarded = false, maxRequestBytes } = this.#options
    return {
      path,
      handler,
      timeoutMs,
      forwarded,
      connection: this.#number,
      address: this.#addressOf(headers),
      account: this.#account,
      peerName: this.#callerOf(headers),
      authorization: authorizationIn(headers),
      tag: forwarded ? tagIn(headers) : undefined,
      isNode: forwarded && isFromNode(headers),
      needsLogin: forwarded && headers.get(NEEDS_LOGIN_HEADER) !== undefined,
      isLocal: isLocalCall(this.#incoming.socket, headers),
      needsLeader: needsLeader(headers),
      triesOtherNodes: triesOtherNodes(headers),
      trace: traceIn(headers),
      traceHeaders: headers,
      encoding: headers.get('grpc-encoding') ?? 'identity',
      maxBytes: maxRequestBytes,
      writer: this.#writer,
      backlog: this.#backlog,
      onError: this.#options.onError,
      drop: () => this.#connection.destroy(),
    }
  }

  /** The calling client's name, even for a forwarded call. Only a node with a certificate is trusted to supply it. */
  #callerOf(headers: Headers): string | undefined {
    const { certificate } = this.#incoming
    if (certificate === undefined) return undefined
    return this.#options.forwarded === true ? callerOf(headers) : certificate.commonName
  }

  #addressOf(headers: Headers): string | undefined {
    return this.#options.forwarded === true ? headers.get(CALLER_ADDRESS_HEADER) : this.#account?.address
  }

  #acceptStream(
    stream: CallStream,
    path: string,
    headers: Headers,
    timeoutMs: number | undefined,
  ): StreamListener | undefined {
    const handler = this.#streams.get(path)
    if (handler === undefined) {
      return this.#refuse(stream, headers, { code: status.UNIMPLEMENTED, details: `Unknown method ${path}` })
    }
    const { remoteAddress, remotePort } = this.#incoming.socket
    // A node forwards streams for many clients. One that stops reading must not count against the others.
    const backlog = this.#options.forwarded === true ? new Backlog(this.#nodeBacklog) : this.#backlog
    if (this.#options.forwarded !== true) this.#newStreams++
    stream.backlog = backlog
    stream.isOpenEnded = this.#options.isOpenEnded?.(path) ?? true
    const accepted = new AcceptedStream(stream, {
      path,
      headers,
      connection: this.#number,
      address: this.#addressOf(headers),
      account: this.#account,
      peer: `${remoteAddress}:${remotePort}`,
      peerName: this.#callerOf(headers),
      certified: this.certified,
      deadline: timeoutMs === undefined ? Infinity : Date.now() + timeoutMs,
      maxBytes: this.#options.maxMessageBytes,
      writer: this.#writer,
      backlog,
      onError: this.#options.onError,
    })
    try {
      handler(accepted)
    } catch (error) {
      accepted.fail(internalStatus(error))
    }
    return accepted
  }

  /** Responds with an error, or just resets the stream if the client is not reading its responses. */
  #refuse(stream: CallStream, headers: Headers, failure: CallStatus): undefined {
    if (this.#backlog.isFull) stream.reset(ErrorCode.EnhanceYourCalm)
    else stream.headers(trailersOnly(notExecuted(failure), headers.get(':path') ?? ''), true)
  }
}
