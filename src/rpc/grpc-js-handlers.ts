import type * as grpc from '@grpc/grpc-js'
import { Duplex } from 'node:stream'
import type { AcceptedStream } from './accepted-stream.ts'
import { status } from './status.ts'
import type { CallStatus, Metadata } from './trailers.ts'

type Method = grpc.MethodDefinition<unknown, unknown>
type Done = (error: unknown, response?: unknown, trailer?: Metadata) => void
/** A grpc-js method implementation, of any of gRPC's four method types. */
type Implementation = (call: ServiceCall, done?: Done) => void

/** A handler's writes block while more than this many bytes are unsent. */
const HIGH_WATER_BYTES = 256 * 1024

/**
 * Adapts a service written for the grpc-js server, such as health or reflection. Returns its handlers by path. Throws
 * if a method has no implementation.
 */
export function handlersOf(
  definition: grpc.ServiceDefinition,
  implementation: grpc.UntypedServiceImplementation,
): ReadonlyMap<string, (stream: AcceptedStream) => void> {
  return new Map(
    Object.entries(definition).map(([name, method]) => {
      const found =
        implementation[name] ?? implementation[method.originalName ?? ''] ?? implementation[lowerFirst(name)]
      if (found === undefined) throw new TypeError(`no implementation for ${method.path}`)
      const run = found.bind(implementation) as unknown as Implementation
      return [method.path, (stream: AcceptedStream) => dispatch(new ServiceCall(stream, method), method, run)]
    }),
  )
}

function lowerFirst(name: string): string {
  return name.charAt(0).toLowerCase() + name.slice(1)
}

function dispatch(call: ServiceCall, method: Method, run: Implementation): void {
  const done: Done = (error, response, trailer) => call.respond(error, response, trailer)
  const start = (): void => {
    try {
      run(call, method.responseStream ? undefined : done)
    } catch (error) {
      call.fail(status.UNKNOWN, 'Server method handler threw error', error)
    }
  }
  if (method.requestStream) start()
  else call.onRequest(start)
}

/** A call with the interface that grpc-js passes to handlers. */
export class ServiceCall extends Duplex {
  request: unknown = undefined
  cancelled = false
  readonly #stream: AcceptedStream
  readonly #method: Method
  /** Resumes a write that is waiting for the client. */
  #pendingWrite: (() => void) | undefined
  #hasEnded = false
  #onRequest: (() => void) | undefined
  #trailer: Metadata | undefined

  constructor(stream: AcceptedStream, method: Method) {
    super({ objectMode: true, allowHalfOpen: true, autoDestroy: false })
    this.#stream = stream
    this.#method = method
    // A handler may end the call by emitting an error.
    this.on('error', (error) => stream.finish(statusOf(error)))
    stream.listen({
      message: (bytes) => this.#message(bytes),
      left: () => this.#resumeWrite(),
      ended: () => this.#ended(),
      closed: (failure) => this.#closed(failure !== undefined),
    })
  }

  /** Takes the place of `metadata`, whose class would require loading grpc-js. */
  getHeader(name: string): string | undefined {
    return this.#stream.context.headers.get(name)
  }

  /** The method's path. */
  getPath(): string {
    return this.#stream.context.path
  }

  /** The client's address. */
  getPeer(): string {
    return this.#stream.context.peer
  }

  /** The common name in the client's certificate, even for a forwarded call. Undefined if it presented none. */
  get peerName(): string | undefined {
    return this.#stream.context.peerName
  }

  /** See `Caller`. */
  get authorization(): string | undefined {
    return this.#stream.authorization
  }

  /** The client's deadline; Infinity if it has none. */
  getDeadline(): Date | number {
    const { deadline } = this.#stream.context
    return deadline === Infinity ? Infinity : new Date(deadline)
  }

  /** Sends the response headers with metadata. */
  sendMetadata(metadata: Metadata): void {
    this.#stream.sendHeaders(metadata)
  }

  /** Calls `run` once the request of a unary call has arrived. */
  onRequest(run: () => void): void {
    this.#onRequest = run
  }

