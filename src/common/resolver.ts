import dns from 'node:dns'
import { type Clock, systemClock, type Timer } from './clock.ts'
import { describeSocketError } from './system-errors.ts'
import { type Lookup, LookupTable, type NameState } from './lookup-table.ts'

/**
 * How long a lookup may take before the last addresses are used, in milliseconds. It is also how long those may take
 * before a lookup follows.
 */
const HEAD_START_MS = 250

/** A lookup may be repeated after this many milliseconds. By then, a caller with several names has started its second. */
const REPEAT_MS = 400

/** Receives the addresses of a name, never before `Resolver.resolve` has returned. */
export interface LookupListener {
  /** A lookup would take too long. These are the last addresses, if there are any. */
  delayed(addresses: readonly string[]): void
  /** The last event. */
  resolved(addresses: readonly string[]): void
  /**
   * The last event, unless there are `addresses`. Those may lead nowhere by now, so the name is then looked up again
   * until the request is canceled.
   */
  failed(error: Error, addresses: readonly string[]): void
}

/** Why a name has no current address. */
export interface LookupProblem {
  /** It contains no duration, so that repetitions can be left out of a log. */
  readonly message: string
  /** True during the first lookup, and briefly after it. Nothing is known about the host, which may well be up. */
  readonly isPending: boolean
}

export interface LookupRequest {
  readonly problem: LookupProblem | undefined
  /** No further events are delivered. A lookup in flight continues, and its result is kept. */
  cancel(): void
}

export interface ResolveOptions {
  /** The delay before `delayed` is called, in milliseconds. Default: 250. */
  readonly headStartMs?: number
  /** Flags for `dns.lookup`. Lookups with different flags share nothing but the limit on slow ones. */
  readonly flags?: number | undefined
}

interface Waiter {
  readonly listener: LookupListener
  readonly lookUp: () => Promise<readonly string[]>
  readonly timers: { delay?: Timer; lookup?: Timer }
  /**
   * Set when a slow first lookup succeeds. A silent name server costs five seconds, which is also the default timeout of
   * a call, so both tend to end in the same turn of the event loop, before the host could be dialed.
   */
  pendingUntil?: number | undefined
}

/** Runs the lookups that a `LookupTable` allows, and passes each result to all who wait for it. */
export class Resolver {
  readonly #clock: Clock
  readonly #lookUp: (name: string, flags: number) => Promise<readonly string[]>
  readonly #table = new LookupTable()
  readonly #waiters = new Map<string, Set<Waiter>>()

  /** @param lookUp resolves a name to its addresses, in order of preference, and rejects if there are none */
  constructor(clock: Clock, lookUp: (name: string, flags: number) => Promise<readonly string[]>) {
    this.#clock = clock
    this.#lookUp = lookUp
  }

  resolve(name: string, listener: LookupListener, options: ResolveOptions = {}): LookupRequest {
    const { headStartMs = HEAD_START_MS, flags = 0 } = options
    const key = `${flags} ${name}`
    const waiter: Waiter = { listener, lookUp: () => this.#lookUp(name, flags), timers: {} }
    this.#waiters.set(key, (this.#waiters.get(key) ?? new Set()).add(waiter))
    const isLate = this.#stateOf(key).name === 'late'
    const delayMs = isLate ? 0 : Math.max(0, headStartMs - this.#elapsedMs(key))
    waiter.timers.delay = this.#clock.after(delayMs, () => listener.delayed(this.#stateOf(key).addresses))
    if (isLate) this.#startLater(key, waiter)
    else {
      this.#start(key)
      const repeat = (): void => this.#run(waiter, this.#table.repeat(key, this.#clock.now()))
      waiter.timers.lookup = this.#clock.after(Math.max(0, REPEAT_MS - this.#elapsedMs(key)), repeat)
    }
    const problemOf = (): LookupProblem | undefined => {
      if (this.#waiters.get(key)?.has(waiter)) return this.#problemOf(key, name)
      return this.#clock.now() < (waiter.pendingUntil ?? -Infinity) ? slowLookup(name, true) : undefined
    }
    return {
      get problem() {
        return problemOf()
      },
      cancel: () => this.#remove(key, waiter),
    }
  }

  #start(key: string): void {
    const [waiter] = this.#waiters.get(key) ?? []
    if (waiter !== undefined) this.#run(waiter, this.#table.start(key, this.#clock.now()))
  }

  #run(waiter: Waiter, lookup: Lookup | undefined): void {
    if (lookup === undefined) return
    const finish = (result: readonly string[] | Error): void => this.#finish(lookup, result)
    waiter.lookUp().then(finish, finish)
  }

  #startLater(key: string, { timers }: Waiter): void {
    timers.lookup?.cancel()
    timers.lookup = this.#clock.after(HEAD_START_MS, () => this.#start(key))
  }

