import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http'
import { Readable, Writable } from 'node:stream'
import type { Backlog } from './backlog.ts'
import type { ClientAccount } from './client-accounts.ts'
import { ErrorCode } from './http2/frames.ts'
import type { Headers } from './http2/headers.ts'
import { encodeHeaders, type Field } from './http2/hpack.ts'
import type { CallStream, StreamListener } from './http2/stream.ts'
import { INTERNAL_MESSAGE, type ErrorHandler } from '../common/error-handler.ts'
import { AbortedError } from '../common/errors.ts'
import { NO_BYTES } from '../wire/encoding/protobuf.ts'

/**
 * A non-gRPC request. Node's `IncomingMessage` also fits this type, so handlers are independent of the HTTP version.
 */
export type PlainRequest = Readable &
  Pick<IncomingMessage, 'method' | 'url' | 'headers'> &
  Partial<Pick<IncomingMessage, 'socket'>> & {
    /** See `accountOf`. */
    readonly account?: ClientAccount | undefined
  }

/** Node's server uses the same socket object for all requests on an HTTP/1.1 connection. */
export const socketAccounts = new WeakMap<object, ClientAccount>()

/** Returns the account of a request's connection; undefined if its port keeps none. */
export function accountOf({ account, socket }: PlainRequest): ClientAccount | undefined {
  return account ?? (socket && socketAccounts.get(socket))
}

/** The response to a non-gRPC request. Node's `ServerResponse` also fits this type. */
export interface PlainResponse extends Writable {
  readonly headersSent: boolean
  /** HTTP/1.1 only: true while Node applies chunked encoding to writes. */
  chunkedEncoding?: boolean
  /** Sets a header to send in addition to those passed to `writeHead`. */
  setHeader(name: string, value: string): unknown
  writeHead(status: number, headers: OutgoingHttpHeaders): unknown
}

/** Handles non-gRPC requests. */
export type PlainHandler = (request: PlainRequest, response: PlainResponse) => void

/** A request is aborted if its client sends nothing for this many milliseconds partway through. */
const BODY_IDLE_TIMEOUT_MS = 65_000

/** Reads a request body. Resolves to undefined if it exceeds `maxBytes`. Rejects with AbortedError if it is cut off. */
export async function readBody(request: PlainRequest, maxBytes: number): Promise<Buffer | undefined> {
  const chunks: Buffer[] = []
  let size = 0
  const idleTimer = setTimeout(() => request.destroy(), BODY_IDLE_TIMEOUT_MS)
  try {
    // Do not destroy the request on an early return, or the client would not receive the error.
    for await (const chunk of request.iterator({ destroyOnReturn: false })) {
      idleTimer.refresh()
      size += (chunk as Buffer).length
      if (size > maxBytes) return undefined
      chunks.push(chunk as Buffer)
    }
  } catch (cause) {
    throw new AbortedError('the request is incomplete', { cause })
  } finally {
    clearTimeout(idleTimer)
  }
  return Buffer.concat(chunks)
}

/** A non-gRPC request received over HTTP/2, and its response. */
export class PlainExchange implements StreamListener {
  readonly request: Http2Request
  readonly response: Http2Response
  readonly #stream: CallStream

  constructor(stream: CallStream, headers: Headers, backlog: Backlog, account: ClientAccount | undefined) {
    this.#stream = stream
    this.request = new Http2Request(stream, headers, account)
    this.response = new Http2Response(stream, headers.get(':method') === 'HEAD', backlog)
    // Ignore errors from a disconnected client. Without a listener, they would crash the process.
    for (const emitter of [this.request, this.response]) emitter.on('error', () => {})
    if (headers.get('expect')?.toLowerCase() === '100-continue') stream.headers(CONTINUE, false)
  }

  // ---- stream events ----

  /** Request trailers are ignored. */
  headers(): void {}

  data(bytes: Buffer, from: number, to: number): void {
    const { request, response } = this
    // Discard the rest of a body that is no longer being read.
    if (request.destroyed || response.writableEnded) return
    if (!request.push(Buffer.from(bytes.subarray(from, to)))) this.#stream.pause()
  }

