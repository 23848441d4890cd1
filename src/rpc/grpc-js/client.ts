import type { ChannelOptions, Client, ClientDuplexStream, Metadata, StatusObject } from '@grpc/grpc-js'
import type { Duplex } from 'node:stream'
import type { OpenSocket } from '../hosts.ts'
import type { ConnectionListener } from '../http2/connection.ts'
import { ErrorCode } from '../http2/frames.ts'
import type { Headers } from '../http2/headers.ts'
import type { StreamListener } from '../http2/stream.ts'
import type { ClientStack, OutgoingConnection } from '../stack.ts'
import { status } from '../status.ts'
import { asBytes, GrpcJsCall } from './call.ts'
import { GrpcJsConnection, sharedOptions } from './connection.ts'
import { type Grpc, headersIn, toHeaders, toMetadata } from './metadata.ts'
import { pacedFrames } from './paced-frames.ts'
import { ChannelAttempt, registerResolver } from './socket-attempt.ts'
import { readStreamLimit } from './stream-limit.ts'

const CHANNEL_OPTIONS: ChannelOptions = Object.freeze({
  // This includes transparent retries. Only the caller knows whether a write may be repeated.
  'grpc.enable_retries': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.use_local_subchannel_pool': 1,
})

/**
 * The statuses that grpc-js makes up for a reset stream. They must not pass for a server's refusal. REFUSED_STREAM is
 * not among them, because a text is too little evidence that a call was not executed.
 */
const RESETS: readonly (readonly [details: RegExp, code: number])[] = [
  [/^Call cancelled$/, ErrorCode.Cancel],
  [/^Bandwidth exhausted/, ErrorCode.EnhanceYourCalm],
  [/^Protocol not secure/, ErrorCode.InadequateSecurity],
  [/^(?:Received RST_STREAM|Write error)/, ErrorCode.InternalError],
]

/** Makes calls with grpc-js. */
export function grpcJsClient(grpc: Grpc): ClientStack {
  registerResolver(grpc)
  return (listener, options) => new ClientConnection(grpc, listener, options)
}

class ClientConnection extends GrpcJsConnection<ClientCall> implements OutgoingConnection {
  readonly #grpc: Grpc
  readonly #options: Parameters<ClientStack>[1]
  /** One for each address of the host that has been tried. */
  readonly #attempts: ChannelAttempt[] = []
  /** Set once the server's settings have arrived. */
  #client: Client | undefined
  #maxStreams = Infinity

  constructor(grpc: Grpc, listener: ConnectionListener, options: Parameters<ClientStack>[1]) {
    super(listener)
    this.#grpc = grpc
    this.#options = options
  }

  readonly openSocket: OpenSocket = (address, port) => {
    // The window of grpc-js does not grow.
    const { authority, maxWindowBytes, windowBytes = maxWindowBytes } = this.#options
    const attempt = new ChannelAttempt(this.#grpc, address, port, {
      ...CHANNEL_OPTIONS,
      ...sharedOptions(this.#options),
      'grpc.default_authority': authority,
      ...(windowBytes !== undefined && { 'grpc-node.flow_control_window': windowBytes }),
    })
    this.#attempts.push(attempt)
    return attempt
  }

  get isFull(): boolean {
    return this.calls.size >= this.#maxStreams
  }

  attach(socket: Duplex): void {
    const winner = this.#attempts.find(({ proceed }) => proceed !== undefined)!
    winner.once('ready', () => {
      if (this.isClosed) return
      this.#client = winner.client
      for (const call of this.streams) call.open(winner.client)
      this.listener.ready?.()
    })
    winner.once('ended', () => (this.isOpen = false))
    const input = pacedFrames(socket)
    readStreamLimit(input, (limit) => (this.#maxStreams = limit))
    winner.proceed!(this.bridge(socket, 0, input), this.#options.isSecure)
  }

  request(block: Uint8Array, _last: false, listener: StreamListener): ClientCall {
    const call = new ClientCall(this.#grpc, this, headersIn(block))
    call.listen(listener)
    this.calls.add(call)
    if (this.#client !== undefined && !this.isClosed) call.open(this.#client)
    return call
  }

  protected release(): void {
    for (const attempt of this.#attempts) attempt.destroy()
  }
}

class ClientCall extends GrpcJsCall {
  readonly #grpc: Grpc
  readonly #request: Headers
  #call: ClientDuplexStream<Buffer, Buffer> | undefined
  /** The headers of a response that is not gRPC. grpc-js reveals its HTTP status only at the end. */
  #page: Metadata | undefined

  constructor(grpc: Grpc, connection: ClientConnection, request: Headers) {
    super(connection)
    this.#grpc = grpc
    this.#request = request
  }

  open(client: Client): void {
    try {
      const metadata = toMetadata(this.#grpc, this.#request)
      this.#call = client.makeBidiStreamRequest(this.#request.get(':path')!, asBytes, asBytes, metadata)
    } catch {
      // The error would quote the value, which may be a credential.
      const details = 'grpc-js allows only printable ASCII in metadata: check the token or other headers'
      const metadata = new this.#grpc.Metadata()
      return queueMicrotask(() => this.#finish({ code: status.INVALID_ARGUMENT, details, metadata }))
    }
    this.start(this.#call)
    this.on('metadata', (metadata: Metadata) => {
      if (String(metadata.get('content-type')).startsWith('application/grpc'))
        this.listener?.headers(toHeaders({}, metadata))
      else {
        this.#page = metadata
        // Otherwise, the stream would stay open after the page.
        this.discardQueued()
        this.end()
      }
    })
    // The status is emitted before the last messages have been read.
    this.on('status', (result: StatusObject) => this.on('end', () => this.#finish(result)))
  }

  /** A request has no trailers. */
  headers(): void {}

  reset(code: number): void {
    this.listener = undefined
    this.close(code)
  }

  override close(code: number | undefined): void {
    if (!this.isClosed) this.#call?.cancel()
    super.close(code)
  }

  #finish({ code, details, metadata }: StatusObject): void {
    const [, http = this.#page && '200'] = /^Received HTTP status code (\d+)/.exec(details) ?? []
    if (http !== undefined) this.listener?.headers(toHeaders({ ':status': http }, this.#page ?? metadata))
    const reset = RESETS.find(([pattern]) => pattern.test(details))
    if (reset !== undefined) return this.close(reset[1])
    const reserved = { 'grpc-status': String(code), 'grpc-message': encodeURI(details.toWellFormed()) }
    this.listener?.headers(toHeaders(reserved, metadata))
    this.listener?.ended()
    this.close(undefined)
  }
}
