import { createHash } from 'node:crypto'
import { ADMINISTRATION, EXPIRED, type Rights, ROOT, TOO_MANY, WRONG, WRONG_TOKEN } from '../kv/rights.ts'
import type { HeldLeases } from '../kv/types.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import { hashPassword, isPassword } from '../wire/rights.ts'
import { RENEWED_MS, type TokenUser, userOfToken } from '../wire/token.ts'

/** The maximum number of cached results. */
const MOST_KNOWN = 10_000

/**
 * The maximum number of passwords hashed concurrently. Each occupies one of the four threads shared with the log for
 * about 50 ms.
 */
const MOST_AT_A_TIME = 2

interface Credentials {
  readonly name: string
  readonly password: string
}

/** A cached authentication result. It is valid as long as the stored password for `name` is unchanged. */
interface Known {
  readonly name: string
  readonly stored: Uint8Array
  /** The authenticated user: `name`, or WRONG. */
  readonly user: string
  /** In milliseconds since the Unix epoch. */
  readonly expiresAtMs: number
  /** If set, the result stays valid past `expiresAtMs` for as long as this lease exists. */
  readonly lease?: bigint | undefined
}

/** The users and leases against which callers are authenticated. */
export interface CallersSource {
  /** The current users and roles. */
  readonly rights: Rights
  /** The leases, some of which keep tokens alive. Default: none. */
  readonly machine?: { readonly leases: Pick<HeldLeases, 'find'> }
}

/**
 * Authenticates callers by name and password, token or certificate. Checking a password is deliberately slow, so
 * results are cached by hash until the user's password changes.
 */
export class Callers {
  readonly #source: CallersSource
  /** Keyed by the hash of the authorization header. */
  readonly #known = new Map<string, Known>()
  /**
   * Checks in progress, keyed by the same hash. Many clients may reconnect at the same time with the same password.
   */
  readonly #checks = new Map<string, Promise<string>>()
  /** Requests on a stream arrive in batches that share the same header. */
  #last = { header: '', hash: hashOf('') }
  #running = 0
  /** Callbacks that resume the queued hash computations. */
  readonly #waiting: (() => void)[] = []
  readonly #mostChecks: number

  /** @param maxChecks the maximum number of running and queued checks */
  constructor(source: CallersSource, mostChecks = 1000) {
    this.#source = source
    this.#mostChecks = mostChecks
  }

