import { createHash } from 'node:crypto'
import { ADMINISTRATION, EXPIRED, type Rights, ROOT, TOO_MANY, WRONG, WRONG_TOKEN } from '../kv/rights.ts'
import type { HeldLeases } from '../kv/types.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import { hashPassword, isPassword } from '../wire/rights.ts'
import { RENEWED_MS, type TokenUser, userOfToken } from '../wire/token.ts'

/** The most results that are remembered. */
const MOST_KNOWN = 10_000

/** The most passwords that are hashed at a time. Each takes one of the four threads that the log needs too, for about 50 ms. */
const MOST_AT_A_TIME = 2

interface Credentials {
  readonly name: string
  readonly password: string
}

/** The user behind a header. It holds as long as the stored password of `name` is still the same. */
interface Known {
  readonly name: string
  readonly stored: Uint8Array
  /** Whose it is: `name`, or WRONG. */
  readonly user: string
  /** In milliseconds since 1970. */
  readonly expiresAtMs: number
  /** Longer than that, as long as there is this lease. */
  readonly lease?: bigint | undefined
}

/** The users and leases by which callers are known. */
export interface CallersSource {
  /** The users and roles in force. */
  readonly rights: Rights
  /** The leases, some of which keep tokens alive. Default: there are none. */
  readonly machine?: { readonly leases: Pick<HeldLeases, 'find'> }
}

/**
 * Authenticates callers: by name and password, by token, or by certificate. Checking a password is slow on purpose. So this class
 * caches the results, by hashes, until the user's password changes.
 */
export class Callers {
  readonly #source: CallersSource
  /** By the hash of the header. */
  readonly #known = new Map<string, Known>()
  /** The checks that are going on, by the same hash. Many clients may come back at once with the same password. */
  readonly #checks = new Map<string, Promise<string>>()
  /** The requests of a stream come with the same header, many at a time. */
  #last = { header: '', hash: hashOf('') }
  #running = 0
  /** Resume the hashes that wait for their turn. */
  readonly #waiting: (() => void)[] = []
  readonly #mostChecks: number

  /**
   * @param mostChecks the most checks that go on or wait
   */
  constructor(source: CallersSource, mostChecks = 1000) {
    this.#source = source
    this.#mostChecks = mostChecks
  }

  /**
   * Returns the name of the user, or a promise of it while the password is checked. Undefined if the request does not say who
   * asks, or if there are no users.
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

  /** Returns the name if this is its password. It may have a colon, which basic authentication cannot tell from the password. */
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
   * When the token of a request expires, in milliseconds since 1970. Infinity if it has no valid token.
   *
   * @param ifRenewed the answer for a token that lives on while it is used. Default: its end if it is not used any more
   */
  expiryOf(asking: Caller, ifRenewed = Date.now() + RENEWED_MS): number {
    const token = this.tokenOf(asking)
    if (token === undefined) return Infinity
    return token.lease === undefined ? token.expiresAtMs : ifRenewed
  }

  hasToken(asking: Caller): boolean {
    return this.tokenOf(asking) !== undefined
  }

  /** The valid token of a request. */
  tokenOf({ authorization = '' }: Caller): TokenUser | undefined {
    const holder = this.#holderOf(authorization)
    return typeof holder === 'object' ? holder : undefined
  }

  /** Resolves to the refusal of a change of the cluster itself; to undefined if the caller may do it. */
  async refusalOf(asking: Caller): Promise<ErrorDetail | undefined> {
    const user = await this.userOf(asking)
    return this.#source.rights.refusalOf(user, ADMINISTRATION)
  }

  /** Checks a token (RFC 6750). Undefined if the header has none. */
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
      // The next one takes its place.
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }

  /** The user who was found for this hash. Undefined if nobody was, or if the password has changed since. */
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

/** Reads the credentials of Basic authentication (RFC 7617); undefined if there are none. */
function credentialsOf(authorization: string): Credentials | undefined {
  const encoded = /^basic +([A-Za-z0-9+/=]+)$/i.exec(authorization)?.[1]
  if (encoded === undefined) return undefined
  const text = Buffer.from(encoded, 'base64').toString()
  const colon = text.indexOf(':')
  return colon === -1 ? undefined : { name: text.slice(0, colon), password: text.slice(colon + 1) }
}
