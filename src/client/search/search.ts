import { LastErrors } from './last-errors.ts'
import { HEAD_START_MS } from './timing.ts'
import type { Topology } from './topology.ts'

/** If one of three nodes is impaired, a random choice picks it this many times in a row once in 6,561 cases. */
export const MAX_BALANCED_ATTEMPTS = 8

/** An address to connect to, and whether its node should forward all requests to the leader. */
export interface Target {
  readonly endpoint: string
  readonly forward?: boolean
}

export interface Attempt extends Target {
  readonly startedAt: number
}

/** The targets and pace of a search, supplied by its owner. */
export interface Goal {
  /** False while no further attempt is wanted. Those in progress continue. */
  isNeeded(now: number): boolean
  /** The targets of a new round, in order. */
  round(now: number): Target[]
  /** The next pause between two rounds. */
  pauseMs(): number
  /** Default: `HEAD_START_MS`. */
  headStartMs?(endpoint: string): number
  /** True if attempts count against the client's limits. Each failure is then followed by a pause. */
  readonly isPaced?: boolean
}

export type SearchEvent =
  | { readonly type: 'responded'; readonly attempt: Attempt }
  | { readonly type: 'failed'; readonly attempt: Attempt; readonly error?: Error | undefined }
  /** Adds targets before and after the rest of the round. The first is tried immediately. */
  | { readonly type: 'redirect'; readonly first: readonly Target[]; readonly last: readonly Target[] }
  /** `backOff` delays the next round. `stop` ends the round, and `cancel` its attempts as well. */
  | { readonly type: 'backOff' | 'stop' | 'cancel' }

export type SearchAction =
  | { readonly type: 'dial'; readonly attempt: Attempt }
  /** After `roundEnded`, every target has had its head start. After `exhausted`, none is expected to respond. */
  | { readonly type: 'late' | 'roundEnded' | 'exhausted' }
  | { readonly type: 'sleep'; readonly until: number }

/** The diagram in the client's README explains these. */
type SearchState =
  | { readonly name: 'idle' | 'dialing' }
  | { readonly name: 'waiting'; readonly until: number; readonly attempt?: Attempt }
  | { readonly name: 'draining' | 'backingOff'; readonly until: number }

/**
 * Decides when to try which address. It tries the targets of a round in turn, and gives each a head start, like Happy
 * Eyeballs (RFC 8305). A late attempt stays open, also across rounds. If it may have reached a load balancer, that is
 * dialed again.
 *
 * It has no timers and does no I/O: `handle` takes events, and `next` returns what to do.
 */
export class Search {
  readonly errors: LastErrors
  readonly #topology: Topology
  readonly #goal: Goal
  #state: SearchState = { name: 'idle' }
  #plan: Target[] = []
  #pending: readonly Attempt[] = []
  /** The pending attempts that are repeated if they stay silent. Each is the latest at its target. */
  readonly #toRepeat = new Set<Attempt>()
  /** These have reached a slower node than a later attempt at the same target. It may be impaired, or the busy leader. */
  readonly #overtaken = new WeakSet<Attempt>()

  constructor(topology: Topology, goal: Goal) {
    this.errors = new LastErrors(topology)
    this.#topology = topology
    this.#goal = goal
  }

  get state(): SearchState['name'] {
    return this.#state.name
  }

  /** The attempts without a response, oldest first. */
  get pending(): readonly Attempt[] {
    return this.#pending
  }

  /** True if a pending attempt has been overtaken, which shows that this address leads to several nodes. */
  hasOvertaken(endpoint: string): boolean {
    return this.#pending.some((attempt) => attempt.endpoint === endpoint && this.#overtaken.has(attempt))
  }

