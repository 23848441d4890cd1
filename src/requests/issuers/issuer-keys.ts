import { createHash } from 'node:crypto'
import type { JWK } from 'jose'
import type { Logger } from 'pino'
import { type Clock, sleep, timeOfDay, waitAtMost } from '../../common/clock.ts'
import type { Finding } from '../../health/findings.ts'
import type { FetchedKeys, Issuer, SavedKeys } from '../../wire/access/issuers.ts'
import { printable } from './claims.ts'
import { includesKey, signingKeysIn } from './key-set.ts'

/** A key that its issuer has withdrawn is trusted for at most this long, provided the issuer is reachable. */
export const REFRESH_MS = 5 * 60_000
const RETRY_MS = 15_000

/** However many tokens fail their signature check, fetches are at least this far apart. */
export const MIN_INTERVAL_MS = 2000

/** A saved key may have been withdrawn while the node was down, so tokens wait this long for the first fetch. */
export const FIRST_FETCH_MS = 1000

const MAX_WITHDRAWN = 16

export interface IssuerKeysDeps {
  readonly clock: Clock
  readonly logger: Logger
  /** Resolves to a key set, as JSON. */
  readonly fetchKeySet: (issuer: Issuer, clock: Clock) => Promise<string>
  /** Resolves to the sets that other nodes have for this `keySourceId`. Never rejects. */
  readonly fetchFromPeers: (source: string) => Promise<FetchedKeys[]>
}

/** Keys are valid only for the settings with which they were fetched. */
export function keySourceId({ name, url, jwksUrl, jwks, ca, kubernetes }: Issuer): string {
  return createHash('sha256')
    .update(JSON.stringify([name, url, jwksUrl, jwks, ca, kubernetes]))
    .digest('hex')
}

/** One issuer's public keys on this node. While fetches fail, it uses the latest set that it or another node has. */
export class IssuerKeys {
  readonly id: string
  /** Resolves once `keys` may be used. */
  readonly ready: Promise<void> | undefined
  /** The same array for as long as the keys stay the same. Undefined while they are unknown. */
  keys: readonly JWK[] | undefined
  /** Lets the node refuse their tokens definitely, even while it cannot check for new keys. */
  withdrawn: readonly JWK[]
  latest: FetchedKeys | undefined
  /** Why the last fetch failed, if it did. */
  problem: string | undefined
  readonly #issuer: Issuer
  readonly #deps: IssuerKeysDeps
  readonly #onChange: () => void
  #attemptedAt = -Infinity
  #fetch: Promise<void> | undefined

  constructor(issuer: Issuer, deps: IssuerKeysDeps, saved: SavedKeys | undefined, onChange: () => void) {
    this.id = keySourceId(issuer)
    this.#issuer = issuer
    this.#deps = deps
    this.#onChange = onChange
    this.withdrawn = signingKeysIn(saved?.withdrawn ?? '') ?? []
    if (issuer.jwks !== '') this.keys = signingKeysIn(issuer.jwks) ?? []
    else if (saved !== undefined && this.#adopt(saved, 'disk'))
      this.ready = waitAtMost(deps.clock, FIRST_FETCH_MS, this.refresh())
  }

  get finding(): Finding<'issuer'> | undefined {
    const hasKeys = this.keys !== undefined && this.keys.length > 0
    const problem = this.problem ?? (this.latest && !hasKeys ? 'it publishes no signing keys' : undefined)
    return problem === undefined ? undefined : { kind: 'issuer', issuer: this.#issuer.name, problem, hasKeys }
  }

  refreshIfDue(): void {
    const intervalMs = this.problem === undefined && this.keys?.length !== 0 ? REFRESH_MS : RETRY_MS
    if (this.#issuer.jwks === '' && this.#deps.clock.now() - this.#attemptedAt >= intervalMs)
      void this.refresh()
  }

  /** Resolves after the fetch in progress, or else the next one that is allowed. Never rejects. */
  refresh(): Promise<void> {
    if (this.#issuer.jwks !== '') return Promise.resolve()
    return (this.#fetch ??= this.#load().finally(() => (this.#fetch = undefined)))
  }

  async #load(): Promise<void> {
    const { clock, logger } = this.#deps
    const waitMs = this.#attemptedAt + MIN_INTERVAL_MS - clock.now()
    if (waitMs > 0) await sleep(clock, waitMs)
    const { keys } = this
    const problem = await this.#loadFromIssuer()
    if (problem !== undefined && problem !== this.problem)
      logger.warn({ issuer: this.#issuer.name, problem }, 'cannot fetch the keys of an issuer')
    if (problem !== undefined) await this.#loadFromPeers()
    this.problem = problem
    this.#attemptedAt = clock.now()
    if (this.keys !== keys) this.#onChange()
  }

  /** Resolves to the problem, if there is one. */
  async #loadFromIssuer(): Promise<string | undefined> {
    const { clock, fetchKeySet } = this.#deps
    const fetchedAtMs = Math.floor(timeOfDay(clock))
    try {
      const jwks = await fetchKeySet(this.#issuer, clock)
      return this.#adopt({ jwks, fetchedAtMs }, 'issuer')
        ? undefined
        : 'the response is not a JSON Web Key Set'
    } catch (error) {
      // A syntax error quotes the response, which may be from a server that the caller cannot reach.
      return error instanceof SyntaxError ? 'the response is not JSON' : printable((error as Error).message)
    }
  }

  async #loadFromPeers(): Promise<void> {
    const sets = await this.#deps.fetchFromPeers(this.id)
    // A peer whose clock is ahead must not bring a withdrawn key back.
    const newest = sets
      .filter(({ fetchedAtMs }) => fetchedAtMs > (this.latest?.fetchedAtMs ?? -1))
      .sort((a, b) => b.fetchedAtMs - a.fetchedAtMs)
      .find(({ jwks }) => signingKeysIn(jwks)?.every((key) => !includesKey(this.withdrawn, key)))
    if (newest !== undefined) this.#adopt(newest, 'peer')
  }

  /** Returns false, and changes nothing, if the set is garbled. */
  #adopt(set: FetchedKeys, from: 'disk' | 'issuer' | 'peer'): boolean {
    const keys = signingKeysIn(set.jwks)
    if (keys === undefined) return false
    const jwks = JSON.stringify({ keys })
    if (jwks !== this.latest?.jwks) {
      const earlier = [...(this.keys ?? []), ...this.withdrawn]
      this.withdrawn = earlier.filter((key) => !includesKey(keys, key)).slice(0, MAX_WITHDRAWN)
      this.keys = keys
      this.#deps.logger.info(
        { issuer: this.#issuer.name, keys: keys.length, from },
        'loaded the keys of an issuer',
      )
    }
    this.latest = { jwks, fetchedAtMs: set.fetchedAtMs }
    return true
  }
}
