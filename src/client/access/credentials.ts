import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { createSecureContext, type SecureContext } from 'node:tls'
import { diagnosisOf, InvalidArgumentError, UnauthenticatedError } from '../../common/errors.ts'
import type { DialTls } from '../../rpc/tls/dialer.ts'
import { certificatesIn, privateKeyIn, textOf } from '../../common/pem.ts'
import { protocolOptions } from '../../rpc/tls/protocol.ts'
import { CLIENT_NAME_HEADER, MAX_CLIENT_NAME_LENGTH } from '../../wire/admin/clients.ts'
import { withContext } from '../calls/error-context.ts'
import { MAX_TOKEN_LENGTH } from '../../wire/access/issuers.ts'

/**
 * PEM-encoded certificates or a private key: the contents as a string or bytes, a file path, or a function that
 * returns the contents. Files are read and functions are called for each connection, so renewed certificates take
 * effect without a restart.
 */
export type Pem = string | Uint8Array | (() => string | Uint8Array)

/** A client's TLS settings. */
export interface TlsOptions {
  /** The CAs to trust for the nodes' certificates. Default: the CAs that Node.js trusts. */
  readonly ca?: Pem | undefined
  /** The client certificate, if the cluster requires one. Requires `key`. */
  readonly cert?: Pem | undefined
  readonly key?: Pem | undefined
  /** The name expected in the nodes' certificates. Default: the host of each address. */
  readonly serverName?: string | undefined
}

const TLS_SCHEME = 'https://'

/** Returns the `host:port` of an endpoint that may be `http://host:port` or `https://host:port`. */
export function withoutScheme(endpoint: string): string {
  return endpoint.replace(/^https?:\/\/(.*?)\/?$/, '$1')
}

/**
 * True if any endpoint uses TLS. All connections then use it, because nodes advertise their addresses without a
 * scheme.
 */
export function usesTls(endpoints: readonly string[]): boolean {
  return endpoints.some((endpoint) => endpoint.startsWith(TLS_SCHEME))
}

/** Loads the certificates. Throws InvalidArgumentError if they are invalid. */
export function dialTls(options: TlsOptions): DialTls {
  if ((options.cert === undefined) !== (options.key === undefined)) {
    throw new InvalidArgumentError('tls.cert and tls.key must be set together')
  }
  return new ClientCertificates(options)
}

/** A client's certificates, reloaded for each connection. If the new ones are invalid, the old ones stay in use. */
class ClientCertificates implements DialTls {
  readonly serverName: string | undefined
  readonly #sources: readonly PemSource[]
  #texts: readonly (string | undefined)[]
  #context: SecureContext
  problem: string | undefined

  constructor({ ca, cert, key, serverName }: TlsOptions) {
    this.serverName = serverName
    this.#sources = [new PemSource('ca', ca), new PemSource('cert', cert), new PemSource('key', key)]
    this.#texts = this.#read()
    this.#context = this.#contextOf(this.#texts)
  }

  get context(): SecureContext {
    try {
      const texts = this.#read()
      if (texts.some((text, index) => text !== this.#texts[index])) {
        this.#context = this.#contextOf(texts)
        this.#texts = texts
      }
      this.problem = undefined
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error
      this.problem = error.message
    }
    return this.#context
  }

  #read(): readonly (string | undefined)[] {
    return this.#sources.map((source) => source.read())
  }

  #contextOf(texts: readonly (string | undefined)[]): SecureContext {
    const [authorities, clientCert, privateKey] = this.#sources
    const [ca, cert, key] = texts
    const files = {
      ca: ca === undefined ? undefined : authorities!.use(() => certificatesIn(ca).map(String)),
      cert: cert === undefined ? undefined : clientCert!.use(() => certificatesIn(cert).join('')),
      key: key === undefined ? undefined : privateKey!.use(() => privateKeyIn(key)),
    }
    // This also detects a key that does not match the certificate.
    return privateKey!.use(() => createSecureContext({ ...protocolOptions(), ...files }))
  }
}

/** The `ca`, `cert` or `key` option. */
class PemSource {
  readonly #name: 'ca' | 'cert' | 'key'
  /** Undefined unless the option is a file path. */
  readonly #path: string | undefined
  readonly #pem: Pem | undefined

  constructor(name: 'ca' | 'cert' | 'key', pem: Pem | undefined) {
    // An empty string has always meant "not set".
    this.#pem = pem === '' ? undefined : pem
    if (typeof pem === 'string' && pem !== '' && !pem.includes('-----BEGIN')) this.#path = resolve(pem)
    this.#name = name
  }

