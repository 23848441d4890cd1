// The default import, because the executable sets Node's defaults at run time, which named imports would not show.
import tls, { type SecureContextOptions } from 'node:tls'

/** With OpenSSL 3.0's default list, each side of a handshake spends an extra 3 ms on groups that are never used. */
const CLASSIC_GROUPS = 'X25519:P-256:P-384'

/**
 * Prefers the hybrid key exchange, which OpenSSL has from 3.5 on. A client sends a key share for each group with an
 * asterisk, so that a server without the hybrid needs no second round trip.
 */
const HYBRID_GROUPS = `*X25519MLKEM768/*${CLASSIC_GROUPS}`

/** False under Bun, which has BoringSSL, and for a Node.js that uses the system's older OpenSSL. Both reject that list. */
const HAS_HYBRID = /^(?:3\.(?:[5-9]|\d\d)|[4-9])\./.test(process.versions.openssl)

/** The TLS options of clients and servers. */
export function protocolOptions(): SecureContextOptions {
  const ecdhCurve = HAS_HYBRID ? HYBRID_GROUPS : CLASSIC_GROUPS
  // Node's flags may raise the minimum, but not lower it.
  return { minVersion: tls.DEFAULT_MIN_VERSION === 'TLSv1.3' ? 'TLSv1.3' : 'TLSv1.2', ecdhCurve }
}

/** The ciphers of servers: those of `--tls-cipher-list`, or else Node's, apart from any without forward secrecy. */
export function listenerCiphers(): string {
  const flags = [...process.execArgv, process.env.NODE_OPTIONS].join(' ')
  // The variable may have a list that the executable has not applied.
  const isChosen = /--tls[-_]cipher[-_]list/.test(flags) && flags.includes(tls.DEFAULT_CIPHERS)
  return isChosen ? tls.DEFAULT_CIPHERS : `${tls.DEFAULT_CIPHERS}:!kRSA`
}
