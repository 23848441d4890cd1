import type { Clock, Timer } from '../clock.ts'
import { AbortedError, type BalsaError, TimeoutError } from '../errors.ts'
import { type LeaseStatus, LONG_LEASE_MS } from '../wire/leases.ts'
import { MAX_REQUEST_ITEMS } from '../wire/reads.ts'
import { type CallOptions, checkCount } from './arguments.ts'
import { promiseOf } from './promise.ts'
import type { FollowedCluster } from './dispatch/followed-cluster.ts'
import type { Requests } from './requests.ts'

/** The options of a lease. */
export interface LeaseTerms {
  /** The lease ends if this client does not renew it for this long, in milliseconds. */
  readonly ttlMs: number
}

/**
 * A lease. The client renews it by itself until it is revoked or the client is closed. When it ends, the nodes delete the keys
 * that were put with it. So they say that somebody is there.
 */
export class Lease {
  /** For `leaseId` of a put: the number in decimal, because it may have 64 bits. */
  readonly id: string
  readonly ttlMs: number
  /**
   * Aborted when the lease is over, or may soon be: before the nodes can end it, if the client could not renew it in time. It
   * counts by this machine's own clock. Code that blocks the event loop finds out only afterwards.
   */
  readonly signal: AbortSignal
  readonly #revoke: () => Promise<void>

  /**
   * @param revoke asks the nodes to end it, once
   * @internal
   */
  constructor(id: bigint, ttlMs: number, signal: AbortSignal, revoke: () => Promise<void>) {
    this.id = `${id}`
    this.ttlMs = ttlMs
    this.signal = signal
    this.#revoke = revoke
  }

  /** Ends the lease now, and deletes its keys. If this fails, it ends when its time is over. Idempotent. */
  revoke(): Promise<void> {
    return this.#revoke()
  }

  /** Revokes it. Does not reject: the work of the block is done, and the lease ends in any case. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.revoke().catch(() => {})
  }
}

/** A lease is renewed after this part of its time. So two renewals may fail. */
const RENEW_AFTER = 1 / 3

/** Renewals that are due within this part of the lease's time are sent with the others. A failed one is tried again after it. */
const TOGETHER = 1 / 12

/** A lease counts as lost after this part of its time: clocks do not go equally fast, and whoever holds it has to stop. */
const SURE_FOR = 0.9

/** The longest time that a timer takes, in milliseconds. */
const LONGEST_WAIT_MS = 2 ** 31 - 1

/** A lease that the client keeps alive. */
interface Held {
  readonly id: bigint
  readonly ttlMs: number
  readonly ended: AbortController
  /** The time when the last renewal that succeeded was sent. The nodes count from later on. */
  sentAt: number
  /** The time of the next renewal; Infinity while one is under way. */
  renewAt: number
  revoked?: Promise<void>
}

/** Keeps all leases of a client alive: one timer for all, and one request for those that are due at about the same time. */
export class LeaseHolder {
  readonly #requests: Requests
  readonly #clock: Clock
  readonly #held = new Set<Held>()
  #timer: Timer | undefined
  #timerAt = Infinity
  #closed = false

