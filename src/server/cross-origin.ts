import { isIP } from 'node:net'
import { parseAddress } from '../config/address.ts'
import type { NodeConfig } from '../config/config.ts'
import type { PlainHandler, PlainRequest } from '../rpc/plain-request.ts'

/** The methods and headers that an allowed origin may use: the same as in etcd. */
const PREFLIGHT_HEADERS = Object.freeze({
  'Access-Control-Allow-Methods': 'GET, HEAD, POST, OPTIONS',
  'Access-Control-Allow-Headers': 'accept, content-type, authorization',
})

const REFUSAL = 'Origin not allowed. Add it to --cors to allow requests from this web page.\n'

/**
 * Protects the store from cross-site requests. A browser sends a form or a plain-text POST to any address without a
 * preflight, so a website could write to a node on a visitor's machine, even though it cannot read the response.
 * Requests from web pages are therefore refused unless their origin is in `cors` or they come from the node's own
 * console.
 */
export function guardOrigins(
  { cors, advertise }: Pick<NodeConfig, 'cors' | 'advertise'>,
  next: PlainHandler,
): PlainHandler {
  const advertised = parseAddress(advertise, 0).host.toLowerCase()
  return (request, response) => {
    const { origin } = request.headers
    if (
      origin === undefined ? isFromPage(request) : !cors.has(origin) && !isFromConsole(request, advertised)
    ) {
      const type = 'text/plain; charset=utf-8'
      response.writeHead(403, { 'Content-Type': type, 'Content-Length': Buffer.byteLength(REFUSAL) })
      response.end(REFUSAL)
      return
    }
    if (origin !== undefined) {
      response.setHeader('Access-Control-Allow-Origin', origin)
      response.setHeader('Vary', 'Origin')
    }
    if (request.method !== 'OPTIONS') return next(request, response)
    response.writeHead(200, { ...(origin !== undefined && PREFLIGHT_HEADERS), 'Content-Length': 0 })
    response.end()
  }
}

/**
 * True if the node's own console is calling its API. A matching origin and host is not enough, because a website can
 * point its own name at the node's address (DNS rebinding). The host must also be one that an attacker cannot
 * control.
 */
function isFromConsole({ url, headers: { origin, host = '' } }: PlainRequest, advertised: string): boolean {
  if (!url?.startsWith('/console/') || (origin !== `http://${host}` && origin !== `https://${host}`))
    return false
  const name = host.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
  return isIP(name) !== 0 || name === 'localhost' || name === advertised
}

/**
 * True for a potentially state-changing request that a web page sent without an origin. Some browsers omit the
 * origin, for example in reports. Links to pages such as /metrics still work.
 */
function isFromPage({ method, headers }: PlainRequest): boolean {
  const site = headers['sec-fetch-site']
  return method !== 'GET' && method !== 'HEAD' && site !== undefined && site !== 'none'
}