  /**
   * Returns the user's name, or a promise of it while the password is being checked. Returns undefined if the request
   * has no credentials or the cluster has no users.
   */
  userOf({ authorization, peerName, isNode }: Caller): string | undefined | Promise<string | undefined> {
    const { rights } = this.#source
    if (rights.table.users.length === 0) return undefined
    if (isNode) return ROOT
    if (authorization === undefined) return peerName
    if (authorization !== this.#last.header)
      this.#last = { header: authorization, hash: hashOf(authorization) }
    const { hash } = this.#last
    const known = this.#knownBy(hash)
    if (known !== undefined) return known
    const holder = this.#holderOf(authorization)
    if (holder === 'expired') return EXPIRED
    if (holder === 'wrong') return WRONG_TOKEN
    if (holder !== undefined) {
      const { name } = holder
      this.#remember(hash, { ...holder, user: name, stored: rights.user(name)!.password })
      return name
    }
    const given = credentialsOf(authorization)
    return given === undefined ? WRONG : this.#userWith(hash, given)
  }

  /**
   * Returns the name if the password matches. The name may contain a colon, which Basic authentication cannot
   * represent.
   */
  userWith(given: Credentials): string | Promise<string> {
    const hash = hashOf(JSON.stringify([given.name, given.password]))
    return this.#knownBy(hash) ?? this.#userWith(hash, given)
  }

  #userWith(hash: string, given: Credentials): string | Promise<string> {
    const stored = this.#source.rights.user(given.name)?.password
    if (stored === undefined || stored.length === 0) return WRONG
    const name = `${hash} ${Buffer.from(stored).toString('base64')}`
    let check = this.#checks.get(name)
    if (check === undefined) {
      if (this.#checks.size >= this.#mostChecks) return TOO_MANY
      check = this.#check(hash, given, stored).finally(() => this.#checks.delete(name))
      this.#checks.set(name, check)
    }
    return check
  }

  /**
   * Returns when a request's token expires, in milliseconds since the Unix epoch, or Infinity if it has no valid
   * token.
   *
   * @param ifRenewed the value to return for a token that is renewed by use. Default: its expiry if it is not used
   *   again
   */
  expiryOf(asking: Caller, ifRenewed = Date.now() + RENEWED_MS): number {
    const token = this.tokenOf(asking)
    if (token === undefined) return Infinity
    return token.lease === undefined ? token.expiresAtMs : ifRenewed
  }

  hasToken(asking: Caller): boolean {
    return this.tokenOf(asking) !== undefined
  }

  /** Returns the request's token, if it is valid. */
  tokenOf({ authorization = '' }: Caller): TokenUser | undefined {
    const holder = this.#holderOf(authorization)
    return typeof holder === 'object' ? holder : undefined
  }

  /** Resolves to an error if the caller may not administer the cluster; otherwise to undefined. */
  async refusalOf(asking: Caller): Promise<ErrorDetail | undefined> {
    const user = await this.userOf(asking)
    return this.#source.rights.refusalOf(user, ADMINISTRATION)
  }

  /** Verifies a bearer token (RFC 6750). Returns undefined if the header has none. */
  #holderOf(authorization: string): TokenUser | 'expired' | 'wrong' | undefined {
    const token = /^bearer +(.*)$/i.exec(authorization)?.[1]
    if (token === undefined) return undefined
    const storedOf = (name: string): Uint8Array | undefined => this.#source.rights.user(name)?.password
    return userOfToken(token, storedOf, Date.now(), (lease) => this.#hasLease(lease))
  }

  #hasLease(id: bigint): boolean {
    return this.#source.machine?.leases.find(id) !== undefined
  }

  async #check(hash: string, { name, password }: Credentials, stored: Uint8Array): Promise<string> {
    const user = (await this.#inTurn(() => isPassword(password, stored))) ? name : WRONG
    this.#remember(hash, { name, user, stored, expiresAtMs: Infinity })
    return user
  }

  /** Hashes a new password, under the same limit as logins. Resolves to undefined if too many are waiting. */
  async hash(password: string): Promise<Uint8Array | undefined> {
    return this.#waiting.length < this.#mostChecks ? this.#inTurn(() => hashPassword(password)) : undefined
  }

  async #inTurn<Result>(hashing: () => Promise<Result>): Promise<Result> {
    if (this.#running < MOST_AT_A_TIME) this.#running++
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      return await hashing()
    } finally {
      // Hand the slot to the next waiter.
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }

  /** Returns the cached user for this hash, or undefined if there is none or the password has changed since. */
  #knownBy(hash: string): string | undefined {
    const known = this.#known.get(hash)
    if (known === undefined || !this.#isStored(known)) return undefined
    const { user, expiresAtMs, lease } = known
    return Date.now() < expiresAtMs || (lease !== undefined && this.#hasLease(lease)) ? user : EXPIRED
  }

  #isStored({ name, stored }: Known): boolean {
    const now = this.#source.rights.user(name)?.password
    return now !== undefined && Buffer.compare(now, stored) === 0
  }

  #remember(hash: string, known: Known): void {
    if (this.#known.size >= MOST_KNOWN) this.#known.delete(this.#known.keys().next().value!)
    this.#known.set(hash, known)
  }
}

function hashOf(given: string): string {
  return createHash('sha256').update(given).digest('base64')
}

/** Parses Basic authentication credentials (RFC 7617). Returns undefined if there are none. */
function credentialsOf(authorization: string): Credentials | undefined {
  const encoded = /^basic +([A-Za-z0-9+/=]+)$/i.exec(authorization)?.[1]
  if (encoded === undefined) return undefined
  const text = Buffer.from(encoded, 'base64').toString()
  const colon = text.indexOf(':')
  return colon === -1 ? undefined : { name: text.slice(0, colon), password: text.slice(colon + 1) }
}
