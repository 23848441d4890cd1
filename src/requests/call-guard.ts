import { type Clock, timeOfDay } from '../common/clock.ts'
import type { AccessControl } from '../kv/access/access-control.ts'
import {
  type CallerIdentity,
  EXPIRED_TOKEN,
  REVOKED_TOKEN,
  unauthenticated,
  UNTRUSTED,
} from '../kv/access/identity.ts'
import type { RequiredPermissions } from '../kv/access/permissions.ts'
import type { Replica } from '../replica/replica.ts'
import { needsLogin } from '../rpc/caller-headers.ts'
import type { Caller } from '../rpc/message-stream.ts'
import { Priority, type Scheduler } from '../common/scheduler.ts'
import { type Steps, Task } from '../watch/task.ts'
import type { WatchGuard } from '../watch/watches.ts'
import { type ErrorDetail, INTERNAL_ERROR, refusal } from '../wire/errors/error-detail.ts'
import type { Callers } from './callers.ts'

/** The interval at which idle calls are checked, and an undecided check is repeated. */
export const SWEEP_MS = 1000

/** A token is authenticated this often even if nothing seems to have changed: a renewable one depends on a lease. */
export const REAUTHENTICATE_MS = 60_000

export const CANCELED = refusal('ABORTED', 'the call was canceled')

/**
 * Determines which refusals a running call survives. See "Open calls" in docs/access-reference.md.
 *
 * - `watch` survives the expiry of a renewable token.
 * - `backup` survives any expiry: it cannot be resumed, and its content dates from its start.
 * - `strict` ends whenever a new call would be refused.
 */
export type GuardPolicy = 'watch' | 'backup' | 'strict'

export interface CallGuardsDeps {
  readonly replica: Pick<Replica, 'accessControl' | 'events'>
  readonly callers: Pick<Callers, 'userOf' | 'expiryOf'>
  /** Returns one value per issuer, which is replaced when the issuer's keys change. */
  readonly keySets: () => readonly unknown[]
  readonly clock: Clock
  readonly scheduler: Scheduler
}

/** The facts from the time when a call's credentials were first accepted. */
interface Login {
  /** The user's password hash. Undefined for an external identity. */
  readonly password: Uint8Array | undefined
  /** Infinity unless the caller has a token with a fixed expiry. */
  readonly expiresAtMs: number
}

/**
 * Decides whether a long-lived call may still deliver to its caller. The decision is reused until the users, an issuer's
 * keys or the time invalidate it. Streams of separate requests need no guard, because the router authenticates each.
 */
export class CallGuard implements WatchGuard, Disposable {
  user: CallerIdentity
  refusal: ErrorDetail | undefined
  mayReconnect = false
  /** Called soon after each new decision, but never from within `allows`. */
  onDecision: (() => void) | undefined
  readonly #deps: CallGuardsDeps
  readonly #monitor: CallGuards
  readonly #caller: Caller
  readonly #policy: GuardPolicy
  readonly #needs: RequiredPermissions | undefined
  #state: 'allowed' | 'pending' | 'held' = 'held'
  #wasAllowed = false
  #login: Login | undefined
  #checkedAgainst: AccessControl | undefined
  /** In milliseconds since the Unix epoch. */
  #recheckAtMs = Infinity
  #wake: (() => void) | undefined

  constructor(monitor: CallGuards, caller: Caller, policy: GuardPolicy, needs?: RequiredPermissions) {
    this.#deps = monitor.deps
    this.#monitor = monitor
    this.#caller = caller
    this.#policy = policy
    this.#needs = needs
  }

