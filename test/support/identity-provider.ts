import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { exportJWK, generateKeyPair, type JWK, type JWTHeaderParameters, SignJWT } from 'jose'
import Provider, { type Adapter } from 'oidc-provider'
import type { Pair } from './tls/authority.ts'

export const AUDIENCE = 'balsa'

/** A real OpenID provider on loopback. Its one client, `web`, is in the groups `shop` and `team-blue`. */
export class IdentityProvider implements AsyncDisposable {
  url = ''
  ttlSeconds = 600
  /** How often its keys were requested. */
  fetches = 0
  /** While set, it accepts connections and never responds. */
  isHanging = false
  /** While set, it responds with HTTP 503. */
  isDown = false
  readonly #server: Server
  #keys: JWK[] = []
  #handle: RequestListener | undefined

  private constructor(tls: Pair | undefined) {
    const listener: RequestListener = (request, response) => {
      if (request.url === '/jwks') this.fetches++
      if (this.isDown) response.writeHead(503).end()
      else if (!this.isHanging) this.#handle!(request, response)
    }
    this.#server = tls ? createTlsServer(tls, listener) : createServer(listener)
  }

  static async start(tls?: Pair, port = 0): Promise<IdentityProvider> {
    const provider = new IdentityProvider(tls)
    await once(provider.#server.listen(port, '127.0.0.1').unref(), 'listening')
    provider.url = `http${tls ? 's' : ''}://127.0.0.1:${(provider.#server.address() as AddressInfo).port}`
    await provider.rotate()
    return provider
  }

  /** The public half of its current key. */
  get publicKey(): JWK {
    const { kty, n, e, kid } = this.#keys[0]!
    return { kty, n, e, kid }
  }

  /** Signs with a new key from now on. */
  async rotate({ keepsOldKeys = true } = {}): Promise<void> {
    const { privateKey } = await generateKeyPair('RS256', { extractable: true })
    const key = { ...(await exportJWK(privateKey)), kid: crypto.randomUUID() }
    this.#keys = [key, ...(keepsOldKeys ? this.#keys : [])]
    const client = { client_id: 'web', client_secret: 'secret', grant_types: ['client_credentials'] }
    const handle = new Provider(this.url, {
      // JSON Web Tokens are not stored.
      adapter: () => ({ find: () => Promise.resolve(undefined) }) as unknown as Adapter,
      clients: [{ ...client, redirect_uris: [], response_types: [] }],
      jwks: { keys: this.#keys },
      ttl: { ClientCredentials: () => this.ttlSeconds },
      extraTokenClaims: () => ({ groups: ['shop', 'team-blue'] }),
      features: {
        devInteractions: { enabled: false },
        clientCredentials: { enabled: true },
        resourceIndicators: {
          enabled: true,
          getResourceServerInfo: (_context, resource) => ({
            scope: '',
            audience: resource.replace('urn:', ''),
            accessTokenFormat: 'jwt',
            jwt: { sign: { alg: 'RS256', kid: key.kid } },
          }),
        },
      },
    }).callback()
    this.#handle = (request, response) => void handle(request, response)
  }

  /** Gets a token as a workload would, with the client credentials grant. */
  async token(audience = AUDIENCE): Promise<string> {
    const response = await fetch(`${this.url}/token`, {
      method: 'POST',
      headers: { authorization: `Basic ${btoa('web:secret')}` },
      body: new URLSearchParams({ grant_type: 'client_credentials', resource: `urn:${audience}` }),
    })
    const body = (await response.json()) as { access_token: string }
    assert.ok(response.ok, JSON.stringify(body))
    return body.access_token
  }

  /** The claims of a valid token, with these changes. */
  claims(changes: object = {}): Record<string, unknown> {
    return { iss: this.url, aud: AUDIENCE, sub: 'web', exp: Math.floor(Date.now() / 1000) + 600, ...changes }
  }

  /** Signs a token that the provider itself would not issue. */
  sign(changes: object = {}, header: Partial<JWTHeaderParameters> = {}): Promise<string> {
    const key = this.#keys[0]!
    return new SignJWT(this.claims(changes))
      .setProtectedHeader({ alg: 'RS256', kid: key.kid!, ...header })
      .sign({ ...key })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    await new Promise((resolve) => this.#server.close(resolve))
  }
}
