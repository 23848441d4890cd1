import type { MethodDefinition, Server, ServerDuplexStream, ServiceDefinition } from '@grpc/grpc-js'
import type { Http2Server } from 'node:http2'
import type { Duplex } from 'node:stream'
import type { ConnectionListener } from '../http2/connection.ts'
import { ErrorCode, FRAME_HEADER_BYTES, PREFACE } from '../http2/frames.ts'
import type { IncomingConnection, ServerStack } from '../stack.ts'
import { status } from '../status.ts'
import { formatTimeout } from '../timeouts.ts'
import { asBytes, GrpcJsCall } from './call.ts'
import { GrpcJsConnection, sharedOptions } from './connection.ts'
import { type Grpc, headersIn, toHeaders, toMetadata } from './metadata.ts'

type Call = ServerDuplexStream<Buffer, Buffer>

/** On the wire, every call is a stream. The handlers check the number of messages. */
const AS_STREAM = {
  requestStream: true,
  responseStream: true,
  requestDeserialize: asBytes,
  responseSerialize: asBytes,
}

/** Serves accepted sockets with grpc-js. */
export function grpcJsServer(grpc: Grpc, services: readonly ServiceDefinition[] = []): ServerStack {
  const methods = services.flatMap((service) => Object.values(service) as MethodDefinition<Buffer, Buffer>[])
  const definition = Object.fromEntries(methods.map((method) => [method.path, { ...method, ...AS_STREAM }]))
  return (socket, listener, options) => new ServerConnection(grpc, definition, socket, listener, options)
}

/** Each connection has its own grpc-js server, so a call can never be attributed to the wrong certificate. */
class ServerConnection extends GrpcJsConnection<ServerCall> implements IncomingConnection {
  readonly #server: Server

  constructor(
    grpc: Grpc,
    definition: ServiceDefinition,
    socket: Duplex,
    listener: ConnectionListener,
    options: Parameters<ServerStack>[2],
  ) {
    super(listener)
    const { backlog, limits, paths, windowBytes } = options
    const server = new grpc.Server({
      ...sharedOptions(options),
      ...(limits && { 'grpc.max_concurrent_streams': limits.streams }),
    })
    // Clients use every other stream id.
    let callsLeft = (limits?.lastStream ?? Infinity) / 2
    const handle = (call: Call): void =>
      this.deliver(() => {
        if (this.isClosed) return
        const stream = new ServerCall(grpc, this, call)
        stream.backlog = backlog
        this.calls.add(stream)
        stream.listen(listener.requested?.(stream, toHeaders(reservedFieldsOf(call), call.metadata)))
        if (--callsLeft <= 0) this.drain()
      })
    const declared = Object.keys(definition).map((path) => [path, handle] as const)
    if (declared.length > 0) server.addService(definition, Object.fromEntries(declared))
    // Some methods are in no .proto file, such as the tagged variants of writes.
    for (const path of paths) server.register(path, handle, asBytes, asBytes, 'bidi')
    afterGreeting(socket, () => listener.ready?.())
    // If the port has TLS, the socket has already passed it.
    const injector = server.createConnectionInjector(grpc.ServerCredentials.createInsecure())
    if (windowBytes !== undefined) setWindow(server, windowBytes)
    injector.injectConnection(this.bridge(socket, PREFACE.length))
    this.#server = server
  }

  dismiss(): void {
    this.drain()
  }

  drain(): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.#server.tryShutdown(() => {})
  }

  protected release(): void {
    this.#server.forceShutdown()
  }
}

/**
 * grpc-js has this option only for clients, so this uses a private field. Without that field, the window stays at 64 KiB,
 * which is slow between distant nodes.
 */
function setWindow(server: Server, bytes: number): void {
  const { http2Servers } = server as unknown as { http2Servers?: Map<Http2Server, unknown> }
  for (const http2Server of http2Servers?.keys() ?? []) {
    http2Server.updateSettings({ initialWindowSize: bytes })
    http2Server.on('session', (session) => session.setLocalWindowSize(bytes))
  }
}

/** grpc-js does not report the client's settings, but it closes a connection that starts with anything else. */
function afterGreeting(socket: Duplex, greeted: () => void): void {
  let missingBytes = PREFACE.length + FRAME_HEADER_BYTES
  socket.on('data', function count(chunk: Buffer) {
    missingBytes -= chunk.length
    if (missingBytes > 0) return
    socket.off('data', count)
    greeted()
  })
}

function reservedFieldsOf(call: Call): Record<string, string> {
  const timeoutMs = Number(call.getDeadline()) - Date.now()
  return {
    ':method': 'POST',
    ':path': call.getPath(),
    'content-type': 'application/grpc',
    ...(timeoutMs < Infinity && { 'grpc-timeout': formatTimeout(timeoutMs) }),
  }
}

class ServerCall extends GrpcJsCall {
  readonly #grpc: Grpc
  readonly #connection: ServerConnection
  readonly #call: Call

  constructor(grpc: Grpc, connection: ServerConnection, call: Call) {
    super(connection)
    this.#grpc = grpc
    this.#connection = connection
    this.#call = call
    this.start(call)
    this.on('end', () => this.listener?.ended())
    // grpc-js emits this at the end of every call.
    this.on('cancelled', () => this.close(call.writableEnded ? undefined : ErrorCode.Cancel))
  }

  headers(block: Uint8Array, last: boolean): void {
    const headers = headersIn(block)
    const metadata = toMetadata(this.#grpc, headers)
    if (!last) return this.enqueue(() => this.#call.sendMetadata(metadata))
    const code = Number(headers.get('grpc-status'))
    const details = decodeURI(headers.get('grpc-message') ?? '')
    this.enqueue(() => this.#call.emit('error', { code, details, metadata }))
  }

  /**
   * A grpc-js server cannot reset a stream. It sends a status that leaves the outcome unknown, after the message that it
   * is writing. That one stays in the backlog, unless the whole connection can be dropped.
   */
  reset(): void {
    if (this.isClosed) return
    this.listener = undefined
    this.discardQueued()
    if (this.writingBytes > 0 && this.#connection.streams.length === 1) return this.#connection.destroy()
    this.enqueue(() =>
      this.#call.emit('error', { code: status.CANCELLED, details: 'the peer canceled the call' }),
    )
  }
}
