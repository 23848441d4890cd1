// The settings with which a node refuses to start, because of what other machines could do, or could no longer do.
import { ConfigurationError } from '../common/errors.ts'
import { isLoopback } from '../config/address.ts'
import type { NodeConfig } from '../config/config.ts'

type Exposure = Pick<
  NodeConfig,
  'insecure' | 'listen' | 'peerListen' | 'peerTlsCert' | 'tlsCert' | 'tlsClientAuth'
>

/** Throws ConfigurationError if other machines can reach a port that has no TLS. */
export function assertNoPlainPort(config: Exposure): void {
  if (config.insecure) return
  const plain = [
    ['--listen', config.listen, config.tlsCert, '--tls-cert, --tls-key and --tls-ca'],
    [
      '--peer-listen',
      config.peerListen,
      config.peerTlsCert,
      '--peer-tls-cert, --peer-tls-key and --peer-tls-ca',
    ],
  ].filter(([, address, certificate]) => certificate === undefined && !isLoopback(address!))
  if (plain.length === 0) return
  const ports = plain.map(([flag, address]) => `${flag} ${address}`).join(' and ')
  throw new ConfigurationError(
    `Other machines can reach ${ports} without TLS, and could read and change all data. ` +
      `Either set ${plain.map(([, , , flags]) => flags).join(', as well as ')} (see \`balsa help certs\`). ` +
      'Or set BALSA_INSECURE=on or --insecure: on a network that you trust, or to upgrade a cluster without TLS one node at a time.',
  )
}

/** True if the client port would otherwise serve callers from other machines who have no certificate. */
export function needsCallerGate({ insecure, listen, tlsClientAuth }: Exposure): boolean {
  return !insecure && !tlsClientAuth && !isLoopback(listen)
}

/**
 * Throws ConfigurationError if the node would become ready, and then refuse the applications that it has served so far. A
 * rollout would take that for a success, and do the same to every node.
 */
export function assertKeepsItsCallers(
  config: Exposure,
  last: { readonly servedAnyCaller: boolean; readonly hasAccessControl: boolean },
): void {
  if (!needsCallerGate(config) || !last.servedAnyCaller || last.hasAccessControl) return
  throw new ConfigurationError(
    'An earlier release has served other machines without a certificate or a login, and this node would ' +
      'refuse them. Set BALSA_INSECURE=on to finish the upgrade, and remove it once every application has one of the two. ' +
      'If they all have certificates already, set --tls-client-auth on instead.',
  )
}
