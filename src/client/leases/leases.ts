import { type Clock, type Timer, waitAtMost } from '../../common/clock.ts'
import { AbortedError, type BalsaError, InvalidArgumentError, TimeoutError } from '../../common/errors.ts'
import type { ReserveUse } from '../../wire/commands/grant-lease.ts'
import { type LeaseOwner, type LeaseStatus, LONG_LEASE_MS } from '../../wire/keys/leases.ts'
import { MAX_REQUEST_ITEMS } from '../../wire/keys/reads.ts'
import { type CallOptions, checkCount, checkObject } from '../calls/arguments.ts'
import { revokeLease } from './lease-admin.ts'
import { currentMoment, maxElapsedMs, type Moment, suspendedMs } from './moment.ts'
import { promiseOf } from '../calls/promise.ts'
import type { Dispatcher } from '../dispatch/dispatcher.ts'
import type { FollowedCluster } from '../dispatch/followed-cluster.ts'
import type { Requests } from '../calls/requests.ts'
import { isOutage } from '../calls/retry.ts'
import type { TokenRenewal } from '../access/token-renewal.ts'
import { paced } from '../calls/pacing.ts'

/** Options for granting a lease. */
export interface LeaseTerms {
  /** Time to live in milliseconds. The lease expires if the client does not renew it for this long. */
  readonly ttlMs: number
}

/** The options of `BalsaClient.lease`. */
export interface GrantOptions extends LeaseTerms, CallOptions {
  /**
   * False only grants the lease. It then outlives this client, any process can renew it with `leases({ ids, renew: true })`,
   * and its `signal` is aborted only by its own `revoke`. Default: true.
   */
  readonly autoRenew?: boolean | undefined
}

/**
 * A lease, which by default the client renews until it is revoked or the client is closed. When the lease ends,
 * the keys attached to it are deleted, so their presence shows that the holder is alive.
 */
export class Lease {
  /** The id to pass as `leaseId`. It is a decimal string, because the number can have 64 bits. */
  readonly id: string
  readonly ttlMs: number
  /**
   * Aborted when the lease has ended or may be about to. If the client cannot renew it in time, this happens before
   * the cluster can expire it, as measured by the local clock. Code that blocks the event loop finds out only
   * afterward.
   */
  readonly signal: AbortSignal
  readonly #controls: LeaseControls

  /** @internal */
  constructor(id: bigint, ttlMs: number, signal: AbortSignal, controls: LeaseControls) {
    this.id = `${id}`
    this.ttlMs = ttlMs
    this.signal = signal
    this.#controls = controls
  }

  /**
   * Revokes the lease and deletes its keys. If this fails, the lease still expires after its time to live.
   * Idempotent.
   */
  revoke(): Promise<void> {
    return this.#controls.revoke()
  }

  /**
   * Ends the renewals. `signal` is aborted shortly before the lease expires.
   *
   * @internal
   */
  letExpire(): void {
    this.#controls.letExpire()
  }

