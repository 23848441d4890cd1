import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import https, { type RequestOptions } from 'node:https'
import { AbortedError, InvalidArgumentError } from '../../../errors.ts'
import { loadPackage } from '../../../resources/load-package.ts'
import { s3Unavailable } from './s3-errors.ts'

/** An import would also load Node's WebSocket client, which takes 6 MB. */
const http = process.getBuiltinModule('node:http')

/** Connection settings. */
export interface Network {
  /** The source of the proxy variables. */
  readonly env: NodeJS.ProcessEnv
  readonly ca: string | undefined
  readonly signal: AbortSignal | undefined
  readonly idleTimeoutMs: number
}

export interface HttpRequest {
  readonly method: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: readonly Uint8Array[]
}

export interface HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

/**
 * Sends one request, through a proxy if one is configured.
 *
 * @param service the kind of server, for messages
 */
export async function sendRequest(
  service: string,
  url: URL,
  { method, headers, body }: HttpRequest,
  { env, ca, signal, idleTimeoutMs }: Network,
): Promise<HttpResponse> {
  const { HttpsProxyAgent } = loadPackage('aws')
  const proxy = proxyFor(url, env)
  const bytes = body.reduce((sum, chunk) => sum + chunk.length, 0)
  const length = bytes > 0 ? { 'content-length': String(bytes) } : {}
  const stop = new AbortController()
  const options: RequestOptions = {
    method,
    headers: { ...headers, ...length },
    ca,
    signal: stop.signal,
    timeout: idleTimeoutMs,
  }
  let server = url
  if (proxy && url.protocol === 'https:') {
    options.agent = new HttpsProxyAgent(proxy, { signal: stop.signal, ...(ca ? { ca } : {}) })
  } else if (proxy) {
    // Most proxies open tunnels only to port 443, so plain HTTP is forwarded instead.
    server = new URL(proxy.origin)
    const user = Buffer.from(decodeURIComponent(`${proxy.username}:${proxy.password}`)).toString('base64')
    const login = proxy.username ? { 'proxy-authorization': `Basic ${user}` } : {}
    options.path = url.href
    options.headers = { ...headers, ...length, ...login, host: url.host }
  }

  const cancel = (): void => stop.abort()
  const timeOut = (): void => stop.abort(new Error(`no activity for ${idleTimeoutMs} ms`))
  // The request's own timeout starts only once the tunnel is open.
  const tunnelTimer = options.agent ? setTimeout(timeOut, idleTimeoutMs) : undefined
  signal?.addEventListener('abort', cancel)
  try {
    signal?.throwIfAborted()
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const request = (server.protocol === 'http:' ? http : https).request(server, options, resolve)
      request.on('error', reject).on('timeout', timeOut)
      request.on('proxyConnect', ({ statusCode }: { statusCode: number }) => {
        clearTimeout(tunnelTimer)
        if (statusCode !== 200) reject(new Error(`the proxy returned HTTP ${statusCode}`))
      })
      // Writing an empty body would select chunked encoding, which S3 refuses.
      if (bytes > 0) for (const chunk of body) request.write(chunk)
      request.end()
    })
    const content = Buffer.concat((await response.toArray()) as Buffer[])
    if (response.statusCode === 407) throw new Error('the proxy returned HTTP 407')
    return { status: response.statusCode ?? 0, headers: response.headers, body: content }
  } catch (error) {
    if (signal?.aborted) throw new AbortedError('The S3 request was canceled.')
    const { message, code } = (stop.signal.reason ?? error) as NodeJS.ErrnoException
    throw s3Unavailable(
      proxy
        ? `${service} at ${url.origin} is unreachable through the proxy ${proxy.origin} (${message || code}). Check the proxy and NO_PROXY.`
        : `${service} at ${url.origin} is unreachable (${message || code}). Check the network and AWS_ENDPOINT_URL.`,
    )
  } finally {
    clearTimeout(tunnelTimer)
    signal?.removeEventListener('abort', cancel)
  }
}

/** Matches a host name as `URL` normalizes it. */
const LOOPBACK = /^((.+\.)?localhost\.?|127(\.\d+){3}|\[::1\]|\[::ffff:7f[\da-f]{2}:[\da-f]+\])$/

/**
 * As in curl and the AWS CLI, an entry of NO_PROXY also matches its subdomains. As in Go, loopback is always exempt,
 * because a proxy would connect to its own machine.
 */
export function proxyFor(url: URL, env: NodeJS.ProcessEnv): URL | undefined {
  const variable = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY'
  const value = env[variable.toLowerCase()] || env[variable]
  if (!value || LOOPBACK.test(url.hostname)) return undefined
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const names = [host, `${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}`]
  for (const entry of (env.no_proxy || env.NO_PROXY || '').toLowerCase().match(/[^\s,]+/g) ?? []) {
    const suffix = `.${entry.replace(/^\*?\./, '')}`
    if (entry === '*' || names.some((name) => `.${name}`.endsWith(suffix))) return undefined
  }
  const text = (value.includes('://') ? value : `http://${value}`).replace(/%(?![\da-f]{2})/gi, '%25')
  if (/^https?:/i.test(text) && URL.canParse(text)) return new URL(text)
  // The message omits the value, which may contain a password.
  throw new InvalidArgumentError(`${variable} must be a URL such as http://proxy.example.com:3128.`)
}