  #finish(lookup: Lookup, result: readonly string[] | Error): void {
    const key = lookup.name
    const hadTurn = this.#table.hasTurn(key)
    const isFirst = this.#stateOf(key).name === 'unknown'
    const state = this.#table.finish(lookup, result, this.#clock.now())
    if (state === undefined) return
    // Before the listeners, which may ask again immediately.
    if (hadTurn) for (const other of this.#table.slowToFail()) if (other !== key) this.#start(other)
    for (const waiter of [...(this.#waiters.get(key) ?? [])]) {
      if (!this.#waiters.get(key)?.has(waiter)) continue
      waiter.timers.delay?.cancel()
      if ('error' in state && state.addresses.length > 0) this.#startLater(key, waiter)
      else this.#remove(key, waiter)
      if (isFirst && state.name === 'late') waiter.pendingUntil = this.#clock.now() + HEAD_START_MS
      if ('error' in state) waiter.listener.failed(state.error, state.addresses)
      else waiter.listener.resolved(state.addresses)
    }
  }

  #remove(key: string, waiter: Waiter): void {
    waiter.timers.delay?.cancel()
    waiter.timers.lookup?.cancel()
    waiter.pendingUntil = undefined
    const waiters = this.#waiters.get(key)
    if (waiters?.delete(waiter) && waiters.size === 0) this.#waiters.delete(key)
  }

  #problemOf(key: string, name: string): LookupProblem | undefined {
    const state = this.#stateOf(key)
    if ('error' in state) {
      const message = `the last DNS lookup ${state.isSlow ? 'was slow and ' : ''}failed: ${describeSocketError(state.error)}`
      return { message, isPending: false }
    }
    if (this.#elapsedMs(key) < HEAD_START_MS) return undefined
    return slowLookup(name, state.name === 'unknown')
  }

  #stateOf(key: string): NameState {
    return this.#table.stateOf(key, this.#clock.now())
  }

  #elapsedMs(key: string): number {
    return this.#table.elapsedMs(key, this.#clock.now())
  }
}

function slowLookup(name: string, isPending: boolean): LookupProblem {
  return { message: `the DNS lookup of ${name} is slow`, isPending }
}

/**
 * The owner of this process's lookups. Like a lookup, its timers keep the process alive, but they end with their request.
 * An application may have replaced `dns.lookup`, so that is read for each call, as `net.connect` does.
 */
export const SYSTEM_RESOLVER: Resolver = new Resolver(
  systemClock({ keepAlive: true }),
  (name, hints) =>
    new Promise((resolve, reject) =>
      dns.lookup(name, { all: true, hints }, (error, found: dns.LookupAddress[] | string) => {
        if (error) reject(error)
        // A replacement may ignore `all`.
        else resolve(typeof found === 'string' ? [found] : found.map(({ address }) => address))
      }),
    ),
)

/** Adds the state of the lookup to the message of a timeout. */
export function withLookupProblem(message: string, problem: LookupProblem | undefined): string {
  return problem === undefined ? message : `${message}: ${problem.message}`
}