  /**
   * Revokes the lease. Never rejects, and does not wait out an outage, because the block's work is done and the lease will
   * expire anyway.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#controls.dispose().catch(() => {})
  }
}

/** @internal */
interface LeaseControls {
  /** Revokes the lease, at most once. */
  revoke(): Promise<void>
  /** Does the same, but may resolve earlier. */
  dispose(): Promise<void>
  letExpire(): void
}

/** A lease is renewed after this fraction of its TTL, so two renewals can fail. */
const RENEW_FRACTION = 1 / 3

/** Renewals due within this fraction of the TTL are batched together. It also sets the retry delay after a failure. */
const BATCH_FRACTION = 1 / 12

/**
 * A lease is considered lost after this fraction of its TTL, to allow for clock drift and give the holder time to
 * stop.
 */
const SAFE_FRACTION = 0.9

/** No event reports that the machine has woken, so the two clocks are compared this often, in milliseconds. */
const WAKE_CHECK_MS = 500

/**
 * After an apparent suspension, the cluster has this many milliseconds, plus two round trips, to confirm a lease. Only
 * its response can show that the wall clock was merely stepped.
 */
const WAKE_GRACE_MS = 2000

/** The end of a block waits this many milliseconds for a leader, so that its lease is gone after a failover too. */
const FAILOVER_MS = 2000
/** Closing the client waits this much longer, which makes up the default timeout. */
const LAST_REVOCATION_MS = 3000
const REACHABILITY_CHECK_MS = 100

/** The maximum delay that a timer accepts, in milliseconds. */
const MAX_TIMER_MS = 2 ** 31 - 1

/** A lease that the client keeps alive. */
interface HeldLease {
  readonly id: bigint
  readonly ttlMs: number
  readonly ended: AbortController
  /** When the last successful renewal was sent. The nodes start counting later than this. */
  sentAt: Moment
  /** How long that renewal took. */
  roundTripMs: number
  /** What is left of `WAKE_GRACE_MS`, from an apparent suspension until the next successful renewal. */
  graceMs?: number | undefined
  /** When the next renewal is due; Infinity while one is in flight. */
  renewAt: number
  /** The error of the last renewal, if the cluster refused it. */
  refusal?: BalsaError | undefined
  /** True once its holder has ended the renewals. */
  isExpiring?: boolean
  /** The options of its revocation. */
  readonly revocation?: CallOptions
  revoked?: Promise<void>
}

/**
 * Keeps all of a client's leases alive, with shared timers and one request for those that are due at about the same
 * time.
 */
export class LeaseHolder {
  readonly #requests: Requests
  /** For renewals and revocations. */
  readonly #upkeep: Requests
  readonly #clock: Clock
  readonly #tokens: TokenRenewal | undefined
  readonly #dispatcher: Pick<Dispatcher, 'leaderEndpoint'>
  readonly #held = new Set<HeldLease>()
  /** The revocations for which a block has stopped waiting. */
  readonly #unconfirmed = new Set<Promise<void>>()
  #timer: Timer | undefined
  #timerAt = Infinity
  #suspensionTimer: Timer | undefined
  #closed = false

  constructor(
    cluster: FollowedCluster,
    requests: Requests,
    dispatcher: Pick<Dispatcher, 'leaderEndpoint'>,
    clock: Clock,
    tokens?: TokenRenewal,
  ) {
    this.#dispatcher = dispatcher
    this.#tokens = tokens
    this.#requests = requests
    this.#upkeep = requests.outlivingClose()
    this.#clock = clock
    // The restored cluster may have given whatever these leases protect to another client.
    cluster.onRestored((cause) => {
      for (const held of this.#held)
        this.#abandon(
          held,
          new AbortedError(`lease ${held.id} was lost: the cluster was restored`, { cause }),
        )
    })
  }

