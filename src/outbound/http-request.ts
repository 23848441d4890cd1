import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import https, { type RequestOptions } from 'node:https'
import { isIP, type LookupFunction } from 'node:net'
import { SLOW_LOOKUP_MS } from '../common/lookup-table.ts'
import { type LookupRequest, SYSTEM_RESOLVER, withLookupProblem } from '../common/resolver.ts'
import { loadPackage } from '../workarounds/load-package.ts'

/** An import would also load Node's WebSocket client, which takes 6 MB. */
const http = process.getBuiltinModule('node:http')

/** The standard rules of web application firewalls refuse requests without one. */
const USER_AGENT = 'balsa'

/** With NODE_USE_ENV_PROXY, Node's global agents would choose a proxy a second time, and by other rules. */
const POOL_OPTIONS = { keepAlive: true, timeout: 5000 }
const HTTP_POOL = new http.Agent(POOL_OPTIONS)
const HTTPS_POOL = new https.Agent(POOL_OPTIONS)

export interface HttpOptions {
  /** See `proxyFor`. */
  readonly proxy: URL | undefined
  /** Replaces the CAs that Node.js trusts. */
  readonly ca: string | undefined
  readonly signal: AbortSignal | undefined
  readonly idleTimeoutMs: number
  readonly maxResponseBytes: number
  /** A server may close an idle connection just as it is reused, so this is for callers that retry. */
  readonly keepAlive: boolean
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

/** A request has timed out or was canceled before the first lookup of its host ended. That lookup continues. */
export class LookupPendingError extends Error {}

/** Sends one request, and follows no redirects. No error message contains a header or the proxy's credentials. */
export async function sendRequest(
  url: URL,
  { method, headers, body }: HttpRequest,
  { proxy, ca, signal, idleTimeoutMs, maxResponseBytes, keepAlive }: HttpOptions,
): Promise<HttpResponse> {
  const bytes = body.reduce((sum, chunk) => sum + chunk.length, 0)
  const length = bytes > 0 ? { 'content-length': String(bytes) } : {}
  const fields = { 'user-agent': USER_AGENT, ...headers, ...length }
  const stop = new AbortController()
  let resolving: LookupRequest | undefined
  const lookup: LookupFunction = (...args) => void (resolving = resolveForSocket(...args))
  const options: RequestOptions = {
    method,
    lookup,
    headers: fields,
    ca,
    signal: stop.signal,
    timeout: idleTimeoutMs,
  }
  let server = url
  if (proxy && url.protocol === 'https:') {
    const { HttpsProxyAgent } = loadPackage('proxy')
    options.agent = new HttpsProxyAgent(proxy, {
      headers: { 'user-agent': USER_AGENT },
      signal: stop.signal,
      lookup,
      ...(ca ? { ca } : {}),
    })
  } else if (proxy) {
    // Most proxies open tunnels only to port 443, so plain HTTP is forwarded instead.
    server = new URL(proxy.origin)
    const user = Buffer.from(decodeURIComponent(`${proxy.username}:${proxy.password}`)).toString('base64')
    const login = proxy.username ? { 'proxy-authorization': `Basic ${user}` } : {}
    options.path = url.href
    options.headers = { ...fields, ...login, host: url.host }
  }

  const cancel = (): void => stop.abort(signal?.reason)
  const timeOut = (): void => stop.abort(new Error(`no activity for ${idleTimeoutMs} ms`))
  // The request's own timeout starts only once the tunnel is open.
  const tunnelTimer = options.agent ? setTimeout(timeOut, idleTimeoutMs) : undefined
  const isPlain = server.protocol === 'http:'
  options.agent ??= keepAlive && (isPlain ? HTTP_POOL : HTTPS_POOL)
  signal?.addEventListener('abort', cancel)
  try {
    signal?.throwIfAborted()
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const request = (isPlain ? http : https).request(server, options, resolve)
      request.on('error', reject).on('timeout', timeOut)
      request.on('proxyConnect', ({ statusCode }: { statusCode: number }) => {
        clearTimeout(tunnelTimer)
        if (statusCode !== 200) reject(new Error(`the proxy returned HTTP ${statusCode}`))
      })
      // Writing an empty body would select chunked encoding, which S3 refuses.
      if (bytes > 0) for (const chunk of body) request.write(chunk)
      request.end()
    })
    const content = await readBody(response, maxResponseBytes)
    if (response.statusCode === 407) throw new Error('the proxy returned HTTP 407')
    return { status: response.statusCode ?? 0, headers: response.headers, body: content }
  } catch (error) {
    const { message, code } = (stop.signal.reason ?? error) as NodeJS.ErrnoException
    const problem = resolving?.problem
    // The error for a host with several addresses has no message.
    const text = withLookupProblem(message || (code ?? ''), problem)
    throw new (problem?.isPending ? LookupPendingError : Error)(text, { cause: error })
  } finally {
    resolving?.cancel()
    clearTimeout(tunnelTimer)
    signal?.removeEventListener('abort', cancel)
  }
}

/** A socket takes only one list of addresses, so it waits longer for a current one than `Hosts` does. */
function resolveForSocket(...[name, { all, hints }, done]: Parameters<LookupFunction>): LookupRequest {
  const use = (addresses: readonly string[]): void => {
    const found = addresses.map((address) => ({ address, family: isIP(address) }))
    if (found[0] === undefined) return
    request.cancel()
    if (all) done(null, found)
    else done(null, found[0].address, found[0].family)
  }
  const failed = (error: Error, addresses: readonly string[]): void =>
    addresses.length > 0 ? use(addresses) : done(error, [])
  const options = { flags: hints, headStartMs: SLOW_LOOKUP_MS }
  const request = SYSTEM_RESOLVER.resolve(name, { delayed: use, resolved: use, failed }, options)
  return request
}

async function readBody(response: AsyncIterable<Buffer>, maxBytes: number): Promise<Buffer> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of response) {
    bytes += chunk.length
    if (bytes > maxBytes) throw new Error(`the server returned more than ${maxBytes / 2 ** 20} MiB`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}
