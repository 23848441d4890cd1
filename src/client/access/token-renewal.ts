import { resolve } from 'node:path'
import { type Clock, sleep, timeOfDay, waitAtMost } from '../../common/clock.ts'
import { InvalidArgumentError } from '../../common/errors.ts'
import { claimsIn } from '../../wire/access/issuers.ts'
import { detached } from '../network/detached.ts'
import { checkToken, readTokenFile, type RenewingLogin } from './credentials.ts'

/** The source is asked at most this often, and this often again because of refusals. */
const MIN_INTERVAL_MS = 1000

/** After refusals, a file is read at most this often. A call waits this long for the limit, and otherwise fails. */
const MIN_FILE_INTERVAL_MS = 50

/** After a quiet period, this many refusals in a row reach the source without a delay. */
const BURST = 3

/** As in Kubernetes' client, so that a new token is usually in use before the old one is withdrawn. */
const MAX_FILE_INTERVAL_MS = 60_000

/** A request that is sent this close to the expiry may arrive after it, so it waits for a renewal that is due. */
const MARGIN_MS = 1000

/** A function that has not returned by then is called again. */
const MAX_WAIT_MS = 30_000

const NO_RESULT = 'cannot get a token: login.getToken has not returned'

/**
 * Keeps a client's authorization header current. Halfway through a token's remaining life, the next request triggers a
 * renewal, so an idle client needs no timer. A refusal triggers one too.
 */
export class TokenRenewal {
  token = ''
  /** Called after a new token has arrived. */
  readonly listeners = new Set<() => void>()
  readonly #getToken: () => string | Promise<string>
  readonly #isFile: boolean = false
  readonly #headers: Record<string, string>
  readonly #clock: Clock
  /** Why the last renewal failed, if it did. */
  #problem: string | undefined
  /** These two are wall clock times, like those in a token. */
  #expiresAt = 0
  #renewAt = 0
  /** The earliest time at which a refusal triggers a renewal, on the monotonic clock. */
  #refreshAt = -Infinity
  #renewal: Promise<void> | undefined
  /** True if requests are waiting for `#renewal`. */
  #isAwaited = false

  /** Throws InvalidArgumentError if a file has no token. */
  constructor(login: RenewingLogin, headers: Record<string, string>, clock: Clock) {
    this.#headers = headers
    this.#clock = clock
    if ('tokenFile' in login && typeof login.tokenFile === 'string') {
      const path = resolve(login.tokenFile)
      this.#isFile = true
      this.#getToken = () => readTokenFile(path)
      this.#use(readTokenFile(path))
    } else if ('getToken' in login && typeof login.getToken === 'function')
      this.#getToken = () => login.getToken()
    else throw new InvalidArgumentError('login.tokenFile must be a path, and login.getToken a function')
  }

  /** The source's error, if there is no token left to try. */
  get failure(): string | undefined {
    return this.#problem !== undefined && timeOfDay(this.#clock) >= this.#expiresAt
      ? this.#problem
      : undefined
  }

  /** The cause of a timeout, if it is the source and not the cluster. */
  get outage(): string | undefined {
    return this.failure ?? (this.#isAwaited && !this.#isFile ? NO_RESULT : undefined)
  }

  /** Starts a renewal if one is due. Returns a promise, which never rejects, only if requests must wait for it. */
  poll(): Promise<void> | undefined {
    const now = timeOfDay(this.#clock)
    if (now >= this.#renewAt) this.#renewal ??= this.#renew(0)
    return now < this.#expiresAt - MARGIN_MS ? undefined : this.#awaitRenewal()
  }

  /** Asks the source again after a refusal. Resolves to true if there is another token to try, and never rejects. */
  async refresh(refused: string): Promise<boolean> {
    if (this.token !== refused) return true
    const now = this.#clock.now()
    const delayMs = this.#refreshAt - now
    if (this.#renewal === undefined && delayMs <= MIN_FILE_INTERVAL_MS) {
      const intervalMs = this.#isFile ? MIN_FILE_INTERVAL_MS : MIN_INTERVAL_MS
      this.#refreshAt = Math.max(this.#refreshAt, now - (BURST - 1) * intervalMs) + intervalMs
      this.#renewal = this.#renew(delayMs)
    }
    await this.#awaitRenewal()
    return this.token !== refused
  }

  #awaitRenewal(): Promise<void> | undefined {
    this.#isAwaited = this.#renewal !== undefined
    return this.#renewal
  }

  async #renew(delayMs: number): Promise<void> {
    if (delayMs > 0) await sleep(this.#clock, delayMs)
    await waitAtMost(
      this.#clock,
      MAX_WAIT_MS,
      detached(() => this.#load()),
    )
    this.#renewal = undefined
    this.#isAwaited = false
  }

  async #load(): Promise<void> {
    try {
      const token = await Promise.resolve().then(this.#getToken)
      this.#use(checkToken(typeof token === 'string' ? token.trim() : token, 'the result of login.getToken'))
    } catch (error) {
      this.#problem = `cannot get a token: ${error instanceof Error ? error.message : String(error)}`
      this.#renewAfter(1 / 8)
    }
  }

  #use(token: string): void {
    const isNew = token !== this.token
    // The second part of Balsa's own tokens is the expiry.
    const seconds = Number(claimsIn(token)?.exp ?? token.split('.')[1])
    this.token = token
    this.#problem = undefined
    this.#headers.authorization = `Bearer ${token}`
    this.#expiresAt = Number.isFinite(seconds) ? seconds * 1000 : 0
    this.#renewAfter(1 / 2)
    // A listener may open a stream with the new token, which adds another.
    if (isNew) for (const listener of [...this.listeners]) listener()
  }

  /** @param fraction of the token's remaining life */
  #renewAfter(fraction: number): void {
    const now = timeOfDay(this.#clock)
    const delayMs = Math.max(MIN_INTERVAL_MS, (this.#expiresAt - now) * fraction)
    this.#renewAt = now + (this.#isFile ? Math.min(delayMs, MAX_FILE_INTERVAL_MS) : delayMs)
  }
}