  /** See `BalsaClient.lease`. */
  grant(terms: GrantOptions): Promise<Lease> {
    return promiseOf('lease', undefined, (resolve, reject) => {
      const { ttlMs, autoRenew = true, ...options } = checkObject(terms)
      if (typeof autoRenew !== 'boolean') throw new InvalidArgumentError('autoRenew must be true or false')
      let sentAt = currentMoment(this.#clock)
      const operation = { type: 'grantLease', lease: 0n, ttlMs: checkCount('ttlMs', ttlMs) } as const
      const complete = ({ lease = 0n }: { readonly lease?: bigint | undefined }): void =>
        resolve(autoRenew ? this.#hold(heldLease(lease, ttlMs, sentAt)) : this.#unheld(lease, ttlMs))
      this.#requests.write(operation, options, complete, reject, () => (sentAt = currentMoment(this.#clock)))
    })
  }

  /**
   * Like `grant`, with an id that the caller may use before the response arrives. The lease can then have a key even if
   * this fails, so it is revoked in that case.
   */
  grantAs(
    id: bigint,
    { ttlMs, ...options }: LeaseTerms & CallOptions,
    reserve: ReserveUse,
    owner?: LeaseOwner,
  ): Promise<Lease> {
    return promiseOf('lease', undefined, (resolve, reject) => {
      const held = { ...heldLease(id, ttlMs, currentMoment(this.#clock)), revocation: paced({}) }
      // Under a rate limit, the grant may wait in this client for longer than the TTL.
      const onSend = (): void => {
        held.sentAt = currentMoment(this.#clock)
        held.renewAt = held.sentAt.monotonicMs + ttlMs * RENEW_FRACTION
      }
      const complete = (): void => {
        resolve(this.#hold(held))
        // After a late response, the caller would rely on the lease before the timer can give it up.
        if (this.#clock.now() >= held.renewAt) this.#checkLeases(0)
      }
      const fail = (error: BalsaError): void => {
        reject(error)
        // This must be synchronous: a closing dispatcher accepts it only while it aborts its calls.
        if (error.outcomeUnknown) this.#revoke(held, error.message).catch(() => {})
      }
      this.#requests.write(
        { type: 'grantLease', lease: id, ttlMs, reserve, ...(owner && { owner }) },
        paced({ ...options, failFast: false }),
        complete,
        fail,
        onSend,
      )
    })
  }

  /**
   * Revokes all leases, so that other clients do not have to wait for them to expire. The dispatcher still sends
   * these requests if it is closed right afterward.
   *
   * @param spared the ids of the leases to keep alive until their holders revoke them
   */
  close(spared: ReadonlySet<string>): void {
    this.#closed = true
    for (const held of this.#held) {
      // If the revocation fails, the lease expires on its own.
      if (!spared.has(`${held.id}`)) this.#revoke(held, 'the client is closed').catch(() => {})
    }
    if (this.#isFinished) this.#timer?.cancel()
  }

  /** If there are revocations that a process must not exit before, resolves once they have had their time. */
  revocationsEnded(): Promise<unknown> | undefined {
    if (this.#unconfirmed.size === 0) return undefined
    return waitAtMost(this.#clock, LAST_REVOCATION_MS, Promise.allSettled(this.#unconfirmed))
  }

  get #isFinished(): boolean {
    return this.#closed && this.#held.size === 0
  }

  /** Why renewals get no response. */
  get #obstacle(): string {
    if (this.#tokens?.outage !== undefined) return this.#tokens.outage
    return this.#dispatcher.leaderEndpoint === undefined
      ? 'the cluster was unreachable or had no leader'
      : 'the leader was connected, but too slow; its network or disk may be overloaded'
  }

  #hold(held: HeldLease): Lease {
    const { id, ttlMs, ended } = held
    held.roundTripMs = this.#clock.now() - held.sentAt.monotonicMs
    if (this.#held.size === 0) this.#watchForSuspension()
    this.#held.add(held)
    this.#wakeAt(held.renewAt)
    const revoke = (): Promise<void> => this.#revoke(held, `lease ${id} was revoked`)
    const dispose = (): Promise<void> => {
      const loss = ended.signal.reason as BalsaError | undefined
      const isOutageKnown = loss?.code === 'TIMEOUT' && loss.diagnosis !== 'PROCESS_PAUSED'
      return this.#whileReachable(revoke(), isOutageKnown ? 0 : FAILOVER_MS)
    }
    return new Lease(id, ttlMs, ended.signal, { revoke, dispose, letExpire: () => (held.isExpiring = true) })
  }

  /** Waits for a revocation, but after `graceMs` only while a leader is connected. It then goes on in the background. */
  #whileReachable(revocation: Promise<void>, graceMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const check = (): void => {
        if (this.#dispatcher.leaderEndpoint !== undefined)
          return void (timer = this.#clock.after(REACHABILITY_CHECK_MS, check))
        // Without a grace period, the lease is about to expire anyway.
        if (graceMs > 0) this.#unconfirmed.add(revocation)
        resolve()
      }
      let timer = this.#clock.after(graceMs, check)
      const ended = (): void => {
        timer.cancel()
        this.#unconfirmed.delete(revocation)
      }
      revocation.finally(ended).then(resolve, reject)
    })
  }

  #unheld(id: bigint, ttlMs: number): Lease {
    const ended = new AbortController()
    const revoke = async (): Promise<void> => {
      ended.abort(new AbortedError(`lease ${id} was revoked`))
      await revokeLease(this.#requests, `${id}`, undefined)
    }
    const dispose = (): Promise<void> => this.#whileReachable(revoke(), FAILOVER_MS)
    return new Lease(id, ttlMs, ended.signal, { revoke, dispose, letExpire() {} })
  }

  #revoke(held: HeldLease, message: string): Promise<void> {
    this.#abandon(held, new AbortedError(message))
    held.revoked ??= promiseOf('revoke', undefined, (resolve, reject) =>
      this.#sendRevoke(held, resolve, reject),
    )
    return held.revoked
  }

  /**
   * Sends a revocation. If the cluster is unreachable, rejects but keeps retrying in the background: a new leader
   * restarts the lease's TTL, and other clients may be waiting for it to end.
   */
  #sendRevoke(held: HeldLease, resolve: () => void, reject: (error: BalsaError) => void): void {
    const failed = (error: BalsaError): void => {
      reject(error)
      if (this.#closed || !(error.retryable || error.outcomeUnknown)) return
      const noop = (): void => {}
      this.#clock.after(2 * held.ttlMs * BATCH_FRACTION, () => this.#sendRevoke(held, noop, noop))
    }
    this.#upkeep.write({ type: 'revokeLease', lease: held.id }, held.revocation, resolve, failed)
  }

  #abandon(held: HeldLease, reason: BalsaError): void {
    this.#held.delete(held)
    if (this.#held.size === 0) this.#suspensionTimer?.cancel()
    if (this.#isFinished) this.#timer?.cancel()
    held.ended.abort(reason)
  }

  #wakeAt(at: number): void {
    if (at >= this.#timerAt || this.#isFinished) return
    this.#timer?.cancel()
    this.#timerAt = at
    const waitMs = Math.max(1, Math.ceil(at - this.#clock.now()))
    const dueAt = this.#clock.now() + waitMs
    this.#timer = this.#clock.after(Math.min(waitMs, MAX_TIMER_MS), () => {
      this.#timerAt = Infinity
      this.#checkLeases(this.#clock.now() - dueAt)
    })
  }

  /**
   * Gives up the leases that were not renewed in time, and renews those that are due.
   *
   * @param lateMs the delay of the timer
   */
  #checkLeases(lateMs: number): void {
    const now = this.#clock.now()
    const due: HeldLease[] = []
    let next = Infinity
    for (const held of this.#held) {
      const safeUntil = held.sentAt.monotonicMs + held.ttlMs * SAFE_FRACTION
      if (safeUntil <= now) {
        this.#abandon(held, renewalError(held, lateMs, this.#obstacle))
      } else if (held.isExpiring) next = Math.min(next, safeUntil)
      else if (held.renewAt - held.ttlMs * BATCH_FRACTION <= now) {
        due.push(held)
        next = Math.min(next, safeUntil)
      } else next = Math.min(next, safeUntil, held.renewAt)
    }
    // Renewals of long leases go through the log, so send short ones separately to avoid that wait.
    for (const isLong of [false, true]) {
      const group = due.filter(({ ttlMs }) => ttlMs >= LONG_LEASE_MS === isLong)
      for (let i = 0; i < group.length; i += MAX_REQUEST_ITEMS)
        this.#renew(group.slice(i, i + MAX_REQUEST_ITEMS))
    }
    this.#wakeAt(next)
  }

  #watchForSuspension(): void {
    this.#suspensionTimer = this.#clock.after(WAKE_CHECK_MS, () => {
      this.#watchForSuspension()
      const now = currentMoment(this.#clock)
      for (const held of this.#held)
        if (suspendedMs(held.sentAt, now) > WAKE_CHECK_MS) this.#checkAfterSuspension(held, now)
    })
  }

  /** Renews a lease that is due by the wall clock. Gives it up if it has expired by that clock, and nobody responds. */
  #checkAfterSuspension(held: HeldLease, now: Moment): void {
    const usedFraction = maxElapsedMs(held.sentAt, now) / held.ttlMs
    if (held.graceMs !== undefined) {
      // Counting the checks leaves out any time in which a blocked event loop could not read the response.
      held.graceMs -= WAKE_CHECK_MS
      if (held.graceMs < WAKE_CHECK_MS && usedFraction >= SAFE_FRACTION)
        this.#abandon(held, suspensionError(held))
    } else if (usedFraction >= RENEW_FRACTION) {
      held.graceMs = WAKE_GRACE_MS + 2 * held.roundTripMs
      held.renewAt = now.monotonicMs
      this.#wakeAt(held.renewAt)
    }
  }

  #renew(leases: readonly HeldLease[]): void {
    const sentAt = currentMoment(this.#clock)
    let timeoutMs = MAX_TIMER_MS
    for (const held of leases) {
      held.renewAt = Infinity
      timeoutMs = Math.min(
        timeoutMs,
        held.sentAt.monotonicMs + held.ttlMs * SAFE_FRACTION - sentAt.monotonicMs,
      )
    }
    const query = { leases: leases.map(({ id }) => id), renew: true, keys: false }
    this.#upkeep.queryLeases(
      query,
      timeoutMs,
      (statuses) => this.#renewed(leases, statuses, sentAt),
      (error) => this.#retryLater(leases, error),
    )
  }

  #renewed(leases: readonly HeldLease[], statuses: readonly LeaseStatus[], sentAt: Moment): void {
    for (const [i, held] of leases.entries()) {
      if (!statuses[i]?.ttlMs)
        this.#abandon(held, new AbortedError(`lease ${held.id} has expired or was revoked`))
      else if (sentAt.monotonicMs >= held.sentAt.monotonicMs) {
        held.sentAt = sentAt
        held.roundTripMs = this.#clock.now() - sentAt.monotonicMs
        held.graceMs = undefined
        held.refusal = undefined
        held.renewAt = sentAt.monotonicMs + held.ttlMs * RENEW_FRACTION
        this.#wakeAt(held.renewAt)
      }
    }
  }

  #retryLater(leases: readonly HeldLease[], error: BalsaError): void {
    const now = this.#clock.now()
    for (const held of leases) {
      if (!isOutage(error)) held.refusal = error
      held.renewAt = now + 2 * held.ttlMs * BATCH_FRACTION
      this.#wakeAt(held.renewAt)
    }
  }
}

function heldLease(id: bigint, ttlMs: number, sentAt: Moment): HeldLease {
  const renewAt = sentAt.monotonicMs + ttlMs * RENEW_FRACTION
  return { id, ttlMs, ended: new AbortController(), sentAt, roundTripMs: 0, renewAt }
}

function suspensionError({ id }: HeldLease): BalsaError {
  const cause =
    'this machine was suspended or its clock was set forward, and no node has confirmed the lease since'
  return new TimeoutError(`lease ${id} could not be renewed in time: ${cause}`, {
    diagnosis: 'PROCESS_PAUSED',
  })
}

/** The cause of a lease's loss, when no renewal has succeeded in time. */
function renewalError(
  { id, ttlMs, refusal, isExpiring }: HeldLease,
  lateMs: number,
  obstacle: string,
): BalsaError {
  if (refusal !== undefined) return refusal
  const wasPaused = lateMs > ttlMs * RENEW_FRACTION
  if (isExpiring && !wasPaused) return new TimeoutError(`lease ${id} is expiring after the maximum hold time`)
  const cause = wasPaused ? 'this process was paused, or its event loop was blocked' : obstacle
  return new TimeoutError(`lease ${id} could not be renewed in time: ${cause}`, {
    diagnosis: wasPaused ? 'PROCESS_PAUSED' : undefined,
  })
}
