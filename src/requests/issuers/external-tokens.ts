import type { Logger } from 'pino'
import type { Clock } from '../../clock.ts'
import type { AccessControl } from '../../kv/access/access-control.ts'
import { NAME } from '../../kv/access/changes.ts'
import {
  externalIdentity,
  type FailedLogin,
  type CallerIdentity,
  refusedToken,
} from '../../kv/access/identity.ts'
import { bindingId } from '../../kv/access/issuers.ts'
import { type ClaimRule, claimsIn, type Issuer, MAX_TOKEN_LENGTH } from '../../wire/issuers.ts'
import { IssuerKeys } from './issuer-keys.ts'
import { verifyJwt } from './verify.ts'

type Claims = Readonly<Record<string, unknown>>

const MAX_CACHED = 10_000
const MAX_CHECKS = 1000

/** A refusal is repeated for this long without a new check. The cause may be temporary. */
const REFUSAL_MS = 1000

/** OpenID Connect's limit. */
const MAX_SUBJECT_LENGTH = 255

const TOO_LARGE = refusedToken(
  `the token has more than ${MAX_TOKEN_LENGTH} characters: request one with fewer claims`,
)
const UNKNOWN_ISSUER = refusedToken(
  "the token's iss claim is not the URL of any issuer: see `balsa issuer ls`",
)
const EXPIRED = refusedToken('the token was refused: it has expired')
const THROTTLED = refusedToken('too many tokens are being checked: try again later', true)

/** The result of a check, which holds until its issuer's settings or keys change. */
interface Verdict {
  readonly source: IssuerKeys
  readonly keys: IssuerKeys['keys']
  /** In milliseconds since the Unix epoch: when the token expires, or when a refusal is checked again. */
  readonly untilMs: number
  identity: string | FailedLogin
  /** The issuers whose bindings `identity` reflects. */
  issuers: readonly Issuer[] | undefined
}

/** Turns the JSON Web Tokens of trusted issuers into identities. Each token's signature is checked once. */
export class ExternalTokens {
  readonly #source: { readonly accessControl: AccessControl }
  readonly #clock: Clock
  readonly #logger: Logger
  #issuers: readonly Issuer[] | undefined
  /** By the issuer's name. */
  #keys = new Map<string, IssuerKeys>()
  /** These two are keyed by a hash of the token. */
  readonly #verdicts = new Map<string, Verdict>()
  readonly #checks = new Map<string, Promise<CallerIdentity>>()

  constructor(source: { readonly accessControl: AccessControl }, clock: Clock, logger: Logger) {
    this.#source = source
    this.#clock = clock
    this.#logger = logger
  }

