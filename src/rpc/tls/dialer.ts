import { isIP, type Socket } from 'node:net'
import { connect, type PeerCertificate, type SecureContext, type TLSSocket } from 'node:tls'
import type { StreamStatus } from '../message-stream.ts'
import { status } from '../status.ts'
import { checkSharedIdentity, rejectionOf, type TlsRefusal } from './certificate.ts'
import { isConnectionRefused } from '../../common/system-errors.ts'
import { forgetOfferedProtocols } from './offered-protocols.ts'

/** TLS for outgoing connections. */
export interface DialTls {
  /** The trusted authorities, and this side's certificate if it has one. Read for each connection. */
  readonly context: SecureContext
  /** Why newer certificates could not be loaded; undefined if there are none. */
  readonly problem?: string | undefined
  /** The name that the server's certificate must match. Default: the dialed host. */
  readonly serverName?: string | undefined
  /** True if all nodes may use the same certificate. Default: false. */
  readonly isShared?: boolean
  /** Called for each connection after its handshake. */
  readonly opened?: ((socket: TLSSocket) => void) | undefined
}

/** Receives the result of a handshake. Exactly one method is called, unless the socket is destroyed first. */
interface HandshakeListener {
  secured(socket: TLSSocket): void
  /** The status is INVALID_ARGUMENT if a setting or a certificate has to be fixed. */
  failed(failure: StreamStatus): void
}

/**
 * Starts TLS on a connected socket.
 *
 * @param host the name or address that was dialed
 */
export function startTls(socket: Socket, host: string, tls: DialTls, listener: HandshakeListener): void {
  const { context, serverName = host, opened } = tls
  const secured = connect({
    socket,
    secureContext: context,
    ALPNProtocols: ['h2'],
    // `host` is the name that the certificate must match. SNI may only carry names, not IP addresses.
    host: serverName,
    ...(isIP(serverName) === 0 && { servername: serverName }),
    ...(tls.isShared === true && { checkServerIdentity: checkSharedIdentity }),
  })
  const failed = (error: NodeJS.ErrnoException): void => {
    const { details, ...failure } = statusOf(error, serverName)
    listener.failed({
      ...failure,
      details: tls.problem === undefined ? details : `${details}; ${tls.problem}`,
    })
  }
  secured.once('error', failed)
  secured.once('secureConnect', () => {
    secured.off('error', failed)
    forgetOfferedProtocols(secured)
    listener.secured(secured)
    opened?.(secured)
  })
}

function statusOf(error: NodeJS.ErrnoException, name: string): StreamStatus {
  const configError = configErrorOf(error, name)
  if (configError !== undefined) return { code: status.INVALID_ARGUMENT, ...configError, unprocessed: true }
  if (error.code === 'ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL')
    return { code: status.UNIMPLEMENTED, details: 'the server or proxy does not support HTTP/2: enable it' }
  const failure = { code: status.UNAVAILABLE, unprocessed: true }
  if (error.code === 'ECONNRESET')
    return {
      ...failure,
      details: 'the connection was closed during the TLS handshake; perhaps this port has no TLS',
    }
  if (error.code === 'ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION' || error.code === 'ERR_SSL_UNSUPPORTED_PROTOCOL')
    return {
      ...failure,
      details: 'the two sides have no version of TLS in common: Balsa needs 1.2, or 1.3 with --tls-min-v1.3',
    }
  const details = `the TLS handshake failed: ${error.message}`
  return { ...failure, details, ...(isConnectionRefused(error) && { diagnosis: 'CONNECTION_REFUSED' }) }
}

function configErrorOf(error: NodeJS.ErrnoException, name: string): TlsRefusal | undefined {
  const { code } = error
  const rejection = rejectionOf(code)
  if (rejection !== undefined) {
    return {
      details: `the server certificate was rejected: ${rejection.text} (${code})`,
      diagnosis:
        rejection.fault === 'authority' ? 'SERVER_CERTIFICATE_UNTRUSTED' : 'SERVER_CERTIFICATE_INVALID',
    }
  }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const { reason: found, cert } = error as { reason?: string; cert?: PeerCertificate }
    const hasShortWildcard = cert !== undefined && checkSharedIdentity(name, cert) === undefined
    const details = hasShortWildcard
      ? `the server certificate is not valid for ${name}, because its wildcard has only two labels: ` +
        'use a longer name that the certificate covers or, between nodes, set --peer-tls-shared on'
      : `the server certificate is not valid for ${name}: ${found}`
    return { details, diagnosis: 'SERVER_NAME_MISMATCH' }
  }
  // A plaintext response looks like a TLS record with an unknown version.
  if (code === 'ERR_SSL_WRONG_VERSION_NUMBER' || code === 'ERR_SSL_PACKET_LENGTH_TOO_LONG') {
    return {
      details: 'this port has no TLS: use host:port instead of https://host:port',
      diagnosis: 'TLS_NOT_OFFERED',
    }
  }
  return undefined
}
