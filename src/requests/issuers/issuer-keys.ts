import type { JWK } from 'jose'
import type { Logger } from 'pino'
import { type Clock, sleep } from '../../clock.ts'
import type { Issuer } from '../../wire/issuers.ts'
import { fetchKeySet } from '../../config/issuer-key-source.ts'

/** A key that its issuer has withdrawn is trusted for at most this long, provided the issuer is reachable. */
export const REFRESH_MS = 5 * 60_000
const RETRY_MS = 15_000

/** However many tokens name unknown keys, fetches are at least this far apart. */
export const MIN_INTERVAL_MS = 2000

/** One issuer's public keys on this node. A failed fetch keeps the old ones. */
export class IssuerKeys {
  /** The same array for as long as the keys stay the same. */
  keys: readonly JWK[] = []
  /** Why the last fetch failed, if it did. */
  problem: string | undefined
  readonly issuer: Issuer
  readonly #clock: Clock
  readonly #logger: Logger
  #text = ''
  #fetchedAt = -Infinity
  #fetch: Promise<void> | undefined

  constructor(issuer: Issuer, clock: Clock, logger: Logger) {
    this.issuer = issuer
    this.#clock = clock
    this.#logger = logger
  }

  refreshIfDue(): void {
    const intervalMs = this.problem === undefined ? REFRESH_MS : RETRY_MS
    if (this.#clock.now() - this.#fetchedAt >= intervalMs) void this.refresh()
  }

  /** Resolves after the fetch in progress, or else the next one that is allowed. Never rejects. */
  refresh(): Promise<void> {
    return (this.#fetch ??= this.#load().finally(() => (this.#fetch = undefined)))
  }

  async #load(): Promise<void> {
    const waitMs = this.issuer.jwks === '' ? this.#fetchedAt + MIN_INTERVAL_MS - this.#clock.now() : 0
    if (waitMs > 0) await sleep(this.#clock, waitMs)
    const issuer = this.issuer.name
    try {
      const text = await fetchKeySet(this.issuer, this.#clock)
      if (text !== this.#text) {
        this.keys = signingKeysIn(text)
        this.#logger.info({ issuer, keys: this.keys.length }, 'loaded the keys of an issuer')
      }
      this.#text = text
      this.problem = undefined
    } catch (error) {
      // A syntax error quotes the response, which may be from a server that the caller cannot reach.
      const problem = error instanceof SyntaxError ? 'the response is not JSON' : (error as Error).message
      if (problem !== this.problem)
        this.#logger.warn({ issuer, problem }, 'cannot fetch the keys of an issuer')
      this.problem = problem
    }
    this.#fetchedAt = this.#clock.now()
  }
}

function signingKeysIn(text: string): JWK[] {
  const { keys } = Object(JSON.parse(text)) as { keys?: JWK[] }
  if (!Array.isArray(keys)) throw new Error('the response is not a JSON Web Key Set')
  // SPIFFE has its own name for the use of a key that signs tokens.
  return keys.flatMap(({ use = 'sig', ...key }) => (use === 'sig' || use === 'jwt-svid' ? key : []))
}
