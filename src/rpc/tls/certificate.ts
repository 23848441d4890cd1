import { isIP } from 'node:net'
import { checkServerIdentity, type PeerCertificate, type TLSSocket } from 'node:tls'
import type { Diagnosis } from '../../common/errors.ts'

/** Extended key usages: the sides of a connection that a certificate can be valid for (RFC 5280, section 4.2.1.12). */
export const KEY_USAGES = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' } as const

/** What a certificate proves about the peer. */
export interface Certificate {
  /** The subject's common name; undefined if it has none, or more than one. */
  readonly commonName: string | undefined
  /** The names that the peer may claim: the common name and the DNS names, or `ANY_NAME`. */
  readonly names: readonly string[]
  /** False if it is valid only for clients. */
  readonly isForServers: boolean
}

/** The names of a shared certificate. Compared by identity, so that no certificate's contents can produce it. */
const ANY_NAME: readonly string[] = Object.freeze([])

/** The ids that a node with these certified names may claim; undefined if it may claim any. */
export function allowedIds(certified: readonly string[] | undefined): readonly string[] | undefined {
  return certified === ANY_NAME ? undefined : certified
}

/**
 * Returns the peer's certificate without validating it; undefined if it presented none.
 *
 * @param isShared true if all nodes may use the same certificate
 */
export function certificateOf(socket: TLSSocket, isShared = false): Certificate | undefined {
  const presented = socket.getPeerCertificate() as Partial<PeerCertificate> | null
  if (presented?.subject === undefined) return undefined
  const { subject, subjectaltname = '', ext_key_usage: uses } = presented
  const commonName = typeof subject.CN === 'string' ? subject.CN : undefined
  const names = [...new Set([...(commonName === undefined ? [] : [commonName]), ...dnsNames(subjectaltname)])]
  return {
    commonName,
    names: isShared ? ANY_NAME : names,
    isForServers: uses === undefined || uses.includes(KEY_USAGES.server),
  }
}

/**
 * Like Node's check of the host name, but also accepts a wildcard with only two labels. Node refuses those because of
 * `*.com`, but `*.service` is how Kubernetes names the pods of a StatefulSet within their namespace.
 */
export function checkSharedIdentity(host: string, presented: PeerCertificate): Error | undefined {
  const [, domain] = /^[^.]+\.([^.]+)$/.exec(host.toLowerCase()) ?? []
  const names = dnsNames(presented.subjectaltname ?? '').map((name) => name.toLowerCase())
  const isMatch = domain !== undefined && isIP(host) === 0 && names.includes(`*.${domain}`)
  return isMatch ? undefined : checkServerIdentity(host, presented)
}

/** Extracts the DNS names from Node's list format, such as `DNS:n1, IP Address:10.0.0.1`. */
function dnsNames(list: string): string[] {
  // Drop quoted names. They contain special characters, which no host name has, and could be crafted to look like a
  // list.
  const unquoted = list.replaceAll(/"(?:[^"\\]|\\.)*"/g, '')
  return unquoted
    .split(', ')
    .filter((entry) => entry.startsWith('DNS:') && entry.length > 4)
    .map((entry) => entry.slice(4))
}

/** Why one side of a connection does not accept the other. */
export interface TlsRefusal {
  readonly details: string
  readonly diagnosis?: Diagnosis
}

/** Why a certificate was rejected, and which part has to be fixed. */
interface Rejection {
  readonly fault: 'authority' | 'certificate' | 'revocationList'
  readonly text: string
}

const UNTRUSTED_AUTHORITY: Rejection = {
  fault: 'authority',
  text: 'it was issued by an authority that is not trusted',
}

/** OpenSSL's certificate verification errors. */
const REJECTIONS: Readonly<Record<string, Rejection>> = {
  CERT_HAS_EXPIRED: { fault: 'certificate', text: 'it has expired' },
  CERT_NOT_YET_VALID: { fault: 'certificate', text: 'it is not valid yet, or the clock is wrong' },
  DEPTH_ZERO_SELF_SIGNED_CERT: { fault: 'authority', text: 'it is self-signed and not trusted' },
  SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED_AUTHORITY,
  CERT_SIGNATURE_FAILURE: UNTRUSTED_AUTHORITY,
  INVALID_PURPOSE: { fault: 'certificate', text: 'it is not valid for this side of the connection' },
  CERT_REVOKED: { fault: 'certificate', text: 'it was revoked' },
  UNABLE_TO_GET_CRL: { fault: 'certificate', text: 'there is no revocation list for its authority' },
  CRL_HAS_EXPIRED: { fault: 'revocationList', text: 'the revocation list has expired' },
  CRL_NOT_YET_VALID: {
    fault: 'revocationList',
    text: 'the revocation list is not valid yet, or the clock is wrong',
  },
  CRL_SIGNATURE_FAILURE: {
    fault: 'revocationList',
    text: 'the revocation list was not signed by its authority',
  },
}

/**
 * Explains why a certificate was rejected; undefined if the code is not a certificate error.
 *
 * @param code an OpenSSL error code
 */
export function rejectionOf(code: string | undefined): Rejection | undefined {
  return code === undefined ? undefined : REJECTIONS[code]
}
