import type { TlsOptions } from '../../../src/index.ts'
import type { Flags } from '../../support/cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { Authority, pathsOf, writeFiles } from '../../support/tls/authority.ts'

/** A cluster's certificates, in their own directory. All nodes share one certificate, which names them all. */
export class ClusterCertificates {
  readonly dir: string
  readonly authority: Authority

  private constructor(dir: string, authority: Authority) {
    this.dir = dir
    this.authority = authority
  }

  static async create(): Promise<ClusterCertificates> {
    const dir = temporaryDirectory()
    const certificates = new ClusterCertificates(dir, await Authority.create())
    await certificates.renew()
    return certificates
  }

  /** The flags of `serve` for TLS on both ports. */
  get flags(): Flags {
    const files = pathsOf(this.dir, 'nodes')
    return {
      ...{ '--tls-cert': files.cert, '--tls-key': files.key, '--tls-ca': files.ca },
      ...{ '--peer-tls-cert': files.cert, '--peer-tls-key': files.key, '--peer-tls-ca': files.ca },
    }
  }

  /** Overwrites the nodes' certificate with a new one. */
  async renew(): Promise<void> {
    await this.write('nodes', ['n1', 'n2', 'n3', '127.0.0.1'])
  }

  /** Writes a certificate, and returns the flags that make a node present it to its peers. */
  async write(name: string, names: readonly string[]): Promise<Flags> {
    const issued = await this.authority.issue(name, { names })
    const { cert, key } = await writeFiles(this.dir, name, issued, this.authority.ca)
    return { '--peer-tls-cert': cert, '--peer-tls-key': key }
  }

  /** TLS options for a client with its own certificate. */
  async client(name: string): Promise<TlsOptions> {
    return { ca: this.authority.ca, ...(await this.authority.issue(name, { use: 'client' })) }
  }
}
