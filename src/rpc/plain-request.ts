import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http'
import { Readable, Writable } from 'node:stream'
import type { Backlog } from './backlog.ts'
import { nextConnectionNumber } from './caller-headers.ts'
import { ErrorCode } from './http2/frames.ts'
import type { Headers } from './http2/headers.ts'
import { encodeHeaders, type Field } from './http2/hpack.ts'
import type { Http2Stream, StreamListener } from './http2/stream.ts'

/** A request that is not gRPC. Node's `IncomingMessage` is one, too, so handlers need not know the version of HTTP. */
export type PlainRequest = Readable &
  Pick<IncomingMessage, 'method' | 'url' | 'headers'> &
  Partial<Pick<IncomingMessage, 'socket'>> & {
    /** See `connectionOf`. */
    readonly connectionNumber?: number
  }

/** Node's server keeps the same socket for all requests of an HTTP/1.1 connection. */
const socketNumbers = new WeakMap<object, number>()

/** The `Caller.connection` of a request. */
export function connectionOf({ connectionNumber, socket }: PlainRequest): number | undefined {
  if (connectionNumber !== undefined || socket === undefined) return connectionNumber
  if (!socketNumbers.has(socket)) socketNumbers.set(socket, nextConnectionNumber())
  return socketNumbers.get(socket)
}

/** The response to such a request. Node's `ServerResponse` is one, too. */
export interface PlainResponse extends Writable {
  readonly headersSent: boolean
  /** Only with HTTP/1.1: true while Node frames what is written as chunks. */
  chunkedEncoding?: boolean
  /** Sets a header that is sent beside those of `writeHead`. */
  setHeader(name: string, value: string): unknown
  writeHead(status: number, headers: OutgoingHttpHeaders): unknown
}

/** Handles such requests. */
export type PlainHandler = (request: PlainRequest, response: PlainResponse) => void

/** A client that sends nothing for this long in the middle of a request is gone, in milliseconds. */
const SILENCE_MS = 65_000

/** Reads the body of a request as text. Resolves to undefined if it has more than `mostBytes`. */
export async function bodyOf(request: PlainRequest, mostBytes: number): Promise<string | undefined> {
  const pieces: Buffer[] = []
  let size = 0
  const silence = setTimeout(() => request.destroy(), SILENCE_MS)
  try {
    // If the request were destroyed, its client would not get the error.
    for await (const piece of request.iterator({ destroyOnReturn: false })) {
      silence.refresh()
      size += (piece as Buffer).length
      if (size > mostBytes) return undefined
      pieces.push(piece as Buffer)
    }
  } finally {
    clearTimeout(silence)
  }
  return Buffer.concat(pieces).toString()
}

const NO_BYTES = new Uint8Array(0)

/** A request that came by HTTP/2, and its response. */
export class PlainExchange implements StreamListener {
  readonly request: Http2Request
  readonly response: Http2Response
  readonly #stream: Http2Stream

  constructor(stream: Http2Stream, headers: Headers, backlog: Backlog, connection: number) {
    this.#stream = stream
    this.request = new Http2Request(stream, headers, connection)
    this.response = new Http2Response(stream, headers.get(':method') === 'HEAD', backlog)
    // Whoever is gone needs no answer. Without a listener, such an error would end the process.
    for (const each of [this.request, this.response]) each.on('error', () => {})
    if (headers.get('expect')?.toLowerCase() === '100-continue') stream.headers(CONTINUE, false)
  }

  // ---- events of the stream ----

  /** Trailers of a request have no meaning here. */
  headers(): void {}

  data(bytes: Buffer, from: number, to: number): void {
    const { request, response } = this
    // The rest of a body that nobody reads is dropped.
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
  readonly connectionNumber: number
  readonly headers: IncomingMessage['headers']
  readonly #stream: Http2Stream

  constructor(stream: Http2Stream, headers: Headers, connection: number) {
    super()
    this.connectionNumber = connection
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
  readonly #stream: Http2Stream
  readonly #isHead: boolean
  readonly #set: Field[] = []
  readonly #backlog: Backlog
  /** Continues a write that waits for the client. */
  #waiting: (() => void) | undefined

  /** @param isHead whether only the headers are wanted */
  constructor(stream: Http2Stream, isHead: boolean, backlog: Backlog) {
    super()
    this.#stream = stream
    this.#isHead = isHead
    this.#backlog = backlog
  }

  setHeader(name: string, value: string): void {
    this.#set.push([name.toLowerCase(), value])
  }

  writeHead(status: number, headers: OutgoingHttpHeaders): void {
    this.headersSent = true
    const fields = Object.entries(headers).map(([name, value]): Field => [name.toLowerCase(), String(value)])
    const date = new Date().toUTCString()
    this.#stream.headers(
      encodeHeaders([[':status', String(status)], ['date', date], ...this.#set, ...fields]),
      this.#isHead,
    )
  }

  override _write(bytes: Buffer, _encoding: string, done: () => void): void {
    if (!this.headersSent) this.writeHead(200, {})
    if (this.#backlog.isFull) {
      // The client sends many requests and does not read the answers.
      this.#stream.reset(ErrorCode.EnhanceYourCalm)
      this.destroy()
      return
    }
    this.#stream.data(NO_BYTES, bytes)
    if (this.#stream.unsentBytes === 0) done()
    else this.#waiting = done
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

  /** Some of what was written has left this process. */
  left(): void {
    if (this.#stream.unsentBytes > 0) return
    const go = this.#waiting
    this.#waiting = undefined
    go?.()
  }
}
