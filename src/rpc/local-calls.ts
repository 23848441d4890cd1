import type { Socket } from 'node:net'
import type { Headers } from './http2/headers.ts'

/** Browsers send the first of these with every POST, and proxies add one of the others. */
const RELAY_HEADERS = Object.freeze(['origin', 'forwarded', 'x-forwarded-for', 'x-real-ip', 'via'])

/** True if the call comes directly from a program on this machine, not from a web page or through a proxy. */
export function isLocalCall(socket: SocketAddresses, headers: Pick<Headers, 'get'>): boolean {
  return isFromThisMachine(socket) && RELAY_HEADERS.every((name) => headers.get(name) === undefined)
}

type SocketAddresses = Pick<Socket, 'localAddress' | 'remoteAddress'>

export function isFromThisMachine({ remoteAddress, localAddress }: SocketAddresses): boolean {
  if (remoteAddress === undefined) return false
  return remoteAddress === localAddress || /^(?:::1$|(?:::ffff:)?127\.)/.test(remoteAddress)
}
