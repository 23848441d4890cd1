import { createPrivateKey, generateKeyPairSync, X509Certificate, type KeyObject } from 'node:crypto'
import {
  appendFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { blocksIn, firstCertificateIn, privateKeyIn, textOf } from '../../common/pem.ts'
import { makePrivateDirectory, PRIVATE_FILE_MODE } from '../../storage/private-directory.ts'
import { UsageError } from '../failure.ts'
import { Authority } from './authority.ts'
import { CLIENT_PREFIX, normalizeHost, type Subject } from './subject.ts'
import { reasonOf } from '../../common/system-errors.ts'

const DAY_MS = 86_400_000
const CA_VALIDITY_DAYS = 3650
/** Certificates that expire within this many days are renewed. */
export const RENEWAL_DAYS = 30

export const AUTHORITY = 'ca'
const CERTIFICATE_EXTENSION = '.crt'
const KEY_EXTENSION = '.key'
/** The certificate revocation list. */
const CRL_FILE = 'ca.crl'
/** Certificates that were renewed but may still be valid. They share their keys with their replacements. */
const REPLACED_FILE = 'replaced.pem'
/** OpenSSL's name for P-256. */
const CURVE = 'prime256v1'

/** The files of a certificate and its private key. */
export interface CertificateFiles extends Subject {
  readonly certificate: string
  readonly key: string
  readonly until: Date
}

/**
 * A directory that holds a CA and the certificates it has signed: `ca.crt`, `ca.key`, `ca.crl`, `n1.crt`, `n1.key`,
 * `client-app.crt`, …
 *
 * Existing files are never overwritten, except for the revocation list and renewed certificates. A renewed
 * certificate keeps its key, so only one file changes, atomically, and a program that reads both always gets a
 * matching pair.
 */
export class CertificateDirectory {
  readonly path: string
  readonly #authority: X509Certificate
  #signer: Promise<Authority> | undefined

  private constructor(path: string, authority: X509Certificate) {
    this.path = path
    this.#authority = authority
  }

  /** @throws UsageError if the directory has no CA */
  static open(path: string): CertificateDirectory {
    const { certificate } = filesIn(path, AUTHORITY)
    if (!existsSync(certificate))
      throw new UsageError(
        `${path} has no CA: create one with \`balsa certs init\`, or specify its directory with --dir`,
      )
    return new CertificateDirectory(path, readCertificate(certificate))
  }

  /** Opens the directory. Creates it, the CA and an empty revocation list if they are missing. */
  static async init(path: string): Promise<CertificateDirectory> {
    makePrivateDirectory(path)
    const { certificate, key } = filesIn(path, AUTHORITY)
    if (!existsSync(certificate))
      writeNew(
        certificate,
        await Authority.createSelfSigned(readOrCreateKey(key), daysFromNow(CA_VALIDITY_DAYS)),
      )
    const directory = CertificateDirectory.open(path)
    if (!existsSync(directory.authority.list)) await directory.#updateRevocationList([])
    return directory
  }

  /** The CA's files. */
  get authority(): {
    readonly certificate: string
    readonly key: string
    readonly list: string
    readonly until: Date
  } {
    return { ...filesIn(this.path, AUTHORITY), list: crlPathIn(this.path), until: expiryOf(this.#authority) }
  }

  /**
   * Returns the certificate of a node or client, creating it if necessary.
   * @throws UsageError if an existing certificate does not cover all of the hosts
   */
  async ensure(subject: Subject, days: number): Promise<CertificateFiles> {
    const stem = subject.kind === 'client' ? CLIENT_PREFIX + subject.name : subject.name
    const { certificate, key } = filesIn(this.path, stem)
    if (!existsSync(certificate)) {
      const signer = await this.#getSigner()
      writeNew(certificate, await signer.issue(subject, readOrCreateKey(key), this.#expiryIn(days)))
    }
    const found = this.#read(stem)
    const missingHosts = subject.hosts.filter((host) => !found.hosts.includes(host))
    if (missingHosts.length === 0) return found
    throw new UsageError(
      `${certificate} already exists, but is not valid for ${missingHosts.join(', ')}. Delete it, and specify all hosts again: ` +
        `${[...new Set([...found.hosts, ...subject.hosts])].join(',')}`,
    )
  }

  /** All certificates signed by this CA. */
  list(): readonly CertificateFiles[] {
    const stems = readdirSync(this.path)
      .filter((name) => name.endsWith(CERTIFICATE_EXTENSION) && name !== AUTHORITY + CERTIFICATE_EXTENSION)
      .map((name) => name.slice(0, -CERTIFICATE_EXTENSION.length))
      .sort()
    return stems.filter((stem) => this.#hasSigned(stem)).map((stem) => this.#read(stem))
  }

  /** Renews the certificates that expire soon, or all of them. Returns the new ones. */
  async renew({ days, all = false }: { days: number; all?: boolean }): Promise<CertificateFiles[]> {
    const soon = daysFromNow(RENEWAL_DAYS)
    const renewed: CertificateFiles[] = []
    for (const old of this.list().filter(({ until }) => all || until < soon)) {
      const signer = await this.#getSigner()
      const replaced = readCertificate(old.certificate).toString()
      const text = await signer.renew(replaced, this.#expiryIn(days))
      appendFileSync(join(this.path, REPLACED_FILE), replaced, { flush: true })
      replace(old.certificate, text)
      renewed.push({ ...old, until: expiryOf(readCertificate(old.certificate)) })
    }
    return renewed
  }

  /**
   * Revokes a node or client certificate, along with any that it replaced. Deletes its files, because a new
   * certificate for the same key would readmit anyone who has stolen that key.
   *
   * @param name the file name without its extension, or the name of a client
   */
  async revoke(name: string): Promise<CertificateFiles> {
    const all = this.list()
    const found =
      all.find(({ certificate }) => basename(certificate, CERTIFICATE_EXTENSION) === name) ??
      all.find((each) => each.kind === 'client' && each.name === name)
    if (found === undefined) {
      const names = all.map(({ certificate }) => basename(certificate, CERTIFICATE_EXTENSION)).join(', ')
      throw new UsageError(
        `${this.path} has no certificate for ${name}. Existing certificates: ${names || 'none'}`,
      )
    }
    const { publicKey } = readCertificate(found.certificate)
    const path = join(this.path, REPLACED_FILE)
    const replaced = existsSync(path) && statSync(path).size > 0 ? readBlocks(path, 'CERTIFICATE') : []
    await this.#updateRevocationList([
      readCertificate(found.certificate).toString(),
      ...replaced.filter((text) => new X509Certificate(text).publicKey.equals(publicKey)),
    ])
    rmSync(found.certificate)
    rmSync(found.key, { force: true })
    return found
  }

  /** Adds certificates to the revocation list, which is valid for as long as the CA. */
  async #updateRevocationList(added: readonly string[]): Promise<void> {
    const { list, until } = this.authority
    const signer = await this.#getSigner()
    const old = existsSync(list) ? readBlocks(list, 'X509 CRL')[0] : undefined
    replace(list, await signer.revoke(old, added, until))
  }

  #hasSigned(stem: string): boolean {
    return readCertificate(filesIn(this.path, stem).certificate).verify(this.#authority.publicKey)
  }

  #read(stem: string): CertificateFiles {
    const files = filesIn(this.path, stem)
    const found = readCertificate(files.certificate)
    const isClient = stem.startsWith(CLIENT_PREFIX)
    const name = isClient ? stem.slice(CLIENT_PREFIX.length) : stem
    const hosts = hostsOf(found).filter((host) => host !== normalizeHost(name))
    return { kind: isClient ? 'client' : 'node', name, hosts, ...files, until: expiryOf(found) }
  }

  /** Reads the CA key only when there is something to sign, so that it can be stored elsewhere the rest of the time. */
  #getSigner(): Promise<Authority> {
    return (this.#signer ??= this.#readSigner())
  }

  #readSigner(): Promise<Authority> {
    const { certificate, key } = filesIn(this.path, AUTHORITY)
    if (!existsSync(key)) throw new UsageError(`${key} is missing: restore it to sign certificates`)
    const found = readKey(key)
    if (!this.#authority.checkPrivateKey(found) || found.asymmetricKeyDetails?.namedCurve !== CURVE)
      throw new UsageError(`${key} is not the key that \`balsa certs init\` created for ${certificate}`)
    return Authority.of(readCertificate(certificate).toString(), found)
  }

  /** A certificate never outlives its CA. */
  #expiryIn(days: number): Date {
    const caExpiry = expiryOf(this.#authority)
    if (caExpiry < new Date())
      throw new UsageError(`the CA expired on ${formatDate(caExpiry)}: create a new one in another directory`)
    const until = daysFromNow(days)
    return until < caExpiry ? until : caExpiry
  }
}

/**
 * The paths of a certificate and its key.
 * @param stem `ca`, a node id, or `client-` followed by a client name
 */
export function filesIn(path: string, stem: string): { readonly certificate: string; readonly key: string } {
  return { certificate: join(path, stem + CERTIFICATE_EXTENSION), key: join(path, stem + KEY_EXTENSION) }
}

/** The path of the certificate revocation list. */
export function crlPathIn(path: string): string {
  return join(path, CRL_FILE)
}

/** Formats a date, such as 2027-01-31. */
export function formatDate(date: Date): string {
  return date.toISOString().slice(0, 10)
}

/**
 * Reads the private key from a file, or generates it if the file is missing. An interrupted run may have left one
 * behind.
 */
function readOrCreateKey(path: string): KeyObject {
  if (!existsSync(path)) {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: CURVE })
    writeNew(path, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(), PRIVATE_FILE_MODE)
  }
  return readKey(path)
}

function readKey(path: string): KeyObject {
  const text = readFileSync(path)
  try {
    return createPrivateKey(privateKeyIn(textOf(text)))
  } catch (error) {
    throw new UsageError(`${path} is not a valid private key: ${reasonOf(error)}`)
  }
}

/** @throws if the file exists */
function writeNew(path: string, text: string, mode = 0o644): void {
  writeFileSync(path, text, { flag: 'wx', mode, flush: true })
}

/** Atomically replaces a file. */
function replace(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { flush: true })
  renameSync(`${path}.new`, path)
}

function readCertificate(path: string): X509Certificate {
  try {
    return firstCertificateIn(readFileSync(path))
  } catch (error) {
    throw new UsageError(`cannot read the certificate ${path}: ${reasonOf(error)}`)
  }
}

function readBlocks(path: string, label: string): readonly string[] {
  try {
    return blocksIn(textOf(readFileSync(path)), label)
  } catch (error) {
    throw new UsageError(`cannot read ${path}: ${reasonOf(error)}`)
  }
}

function daysFromNow(days: number): Date {
  return new Date(Date.now() + days * DAY_MS)
}

function expiryOf(certificate: X509Certificate): Date {
  return new Date(certificate.validTo)
}

/** The subject alternative names of a certificate. Node reports them as `DNS:n1, IP Address:0:0:0:0:0:0:0:1`. */
function hostsOf({ subjectAltName = '' }: X509Certificate): string[] {
  const names = subjectAltName.split(', ').filter((name) => name !== '')
  return names.map((name) => normalizeHost(name.slice(name.indexOf(':') + 1)))
}
