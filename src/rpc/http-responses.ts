import type { Headers } from './http2/headers.ts'
import type { StreamStatus } from './message-stream.ts'
import { status } from './status.ts'

/**
 * Maps a proxy's HTTP status to a gRPC code, the status name, and advice. The codes follow
 * https://github.com/grpc/grpc/blob/master/doc/http-grpc-status-mapping.md, with two differences: every status worth
 * retrying is UNAVAILABLE, and INTERNAL and UNKNOWN become UNIMPLEMENTED, because an address or a proxy has to be
 * fixed.
 */
const HTTP_STATUSES: Readonly<Record<string, readonly [code: number, name: string, advice: string]>> = {
  401: [status.UNAUTHENTICATED, 'Unauthorized', 'a proxy requires authentication'],
  403: [status.PERMISSION_DENIED, 'Forbidden', 'a proxy rejected the call'],
  404: [status.UNIMPLEMENTED, 'Not Found', 'no route to a node: check the address and the proxy routes'],
  407: [status.UNAUTHENTICATED, 'Proxy Authentication Required', 'a proxy requires authentication'],
  408: [status.UNAVAILABLE, 'Request Timeout', 'a proxy timed out too early'],
  413: [status.UNIMPLEMENTED, 'Content Too Large', 'a proxy limits the request size: raise its limit'],
  425: [status.UNAVAILABLE, 'Too Early', 'a proxy requested a retry'],
  429: [status.UNAVAILABLE, 'Too Many Requests', 'a proxy is rate limiting requests'],
  500: [status.UNAVAILABLE, 'Internal Server Error', 'a proxy failed: check its log'],
  502: [status.UNAVAILABLE, 'Bad Gateway', 'a proxy cannot reach a node, or is not using HTTP/2'],
  503: [status.UNAVAILABLE, 'Service Unavailable', 'a proxy has no available node'],
  504: [status.UNAVAILABLE, 'Gateway Timeout', 'a proxy timed out waiting for a node'],
}

/** 5xx statuses that are not worth retrying: the request is unsupported, or a login is required first. */
const PERMANENT_5XX: ReadonlySet<string> = new Set(['501', '505', '511'])

/** Maximum length of a redirect URL shown in a message, in characters. */
const MAX_LOCATION_LENGTH = 200

/**
 * The status for a call that got its response from a proxy or web server instead of a gRPC server. Undefined if the
 * headers could have come from a gRPC server. The headers must have no `grpc-status`, which would take precedence.
 */
export function httpStatusOf(headers: Headers): StreamStatus | undefined {
  const http = headers.get(':status')
  // An interim response is not conclusive (RFC 9110, section 15.2).
  if (http === undefined || http.startsWith('1')) return undefined
  if (http !== '200') return statusFor(http, headers.get('location'))
  const type = headers.get('content-type')
  if (type === undefined || /^application\/grpc(?:[+;]|$)/i.test(type)) return undefined
  const details = `received a web page (${printable(type)}) instead of gRPC: this is a web server, or a proxy that requires a login`
  return { code: status.UNIMPLEMENTED, details }
}

/** The status for a connection whose peer speaks HTTP/1. Undefined if these bytes do not start an HTTP/1 response. */
export function http1StatusOf(first: Uint8Array, hasTls: boolean): StreamStatus | undefined {
  const [, http] = /^HTTP\/1\.\d (\d{3})/.exec(Buffer.from(first.subarray(0, 16)).toString('latin1')) ?? []
  if (http === undefined) return undefined
  const { code, details } = statusFor(http, undefined)
  if (code === status.UNAVAILABLE) return { code, details }
  const advice = hasTls
    ? 'enable HTTP/2 on the server'
    : 'enable HTTP/2 on the server, or use https:// if the port uses TLS'
  return { code: status.UNIMPLEMENTED, details: `HTTP/1.1 (status ${http}) instead of gRPC: ${advice}` }
}

function statusFor(http: string, location: string | undefined): StreamStatus {
  const [code, name, advice] = HTTP_STATUSES[http] ?? describeOtherStatus(http, location)
  return { code, details: `HTTP status ${http}${name && ` (${name})`}: ${advice}` }
}

function describeOtherStatus(http: string, location: string | undefined): readonly [number, string, string] {
  if (http.startsWith('5') && !PERMANENT_5XX.has(http))
    return [status.UNAVAILABLE, '', 'a proxy failed: check its log']
  if (location !== undefined)
    return [
      status.UNIMPLEMENTED,
      '',
      `redirected to ${printable(location)}, but gRPC clients do not follow redirects`,
    ]
  return [status.UNIMPLEMENTED, '', 'the server does not speak gRPC']
}

/** Sanitizes untrusted text from the peer for use in a one-line message. */
function printable(text: string): string {
  const truncated = text.length > MAX_LOCATION_LENGTH ? `${text.slice(0, MAX_LOCATION_LENGTH)}…` : text
  return truncated.replace(/[^\x20-\x7e\u2026]/g, '?')
}
