import { type X509Certificate, createPrivateKey } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import {
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
  type SecureContextOptions,
  type TLSSocket,
} from 'node:tls'
import type { Logger } from 'pino'
import type { Clock, Timer } from '../../clock.ts'
import { ConfigurationError } from '../../errors.ts'
import { USES } from './certificate.ts'
import { type DialTls, PROTOCOL } from './dialing.ts'
import { certificatesIn, privateKeyIn, textOf } from './pem.ts'
import { RevocationList } from './revocation-list.ts'

/** The interval at which the files are checked for changes, in milliseconds. */
const CHECK_MS = 1000
const DAY_MS = 24 * 3_600_000
/** The time before a certificate or a list expires in which there are warnings, in milliseconds. */
const EXPIRES_SOON_MS = 14 * DAY_MS
/** Many authorities make a new list every day or week. So the warnings begin when this part of its time is left. */
const LAST_PART = 0.25

/** The files of a port's certificates, in PEM form. */
export interface CertificateFiles {
  /** The start of their flags: `--tls` for `--tls-cert`, `--tls-key` and `--tls-ca`. */
  readonly flags: string
  /** The certificate of this side, and those between it and its authority. */
  readonly cert: string
  readonly key: string
  /** The authorities that are trusted. */
  readonly ca: string | undefined
  /** The certificates that each of them has revoked. */
  readonly crl?: string | undefined
  /** The sides of connections on which the certificate is shown. Default: only that of the server. */
  readonly uses?: readonly (keyof typeof USES)[]
}

interface Loaded {
  readonly options: SecureContextOptions
  readonly context: SecureContext
  readonly expiresAt: number
  readonly lists: readonly RevocationList[]
}

export interface CredentialsParts {
  readonly clock: Clock
  readonly logger: Pick<Logger, 'info' | 'warn'>
}

/**
 * The certificates of a port, read again when their files change. Open connections keep those with which they began, but are closed
 * if the other side's certificate is revoked. If the new files are wrong, the old certificates stay in use.
 */
export class Credentials implements DialTls {
  readonly #files: CertificateFiles
  readonly #parts: CredentialsParts
  #loaded: Loaded
  /** The state of the files that were read last, and at the last check. */
  #read: string
  #seen: string
  #timer: Timer | undefined
  #warnedAt = -Infinity
  #isClosed = false
  /** The open connections whose other side has shown a certificate. */
  readonly #open = new Set<TLSSocket>()
  /** Called when other certificates are in use. */
  renewed: () => void = () => {}

  private constructor(files: CertificateFiles, parts: CredentialsParts, state: string, loaded: Loaded) {
    this.#files = files
    this.#parts = parts
    this.#loaded = loaded
    this.#read = state
    this.#seen = state
    this.#warn()
    this.#checkSoon()
  }

  /** Reads the files. Throws ConfigurationError if they are wrong. */
  static async load(files: CertificateFiles, parts: CredentialsParts): Promise<Credentials> {
    const state = await stateOf(files)
    return new Credentials(files, parts, state, await load(files))
  }

  get options(): SecureContextOptions {
    return this.#loaded.options
  }

  get context(): SecureContext {
    return this.#loaded.context
  }

  /** The time at which the certificate or its authority expires, in milliseconds since 1970. */
  get expiresAt(): number {
    return this.#loaded.expiresAt
  }

  /** Says what expires soon, or has expired; undefined if all is well. */
  get warning(): string | undefined {
    const { expiresAt, lists } = this.#loaded
    const { flags } = this.#files
    const warnings = [
      expiryWarning(`the certificate in ${flags}-cert`, expiresAt, EXPIRES_SOON_MS),
      ...lists.map((list) => {
        const lastMs = Math.min(EXPIRES_SOON_MS, (list.expiresAt - list.madeAt) * LAST_PART)
        const what = `the revocation list in ${flags}-crl, without which all certificates are rejected,`
        return expiryWarning(what, list.expiresAt, lastMs)
      }),
    ]
    return warnings.filter((text) => text !== undefined).join('; ') || undefined
  }

