import { once } from 'node:events'
import { createServer, type IncomingMessage, request as send, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type AccessKey, envFor, type S3Server } from './s3-servers.ts'

const LIFETIME_MS = 6000
const CREDENTIALS_PATH = '/container-credentials'

/**
 * A container credentials endpoint whose keys expire within seconds, and a front for the S3 server that enforces it.
 * The server cannot expire keys that soon, but it still checks every signature.
 */
export class ExpiringKeys implements Disposable {
  /** The ids of the keys with which an object was stored. */
  readonly used = new Set<string>()
  /** For each rejected request, how long ago its key had expired. */
  readonly rejectedAfterMs: number[] = []
  readonly issued: (AccessKey & { readonly expiresAtMs: number })[] = []
  readonly #server: S3Server
  readonly #front = createServer((request, response) => {
    if (request.url === CREDENTIALS_PATH) void this.#handOut(response)
    else this.#forward(request, response)
  })

  static async start(server: S3Server): Promise<ExpiringKeys> {
    const keys = new ExpiringKeys(server)
    await once(keys.#front.listen(0, '127.0.0.1'), 'listening')
    return keys
  }

  private constructor(server: S3Server) {
    this.#server = server
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#front.address() as AddressInfo).port}`
  }

  get env(): Readonly<Record<string, string>> {
    return { ...envFor(this.url), AWS_CONTAINER_CREDENTIALS_FULL_URI: this.url + CREDENTIALS_PATH }
  }

  /** Like a real endpoint, returns the same key until it is close to expiring. */
  async #handOut(response: ServerResponse): Promise<void> {
    try {
      if ((this.issued.at(-1)?.expiresAtMs ?? 0) - Date.now() < LIFETIME_MS / 2)
        this.issued.push({ ...(await this.#server.issueKey()), expiresAtMs: Date.now() + LIFETIME_MS })
    } catch {
      return void response.writeHead(503).end()
    }
    const key = this.issued.at(-1)!
    response.end(
      JSON.stringify({
        AccessKeyId: key.accessKeyId,
        SecretAccessKey: key.secretAccessKey,
        Token: key.sessionToken ?? '',
        Expiration: new Date(key.expiresAtMs).toISOString(),
      }),
    )
  }

  #forward(request: IncomingMessage, response: ServerResponse): void {
    const { method, url: path, headers } = request
    const id = /Credential=([^/]+)/.exec(headers.authorization ?? '')?.[1]
    const key = this.issued.find(({ accessKeyId }) => accessKeyId === id)
    if (key === undefined) return reject(request, response, 403, 'InvalidAccessKeyId')
    if (Date.now() > key.expiresAtMs) {
      this.rejectedAfterMs.push(Date.now() - key.expiresAtMs)
      return reject(request, response, 400, 'ExpiredToken')
    }
    // The Host header is signed, so it is passed on unchanged.
    const forwarded = send(this.#server.url, { method, path, headers, agent: false }, (answer) => {
      if (method === 'PUT' && answer.statusCode === 200) this.used.add(key.accessKeyId)
      answer
        .on('error', () => response.destroy())
        .pipe(response.writeHead(answer.statusCode!, answer.headers))
    })
    request.on('error', () => forwarded.destroy()).pipe(forwarded.on('error', () => response.destroy()))
  }

  [Symbol.dispose](): void {
    this.#front.close().closeAllConnections()
  }
}

function reject(request: IncomingMessage, response: ServerResponse, status: number, code: string): void {
  request.resume().on('end', () => response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`))
}
