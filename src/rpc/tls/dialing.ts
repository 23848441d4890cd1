import { isIP, type Socket } from 'node:net'
import { connect, type SecureContext, type SecureContextOptions, type TLSSocket } from 'node:tls'
import type { StreamStatus } from '../message-stream.ts'
import { status } from '../status.ts'
import { reasonOf } from './certificate.ts'

/** TLS for outgoing connections. */
export interface DialTls {
  /** The trusted authorities, and this side's certificate if it has one. Read for each connection. */
  readonly context: SecureContext
  /** Why newer certificates than these are not in use. Undefined if there are none. */
  readonly problem?: string | undefined
  /** The name that the server's certificate must have. Default: the host that is dialled. */
  readonly serverName?: string | undefined
  /** Is told of each connection after its handshake. */
  readonly opened?: ((socket: TLSSocket) => void) | undefined
}

/** Receives the result of a handshake: one of the two, unless the socket is destroyed before. */
interface HandshakeListener {
  secured(socket: TLSSocket): void
  /** The status is INVALID_ARGUMENT if somebody has to correct a setting or a certificate. */
  failed(why: StreamStatus): void
}

/** Begins TLS on a connected socket. @param host the name or address that was dialled */
export function secure(socket: Socket, host: string, tls: DialTls, listener: HandshakeListener): void {
  const { context, serverName = host, opened } = tls
  const secured = connect({
    socket,
    secureContext: context,
    ALPNProtocols: ['h2'],
    // Decides which name the certificate needs. Only names may be sent to the server, not addresses.
    host: serverName,
    ...(isIP(serverName) === 0 && { servername: serverName }),
  })
  const failed = (error: NodeJS.ErrnoException): void => {
    const { details, ...why } = statusOf(error, serverName)
    listener.failed({ ...why, details: tls.problem === undefined ? details : `${details}; ${tls.problem}` })
  }
  secured.once('error', failed)
  secured.once('secureConnect', () => {
    secured.off('error', failed)
    listener.secured(secured)
    opened?.(secured)
  })
}

function statusOf(error: NodeJS.ErrnoException, name: string): StreamStatus {
  const mistake = mistakeOf(error, name)
  if (mistake !== undefined) return { code: status.INVALID_ARGUMENT, details: mistake, unprocessed: true }
  if (error.code === 'ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL')
    return { code: status.UNIMPLEMENTED, details: 'the server or proxy does not support HTTP/2: enable it' }
  const details =
    error.code === 'ECONNRESET'
      ? 'the connection was closed during the TLS handshake; perhaps this port has no TLS'
      : `the TLS handshake failed: ${error.message}`
  return { code: status.UNAVAILABLE, details, unprocessed: true }
}

function mistakeOf(error: NodeJS.ErrnoException, name: string): string | undefined {
  const { code } = error
  const reason = reasonOf(code)
  if (reason !== undefined) return `the server certificate was rejected: ${reason} (${code})`
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const { reason: found } = error as { reason?: string }
    return `the server certificate is not valid for ${name}: ${found}`
  }
  // An answer without TLS is taken for a record of an unknown version.
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER' || code === 'ERR_SSL_PACKET_LENGTH_TOO_LONG') {
    return 'this port has no TLS: use host:port instead of https://host:port'
  }
  return undefined
}

/** The options on which both sides of TLS agree. */
export const PROTOCOL: Readonly<SecureContextOptions> = Object.freeze({
  minVersion: 'TLSv1.2',
  // With the default list of OpenSSL 3.0, each side of a handshake takes 3 ms more, for groups that nobody uses.
  ecdhCurve: 'X25519:P-256:P-384',
} as const)
