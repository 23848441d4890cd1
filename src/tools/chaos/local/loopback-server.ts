import type { IncomingMessage, Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'

/** An import would also load Node's WebSocket client into every node. */
const { createServer, request: send } = process.getBuiltinModule('node:http')

const HOST = '127.0.0.1'

/** A request may wait for nodes to start or stop. */
const RESPONSE_TIMEOUT_MS = 300_000

/** The body is sent as JSON. */
export interface JsonResponse {
  readonly status: number
  readonly body: unknown
}

/** A JSON HTTP server for other local processes, listening on a free loopback port. */
export class LoopbackServer implements AsyncDisposable {
  readonly #server: Server

  private constructor(server: Server) {
    this.#server = server
  }

  /** @param handler receives the method and path as one string, such as `PUT /nodes`. Must not reject. */
  static async listen(
    handler: (route: string, request: IncomingMessage) => Promise<JsonResponse>,
  ): Promise<LoopbackServer> {
    const server = createServer((request, response) => {
      void handler(`${request.method} ${request.url}`, request).then(({ status, body }) =>
        response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`),
      )
    })
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject)
      server.listen({ host: HOST, port: 0 }, resolve)
    })
    return new LoopbackServer(server)
  }

  /** The `host:port` that the server listens on. */
  get address(): string {
    return `${HOST}:${(this.#server.address() as AddressInfo).port}`
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()))
    this.#server.closeAllConnections()
    await closed
  }
}

/** Calls a `LoopbackServer`. With NODE_USE_ENV_PROXY, `fetch` would send the request and its credentials to a proxy. */
export async function callLoopback(
  method: 'PUT' | 'DELETE',
  url: string,
  { headers, body }: { readonly headers?: Record<string, string>; readonly body?: unknown },
): Promise<JsonResponse> {
  const options = { method, headers, agent: false, signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS) }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    send(url, options, resolve).on('error', reject).end(JSON.stringify(body))
  })
  return { status: response.statusCode ?? 0, body: JSON.parse((await text(response)) || '{}') as unknown }
}
