import { ClientStream } from './client-stream.ts'
import { DialedConnection, type DialOptions } from './dialed-connection.ts'
import type { Field } from './http2/hpack.ts'
import type { Headers } from './http2/headers.ts'
import type { MessageListener, MessageStream, StreamStatus } from './message-stream.ts'
import { status } from './status.ts'
import { formatTimeout } from './timeouts.ts'

/** Almost 25 days. A grpc-js server overflows on a longer timeout, and may end the call immediately. */
const MAX_TIMEOUT_MS = 2_147_483_000

/** Receives the result of a call. */
export interface CallListener {
  succeeded(response: Uint8Array, trailers: Headers | undefined): void
  /** @param trailers the server's trailers; undefined if it sent none */
  failed(failure: StreamStatus, trailers: Headers | undefined): void
}

/** Makes calls to one address over a single connection. If the connection is lost, the next call opens a new one. */
export class Channel {
  /** `host:port` */
  readonly address: string
  readonly #options: DialOptions
  #connection: DialedConnection | undefined

  /** Connects lazily, on the first call. */
  constructor(address: string, options: DialOptions) {
    this.address = address
    this.#options = options
  }

  /**
   * Makes a unary call. If the server refuses it without processing it, for example because it is shutting down, the
   * call is retried once.
   *
   * @param path `/service/method`
   * @param timeoutMs the call's timeout; Infinity for none
   * @param extraHeaders additional headers for this call
   * @returns a handle that cancels the call, after which no result is delivered
   */
  call(
    path: string,
    request: Uint8Array,
    timeoutMs: number,
    callbacks: CallListener,
    extraHeaders: readonly Field[] = [],
  ): Pick<MessageStream, 'abort'> {
    const { maxMessageBytes } = this.#options
    const headers: readonly Field[] =
      timeoutMs === Infinity
        ? extraHeaders
        : [['grpc-timeout', formatTimeout(Math.min(timeoutMs, MAX_TIMEOUT_MS))], ...extraHeaders]
    const attempt = (isFirst: boolean): ClientStream => {
      let response: Uint8Array | undefined
      const listener: MessageListener = {
        message: (bytes) => (response = bytes),
        closed(failure) {
          if (isFirst && current.isRefused) current = attempt(false)
          else if (failure !== undefined) callbacks.failed(failure, current.trailers)
          else if (response !== undefined) callbacks.succeeded(response, current.trailers)
          else callbacks.failed({ code: status.INTERNAL, details: 'the response has no message' }, undefined)
        },
      }
      const stream = new ClientStream(this.#open(), path, { maxMessageBytes, headers }, listener)
      stream.send(request)
      stream.end()
      return stream
    }
    let current = attempt(true)
    return { abort: () => current.abort() }
  }

  /**
   * Opens a stream.
   *
   * @param headers additional headers for this call
   */
  stream(path: string, listener: MessageListener, headers: readonly Field[] = []): MessageStream {
    const { maxMessageBytes } = this.#options
    return new ClientStream(this.#open(), path, { maxMessageBytes, headers }, listener)
  }

  /** Closes the connection and fails all of its calls. The next call opens a new connection. */
  close(): void {
    this.#connection?.close()
    this.#connection = undefined
  }

  #open(): DialedConnection {
    if (this.#connection?.isOpen !== true)
      this.#connection = new DialedConnection(this.address, this.#options)
    return this.#connection
  }
}
