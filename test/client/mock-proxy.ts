import { once } from 'node:events'
import {
  connect,
  constants,
  createServer,
  type ClientHttp2Session,
  type Http2Server,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import type { AddressInfo } from 'node:net'

/** A response from the proxy itself: headers and a page body. */
export interface ProxyResponse {
  readonly headers: OutgoingHttpHeaders
  readonly page?: string
}

/** An HTTP/2 proxy in front of a node. A test can make it respond instead of forwarding. */
export class MockProxy implements AsyncDisposable {
  readonly requestedPaths: string[] = []
  /** Returns the proxy's own response, or undefined to forward the request. */
  respond: (headers: IncomingHttpHeaders) => ProxyResponse | undefined
  /** If set, drops everything the node sends. */
  isSilent = false
  /** Resets a stream on which a client sends more bytes than this, as nginx does by default. */
  maxBytes = Infinity
  readonly #server: Http2Server
  readonly #sessions = new Set<{ destroy(): void }>()
  #node: ClientHttp2Session | undefined

  private constructor(node: string | undefined, respond: MockProxy['respond']) {
    this.respond = respond
    if (node !== undefined) this.#node = connect(`http://${node}`).on('error', () => {})
    this.#server = createServer()
      .on('session', (session) => this.#sessions.add(session.on('error', () => {})))
      .on('stream', (stream, headers) =>
        this.#serve(
          (stream as ServerHttp2Stream).on('error', () => {}),
          headers,
        ),
      )
  }

  /** @param node the node's `host:port`, or undefined if the proxy always responds itself */
  static async start(
    node: string | undefined,
    respond: MockProxy['respond'] = () => undefined,
  ): Promise<MockProxy> {
    const proxy = new MockProxy(node, respond)
    proxy.#server.listen(0, '127.0.0.1')
    await once(proxy.#server, 'listening')
    return proxy
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** Closes all client connections, as a restarting proxy does. */
  cut(): void {
    for (const session of this.#sessions) session.destroy()
    this.#sessions.clear()
  }

  #serve(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    this.requestedPaths.push(headers[':path']!)
    const own = this.respond(headers)
    if (own !== undefined) {
      stream.respond(own.headers)
      stream.end(own.page)
      return
    }
    const passed = this.#node!.request(headers).on('error', () => {})
    stream.pipe(passed)
    let bytes = 0
    stream.on('data', (piece: Buffer) => {
      bytes += piece.length
      if (bytes > this.maxBytes) stream.close(constants.NGHTTP2_INTERNAL_ERROR)
    })
    passed.on('response', (response) => {
      stream.respond(response, { waitForTrailers: true })
      passed.on('data', (bytes: Buffer) => this.isSilent || stream.write(bytes))
      passed.on('end', () => stream.end())
    })
    let trailers: IncomingHttpHeaders = {}
    passed.on('trailers', (found: IncomingHttpHeaders) => (trailers = found))
    stream.on('wantTrailers', () => stream.sendTrailers(trailers))
    stream.on('close', () => passed.close())
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#node?.destroy()
    this.cut()
    this.#server.close()
  }
}
