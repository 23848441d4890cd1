import type { JWK } from 'jose'
import { timeOfDay } from '../../common/clock.ts'
import type { AccessControl } from '../../kv/access/access-control.ts'
import {
  externalIdentity,
  type FailedLogin,
  type CallerIdentity,
  refusedToken,
} from '../../kv/access/identity.ts'
import { bindingId } from '../../kv/access/issuers.ts'
import { type Claims, claimsIn, headerIn, type Issuer, MAX_TOKEN_LENGTH } from '../../wire/access/issuers.ts'
import { boundedSubject, claimsProblem, formatProblem, quoteClaim } from './claims.ts'
import type { IssuerKeys } from './issuer-keys.ts'
import { KeyRing, type KeyRingDeps } from './key-ring.ts'
import { includesKey } from './key-set.ts'
import { matchesBinding } from './rules.ts'

const MAX_CACHED = 10_000
const MAX_CHECKS = 1000

/** Tokens that wait for a fetch may be forged, and must leave room for those of known keys. */
const MAX_WAITING = MAX_CHECKS / 2

/** A refusal is repeated for this long without a new check. The cause may be temporary. */
const REFUSAL_MS = 1000

const TOO_LARGE = refusedToken(
  `the token has more than ${MAX_TOKEN_LENGTH} characters: request one with fewer claims`,
)
const THROTTLED = refusedToken('too many tokens are being checked: try again later', true)

export interface ExternalTokensDeps extends KeyRingDeps {
  /** Resolves to the key that signed a token, if it is one of these. Checks nothing else. */
  readonly findSigner: (token: string, keys: readonly JWK[]) => Promise<JWK | undefined>
}

/** The result of a check, which holds until the issuers or the keys change. */
interface Verdict {
  readonly identity: string | FailedLogin
  /** In milliseconds since the Unix epoch: when the token expires, or when a refusal is checked again. */
  readonly untilMs: number
  readonly issuers: readonly Issuer[] | undefined
  readonly source?: IssuerKeys
  readonly keys?: IssuerKeys['keys']
  /** Stays true after any change, so the next verdict needs no signature check. */
  readonly signer?: JWK
}

/** Turns the JSON Web Tokens of trusted issuers into identities. Each token's signature is checked once. */
export class ExternalTokens {
  readonly keyRing: KeyRing
  readonly #source: { readonly accessControl: AccessControl }
  readonly #deps: ExternalTokensDeps
  #issuers: readonly Issuer[] | undefined
  /** These three are keyed by a hash of the token. Verdicts without a signer are apart, so forgeries evict no others. */
  readonly #signed = new Map<string, Verdict>()
  readonly #unsigned = new Map<string, Verdict>()
  readonly #checks = new Map<string, Promise<CallerIdentity>>()
  #waiting = 0

  constructor(source: { readonly accessControl: AccessControl }, deps: ExternalTokensDeps) {
    this.keyRing = new KeyRing(deps)
    this.#source = source
    this.#deps = deps
  }

