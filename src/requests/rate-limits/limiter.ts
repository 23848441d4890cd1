import type { Logger } from 'pino'
import { type Clock, sleep } from '../../common/clock.ts'
import type { AccessControl } from '../../kv/access/access-control.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import type { ReplicaEvents } from '../../replica/events.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import { type ErrorDetail, refusalFor } from '../../wire/errors/error-detail.ts'
import { DEFAULT_SUBJECT, type RateLimit } from '../../wire/access/limits.ts'
import { Account, REFUSAL_MS } from './account.ts'
import { type CallerIdentity, nameOf } from '../../kv/access/identity.ts'
import { RECENT_MS } from '../../health/conditions.ts'

/** Beyond this, the least recently active subject starts over with full buckets. */
export const MAX_ACCOUNTS = 10_000

/** Bounds of the retry hint. The upper one lets clients notice soon that a limit was lifted. */
const MIN_RETRY_MS = 10
const MAX_RETRY_MS = 1000

/** The usage at which a subject is logged, and at which the alert fires. */
const WARNING_USAGE = 0.8

/** The minimum time between log lines about one subject, and about any. */
const SUBJECT_LOG_INTERVAL_MS = 60_000
const LOG_INTERVAL_MS = 100

export interface RateLimiterDeps {
  readonly replica: { readonly accessControl: AccessControl; readonly events: Pick<ReplicaEvents, 'ticked'> }
  readonly clock: Clock
  readonly logger: Pick<Logger, 'warn'>
}

/** Keeps the rate limit accounts of the clients that are connected to this node. `Admission` decides what is charged. */
export class RateLimiter {
  /** True if any limit is set. Updated with each tick of the replica, so that reading it costs requests nothing. */
  isActive = false
  /** Requests over a limit, by the limit's mode. */
  readonly exceeded = { enforce: 0, log: 0 }
  readonly clock: Clock
  readonly #deps: RateLimiterDeps
  /** In order of activity. Addresses have a leading space, which user names cannot have. */
  readonly #accounts = new Map<string, Account>()
  #limits = new Map<string, RateLimit>()
  #accessControl: AccessControl | undefined
  #nextLogAt = -Infinity
  #refusedSubject = ''
  #refusedAt = -Infinity

