import { generateKeyPairSync, type KeyObject } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Authority as Issuer } from '../../../src/cli/certs/authority.ts'

const DAY_MS = 24 * 3_600_000

/** A certificate and its key, in PEM form. */
export interface Pair {
  readonly cert: string
  readonly key: string
}

export interface CertificateOptions {
  /** DNS names and addresses. Default: localhost and 127.0.0.1. */
  readonly names?: readonly string[]
  /** The number of days until it expires; negative for one that has expired. Default: 365. */
  readonly days?: number
  /** `client`: not valid for servers. Default: `both`. */
  readonly use?: 'client' | 'both'
}

/** A test CA: the one behind `balsa certs`, with keys and files in memory. */
export class Authority {
  /** Its own certificate, in PEM form. */
  readonly ca: string
  readonly #issuer: Issuer

  private constructor(ca: string, issuer: Issuer) {
    this.ca = ca
    this.#issuer = issuer
  }

  static async create(): Promise<Authority> {
    const key = newKey()
    const ca = await Issuer.createSelfSigned(key, inDays(3650))
    return new Authority(ca, await Issuer.of(ca, key))
  }

  /** Issues a certificate. @param name its common name */
  async issue(name: string, options: CertificateOptions = {}): Promise<Pair> {
    const { names = ['localhost', '127.0.0.1'], days = 365, use = 'both' } = options
    const key = newKey()
    const subject = { kind: use === 'client' ? 'client' : 'node', name, hosts: names } as const
    const cert = await this.#issuer.issue(subject, key, inDays(days))
    return { cert, key: key.export({ type: 'pkcs8', format: 'pem' }).toString() }
  }

  /**
   * Creates a certificate revocation list.
   * @param days days until it expires; negative for an expired list
   */
  list(revoked: readonly Pair[], days = 100): Promise<string> {
    const certificates = revoked.map(({ cert }) => cert)
    return this.#issuer.revoke(undefined, certificates, inDays(days))
  }
}

/** The paths of a certificate, its key and its CA certificate. */
export function pathsOf(folder: string, name: string): Record<'cert' | 'key' | 'ca', string> {
  const pathOf = (what: string): string => join(folder, `${name}-${what}.pem`)
  return { cert: pathOf('cert'), key: pathOf('key'), ca: pathOf('ca') }
}

/** Writes a certificate, its key and a CA certificate to a directory. Returns their paths. */
export async function writeFiles(
  folder: string,
  name: string,
  { cert, key }: Pair,
  ca: string,
): Promise<Record<'cert' | 'key' | 'ca', string>> {
  const paths = pathsOf(folder, name)
  await Promise.all([writeFile(paths.cert, cert), writeFile(paths.key, key), writeFile(paths.ca, ca)])
  return paths
}

function newKey(): KeyObject {
  return generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey
}

function inDays(days: number): Date {
  return new Date(Date.now() + days * DAY_MS)
}