  /** Call periodically. Every node keeps the keys, so that it has them if it becomes the leader while an issuer is down. */
  tick(): void {
    this.#followSettings()
    if (this.#issuers !== undefined) for (const keys of this.#keys.values()) keys.refreshIfDue()
  }

  /**
   * Returns undefined if the header has no JSON Web Token, and a promise while it is being checked. Right after that has
   * resolved, the result is synchronous.
   */
  identityOf(authorization: string, hash: string): CallerIdentity | Promise<CallerIdentity> {
    this.#followSettings()
    const verdict = this.#verdicts.get(hash)
    const isCurrent =
      verdict !== undefined &&
      this.#keys.get(verdict.source.issuer.name) === verdict.source &&
      verdict.keys === verdict.source.keys
    if (isCurrent && Date.now() < verdict.untilMs) return this.#identityFrom(verdict, authorization)
    if (isCurrent && typeof verdict.identity === 'string') return EXPIRED
    const token = bearerOf(authorization)
    if (token.length > MAX_TOKEN_LENGTH) return TOO_LARGE
    const claims = claimsIn(token)
    if (claims === undefined) return undefined
    const candidates = [...this.#keys.values()].filter(({ issuer }) => issuer.url === claims.iss)
    const source =
      candidates.find(({ issuer }) => [claims.aud].flat().includes(issuer.audience)) ?? candidates[0]
    if (source === undefined) return UNKNOWN_ISSUER
    if (!this.#checks.has(hash)) {
      if (this.#checks.size >= MAX_CHECKS) return THROTTLED
      const check = this.#check(token, claims, source)
        .finally(() => this.#checks.delete(hash))
        .then((result) => {
          if (this.#verdicts.size >= MAX_CACHED) this.#verdicts.delete(this.#verdicts.keys().next().value!)
          this.#verdicts.set(hash, result)
          // The settings may have changed in the meantime.
          return this.identityOf(authorization, hash)
        })
      this.#checks.set(hash, check)
    }
    return this.#checks.get(hash)
  }

  async #check(token: string, claims: Claims, source: IssuerKeys): Promise<Verdict> {
    const { name } = source.issuer
    let { keys } = source
    let failure = await verifyJwt(token, source.issuer, keys)
    if (failure === 'unknown key') {
      if (keys === source.keys) await source.refresh()
      failure = await verifyJwt(token, source.issuer, (keys = source.keys))
    }
    if (failure === 'unknown key')
      failure =
        source.problem === undefined
          ? refusedToken(
              `the token from ${name} was refused: it is not signed with any of that issuer's keys`,
            )
          : refusedToken(`cannot fetch the keys of the issuer ${name}: ${source.problem}`, true)
    if (!isSubject(claims.sub))
      failure ??= refusedToken(
        `the token from ${name} was refused: its sub claim must have 1 to ${MAX_SUBJECT_LENGTH} visible characters`,
      )
    const untilMs = failure === undefined ? Number(claims.exp) * 1000 : Date.now() + REFUSAL_MS
    return { source, keys, untilMs, identity: failure ?? '', issuers: undefined }
  }

  #identityFrom(verdict: Verdict, authorization: string): CallerIdentity {
    if (verdict.issuers === this.#issuers || typeof verdict.identity !== 'string') return verdict.identity
    const claims = claimsIn(bearerOf(authorization))!
    const issuer = this.#issuers!.find(({ name }) => name === verdict.source.issuer.name)!
    const matching = issuer.bindings.filter((each) => each.claims.every((rule) => satisfies(claims, rule)))
    verdict.issuers = this.#issuers
    // Sorted, because the copies of a fast write must be the same on every node.
    const ids = matching.map((each) => bindingId(issuer, each)).sort()
    return (verdict.identity = externalIdentity(issuer.name, claims.sub as string, ids))
  }

  #followSettings(): void {
    const { issuers } = this.#source.accessControl.table
    if (issuers === this.#issuers) return
    this.#issuers = issuers
    const settingsOf = (issuer: Issuer): string => JSON.stringify({ ...issuer, bindings: [] })
    const keysOf = (issuer: Issuer): IssuerKeys => {
      const known = this.#keys.get(issuer.name)
      const isSame = known !== undefined && settingsOf(known.issuer) === settingsOf(issuer)
      return isSame ? known : new IssuerKeys(issuer, this.#clock, this.#logger)
    }
    this.#keys = new Map(issuers?.map((issuer) => [issuer.name, keysOf(issuer)]))
  }
}

/** When the JSON Web Token in a header claims to expire, in milliseconds since the Unix epoch. */
export function claimedExpiry(authorization: string): number | undefined {
  const seconds = claimsIn(bearerOf(authorization))?.exp
  return typeof seconds === 'number' ? seconds * 1000 : undefined
}

function bearerOf(authorization: string): string {
  return /^bearer +(.*)$/i.exec(authorization)?.[1] ?? ''
}

/** A subject appears in messages and logs, like a user's name. */
function isSubject(subject: unknown): boolean {
  if (typeof subject !== 'string' || subject === '' || subject.length > MAX_SUBJECT_LENGTH) return false
  return subject.isWellFormed() && [...subject].every((character) => NAME.test(`#${character}`))
}

function satisfies(claims: Claims, { name, value, isPrefix }: ClaimRule): boolean {
  return [claimAt(claims, name)].flat().some((found) => {
    if (typeof found !== 'string' && typeof found !== 'number' && typeof found !== 'boolean') return false
    return isPrefix ? `${found}`.startsWith(value) : `${found}` === value
  })
}

/** A name may contain dots itself, as in `kubernetes.io.namespace`. */
function claimAt(claims: unknown, path: string): unknown {
  if (typeof claims !== 'object' || claims === null) return undefined
  if (Object.hasOwn(claims, path)) return (claims as Claims)[path]
  const outer = Object.keys(claims).find((name) => path.startsWith(`${name}.`))
  return outer === undefined ? undefined : claimAt((claims as Claims)[outer], path.slice(outer.length + 1))
}