  constructor(deps: RateLimiterDeps) {
    this.#deps = deps
    this.clock = deps.clock
    this.#refresh()
    deps.replica.events.ticked.observe(this.#refresh)
  }

  /** Like `isActive`, but includes a limit that was set since the last tick. */
  get hasLimits(): boolean {
    this.#refresh()
    return this.isActive
  }

  readonly #refresh = (): void => {
    const { accessControl } = this.#deps.replica
    if (accessControl === this.#accessControl) return
    this.#accessControl = accessControl
    this.#limits = new Map(accessControl.limits.rateLimits.map((limit) => [limit.subject, limit]))
    this.isActive = this.#limits.size > 0
    if (!this.isActive) this.#accounts.clear()
  }

  /**
   * Returns the up-to-date account of a caller, or undefined if no limit applies. With access control on, a caller
   * that has not logged in gets the default limit for its address, so it cannot use up the limit of a user.
   */
  accountOf({ address, forwarded }: Caller, user: CallerIdentity): Account | undefined {
    if (!this.isActive || forwarded === true || address === undefined) return undefined
    this.#refresh()
    const accessControl = this.#accessControl!
    const isUser = accessControl.enabled && accessControl.knows(user)
    const subject = isUser ? nameOf(user)! : ipOf(address)
    const own = isUser || !accessControl.enabled ? this.#limits.get(subject) : undefined
    const limit = own ?? this.#limits.get(DEFAULT_SUBJECT)
    if (limit === undefined) return undefined
    const key = isUser ? subject : ` ${subject}`
    const now = this.clock.now()
    const known = this.#accounts.get(key)
    const account = known && isSame(known.limit, limit) ? known : new Account(subject, limit, now)
    // Reordering is slow, so do it at most once per second.
    if (account !== known || Math.floor(now / 1000) !== Math.floor(account.now / 1000)) {
      this.#accounts.delete(key)
      if (this.#accounts.size >= MAX_ACCOUNTS) this.#accounts.delete(this.#accounts.keys().next().value!)
      this.#accounts.set(key, account)
    }
    account.advance(now)
    return account
  }

  /** True if the caller may change limits. */
  isOperator({ isLocal }: Caller, user: CallerIdentity): boolean {
    const { accessControl } = this.#deps.replica
    return accessControl.enabled ? accessControl.refusalOf(user, ADMIN_ONLY) === undefined : isLocal === true
  }

  /** Charges a request of this size and returns true, or returns false if it must be refused. */
  admit(account: Account, bytes: number): boolean {
    const isOver = account.waitMs > 0
    const { mode } = account.limit
    if (!isOver) {
      account.requests.take(1)
      account.bytes.take(bytes)
    } else if (mode === 'log') {
      account.requests.record(1)
      account.bytes.record(bytes)
    }
    if (isOver) this.countExcess(account)
    if (account.now >= account.nextLogAt) this.#log(account, isOver)
    return !isOver || mode === 'log'
  }

  /** Counts a request that is over its limit. */
  countExcess({ limit, now, subject }: Account): void {
    this.exceeded[limit.mode]++
    if (limit.mode === 'log') return
    this.#refusedSubject = subject
    this.#refusedAt = now
  }

  /** The subject that was last refused or delayed, if that was recent. */
  get recentlyRefused(): string | undefined {
    return this.clock.now() - this.#refusedAt < RECENT_MS ? this.#refusedSubject : undefined
  }

  /** The error for a request that was not admitted. */
  refusalOf({ subject, waitMs }: Account): ErrorDetail {
    const retryAfterMs = Math.min(Math.max(MIN_RETRY_MS, Math.ceil(waitMs)), MAX_RETRY_MS)
    return { ...refusalFor('RATE_LIMITED', `rate limit exceeded for ${subject}`), retryAfterMs }
  }

  /**
   * Waits until the caller may create a watch. Watches are delayed rather than refused, because clients
   * treat a refusal as final. They may borrow a second's requests, so that a busy client can still resume them.
   *
   * @param keepWaiting called after each delay, at least every two seconds. Returns false if the client has left.
   */
  async admitWatch(caller: Caller, user: CallerIdentity, keepWaiting: () => boolean): Promise<void> {
    for (let isFirst = true; isFirst || keepWaiting(); isFirst = false) {
      const account = this.accountOf(caller, user)
      if (account === undefined) return
      const { mode, requestsPerSecond } = account.limit
      if (mode === 'log') return void this.admit(account, 0)
      const waitMs = account.requests.waitMs(1 - requestsPerSecond)
      if (waitMs === 0) return account.requests.take(1)
      if (isFirst) this.countExcess(account)
      if (account.now >= account.nextLogAt) this.#log(account, true)
      const delayMs = Math.max(waitMs, MIN_RETRY_MS, account.refusalDelayMs(REFUSAL_MS.call))
      await sleep(this.clock, delayMs)
    }
  }

  /** The highest recent usage of any subject, as a fraction of its limit. Undefined if no limit is set. */
  get usage(): { readonly requests: number; readonly bytes: number } | undefined {
    if (!this.isActive) return undefined
    const now = this.clock.now()
    const highest = { requests: 0, bytes: 0 }
    for (const account of this.#accounts.values()) {
      account.advance(now)
      highest.requests = Math.max(highest.requests, account.requests.usage)
      highest.bytes = Math.max(highest.bytes, account.bytes.usage)
    }
    return highest
  }

  #log(account: Account, isOver: boolean): void {
    const { subject, limit, now, requests, bytes } = account
    if (now < this.#nextLogAt) return
    if (!isOver && Math.max(requests.usage, bytes.usage) < WARNING_USAGE) return
    this.#nextLogAt = now + LOG_INTERVAL_MS
    account.nextLogAt = now + SUBJECT_LOG_INTERVAL_MS
    this.#deps.logger.warn(
      { ...limit, subject },
      isOver ? 'a client exceeds its rate limit' : 'a client is close to its rate limit',
    )
  }
}

/** Removes the port. A dual-stack listener reports IPv4 addresses as IPv6. */
function ipOf(address: string): string {
  const host = address.slice(0, address.lastIndexOf(':'))
  return host.includes(':') ? host.replace(/^\[?(?:::ffff:(?=\d+\.))?|\]$/g, '') : host
}

function isSame(a: RateLimit, b: RateLimit): boolean {
  return (
    a.requestsPerSecond === b.requestsPerSecond && a.bytesPerSecond === b.bytesPerSecond && a.mode === b.mode
  )
}