  /** Each issuer's keys. An array is replaced when they change. */
  keySets(): IssuerKeys['keys'][] {
    return (this.#issuers ?? []).map((issuer) => this.keyRing.keysOf(issuer).keys)
  }

  /** Call periodically. Every node keeps the keys, so that it has them if it becomes the leader while an issuer is down. */
  tick(): void {
    this.#followSettings()
    if (this.keyRing.isActive) this.keyRing.tick()
  }

  /**
   * Returns undefined if the header has no JSON Web Token, and a promise while it is being checked. Right after that has
   * resolved, the result is synchronous.
   */
  identityOf(authorization: string, hash: string): CallerIdentity | Promise<CallerIdentity> {
    this.#followSettings()
    const nowMs = timeOfDay(this.#deps.clock)
    const known = this.#signed.get(hash) ?? this.#unsigned.get(hash)
    const isCurrent =
      known !== undefined && known.issuers === this.#issuers && known.keys === known.source?.keys
    if (isCurrent && nowMs < known.untilMs) return known.identity
    const token = bearerOf(authorization)
    if (token.length > MAX_TOKEN_LENGTH) return TOO_LARGE
    const claims = claimsIn(token)
    if (claims === undefined) return undefined
    const issuer = issuerOf(claims, this.#issuers)
    if (issuer === undefined) return this.#remember(hash, this.#refusal(unknownIssuer(claims)))
    const problem = formatProblem(headerIn(token), claims, nowMs)
    if (problem !== undefined) return this.#remember(hash, this.#refusal(refusedBy(issuer, problem)))
    const source = this.keyRing.keysOf(issuer)
    if (known?.signer !== undefined && source.keys !== undefined)
      return this.#remember(hash, this.#judge(token, issuer, source, known.signer))
    if (!this.#checks.has(hash)) {
      if (this.#checks.size >= MAX_CHECKS) return THROTTLED
      const issuers = this.#issuers
      const check = this.#check(token, issuer, source)
        .finally(() => this.#checks.delete(hash))
        .then((verdict) => {
          // The settings may have changed in the meantime.
          this.#remember(hash, { ...verdict, issuers })
          return this.identityOf(authorization, hash)
        })
      this.#checks.set(hash, check)
    }
    return this.#checks.get(hash)
  }

  async #check(token: string, issuer: Issuer, source: IssuerKeys): Promise<Verdict> {
    const { findSigner } = this.#deps
    await source.ready
    let { keys } = source
    let signer = keys && (await findSigner(token, keys))
    if (signer === undefined) {
      // Whatever the token's key id is, the issuer may have a new key.
      if (keys === source.keys) {
        if (this.#waiting >= MAX_WAITING) return { ...this.#refusal(THROTTLED), source, keys }
        this.#waiting++
        await source.refresh().finally(() => this.#waiting--)
      }
      keys = source.keys
      signer = keys && (await findSigner(token, [...keys, ...source.withdrawn]))
    }
    if (signer !== undefined) return this.#judge(token, issuer, source, signer)
    const failure =
      source.problem === undefined
        ? refusedBy(issuer, "its signature is invalid, or it is not signed with any of that issuer's keys")
        : refusedToken(`cannot fetch the keys of the issuer ${issuer.name}: ${source.problem}`, true)
    return { ...this.#refusal(failure), source, keys }
  }

  #judge(token: string, issuer: Issuer, source: IssuerKeys, signer: JWK): Verdict {
    const claims = claimsIn(token)!
    const basis = { issuers: this.#issuers, source, keys: source.keys, signer }
    const isWithdrawn = !includesKey(source.keys!, signer)
    // The key returns if the last response came from a server of the issuer that was out of date.
    if (isWithdrawn) void source.refresh()
    const problem = isWithdrawn
      ? "its key was withdrawn, so it is not signed with any of that issuer's keys"
      : claimsProblem(headerIn(token)!, claims, issuer.audience, timeOfDay(this.#deps.clock))
    if (problem !== undefined) return { ...this.#refusal(refusedBy(issuer, problem)), ...basis }
    const matching = issuer.bindings.filter((each) => matchesBinding(claims, each))
    // Sorted, because the copies of a fast write must be the same on every node.
    const ids = matching.map((each) => bindingId(issuer, each)).sort()
    const identity = externalIdentity(issuer.name, boundedSubject(claims.sub as string), ids)
    return { ...basis, identity, untilMs: Number(claims.exp) * 1000 }
  }

  #refusal(identity: FailedLogin): Verdict {
    return { identity, untilMs: timeOfDay(this.#deps.clock) + REFUSAL_MS, issuers: this.#issuers }
  }

  /** Even a cheap refusal is cached: the router repeats a read if its caller's identity is no longer the same object. */
  #remember(hash: string, verdict: Verdict): CallerIdentity {
    this.#signed.delete(hash)
    this.#unsigned.delete(hash)
    const verdicts = verdict.signer === undefined ? this.#unsigned : this.#signed
    if (verdicts.size >= MAX_CACHED) verdicts.delete(verdicts.keys().next().value!)
    verdicts.set(hash, verdict)
    return verdict.identity
  }

  #followSettings(): void {
    const { issuers } = this.#source.accessControl.table
    if (issuers === this.#issuers) return
    this.#issuers = issuers
    this.keyRing.setIssuers(issuers ?? [])
  }
}

/** Several issuers may have the same URL, each with its own audience. */
export function issuerOf({ aud, iss }: Claims, issuers: readonly Issuer[] = []): Issuer | undefined {
  const candidates = issuers.filter(({ url }) => url === iss)
  return candidates.find(({ audience }) => [aud].flat().includes(audience)) ?? candidates[0]
}

function unknownIssuer({ iss }: Claims): FailedLogin {
  return refusedToken(
    `the token's iss claim is not the URL of any issuer: it is ${quoteClaim(iss)}; see \`balsa issuer ls\``,
  )
}

function refusedBy({ name }: Issuer, problem: string): FailedLogin {
  return refusedToken(`the token from ${name} was refused: ${problem}`)
}

/** When the JSON Web Token in a header claims to expire, in milliseconds since the Unix epoch. */
export function claimedExpiry(authorization: string): number | undefined {
  const seconds = claimsIn(bearerOf(authorization))?.exp
  return typeof seconds === 'number' ? seconds * 1000 : undefined
}

function bearerOf(authorization: string): string {
  return /^bearer +(.*)$/i.exec(authorization)?.[1] ?? ''
}
