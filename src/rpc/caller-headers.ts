import type { Headers } from './http2/headers.ts'
import type { Field } from './http2/hpack.ts'
import type { Caller } from './message-stream.ts'
import { type TraceContext, validTrace } from '../wire/exchange/trace-context.ts'
import type { WriteTag } from '../wire/log/write-tag.ts'

/** Names the client on whose behalf a node forwards a call. */
const CALLER_HEADER = 'balsa-caller'

/** That client's address. */
export const CALLER_ADDRESS_HEADER = 'balsa-caller-address'

/** See `Caller.needsLogin`. */
export const NEEDS_LOGIN_HEADER = 'balsa-needs-login'

const TAG_HEADER = 'balsa-write-tag'

/**
 * Returns the request's credentials, including their scheme (RFC 9110, section 11.4). etcd clients send a bare token,
 * in either the `token` or the `authorization` header.
 */
export function authorizationIn(headers: Pick<Headers, 'get'>): string | undefined {
  const credentials = headers.get('authorization') ?? headers.get('token')
  return credentials === undefined || credentials.includes(' ') ? credentials : `Bearer ${credentials}`
}

/** True if an etcd client wants the request to fail fast when there is no leader. */
export function needsLeader(headers: Pick<Headers, 'get'>): boolean {
  return headers.get('hasleader') === 'true'
}

/** True for etcd's Go client, which spreads its calls over all endpoints, and retries. It sets this header. */
export function triesOtherNodes(headers: Pick<Headers, 'get'>): boolean {
  return headers.get('client-api-version') !== undefined
}

/** The request's W3C trace context; undefined if it is missing or invalid. */
export function traceIn(headers: Pick<Headers, 'get'>): TraceContext | undefined {
  const traceparent = headers.get('traceparent')
  return traceparent === undefined
    ? undefined
    : validTrace({ traceparent, tracestate: headers.get('tracestate') })
}

/**
 * Headers that identify the original caller to another node. Without them, the call would appear to be the node's
 * own.
 */
export function callerHeaders(caller: Caller, trace?: TraceContext): Field[] {
  const { peerName = '', authorization, address } = caller
  const headers: Field[] = [[CALLER_HEADER, encodeURIComponent(peerName)]]
  if (authorization !== undefined) headers.push(['authorization', authorization])
  if (address !== undefined) headers.push([CALLER_ADDRESS_HEADER, address])
  if (needsLogin(caller)) headers.push([NEEDS_LOGIN_HEADER, 'true'])
  if (trace !== undefined) headers.push(['traceparent', trace.traceparent])
  if (trace?.tracestate !== undefined) headers.push(['tracestate', trace.tracestate])
  return headers
}

export function needsLogin(caller: Caller): boolean {
  return caller.needsLogin === true || caller.account?.needsLogin === true
}

/** The client on whose behalf a node forwarded a call. The headers must come from an authenticated node. */
export function callerOf(headers: Headers): string | undefined {
  const name = headers.get(CALLER_HEADER)
  if (name === undefined || name === '') return undefined
  try {
    return decodeURIComponent(name)
  } catch {
    return '' // Matches no user.
  }
}

export function tagHeader({ term, origin, sequence }: WriteTag): Field {
  return [TAG_HEADER, `${term} ${origin} ${sequence}`]
}

/** The tag of a forwarded write, if it has one. The headers must come from a node. */
export function tagIn(headers: Pick<Headers, 'get'>): WriteTag | undefined {
  const text = headers.get(TAG_HEADER)
  if (text === undefined) return undefined
  const [term = 0, origin = 0, sequence = 0] = text.split(' ').map(Number)
  return { term, origin, sequence }
}

/** True if a node is calling on its own behalf, not a client's. */
export function isFromNode(headers: Headers): boolean {
  return headers.get(CALLER_HEADER) === undefined
}
