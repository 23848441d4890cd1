import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import {
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
  type SecureContextOptions,
  type TLSSocket,
} from 'node:tls'
import type { Logger } from 'pino'
import type { Clock, Timer } from '../../common/clock.ts'
import { ConfigurationError } from '../../common/errors.ts'
import { KEY_USAGES } from './certificate.ts'
import type { DialTls } from './dialer.ts'
import { protocolOptions } from './protocol.ts'
import { certificatesIn, privateKeyIn, textOf } from '../../common/pem.ts'
import { RevocationList } from './revocation-list.ts'

/** How often the files are checked for changes, in milliseconds. */
const POLL_INTERVAL_MS = 1000
const DAY_MS = 24 * 3_600_000
/** How long before a certificate or revocation list expires to start warning, in milliseconds. */
const EXPIRES_SOON_MS = 14 * DAY_MS
/**
 * Many authorities reissue their revocation list daily or weekly, so warn only when this fraction of its lifetime
 * remains.
 */
const CRL_WARNING_FRACTION = 0.25

/** A port's certificate files, in PEM format. */
export interface CertificateFiles {
  /** The prefix of their flags: `--tls` for `--tls-cert`, `--tls-key` and `--tls-ca`. */
  readonly flags: string
  /** This side's certificate, followed by any intermediates. */
  readonly cert: string
  readonly key: string
  /** The trusted certificate authorities. */
  readonly ca: string | undefined
  /** The revocation list of each of those authorities. */
  readonly crl?: string | undefined
  /** The sides of a connection on which the certificate is presented. Default: server only. */
  readonly uses?: readonly (keyof typeof KEY_USAGES)[]
  /** True if all nodes may use the same certificate. Default: false. */
  readonly isShared?: boolean
}

interface Loaded {
  readonly options: SecureContextOptions
  readonly context: SecureContext
  readonly commonName: string | undefined
  readonly expiresAt: number
  readonly lists: readonly RevocationList[]
}

export interface CredentialsDeps {
  readonly clock: Clock
  readonly logger: Pick<Logger, 'info' | 'warn'>
}

/**
 * A port's certificates, reloaded when their files change. Open connections keep the certificates they started with,
 * but are closed if the peer's certificate is revoked. If the new files are invalid, the old certificates stay in
 * use.
 */
export class Credentials implements DialTls {
  readonly #files: CertificateFiles
  readonly #deps: CredentialsDeps
  #loaded: Loaded
  /** The state of the files when they were last read, and when they were last checked. */
  #loadedState: string
  #polledState: string
  #timer: Timer | undefined
  #warnedAt = -Infinity
  #isClosed = false
  /** Open connections whose peer presented a certificate. */
  readonly #open = new Set<TLSSocket>()
  /** Called after the certificates have been reloaded. */
  onReload: () => void = () => {}

  private constructor(files: CertificateFiles, deps: CredentialsDeps, state: string, loaded: Loaded) {
    this.#files = files
    this.#deps = deps
    this.#loaded = loaded
    this.#loadedState = state
    this.#polledState = state
    this.#warn()
    this.#schedulePoll()
  }

  /** Reads the files. Throws ConfigurationError if they are invalid. */
  static async load(files: CertificateFiles, deps: CredentialsDeps): Promise<Credentials> {
    const state = await stateOf(files)
    return new Credentials(files, deps, state, await load(files))
  }

  get options(): SecureContextOptions {
    return this.#loaded.options
  }

  get context(): SecureContext {
    return this.#loaded.context
  }

  get isShared(): boolean {
    return this.#files.isShared === true
  }

  /** The user that the certificate logs in as. Undefined if it has no common name, or more than one. */
  get commonName(): string | undefined {
    return this.#loaded.commonName
  }

  /** When the certificate or its authority expires, in milliseconds since the epoch. */
  get expiresAt(): number {
    return this.#loaded.expiresAt
  }