  /** Completes a call that has a single response. */
  respond(error: unknown, response: unknown, trailer: Metadata | undefined): void {
    if (error !== null && error !== undefined) {
      this.#stream.finish({ ...statusOf(error), ...(trailer && { metadata: trailer }) })
      return
    }
    this.#send(response)
    this.#stream.finish({ code: status.OK, details: '', ...(trailer && { metadata: trailer }) })
  }

  /**
   * Ends the call with an error.
   *
   * @param summary what went wrong
   * @param error the cause
   */
  fail(code: number, summary: string, error: unknown): void {
    this.#stream.finish({
      code,
      details: `${summary} ${error instanceof Error ? error.message : String(error)}`,
    })
  }

  /** Ends the response stream, optionally with trailing metadata. */
  override end(...args: unknown[]): this {
    const [first] = args
    if (isMetadata(first)) {
      this.#trailer = first
      return super.end()
    }
    return super.end(...(args as []))
  }

  override _read(): void {
    this.#stream.resume()
  }

  override _write(response: unknown, _encoding: string, done: () => void): void {
    this.#send(response)
    if (this.#stream.unsentBytes <= HIGH_WATER_BYTES) done()
    else this.#pendingWrite = done
  }

  override _final(done: () => void): void {
    this.#stream.finish({ code: status.OK, details: '', ...(this.#trailer && { metadata: this.#trailer }) })
    done()
  }

  #send(response: unknown): void {
    if (this.#stream.full) {
      // The client keeps sending calls without reading the responses.
      this.#stream.abort()
      this.#closed(true)
      return
    }
    let bytes: Uint8Array
    try {
      bytes = this.#method.responseSerialize(response)
    } catch (error) {
      this.fail(status.INTERNAL, 'Error serializing response:', error)
      return
    }
    this.#stream.send(bytes)
  }

  #message(bytes: Uint8Array): void {
    let request: unknown
    try {
      request = this.#method.requestDeserialize(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))
    } catch (error) {
      this.fail(status.INTERNAL, 'Error deserializing request:', error)
      return
    }
    if (this.#method.requestStream) {
      if (!this.push(request)) this.#stream.pause()
    } else if (this.request === undefined) this.request = request
    else this.#stream.finish({ code: status.UNIMPLEMENTED, details: 'Received a second request message' })
  }

  #ended(): void {
    if (this.#method.requestStream) this.#endRequests()
    else if (this.request !== undefined) this.#onRequest?.()
    else this.#stream.finish({ code: status.UNIMPLEMENTED, details: 'Received no request message' })
  }

  #endRequests(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.push(null)
  }

  #resumeWrite(): void {
    if (this.#stream.unsentBytes > HIGH_WATER_BYTES) return
    const resume = this.#pendingWrite
    this.#pendingWrite = undefined
    resume?.()
  }

  #closed(isBroken: boolean): void {
    if (isBroken) {
      this.cancelled = true
      this.emit('cancelled', 'cancelled')
    }
    this.#resumeWrite()
    if (!this.#method.requestStream || this.readableEnded) this.destroy()
    else {
      // End the request stream normally, because iterating over a destroyed stream would throw.
      this.once('end', () => this.destroy())
      this.#endRequests()
    }
  }
}

function isMetadata(value: unknown): value is Metadata {
  return typeof value === 'object' && value !== null && 'toHttp2Headers' in value
}

/** Converts a handler's error to a status. */
function statusOf(error: unknown): CallStatus {
  const { code, details, message, metadata, unexpected } = error as Partial<Record<string, unknown>>
  if (unexpected !== undefined) return error as CallStatus
  const { diagnosis, error: detail } = error as Partial<CallStatus>
  return {
    code: typeof code === 'number' ? code : status.UNKNOWN,
    details: typeof details === 'string' ? details : typeof message === 'string' ? message : 'Unknown Error',
    ...(isMetadata(metadata) && { metadata }),
    ...(diagnosis && { diagnosis }),
    ...(detail && { error: detail }),
  }
}