  /** Returns the attempts to close. */
  handle(event: SearchEvent, now: number): readonly Attempt[] {
    switch (event.type) {
      case 'responded':
        this.errors.clear()
        for (const other of this.#attemptsAt(event.attempt))
          if (other.startedAt < event.attempt.startedAt) this.#overtaken.add(other)
        this.#settle(event.attempt)
        return []
      case 'failed':
        this.errors.add(event.attempt.endpoint, event.error, now)
        if (this.#settle(event.attempt) && this.#pausesBeforeNextTarget)
          this.#state = { name: 'waiting', until: now + this.#goal.pauseMs() }
        return []
      case 'redirect': {
        const rest = this.#plan.filter((target) => !event.first.some((other) => isSame(other, target)))
        this.#enter({ name: 'dialing' }, [...event.first, ...rest, ...event.last])
        return []
      }
      case 'backOff':
        if (this.state === 'idle') this.#enter({ name: 'backingOff', until: now + this.#goal.pauseMs() })
        return []
      case 'stop':
      case 'cancel': {
        this.#enter({ name: 'idle' })
        this.#toRepeat.clear()
        const canceled = event.type === 'cancel' ? this.#pending : []
        for (const attempt of canceled) this.#settle(attempt)
        return canceled
      }
    }
  }

  /** Call until it returns `sleep`. */
  next(now: number): SearchAction {
    for (;;) {
      const action = this.#advance(now)
      if (action !== undefined) return action
    }
  }

  #advance(now: number): SearchAction | undefined {
    const state = this.#state
    switch (state.name) {
      case 'idle':
        if (!this.#goal.isNeeded(now)) return { type: 'sleep', until: Infinity }
        return this.#enter({ name: 'dialing' }, this.#goal.round(now))
      case 'dialing':
        return this.#goal.isNeeded(now) ? this.#tryNextTarget(now) : this.#enter({ name: 'idle' })
      case 'waiting':
        if (now < state.until) return this.#sleep(state.until, now)
        this.#state = { name: 'dialing' }
        if (state.attempt === undefined) return undefined
        // The silence of a forwarded stream may be the leader's.
        if (!state.attempt.forward) this.#topology.observe(state.attempt.endpoint, 'silent', now)
        return { type: 'late' }
      case 'draining':
        if (!this.#pending.every((attempt) => this.#isHopeless(attempt, now))) break
        this.#enter({ name: 'backingOff', until: state.until })
        return { type: 'exhausted' }
      case 'backingOff':
        break
    }
    return now < state.until ? this.#sleep(state.until, now) : this.#enter({ name: 'idle' })
  }

  #tryNextTarget(now: number): SearchAction | undefined {
    const target = this.#plan.shift()
    if (target === undefined) {
      this.#enter({ name: 'draining', until: now + this.#goal.pauseMs() })
      return { type: 'roundEnded' }
    }
    const latest = this.#attemptsAt(target).at(-1)
    if (latest !== undefined) return void this.#toRepeat.add(latest)
    const attempt = this.#start(target, now)
    if (this.#topology.isWorthWaitingFor(target.endpoint))
      this.#state = { name: 'waiting', until: now + this.#headStartMs(target), attempt }
    return { type: 'dial', attempt }
  }

  /** Sleeps, except to dial a silent load balancer again. */
  #sleep(until: number, now: number): SearchAction {
    for (const attempt of this.#toRepeat) {
      if (!this.#topology.mayBeBalancer(attempt.endpoint) || !this.#goal.isNeeded(now)) continue
      // Once bad luck no longer explains the silence, all nodes are probably busy, and the delay grows.
      const excess = Math.max(1, this.#attemptsAt(attempt).length + 1 - MAX_BALANCED_ATTEMPTS)
      const dueAt = attempt.startedAt + excess ** 2 * this.#headStartMs(attempt)
      if (now < dueAt) until = Math.min(until, dueAt)
      else {
        this.#toRepeat.delete(attempt)
        return { type: 'dial', attempt: this.#start(attempt, now) }
      }
    }
    return { type: 'sleep', until }
  }

  #start(target: Target, now: number): Attempt {
    const attempt = { ...target, startedAt: now }
    this.#pending = [...this.#pending, attempt]
    this.#toRepeat.add(attempt)
    return attempt
  }

  /** Returns true if the search was waiting for this attempt. */
  #settle(attempt: Attempt): boolean {
    for (const other of this.#toRepeat) if (isSame(other, attempt)) this.#toRepeat.delete(other)
    this.#pending = this.#pending.filter((other) => other !== attempt)
    if (this.#state.name !== 'waiting' || this.#state.attempt !== attempt) return false
    this.#state = { name: 'dialing' }
    return true
  }

  #enter(state: SearchState, plan: Target[] = []): undefined {
    this.#state = state
    this.#plan = plan
  }

  /** The end of a round has a pause of its own. */
  get #pausesBeforeNextTarget(): boolean {
    const isAwaited = ({ endpoint }: Target): boolean => this.#topology.isWorthWaitingFor(endpoint)
    return this.#goal.isPaced === true && this.#plan.some(isAwaited)
  }

  /** True at an address that has never worked, and is silent again. */
  #isHopeless({ endpoint, startedAt }: Attempt, now: number): boolean {
    return this.#topology.seemsUnreachable(endpoint) && now - startedAt >= HEAD_START_MS
  }

  #headStartMs({ endpoint }: Target): number {
    return this.#goal.headStartMs?.(endpoint) ?? HEAD_START_MS
  }

  /** Leaves out those that were overtaken, which must not hold up further ones. */
  #attemptsAt(target: Target): Attempt[] {
    return this.#pending.filter((attempt) => isSame(attempt, target) && !this.#overtaken.has(attempt))
  }
}

function isSame(one: Target, other: Target): boolean {
  return one.endpoint === other.endpoint && one.forward === other.forward
}
