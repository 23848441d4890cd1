import { createPublicKey, randomBytes, webcrypto, type KeyObject } from 'node:crypto'
import { isIP } from 'node:net'
import type { Subject } from './subject.ts'
import type * as X509 from './x509.ts'

/** Allows for clock skew: a new certificate is immediately valid on machines that are up to an hour behind. */
const BACKDATE_MS = 3_600_000

const SIGNATURE = { name: 'ECDSA', hash: 'SHA-256' } as const

/** The OID of the CRL number, which increases with each list (RFC 5280, section 5.2.3). */
const CRL_NUMBER_OID = '2.5.29.20'

/** Loads the library lazily, because loading it takes as long as running a typical command. */
const loadLibrary = (): Promise<typeof X509> => import('./x509.ts')

/** Signs certificates and revocation lists with a P-256 key. Takes and returns them as PEM. */
export class Authority {
  readonly #x509: typeof X509
  readonly #certificate: X509.X509Certificate
  readonly #key: webcrypto.CryptoKey

  private constructor(x509: typeof X509, certificate: X509.X509Certificate, key: webcrypto.CryptoKey) {
    this.#x509 = x509
    this.#certificate = certificate
    this.#key = key
  }

  static async of(certificate: string, key: KeyObject): Promise<Authority> {
    const x509 = await loadLibrary()
    return new Authority(x509, new x509.X509Certificate(certificate), await signingKey(key))
  }

  /** Creates the self-signed certificate of a new CA. */
  static async createSelfSigned(key: KeyObject, notAfter: Date): Promise<string> {
    const { BasicConstraintsExtension, KeyUsageFlags, KeyUsagesExtension, ...x509 } = await loadLibrary()
    const publicKey = publicKeyOf(key)
    // Two CAs with the same name would be hard to tell apart.
    const name = [{ CN: [`Balsa authority ${randomBytes(4).toString('hex')}`] }]
    const certificate = await x509.X509CertificateGenerator.create({
      subject: name,
      issuer: name,
      publicKey,
      signingKey: await signingKey(key),
      signingAlgorithm: SIGNATURE,
      notBefore: new Date(Date.now() - BACKDATE_MS),
      notAfter,
      extensions: [
        // The CA signs node and client certificates, but not intermediate CAs.
        new BasicConstraintsExtension(true, 0, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
        await x509.SubjectKeyIdentifierExtension.create(publicKey),
      ],
    })
    return toPem(certificate)
  }

  /** Issues a certificate for a private key. */
  async issue({ kind, name, hosts }: Subject, key: KeyObject, notAfter: Date): Promise<string> {
    const x509 = this.#x509
    const { clientAuth, serverAuth } = x509.ExtendedKeyUsage
    const publicKey = publicKeyOf(key)
    const extensions: X509.Extension[] = [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      // A node is also a client of the other nodes.
      new x509.ExtendedKeyUsageExtension(kind === 'node' ? [serverAuth, clientAuth] : [clientAuth]),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(this.#certificate.publicKey),
    ]
    if (kind === 'node') {
      const names = [...new Set([name, ...hosts])].map(
        (value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const,
      )
      extensions.push(new x509.SubjectAlternativeNameExtension(names))
    }
    return this.#sign([{ CN: [name] }], publicKey, extensions, notAfter)
  }

  /** Issues a certificate that differs from the old one only in its serial number and validity period. */
  async renew(old: string, notAfter: Date): Promise<string> {
    const { subjectName, publicKey, extensions } = new this.#x509.X509Certificate(old)
    return this.#sign(subjectName.toJSON(), publicKey.rawData, extensions, notAfter)
  }

  /**
   * Creates a new certificate revocation list.
   *
   * @param list the previous list, whose entries are kept, or undefined if there is none
   * @param added the certificates to revoke
   */
  async revoke(list: string | undefined, added: readonly string[], notAfter: Date): Promise<string> {
    const { AuthorityKeyIdentifierExtension, Extension, ...x509 } = this.#x509
    const previousEntries = list === undefined ? [] : new x509.X509Crl(list).entries
    const known = new Set(previousEntries.map(({ serialNumber }) => serialNumber))
    const serialNumbers = new Set(added.map((text) => new x509.X509Certificate(text).serialNumber))
    const revocationDate = new Date()
    const signed = await x509.X509CrlGenerator.create({
      issuer: this.#certificate.subjectName,
      signingKey: this.#key,
      signingAlgorithm: SIGNATURE,
      thisUpdate: new Date(Date.now() - BACKDATE_MS),
      nextUpdate: notAfter,
      entries: [
        ...previousEntries.map((entry) => ({
          serialNumber: entry.serialNumber,
          revocationDate: entry.revocationDate,
        })),
        ...[...serialNumbers]
          .filter((each) => !known.has(each))
          .map((serialNumber) => ({ serialNumber, revocationDate })),
      ],
      extensions: [
        await AuthorityKeyIdentifierExtension.create(this.#certificate.publicKey),
        new Extension(CRL_NUMBER_OID, false, derInteger(Date.now())),
      ],
    })
    return toPem(signed)
  }

  async #sign(
    subject: { [type: string]: string[] }[],
    publicKey: ArrayBuffer | Uint8Array,
    extensions: X509.Extension[],
    notAfter: Date,
  ): Promise<string> {
    const certificate = await this.#x509.X509CertificateGenerator.create({
      subject,
      publicKey,
      extensions,
      issuer: this.#certificate.subjectName,
      signingKey: this.#key,
      signingAlgorithm: SIGNATURE,
      notBefore: new Date(Date.now() - BACKDATE_MS),
      notAfter,
    })
    return toPem(certificate)
  }
}

function publicKeyOf(key: KeyObject): Uint8Array {
  return createPublicKey(key).export({ type: 'spki', format: 'der' })
}

function signingKey(key: KeyObject): Promise<webcrypto.CryptoKey> {
  const bytes = key.export({ type: 'pkcs8', format: 'der' })
  return webcrypto.subtle.importKey('pkcs8', bytes, { name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign'])
}

function toPem(signed: X509.X509Certificate | X509.X509Crl): string {
  return `${signed.toString('pem')}\n`
}

/** Encodes a 48-bit integer in DER. */
function derInteger(value: number): Uint8Array {
  const bytes = Buffer.from([2, 6, 0, 0, 0, 0, 0, 0])
  bytes.writeUIntBE(value, 2, 6)
  return bytes
}
