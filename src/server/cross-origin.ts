import { isIP } from 'node:net'
import { parseAddress } from '../config/address.ts'
import type { NodeConfig } from '../config/config.ts'
import type { PlainHandler, PlainRequest } from '../rpc/plain-request.ts'

/** The headers and methods that pages of an allowed origin may send: the same as with etcd. */
const ALLOWED = Object.freeze({
  'Access-Control-Allow-Methods': 'GET, HEAD, POST, OPTIONS',
  'Access-Control-Allow-Headers': 'accept, content-type, authorization',
})

const REFUSAL = 'Origin not allowed. Add it to --cors to allow requests from this web page.\n'

/**
 * Keeps websites away from the store. A browser sends a form, or a POST of plain text, to any address without asking there
 * first. So a page that somebody visits could write to a node on that person's machine, even though it cannot read the answer.
 * Requests of pages are therefore refused, unless `cors` has their origin, or they come from the node's own console.
 */
export function guardOrigins(
  { cors, advertise }: Pick<NodeConfig, 'cors' | 'advertise'>,
  answer: PlainHandler,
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
    if (request.method !== 'OPTIONS') return answer(request, response)
    response.writeHead(200, { ...(origin !== undefined && ALLOWED), 'Content-Length': 0 })
    response.end()
  }
}

/**
 * True if the node's own page calls the console's API. It is not enough that the origin is the host: a website can point its own name
 * at the node's address (DNS rebinding). So the host must also be one that no stranger controls.
 */
function isFromConsole({ url, headers: { origin, host = '' } }: PlainRequest, advertised: string): boolean {
  if (!url?.startsWith('/console/') || (origin !== `http://${host}` && origin !== `https://${host}`))
    return false
  const name = host.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
  return isIP(name) !== 0 || name === 'localhost' || name === advertised
}

/**
 * True for a request without an origin that a page has caused and that may change something. Some browsers leave the origin
 * out, for example in reports. Links to pages such as /metrics work.
 */
function isFromPage({ method, headers }: PlainRequest): boolean {
  const site = headers['sec-fetch-site']
  return method !== 'GET' && method !== 'HEAD' && site !== undefined && site !== 'none'
}