  /** Takes note of a connection after its handshake. It is closed once the other side's certificate is revoked. */
  readonly opened = (socket: TLSSocket): void => {
    if (this.#files.crl === undefined) return
    this.#open.add(socket)
    socket.once('close', () => this.#open.delete(socket))
    // A list may have come during the handshake.
    this.#closeIfRevoked(socket)
  }

  #closeIfRevoked(socket: TLSSocket): void {
    // Node's getPeerX509Certificate() takes the certificate of a server away from the connection: a second call finds none.
    const { raw, subject } = (socket.getPeerCertificate() ?? {}) as Partial<PeerCertificate>
    if (raw === undefined || !this.#loaded.lists.some((list) => list.has({ raw }))) return
    this.#parts.logger.info({ name: subject?.CN }, 'closed a connection: its certificate was revoked')
    socket.destroy()
  }

  /** Stops looking at the files. */
  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  #checkSoon(): void {
    if (this.#isClosed) return
    this.#timer = this.#parts.clock.after(CHECK_MS, () => void this.#check().then(() => this.#checkSoon()))
  }

  async #check(): Promise<void> {
    const state = await stateOf(this.#files)
    // The files are written one after the other. They belong together once they have stayed the same for a while.
    const isSettled = state === this.#seen
    this.#seen = state
    if (isSettled && state !== this.#read) {
      this.#read = state
      await this.#renew()
    }
    this.#warn()
  }

  async #renew(): Promise<void> {
    const { logger } = this.#parts
    const { flags } = this.#files
    const { cert } = this.options
    try {
      const loaded = await load(this.#files)
      if (hasEnded(loaded) && !hasEnded(this.#loaded))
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
    const words =
      cert === this.options.cert
        ? `reloaded the files that accompany ${flags}-cert`
        : `loaded the new certificate in ${flags}-cert`
    logger.info({ expires: new Date(this.expiresAt) }, words)
    this.renewed()
    for (const socket of this.#open) this.#closeIfRevoked(socket)
  }

  /** Logs once a day that the certificate expires. */
  #warn(): void {
    const { clock, logger } = this.#parts
    const { warning } = this
    if (warning === undefined || clock.now() < this.#warnedAt + DAY_MS) return
    this.#warnedAt = clock.now()
    logger.warn(warning)
  }
}

/** Changes whenever one of the files does. */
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
  const chain = parsed(`${flags}-cert ${files.cert}`, 'a certificate', () => certificatesIn(cert))
  const own = chain[0]!
  const authorities = parsed(`${flags}-ca ${files.ca}`, 'a certificate', () =>
    ca === undefined ? [] : certificatesIn(ca),
  )
  const privateKey = parsed(`${flags}-key ${files.key}`, 'a private key without a password', () =>
    privateKeyIn(key),
  )
  checkUses(own, uses, `${flags}-cert ${files.cert}`)
  if (!own.checkPrivateKey(createPrivateKey(privateKey))) {
    throw new ConfigurationError(
      `${flags}-key ${files.key} does not match the certificate in ${flags}-cert ${files.cert}`,
    )
  }
  const lists = parsed(`${flags}-crl ${files.crl}`, 'a revocation list', () =>
    crl === undefined ? [] : RevocationList.allIn(crl),
  )
  const unlisted = authorities.find((authority) => !lists.some((list) => list.isOf(authority)))
  if (crl !== undefined && unlisted !== undefined) {
    throw new ConfigurationError(
      `${flags}-crl ${files.crl} has no revocation list for the authority ${unlisted.subject}, which is in ${flags}-ca: add one, or ` + 'all certificates from this authority would be rejected',
    )
  }
  const options = {
    ...PROTOCOL,
    cert: chain.join(''),
    key: privateKey,
    ca: ca === undefined ? undefined : authorities.map(String),
    ...(crl !== undefined && { crl: lists.map(({ pem }) => pem) }),
  }
  const context = parsed(`${flags}-cert ${files.cert}`, 'a usable certificate', () => createSecureContext(options))
  return { options, context, expiresAt: expiryOf(own, authorities), lists }
}

function parsed<T>(file: string, what: string, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    throw new ConfigurationError(`${file} is not ${what} in PEM format: ${(error as Error).message}`, {
      cause: error,
    })
  }
}

/** Others refuse a certificate that is not meant for its side of the connection. */
function checkUses(own: X509Certificate, uses: readonly (keyof typeof USES)[], file: string): void {
  // Node gives them this name. Without any, the certificate is good for all.
  const meant = own.keyUsage as readonly string[] | undefined
  const lacking = uses.find((use) => meant?.includes(USES[use]) === false)
  if (lacking === undefined) return
  throw new ConfigurationError(
    `${file} is not valid for ${lacking}s according to its extended key usage, so peers would reject it: ` + 'use the certificate that was issued for this node',
  )
}

/** True if everybody is refused because of an old certificate or list. */
function hasEnded({ expiresAt, lists }: Loaded): boolean {
  return Math.min(expiresAt, ...lists.map((list) => list.expiresAt)) < Date.now()
}

/** A certificate ends with its authority. While an authority is being replaced, the newest one counts. */
function expiryOf(own: X509Certificate, authorities: readonly X509Certificate[]): number {
  const issuers = authorities.filter((authority) => own.checkIssued(authority))
  const ends = issuers.map(({ validTo }) => Date.parse(validTo))
  return Math.min(Date.parse(own.validTo), ends.length === 0 ? Infinity : Math.max(...ends))
}

/** Says that something expires within `soonMs`, or has expired. Undefined if neither is true. */
function expiryWarning(what: string, expiresAt: number, soonMs: number): string | undefined {
  const leftMs = expiresAt - Date.now()
  if (leftMs > soonMs) return undefined
  const day = new Date(expiresAt).toISOString().slice(0, 10)
  if (leftMs <= 0) return `${what} expired on ${day}: renew it`
  const days = Math.floor(leftMs / DAY_MS)
  return `${what} expires on ${day}, in ${days} ${days === 1 ? 'day' : 'days'}: renew it`
}