  /** Describes anything that has expired or will soon; undefined if nothing does. */
  get warning(): string | undefined {
    const { expiresAt, lists } = this.#loaded
    const { flags } = this.#files
    const warnings = [
      expiryWarning(`the certificate in ${flags}-cert`, expiresAt, EXPIRES_SOON_MS),
      ...lists.map((list) => {
        const warningMs = Math.min(EXPIRES_SOON_MS, (list.expiresAt - list.issuedAt) * CRL_WARNING_FRACTION)
        const subject = `the revocation list in ${flags}-crl, without which all certificates are rejected,`
        return expiryWarning(subject, list.expiresAt, warningMs)
      }),
    ]
    return warnings.filter((text) => text !== undefined).join('; ') || undefined
  }

  /** Tracks a connection after its handshake, so that it can be closed if the peer's certificate is revoked. */
  readonly opened = (socket: TLSSocket): void => {
    if (this.#files.crl === undefined) return
    this.#open.add(socket)
    socket.once('close', () => this.#open.delete(socket))
    // A new revocation list may have been loaded during the handshake.
    this.#closeIfRevoked(socket)
  }

  #closeIfRevoked(socket: TLSSocket): void {
    // Node's getPeerX509Certificate() removes a server's certificate from the connection, so a second call would find
    // none.
    const { raw, subject } = (socket.getPeerCertificate() ?? {}) as Partial<PeerCertificate>
    if (raw === undefined || this.#loaded.lists.length === 0) return
    const certificate = new X509Certificate(raw)
    if (!this.#loaded.lists.some((list) => list.has(certificate))) return
    this.#deps.logger.info({ name: subject?.CN }, 'closed a connection: its certificate was revoked')
    socket.destroy()
  }

  /** Stops polling the files. */
  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  #schedulePoll(): void {
    if (this.#isClosed) return
    this.#timer = this.#deps.clock.after(
      POLL_INTERVAL_MS,
      () => void this.#poll().then(() => this.#schedulePoll()),
    )
  }

  async #poll(): Promise<void> {
    const state = await stateOf(this.#files)
    // The files are written one at a time, so assume that they match only once they have stopped changing.
    const isSettled = state === this.#polledState
    this.#polledState = state
    if (isSettled && state !== this.#loadedState) {
      this.#loadedState = state
      await this.#reload()
    }
    this.#warn()
  }

  async #reload(): Promise<void> {
    const { logger } = this.#deps
    const { flags } = this.#files
    const { cert } = this.options
    try {
      const loaded = await load(this.#files)
      if (hasExpired(loaded) && !hasExpired(this.#loaded))
        throw new ConfigurationError('the new files have expired, but the old ones have not')
      this.#loaded = loaded
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      logger.warn(
        { reason: error.message },
        `the new files for ${flags}-cert are invalid; keeping the old ones`,
      )
      return
    }
    this.#warnedAt = -Infinity
    const message =
      cert === this.options.cert
        ? `reloaded the files that accompany ${flags}-cert`
        : `loaded the new certificate in ${flags}-cert`
    logger.info({ expires: new Date(this.expiresAt) }, message)
    this.onReload()
    for (const socket of this.#open) this.#closeIfRevoked(socket)
  }

  /** Logs the expiry warning, at most once a day. */
  #warn(): void {
    const { clock, logger } = this.#deps
    const { warning } = this
    if (warning === undefined || clock.now() < this.#warnedAt + DAY_MS) return
    this.#warnedAt = clock.now()
    logger.warn(warning)
  }
}

/** Returns a fingerprint that changes whenever one of the files does. */
async function stateOf({ cert, key, ca, crl }: CertificateFiles): Promise<string> {
  const files = [cert, key, ca, crl].filter((path) => path !== undefined)
  const states = files.map(async (path) => {
    try {
      const { ino, mtimeMs, size } = await stat(path)
      return `${ino} ${mtimeMs} ${size}`
    } catch (error) {
      return (error as NodeJS.ErrnoException).code
    }
  })
  return (await Promise.all(states)).join(', ')
}

async function load({ flags, uses = ['server'], ...files }: CertificateFiles): Promise<Loaded> {
  const read = async (path: string, flag: string): Promise<string> => {
    try {
      return textOf(await readFile(path))
    } catch (error) {
      throw new ConfigurationError(`cannot read ${flag}: ${(error as Error).message}`, { cause: error })
    }
  }
  const cert = await read(files.cert, `${flags}-cert`)
  const key = await read(files.key, `${flags}-key`)
  const ca = files.ca === undefined ? undefined : await read(files.ca, `${flags}-ca`)
  const crl = files.crl === undefined ? undefined : await read(files.crl, `${flags}-crl`)
  const chain = parseOrThrow(`${flags}-cert ${files.cert}`, 'a certificate', () => certificatesIn(cert))
  const leaf = chain[0]!
  const authorities = parseOrThrow(`${flags}-ca ${files.ca}`, 'a certificate', () =>
    ca === undefined ? [] : certificatesIn(ca),
  )
  const privateKey = parseOrThrow(`${flags}-key ${files.key}`, 'a private key without a password', () =>
    privateKeyIn(key),
  )
  checkUses(leaf, uses, `${flags}-cert ${files.cert}`)
  if (!leaf.checkPrivateKey(createPrivateKey(privateKey))) {
    throw new ConfigurationError(
      `${flags}-key ${files.key} does not match the certificate in ${flags}-cert ${files.cert}`,
    )
  }
  const lists = parseOrThrow(`${flags}-crl ${files.crl}`, 'a revocation list', () =>
    crl === undefined ? [] : RevocationList.parseAll(crl),
  )
  const unlisted = authorities.find((authority) => !lists.some((list) => list.isIssuedBy(authority)))
  if (crl !== undefined && unlisted !== undefined) {
    throw new ConfigurationError(
      `${flags}-crl ${files.crl} has no revocation list for the authority ${unlisted.subject}, which is in ${flags}-ca: add one, or ` +
        'all certificates from this authority would be rejected',
    )
  }
  const options = {
    ...protocolOptions(),
    cert: chain.join(''),
    key: privateKey,
    ca: ca === undefined ? undefined : authorities.map(String),
    ...(crl !== undefined && { crl: lists.map(({ pem }) => pem) }),
  }
  const context = parseOrThrow(`${flags}-cert ${files.cert}`, 'a usable certificate', () =>
    createSecureContext(options),
  )
  const name: unknown = leaf.toLegacyObject().subject?.CN
  const commonName = typeof name === 'string' ? name : undefined
  return { options, context, commonName, expiresAt: expiryOf(leaf, authorities), lists }
}

function parseOrThrow<T>(file: string, expected: string, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    throw new ConfigurationError(`${file} is not ${expected} in PEM format: ${(error as Error).message}`, {
      cause: error,
    })
  }
}

/** Peers reject a certificate that is not valid for its side of the connection. */
function checkUses(leaf: X509Certificate, uses: readonly (keyof typeof KEY_USAGES)[], file: string): void {
  // Node exposes the extended key usages as `keyUsage`. A certificate without any is valid for all uses.
  const usages = leaf.keyUsage as readonly string[] | undefined
  const missing = uses.find((use) => usages?.includes(KEY_USAGES[use]) === false)
  if (missing === undefined) return
  throw new ConfigurationError(
    `${file} is not valid for ${missing}s according to its extended key usage, so peers would reject it: ` +
      'use the certificate that was issued for this node',
  )
}

/** True if the certificate or a revocation list has expired, so that all connections would be rejected. */
function hasExpired({ expiresAt, lists }: Loaded): boolean {
  return Math.min(expiresAt, ...lists.map((list) => list.expiresAt)) < Date.now()
}

/** A certificate expires no later than its authority. While an authority is being rotated, the latest expiry counts. */
function expiryOf(leaf: X509Certificate, authorities: readonly X509Certificate[]): number {
  const issuers = authorities.filter((authority) => leaf.checkIssued(authority))
  const expiries = issuers.map(({ validTo }) => Date.parse(validTo))
  return Math.min(Date.parse(leaf.validTo), expiries.length === 0 ? Infinity : Math.max(...expiries))
}

/** Returns a warning if something has expired or will within `soonMs`; otherwise undefined. */
function expiryWarning(subject: string, expiresAt: number, soonMs: number): string | undefined {
  const remainingMs = expiresAt - Date.now()
  if (remainingMs > soonMs) return undefined
  const day = new Date(expiresAt).toISOString().slice(0, 10)
  if (remainingMs <= 0) return `${subject} expired on ${day}: renew it`
  const days = Math.floor(remainingMs / DAY_MS)
  return `${subject} expires on ${day}, in ${days} ${days === 1 ? 'day' : 'days'}: renew it`
}