  left(): void {
    this.response.left()
  }

  ended(): void {
    if (!this.request.destroyed) this.request.push(null)
  }

  closed(code: number | undefined): void {
    this.request.destroy()
    if (code !== undefined) this.response.destroy()
  }
}

const CONTINUE = encodeHeaders([[':status', '100']])

class Http2Request extends Readable implements PlainRequest {
  readonly method: string
  readonly url: string
  readonly account: ClientAccount | undefined
  readonly headers: IncomingMessage['headers']
  readonly #stream: CallStream

  constructor(stream: CallStream, headers: Headers, account: ClientAccount | undefined) {
    super()
    this.account = account
    this.#stream = stream
    this.method = headers.get(':method')!
    this.url = headers.get(':path')!
    const names = headers.fields.map(([name]) => name).filter((name) => !name.startsWith(':'))
    this.headers = Object.fromEntries(names.map((name) => [name, headers.get(name)]))
    this.headers.host = headers.get(':authority') ?? this.headers.host
  }

  override _read(): void {
    this.#stream.resume()
  }
}

class Http2Response extends Writable implements PlainResponse {
  headersSent = false
  readonly #stream: CallStream
  readonly #isHead: boolean
  readonly #extraHeaders: Field[] = []
  readonly #backlog: Backlog
  /** Resumes a write that is waiting for the client. */
  #pendingWrite: (() => void) | undefined

  /** @param isHead true for a HEAD request, which gets only the headers */
  constructor(stream: CallStream, isHead: boolean, backlog: Backlog) {
    // Strings wait as they are, because each small buffer would keep a whole pool while the client does not read.
    super({ decodeStrings: false })
    this.#stream = stream
    this.#isHead = isHead
    this.#backlog = backlog
  }

  setHeader(name: string, value: string): void {
    this.#extraHeaders.push([name.toLowerCase(), value])
  }

  writeHead(status: number, headers: OutgoingHttpHeaders): void {
    this.headersSent = true
    const fields = Object.entries(headers).map(([name, value]): Field => [name.toLowerCase(), String(value)])
    const date = new Date().toUTCString()
    this.#stream.headers(
      encodeHeaders([[':status', String(status)], ['date', date], ...this.#extraHeaders, ...fields]),
      this.#isHead,
    )
  }

  override _write(chunk: Buffer | string, encoding: BufferEncoding, done: () => void): void {
    if (!this.headersSent) this.writeHead(200, {})
    if (this.#backlog.isFull) {
      // The client keeps sending requests without reading the responses.
      this.#stream.reset(ErrorCode.EnhanceYourCalm)
      this.destroy()
      return
    }
    this.#stream.data(NO_BYTES, typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk)
    if (this.#stream.unsentBytes === 0) done()
    else this.#pendingWrite = done
  }

  override _final(done: () => void): void {
    if (!this.headersSent) this.writeHead(200, {})
    this.#stream.end()
    // A paused stream would never close.
    this.#stream.resume()
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.writableFinished) this.#stream.reset(ErrorCode.Cancel)
    done(error)
  }

  /** Called when some of the queued data has been sent. */
  left(): void {
    if (this.#stream.unsentBytes > 0) return
    const resume = this.#pendingWrite
    this.#pendingWrite = undefined
    resume?.()
  }
}

/** Wraps a handler, so that an error that it throws or rejects with fails only its request. */
export function guardedHandler(
  handle: (request: PlainRequest, response: PlainResponse) => Promise<void> | void,
  onError: ErrorHandler,
): PlainHandler {
  return (request, response) => {
    new Promise((resolve) => resolve(handle(request, response))).catch((error: unknown) => {
      onError(error)
      sendInternalError(response)
    })
  }
}

/** Ends a response after an unexpected error. One that has begun is cut off, so that it does not look complete. */
export function sendInternalError(response: PlainResponse): void {
  if (response.headersSent) return void response.destroy()
  response.writeHead(500, { 'Content-Type': 'text/plain; charset=utf-8' })
  response.end(`${INTERNAL_MESSAGE}\n`)
}
