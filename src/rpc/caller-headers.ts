import type { Socket } from 'node:net'
import type { Headers } from './http2/headers.ts'
import type { Field } from './http2/hpack.ts'
import type { Caller } from './message-stream.ts'
import { type TraceContext, validTrace } from '../wire/trace-context.ts'

/** The header with the name of the client for whom a node forwards a call. */
const CALLER_HEADER = 'balsa-caller'

/**
 * The credentials in the headers of a request, with their scheme (RFC 9110, section 11.4). Programs written for etcd send a token
 * without one, in a header of their own or in the usual one.
 */
export function authorizationIn(headers: Pick<Headers, 'get'>): string | undefined {
  const given = headers.get('authorization') ?? headers.get('token')
  return given === undefined || given.includes(' ') ? given : `Bearer ${given}`
}

/** True if a program written for etcd asks to be told soon if there is no leader. */
export function needsLeader(headers: Pick<Headers, 'get'>): boolean {
  return headers.get('hasleader') === 'true'
}

/** The W3C trace context in the headers of a request; undefined if they have no valid one. */
export function traceIn(headers: Pick<Headers, 'get'>): TraceContext | undefined {
  const traceparent = headers.get('traceparent')
  return traceparent === undefined
    ? undefined
    : validTrace({ traceparent, tracestate: headers.get('tracestate') })
}

/** The headers that tell another node who has made a call. Without them, the node would seem to ask for itself. */
export function callerHeaders(
  { peerName = '', authorization }: Caller,
  trace?: TraceContext,
): readonly Field[] {
  const headers: Field[] = [[CALLER_HEADER, encodeURIComponent(peerName)]]
  if (authorization !== undefined) headers.push(['authorization', authorization])
  if (trace !== undefined) headers.push(['traceparent', trace.traceparent])
  if (trace?.tracestate !== undefined) headers.push(['tracestate', trace.tracestate])
  return headers
}

/** The client for whom a node has forwarded a call. The headers must come from a node that has proved who it is. */
export function callerOf(headers: Headers): string | undefined {
  const name = headers.get(CALLER_HEADER)
  if (name === undefined || name === '') return undefined
  try {
    return decodeURIComponent(name)
  } catch {
    return '' // Nobody has this name.
  }
}

/** True if a node asks for itself, and not for a client. */
export function isFromNode(headers: Headers): boolean {
  return headers.get(CALLER_HEADER) === undefined
}

/** Browsers send the first with every POST, and proxies add one of the others. */
const RELAYED = Object.freeze(['origin', 'forwarded', 'x-forwarded-for', 'x-real-ip', 'via'])

/** True if a program on this machine makes the call for itself: neither for a web page nor as a proxy. */
export function isLocalCall(
  { remoteAddress, localAddress }: Pick<Socket, 'localAddress' | 'remoteAddress'>,
  headers: Pick<Headers, 'get'>,
): boolean {
  if (remoteAddress === undefined) return false
  const isHere = remoteAddress === localAddress || /^(?:::1$|(?:::ffff:)?127\.)/.test(remoteAddress)
  return isHere && RELAYED.every((name) => headers.get(name) === undefined)
}

let lastConnection = 0

/** Returns a number for `Caller.connection`. */
export function nextConnectionNumber(): number {
  return ++lastConnection
}
