import type { NodeConfig } from '../config/config.ts'
import { TlsAcceptor, type ClientAuthMode } from '../rpc/tls/acceptor.ts'
import type { CertificateStatus } from '../wire/admin/cluster.ts'
import { Credentials, type CertificateFiles, type CredentialsDeps } from '../rpc/tls/credentials.ts'

/** A port's certificates and its TLS acceptor. */
interface SecurePort {
  readonly credentials: Credentials
  readonly acceptor: TlsAcceptor
}

/** The TLS setup of a node's two ports. Undefined for a port without certificates. */
export class NodeCertificates {
  readonly clients: SecurePort | undefined
  readonly nodes: SecurePort | undefined

  private constructor(clients: SecurePort | undefined, nodes: SecurePort | undefined) {
    this.clients = clients
    this.nodes = nodes
  }

  /** Loads the certificates. Throws ConfigurationError if they are invalid. */
  static async load(config: NodeConfig, deps: CredentialsDeps): Promise<NodeCertificates> {
    const clientAuth = config.tlsCa === undefined ? 'none' : config.tlsClientAuth ? 'required' : 'optional'
    const loadPort = async (
      {
        cert,
        key,
        ...files
      }: Pick<CertificateFiles, 'flags' | 'ca' | 'crl' | 'uses'> & Partial<CertificateFiles>,
      authMode: ClientAuthMode,
    ): Promise<SecurePort | undefined> => {
      if (cert === undefined || key === undefined) return undefined
      const credentials = await Credentials.load({ ...files, cert, key }, deps)
      return { credentials, acceptor: new TlsAcceptor(credentials, authMode) }
    }
    const { tlsCert, tlsKey, tlsCa, tlsCrl, peerTlsCert, peerTlsKey, peerTlsCa, peerTlsCrl } = config
    const clients = await loadPort(
      { flags: '--tls', cert: tlsCert, key: tlsKey, ca: tlsCa, crl: tlsCrl },
      clientAuth,
    )
    try {
      const nodes = {
        cert: peerTlsCert,
        key: peerTlsKey,
        ca: peerTlsCa,
        crl: peerTlsCrl,
        uses: peerKeyUsages(config),
        isShared: config.peerTlsShared,
      }
      return new NodeCertificates(clients, await loadPort({ flags: '--peer-tls', ...nodes }, 'nodes'))
    } catch (error) {
      clients?.credentials.close()
      throw error
    }
  }

  get status(): readonly CertificateStatus[] {
    return this.#all.map(([port, { credentials }]) => ({
      port,
      expiresAtMs: credentials.expiresAt,
      warning: credentials.warning ?? '',
    }))
  }

  /** Stops polling for new certificates. */
  close(): void {
    for (const [, { credentials }] of this.#all) credentials.close()
  }

  get #all(): (readonly [string, SecurePort])[] {
    const ports = [
      ['clients', this.clients],
      ['nodes', this.nodes],
    ] as const
    return ports.flatMap(([name, port]) => (port === undefined ? [] : [[name, port] as const]))
  }
}

/**
 * The certificates that a node uses to call another node's client port: those of its own client port. Undefined if
 * that port has no TLS. Throws ConfigurationError if they are invalid.
 */
export function loadJoinCredentials(
  { tlsCert: cert, tlsKey: key, tlsCa: ca, tlsCrl: crl, peerTlsShared: isShared }: NodeConfig,
  deps: CredentialsDeps,
): Promise<Credentials> | undefined {
  if (cert === undefined || key === undefined) return undefined
  return Credentials.load({ flags: '--tls', cert, key, ca, crl, isShared }, deps)
}

/** In a multi-node cluster, a node also presents its certificate as a client. */
function peerKeyUsages({ peers, join }: NodeConfig): CertificateFiles['uses'] {
  return peers.size > 1 || join !== undefined ? ['server', 'client'] : ['server']
}