  /** Call before each delivery. If this is false and there is no `refusal`, hold the delivery until `onDecision`. */
  allows(): boolean {
    if (this.refusal !== undefined || this.#state === 'pending') return false
    const { clock, replica } = this.#deps
    const isDue = this.#recheckAtMs !== Infinity && timeOfDay(clock) >= this.#recheckAtMs
    if (isDue || replica.accessControl !== this.#checkedAgainst) this.#check()
    return this.#state === 'allowed'
  }

  /** Like `allows`, but waits for the decision, and resolves to the refusal, if any. Calls must not overlap. */
  async decision(): Promise<ErrorDetail | undefined> {
    while (!this.allows() && this.refusal === undefined)
      await new Promise<void>((resolve) => (this.#wake = resolve))
    return this.refusal
  }

  /** Refuses because the client is gone, which interrupts whatever waits for a decision. */
  cancel(): void {
    this.#refuse(CANCELED)
  }

  close(): void {
    this.onDecision = undefined
    this.cancel()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  /** Discards the last decision. */
  invalidate(): void {
    this.#checkedAgainst = undefined
  }

  #check(): void {
    const { callers, clock, replica } = this.#deps
    const { accessControl } = replica
    this.#checkedAgainst = accessControl
    if (!accessControl.enabled) {
      if (needsLogin(this.#caller)) return this.#refuse(UNTRUSTED)
      this.#login = undefined
      this.#monitor.remove(this)
      return this.#allow(Infinity)
    }
    this.#state = 'held'
    this.#recheckAtMs = timeOfDay(clock) + SWEEP_MS
    this.#monitor.add(this)
    // Before authenticating, because a token that has just expired reports no expiry.
    const expiresAtMs = this.#login?.expiresAtMs ?? callers.expiryOf(this.#caller, Infinity)
    const identity = this.#authenticate()
    if (!(identity instanceof Promise)) return this.#decide(identity, expiresAtMs)
    this.#state = 'pending'
    identity
      .then((resolved) => {
        this.#state = 'held'
        if (this.refusal !== undefined) return
        if (replica.accessControl === this.#checkedAgainst) this.#decide(resolved, expiresAtMs)
        else this.#check()
      })
      .catch((error: unknown) => {
        this.#refuse(INTERNAL_ERROR, true)
        replica.events.onError(error)
      })
  }

  #authenticate(): CallerIdentity | Promise<CallerIdentity> {
    if (this.#isExpired && this.#policy !== 'backup') return EXPIRED_TOKEN
    // Hashing a password is slow, so it is repeated only if the result could end the call.
    const isSettled = this.#login !== undefined && !this.#hasToken && !this.#hasNewPassword
    return isSettled ? this.user : this.#deps.callers.userOf(this.#caller)
  }

  #decide(identity: CallerIdentity, expiresAtMs: number): void {
    const { clock, replica } = this.#deps
    if (typeof identity === 'string') {
      // An external identity follows its bindings, so replacing one with another does not end the call.
      this.user = identity
      this.#login ??= { password: passwordOf(replica.accessControl, identity), expiresAtMs }
    } else if (!this.#survives(identity)) {
      const error = unauthenticated(identity)
      // An issuer's outage or a busy node says nothing about the credentials, so a running call stays held.
      if (error.code === 'UNAUTHENTICATED' || !this.#wasAllowed) this.#refuse(error, this.#wasAllowed)
      return
    }
    const denied = this.#needs && replica.accessControl.refusalOf(this.user, this.#needs)
    if (denied !== undefined) return this.#refuse(denied)
    const nextMs = this.#hasToken ? timeOfDay(clock) + REAUTHENTICATE_MS : Infinity
    this.#allow(this.#policy === 'backup' ? nextMs : Math.min(nextMs, expiresAtMs))
  }

  #survives(failure: CallerIdentity): boolean {
    if (this.#login === undefined || failure === REVOKED_TOKEN || this.#hasNewPassword) return false
    if (this.#policy === 'backup') return failure === EXPIRED_TOKEN || this.#isExpired
    return this.#policy === 'watch' && failure === EXPIRED_TOKEN && this.#login.expiresAtMs === Infinity
  }

  get #hasToken(): boolean {
    return /^bearer /i.test(this.#caller.authorization ?? '')
  }

  get #isExpired(): boolean {
    return this.#login !== undefined && timeOfDay(this.#deps.clock) >= this.#login.expiresAtMs
  }

  get #hasNewPassword(): boolean {
    return !isSame(this.#login?.password, passwordOf(this.#deps.replica.accessControl, this.user))
  }

  #allow(untilMs: number): void {
    this.#state = 'allowed'
    this.#wasAllowed = true
    this.#recheckAtMs = untilMs
    this.#notify()
  }

  #refuse(error: ErrorDetail, mayReconnect = false): void {
    if (this.refusal !== undefined) return
    this.#state = 'held'
    this.refusal = error
    this.mayReconnect = mayReconnect
    this.#notify()
    this.#monitor.remove(this)
  }

  #notify(): void {
    this.#wake?.()
    if (this.onDecision !== undefined) this.#deps.clock.soon(() => this.onDecision?.())
  }
}

/**
 * Creates a node's guards, and checks those of idle calls. A guard is monitored only once it has seen access control
 * on, so there is no timer while that is off. `Watches` consults its guards when it is turned on.
 */
export class CallGuards {
  readonly deps: CallGuardsDeps
  readonly #guards = new Set<CallGuard>()
  readonly #sweep: Task
  #keySets: readonly unknown[] = []
  #stop: (() => void) | undefined

  constructor(deps: CallGuardsDeps) {
    const { replica, scheduler } = deps
    this.deps = deps
    this.#sweep = new Task(scheduler, Priority.Response, () => this.#checkAll(), replica.events.onError)
  }

  /**
   * Returns a guard, which makes its first check when it is first consulted. Close it when the call ends.
   *
   * @param needs default: the call checks the permissions of the guard's `user` itself
   */
  open(caller: Caller, policy: GuardPolicy, needs?: RequiredPermissions): CallGuard {
    return new CallGuard(this, caller, policy, needs)
  }

  add(guard: CallGuard): void {
    this.#guards.add(guard)
    this.#stop ??= this.#start()
  }

  remove(guard: CallGuard): void {
    if (!this.#guards.delete(guard) || this.#guards.size > 0) return
    this.#stop?.()
    this.#stop = undefined
  }

  /** Returns a function that stops the monitoring. */
  #start(): () => void {
    const { clock, keySets } = this.deps
    const tick = (): void => {
      timer = clock.after(SWEEP_MS, tick)
      this.#sweep.run()
    }
    let timer = clock.after(SWEEP_MS, tick)
    this.#keySets = keySets()
    return () => timer.cancel()
  }

  *#checkAll(): Steps {
    const before = this.#keySets
    this.#keySets = this.deps.keySets()
    const hasNewKeys = this.#keySets.some((keys, i) => keys !== before[i])
    for (const guard of this.#guards) {
      if (hasNewKeys) guard.invalidate()
      guard.allows()
      yield
    }
  }
}

function passwordOf(accessControl: AccessControl, user: CallerIdentity): Uint8Array | undefined {
  return typeof user === 'string' ? accessControl.user(user)?.password : undefined
}

function isSame(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && Buffer.compare(a, b) === 0)
}