  constructor(cluster: FollowedCluster, requests: Requests, clock: Clock) {
    this.#requests = requests
    this.#clock = clock
    // The new cluster may have given away what these leases protect.
    cluster.onRestored((cause) => {
      for (const held of this.#held)
        this.#lose(held, new AbortedError(`lease ${held.id} was lost: the cluster was restored`, { cause }))
    })
  }

  /** Grants a lease, and keeps it alive. */
  grant({ ttlMs, ...options }: LeaseTerms & CallOptions): Promise<Lease> {
    return promiseOf('lease', undefined, (resolve, reject) => {
      const sentAt = this.#clock.now()
      const operation = { type: 'grantLease', lease: 0n, ttlMs: checkCount('ttlMs', ttlMs) } as const
      const complete = ({ lease = 0n }: { readonly lease?: bigint | undefined }): void =>
        resolve(this.#hold(lease, ttlMs, sentAt))
      this.#requests.write(operation, options, complete, reject)
    })
  }

  /**
   * Asks the nodes to end all leases, so that nobody has to wait until their time is over. The dispatcher still sends these requests
   * when it is closed after this.
   */
  close(): void {
    this.#closed = true
    this.#timer?.cancel()
    // A lease whose revocation fails ends when its time is over.
    for (const held of this.#held) this.#revoke(held, 'the client is closed').catch(() => {})
  }

  #hold(id: bigint, ttlMs: number, sentAt: number): Lease {
    const ended = new AbortController()
    const held = { id, ttlMs, ended, sentAt, renewAt: sentAt + ttlMs * RENEW_AFTER }
    this.#held.add(held)
    this.#wakeAt(held.renewAt)
    return new Lease(id, ttlMs, ended.signal, () => this.#revoke(held, `lease ${id} was revoked`))
  }

  #revoke(held: Held, why: string): Promise<void> {
    this.#lose(held, new AbortedError(why))
    held.revoked ??= promiseOf('revoke', undefined, (resolve, reject) => this.#end(held, resolve, reject))
    return held.revoked
  }

  /**
   * Asks the nodes to end a lease. If they cannot be reached, the caller is told, and they are asked again after a while: a new leader
   * gives the lease its full time again, and others may be waiting for its end.
   */
  #end(held: Held, resolve: () => void, reject: (error: BalsaError) => void): void {
    const failed = (error: BalsaError): void => {
      reject(error)
      if (this.#closed || !(error.retryable || error.outcomeUnknown)) return
      const nothing = (): void => {}
      this.#clock.after(2 * held.ttlMs * TOGETHER, () => this.#end(held, nothing, nothing))
    }
    this.#requests.write({ type: 'revokeLease', lease: held.id }, undefined, resolve, failed)
  }

  #lose(held: Held, why: BalsaError): void {
    this.#held.delete(held)
    held.ended.abort(why)
  }

  #wakeAt(at: number): void {
    if (at >= this.#timerAt || this.#closed) return
    this.#timer?.cancel()
    this.#timerAt = at
    const waitMs = Math.max(1, Math.ceil(at - this.#clock.now()))
    this.#timer = this.#clock.after(Math.min(waitMs, LONGEST_WAIT_MS), () => {
      this.#timerAt = Infinity
      this.#look()
    })
  }

  /** Gives up the leases whose time is over, and renews those that are due. */
  #look(): void {
    const now = this.#clock.now()
    const due: Held[] = []
    let next = Infinity
    for (const held of this.#held) {
      const sureUntil = held.sentAt + held.ttlMs * SURE_FOR
      if (sureUntil <= now) {
        this.#lose(held, new TimeoutError(`lease ${held.id} could not be renewed in time`))
      } else if (held.renewAt - held.ttlMs * TOGETHER <= now) {
        due.push(held)
        next = Math.min(next, sureUntil)
      } else next = Math.min(next, sureUntil, held.renewAt)
    }
    // Short leases must not wait for the log with long ones.
    for (const isLong of [false, true]) {
      const group = due.filter(({ ttlMs }) => ttlMs >= LONG_LEASE_MS === isLong)
      for (let i = 0; i < group.length; i += MAX_REQUEST_ITEMS)
        this.#renew(group.slice(i, i + MAX_REQUEST_ITEMS))
    }
    this.#wakeAt(next)
  }

  #renew(leases: readonly Held[]): void {
    const sentAt = this.#clock.now()
    let timeoutMs = LONGEST_WAIT_MS
    for (const held of leases) {
      held.renewAt = Infinity
      timeoutMs = Math.min(timeoutMs, held.sentAt + held.ttlMs * SURE_FOR - sentAt)
    }
    const query = { leases: leases.map(({ id }) => id), renew: true, keys: false }
    this.#requests.askLeases(
      query,
      timeoutMs,
      (found) => this.#renewed(leases, found, sentAt),
      () => this.#again(leases),
    )
  }

  #renewed(leases: readonly Held[], found: readonly LeaseStatus[], sentAt: number): void {
    for (const [i, held] of leases.entries()) {
      if (!found[i]?.ttlMs) this.#lose(held, new AbortedError(`lease ${held.id} has expired or was revoked`))
      else {
        held.sentAt = sentAt
        held.renewAt = sentAt + held.ttlMs * RENEW_AFTER
        this.#wakeAt(held.renewAt)
      }
    }
  }

  #again(leases: readonly Held[]): void {
    const now = this.#clock.now()
    for (const held of leases) {
      held.renewAt = now + 2 * held.ttlMs * TOGETHER
      this.#wakeAt(held.renewAt)
    }
  }
}
