import {
  Metadata,
  type MethodDefinition,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js'
import { Duplex } from 'node:stream'
import type { AcceptedStream } from './accepted-stream.ts'
import { status } from './status.ts'
import type { CallStatus } from './trailers.ts'

type Method = MethodDefinition<unknown, unknown>
type Done = (error: unknown, response?: unknown, trailer?: Metadata) => void
/** A grpc-js method implementation, of any of gRPC's four method types. */
type Implementation = (call: ServiceCall, done?: Done) => void

/** A handler's writes block while more than this many bytes are unsent. */
const ENOUGH_BYTES = 256 * 1024

/**
 * Adapts a service written for the grpc-js server, such as health or reflection. Returns its handlers by path. Throws
 * if a method has no implementation.
 */
export function handlersOf(
  definition: ServiceDefinition,
  implementation: UntypedServiceImplementation,
): ReadonlyMap<string, (stream: AcceptedStream) => void> {
  return new Map(
    Object.entries(definition).map(([name, method]) => {
      const found =
        implementation[name] ?? implementation[method.originalName ?? ''] ?? implementation[lower(name)]
      if (found === undefined) throw new TypeError(`no implementation for ${method.path}`)
      const run = found.bind(implementation) as unknown as Implementation
      return [method.path, (stream: AcceptedStream) => begin(new ServiceCall(stream, method), method, run)]
    }),
  )
}

function lower(name: string): string {
  return name.charAt(0).toLowerCase() + name.slice(1)
}

function begin(call: ServiceCall, method: Method, run: Implementation): void {
  const done: Done = (error, response, trailer) => call.answer(error, response, trailer)
  const start = (): void => {
    try {
      run(call, method.responseStream ? undefined : done)
    } catch (error) {
      call.fail(status.UNKNOWN, 'Server method handler threw error', error)
    }
  }
  if (method.requestStream) start()
  else call.whenAsked(start)
}

/** A call with the interface that grpc-js passes to handlers. */
class ServiceCall extends Duplex {
  readonly metadata: Metadata
  request: unknown = undefined
  cancelled = false
  readonly #stream: AcceptedStream
  readonly #method: Method
  /** Resumes a write that is waiting for the client. */
  #waiting: (() => void) | undefined
  #hasEnded = false
  #asked: (() => void) | undefined
  #trailer: Metadata | undefined

  constructor(stream: AcceptedStream, method: Method) {
    super({ objectMode: true, allowHalfOpen: true, autoDestroy: false })
    this.#stream = stream
    this.#method = method
    this.metadata = metadataOf(stream)
    // A handler may end the call by emitting an error.
    this.on('error', (error) => stream.finish(statusOf(error)))
    stream.hear({
      message: (bytes) => this.#message(bytes),
      left: () => this.#go(),
      ended: () => this.#ended(),
      closed: (why) => this.#closed(why !== undefined),
    })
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
    this.#stream.begin(metadata)
  }

  /** Calls `run` once the request of a unary call has arrived. */
  whenAsked(run: () => void): void {
    this.#asked = run
  }

  /** Completes a call that has a single response. */
  answer(error: unknown, response: unknown, trailer: Metadata | undefined): void {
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
  fail(code: number, what: string, error: unknown): void {
    this.#stream.finish({
      code,
      details: `${what} ${error instanceof Error ? error.message : String(error)}`,
    })
  }

  /** Ends the response stream, optionally with trailing metadata. */
  override end(...last: unknown[]): this {
    const [first] = last
    if (first instanceof Metadata) {
      this.#trailer = first
      return super.end()
    }
    return super.end(...(last as []))
  }

  override _read(): void {
    this.#stream.resume()
  }

  override _write(response: unknown, _encoding: string, done: () => void): void {
    this.#send(response)
    if (this.#stream.unsentBytes <= ENOUGH_BYTES) done()
    else this.#waiting = done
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
    else if (this.request !== undefined) this.#asked?.()
    else this.#stream.finish({ code: status.UNIMPLEMENTED, details: 'Received no request message' })
  }

  #endRequests(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.push(null)
  }

  #go(): void {
    if (this.#stream.unsentBytes > ENOUGH_BYTES) return
    const go = this.#waiting
    this.#waiting = undefined
    go?.()
  }

  #closed(isBroken: boolean): void {
    if (isBroken) {
      this.cancelled = true
      this.emit('cancelled', 'cancelled')
    }
    this.#go()
    if (!this.#method.requestStream || this.readableEnded) this.destroy()
    else {
      // End the request stream normally, because iterating over a destroyed stream would throw.
      this.once('end', () => this.destroy())
      this.#endRequests()
    }
  }
}

/** The metadata names and values that grpc-js accepts. For any others, it would print a warning on every call. */
const NAME = /^[0-9a-z_.-]+$/
const VALUE = /^[ -~]*$/

function metadataOf({ context }: AcceptedStream): Metadata {
  const fields: Record<string, string> = {}
  for (const [name] of context.headers.fields) {
    const value = context.headers.get(name)!
    if (NAME.test(name) && VALUE.test(value)) fields[name] = value
  }
  return Metadata.fromHttp2Headers(fields)
}

/** Converts a handler's error to a status. */
function statusOf(error: unknown): CallStatus {
  const { code, details, message, metadata } = error as Partial<Record<string, unknown>>
  return {
    code: typeof code === 'number' ? code : status.UNKNOWN,
    details: typeof details === 'string' ? details : typeof message === 'string' ? message : 'Unknown Error',
    ...(metadata instanceof Metadata && { metadata }),
  }
}
