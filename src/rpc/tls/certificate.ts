import type { PeerCertificate, TLSSocket } from 'node:tls'

/** The sides of a connection for which a certificate can be meant (RFC 5280, section 4.2.1.12). */
export const USES = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' } as const

/** The facts that a certificate proves about the other side of a connection. */
export interface Certificate {
  /** The common name of its subject; undefined if it has none, or several. */
  readonly commonName: string | undefined
  /** The names that the other side may call itself: the common name and the DNS names. */
  readonly names: readonly string[]
  /** False if it is only meant for clients. */
  readonly isForServers: boolean
}

/** The certificate that the other side has shown; undefined if it has shown none. Says nothing about its validity. */
export function certificateOf(socket: TLSSocket): Certificate | undefined {
  const shown = socket.getPeerCertificate() as Partial<PeerCertificate> | null
  if (shown?.subject === undefined) return undefined
  const { subject, subjectaltname = '', ext_key_usage: uses } = shown
  const commonName = typeof subject.CN === 'string' ? subject.CN : undefined
  return {
    commonName,
    names: [...new Set([...(commonName === undefined ? [] : [commonName]), ...dnsNames(subjectaltname)])],
    isForServers: uses === undefined || uses.includes(USES.server),
  }
}

/** The DNS names in Node's list, such as `DNS:n1, IP Address:10.0.0.1`. */
function dnsNames(list: string): string[] {
  // Names with special characters are quoted. No host has them, and one could look like a list.
  const plain = list.replaceAll(/"(?:[^"\\]|\\.)*"/g, '')
  return plain
    .split(', ')
    .filter((entry) => entry.startsWith('DNS:') && entry.length > 4)
    .map((entry) => entry.slice(4))
}

const OTHER_AUTHORITY = 'it was issued by an authority that is not trusted'

/** The reasons why OpenSSL refuses a certificate, by its codes. */
const REASONS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'it has expired',
  CERT_NOT_YET_VALID: 'it is not valid yet, or the clock is wrong',
  DEPTH_ZERO_SELF_SIGNED_CERT: 'it is self-signed and not trusted',
  SELF_SIGNED_CERT_IN_CHAIN: OTHER_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT: OTHER_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: OTHER_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: OTHER_AUTHORITY,
  CERT_SIGNATURE_FAILURE: OTHER_AUTHORITY,
  INVALID_PURPOSE: 'it is not valid for this side of the connection',
  CERT_REVOKED: 'it was revoked',
  UNABLE_TO_GET_CRL: 'there is no revocation list for its authority',
  CRL_HAS_EXPIRED: 'the revocation list has expired',
  CRL_NOT_YET_VALID: 'the revocation list is not valid yet, or the clock is wrong',
  CRL_SIGNATURE_FAILURE: 'the revocation list was not signed by its authority',
}

/** Says why a certificate is refused; undefined if the code is not about a certificate. @param code OpenSSL's */
export function reasonOf(code: string | undefined): string | undefined {
  return code === undefined ? undefined : REASONS[code]
}