  /** Returns the PEM text, or undefined if the option is not set. Throws InvalidArgumentError. */
  read(): string | undefined {
    const pem = this.#pem
    const path = this.#path
    if (pem === undefined) return undefined
    let contents: unknown
    try {
      contents = path !== undefined ? readFileSync(path) : typeof pem === 'function' ? pem() : pem
    } catch (error) {
      throw this.#error(`cannot be read: ${(error as Error).message}`, error)
    }
    if (typeof contents === 'string') return contents
    if (contents instanceof Uint8Array) return textOf(contents)
    throw this.#error('must be a PEM string or bytes, a file path, or a function that returns PEM data')
  }

  #error(problem: string, cause?: unknown): InvalidArgumentError {
    const message = this.#path === undefined ? problem : `${this.#path} ${problem}`
    return withContext(new InvalidArgumentError(`tls.${this.#name} ${message}`, { cause }), {
      tlsOption: this.#name,
      message,
    })
  }

  /** Runs `parse`, and wraps any error in an InvalidArgumentError that names the option and its file. */
  use<T>(parse: () => T): T {
    try {
      return parse()
    } catch (error) {
      throw this.#error(`cannot be used: ${(error as Error).message}`, error)
    }
  }
}

/** Credentials for a cluster with access control: a user name and password, or a token from `issueToken`. */
export type Login = { readonly user: string; readonly password: string } | { readonly token: string }

/** A token that is replaced before it expires, such as that of a Kubernetes service account. */
export type RenewingLogin =
  { readonly tokenFile: string } | { readonly getToken: () => string | Promise<string> }

/** A login that needs no waiting. */
export type ImmediateLogin = Login | { readonly tokenFile: string }

/** The last token in each login's file. A long-running command builds its headers again for each call. */
const LAST_TOKENS = new WeakMap<ImmediateLogin, string>()

/**
 * Returns the authorization header (RFC 7617, RFC 6750). A token's file is read again whenever the header is. Throws
 * InvalidArgumentError if the token is malformed.
 */
export function loginHeaders(login: ImmediateLogin | undefined): Record<string, string> {
  if (login === undefined) return {}
  if ('token' in login) return { authorization: `Bearer ${checkToken(login.token, 'login.token')}` }
  if ('user' in login || !('tokenFile' in login)) {
    const { user, password } = login
    return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` }
  }
  const path = resolve(login.tokenFile)
  if (!LAST_TOKENS.has(login)) LAST_TOKENS.set(login, readTokenFile(path))
  return {
    get authorization() {
      try {
        LAST_TOKENS.set(login, readTokenFile(path))
      } catch {
        // The file is being replaced, and the last token may still be valid.
      }
      return `Bearer ${LAST_TOKENS.get(login)!}`
    },
  }
}

/** True if another token may succeed. One that matches no binding may predate the claim that the binding needs. */
export function refusesToken(error: unknown): boolean {
  return error instanceof UnauthenticatedError || diagnosisOf(error) === 'CALLER_UNBOUND'
}

/** Makes a call, and repeats it once if its token was refused and has since been replaced in `headers`. */
export async function retryWithNewToken<Result>(
  headers: Readonly<Record<string, string>> | undefined,
  call: () => Promise<Result>,
): Promise<Result> {
  const sent = headers?.authorization
  try {
    return await call()
  } catch (error) {
    if (!refusesToken(error) || headers?.authorization === sent) throw error
    return call()
  }
}

/** Throws InvalidArgumentError, which never quotes the token. */
export function checkToken(token: unknown, source: string): string {
  // Other characters are not safe to send in a header.
  if (typeof token !== 'string' || !/^[\w.-]+$/.test(token))
    throw new InvalidArgumentError(`${source} is not a valid token`)
  if (token.length <= MAX_TOKEN_LENGTH) return token
  throw new InvalidArgumentError(
    `${source} has more than ${MAX_TOKEN_LENGTH} characters: request a token with fewer claims`,
  )
}

/** Throws InvalidArgumentError. */
export function readTokenFile(path: string): string {
  let text: string
  try {
    text = textOf(readFileSync(path))
  } catch (error) {
    throw new InvalidArgumentError(`the token file cannot be read: ${(error as Error).message}`, {
      cause: error,
    })
  }
  return checkToken(text.trim(), `the content of ${path}`)
}

/** The headers that identify a client on every call. Throws InvalidArgumentError if the login or name is invalid. */
export function clientHeaders(login: ImmediateLogin | undefined, name: unknown): Record<string, string> {
  if (name === undefined) return loginHeaders(login)
  // With the u flag, only unpaired surrogates match.
  if (typeof name !== 'string' || name === '' || name.length > MAX_CLIENT_NAME_LENGTH || /\p{Cs}/u.test(name))
    throw new InvalidArgumentError(
      `name must be a Unicode string of 1 to ${MAX_CLIENT_NAME_LENGTH} characters`,
    )
  return Object.assign(loginHeaders(login), { [CLIENT_NAME_HEADER]: encodeURIComponent(name) })
}
