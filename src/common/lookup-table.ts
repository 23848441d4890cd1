/** A lookup that takes this long, in milliseconds, has waited for a name server that did not respond. */
export const SLOW_LOOKUP_MS = 1000

/** A late result stays current for twice as long as its lookup took, up to this many milliseconds. */
const MAX_LATE_MS = 10_000

/** Node runs this many lookups at a time, and queues the others. */
const SLOTS = 2

/** Beyond this number, the names whose last lookup is oldest are forgotten. */
export const MAX_NAMES = 1024

/** The errors with which a name server says that a name has no address. Any other leaves that open. */
const GONE_ERRORS: ReadonlySet<string | undefined> = new Set(['ENOTFOUND', 'ENODATA'])

/**
 * What the last lookup of a name has shown.
 *
 * - `unknown`: none has finished.
 * - `resolved`: its addresses are used only if the next lookup is slow or fails.
 * - `late`: it was slow, so its caller has probably given up. Its addresses are used before another lookup.
 * - `failing`: the name server has failed or is silent. The addresses are those of the last lookup that succeeded, if any.
 * - `gone`: the name does not exist. Another machine may have its addresses by now.
 */
export type NameState = { readonly addresses: readonly string[] } & (
  | { readonly name: 'unknown' | 'resolved' }
  | { readonly name: 'late'; readonly until: number }
  | { readonly name: 'failing' | 'gone'; readonly error: Error; readonly isSlow: boolean }
)

const UNKNOWN: NameState = Object.freeze({ name: 'unknown', addresses: [] })

/** A lookup in flight. */
export interface Lookup {
  readonly name: string
  readonly startedAt: number
  /** The earlier lookup that it repeats, if any. */
  readonly original?: Lookup
}

/**
 * Decides when to look up a name, and which addresses to use meanwhile. Node runs two lookups at a time and cannot
 * cancel one. So a name's callers share one lookup, and the names that are slow to fail take turns in one slot, which
 * leaves the other to the rest. There is no further backoff, because it would delay finding a name that has come back.
 *
 * It has no timers and does no I/O.
 */
export class LookupTable {
  /** The oldest result comes first. */
  readonly #states = new Map<string, NameState>()
  /** The lookups whose results are awaited. */
  readonly #inFlight = new Map<string, Lookup>()
  /** In Node's order, each with the time at which it got a slot. Includes repetitions, and what they have overtaken. */
  readonly #running = new Map<Lookup, number>()
  /** The name in flight that was slow to fail last time. */
  #retried: string | undefined

  stateOf(name: string, now: number): NameState {
    const state = this.#states.get(name) ?? UNKNOWN
    return state.name === 'late' && now >= state.until
      ? { name: 'resolved', addresses: state.addresses }
      : state
  }

  /** The elapsed time of the name's lookup in flight, in milliseconds; 0 if there is none. */
  elapsedMs(name: string, now: number): number {
    return now - (this.#inFlight.get(name)?.startedAt ?? now)
  }

  /** If this returns a lookup, the caller must run it now, and then call `finish`. */
  start(name: string, now: number): Lookup | undefined {
    if (this.#inFlight.has(name)) return undefined
    if (isSlowToFail(this.stateOf(name, now))) {
      if (this.#retried !== undefined) return undefined
      this.#retried = name
    }
    const lookup = { name, startedAt: now }
    this.#inFlight.set(name, lookup)
    this.#running.set(lookup, now)
    return lookup
  }

  /**
   * Like `start`, for a lookup that is taking long. A lost packet delays it by seconds, but not the next one. It is
   * repeated only if the name was not slow before, and the second slot is free.
   */
  repeat(name: string, now: number): Lookup | undefined {
    const [original, state] = [this.#inFlight.get(name), this.stateOf(name, now)]
    if (original === undefined || this.#running.size > 1) return undefined
    if (state.name === 'late' || isSlowToFail(state)) return undefined
    const lookup = { name, startedAt: now, original }
    this.#running.set(lookup, now)
    return lookup
  }

  /** Returns the name's new state, or undefined if a repetition or its original decides instead. */
  finish(lookup: Lookup, result: readonly string[] | Error, now: number): NameState | undefined {
    const { name, startedAt, original = lookup } = lookup
    // A name is not slow to fail just because it has waited for a slot.
    const elapsedMs = now - (isAddresses(result) ? startedAt : this.#running.get(lookup)!)
    this.#running.delete(lookup)
    const others = [...this.#running.keys()]
    if (others.length >= SLOTS) this.#running.set(others[SLOTS - 1]!, now)
    if (this.#inFlight.get(name) !== original) return undefined
    const state = stateAfter(this.stateOf(name, now), result, elapsedMs, now)
    if (state.name === 'failing' && others.some((other) => (other.original ?? other) === original))
      return undefined
    this.#inFlight.delete(name)
    if (this.hasTurn(name)) this.#retried = undefined
    this.#states.delete(name)
    this.#states.set(name, state)
    if (this.#states.size > MAX_NAMES) this.#states.delete(this.#states.keys().next().value!)
    return state
  }

  /** True if the name occupies the slot for those that are slow to fail. */
  hasTurn(name: string): boolean {
    return this.#retried === name
  }

  /** The names that are slow to fail, in the order of their turns. */
  slowToFail(): string[] {
    return [...this.#states].filter(([, state]) => isSlowToFail(state)).map(([name]) => name)
  }
}

function stateAfter(
  previous: NameState,
  result: readonly string[] | NodeJS.ErrnoException,
  elapsedMs: number,
  now: number,
): NameState {
  const isSlow = elapsedMs >= SLOW_LOOKUP_MS
  if (isAddresses(result)) {
    const until = now + Math.min(2 * elapsedMs, MAX_LATE_MS)
    return isSlow ? { name: 'late', addresses: result, until } : { name: 'resolved', addresses: result }
  }
  return GONE_ERRORS.has(result.code)
    ? { name: 'gone', addresses: [], error: result, isSlow }
    : { name: 'failing', addresses: previous.addresses, error: result, isSlow }
}

/** Under Jest, Node's errors are not instances of `Error`. */
function isAddresses(result: readonly string[] | Error): result is readonly string[] {
  return Array.isArray(result)
}

function isSlowToFail(state: NameState): boolean {
  return 'isSlow' in state && state.isSlow
}
