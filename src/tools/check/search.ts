import type { Model, Operation } from './types.ts'

/** `running`: not decided yet. `exhausted`: the memory limit was reached. */
export type SearchState = 'running' | 'legal' | 'illegal' | 'exhausted'

/** The phases, in the order in which a configuration's successors are tried. */
const OBSERVERS = 0
const COMPLETED = 1
const LOOSE = 2
const SKIPPED = 3

const OPEN_SALT = 0x40000000

interface SearchOptions<State, Input, Output> {
  readonly optional?: ReadonlySet<Operation<Input, Output>>
  readonly start?: State
}

/**
 * Searches for a legal order of one object's operations, following Wing and Gong ("Testing and Verifying Concurrent
 * Objects", 1993), with Lowe's memoization of dead-end configurations ("Testing for linearizability", 2017), and
 * iteratively, as in Porcupine.
 *
 * The search walks the history and linearizes operations one at a time, choosing among those called before the first
 * return of an operation that is not yet linearized. At that return it backtracks. It finishes as soon as all
 * required operations are linearized. The others are "loose": one with an unknown outcome may take effect at any time
 * after its call, or never; an optional one (used when shrinking histories) may take effect between its call and its
 * return, or never.
 *
 * Four rules prune the search without changing its result:
 * - A read-only operation that is legal now goes first, because it can be moved here in any legal order.
 * - Among identical operations with an unknown outcome, the earliest goes first, because they are interchangeable.
 * - If the model's states have levels, a state that would make another operation impossible is never entered.
 * - A loose operation must be followed by one that it affects; otherwise an order without it works just as well.
 */
export class Search<State, Input, Output> {
  readonly #operations: readonly Operation<Input, Output>[]
  readonly #transitions: Transitions<State, Input, Output>
  readonly #list: EventList
  readonly #visited = new VisitedSet()
  /** The number of operations that returned. They come first. */
  readonly #completedCount: number
  /** The phase in which each operation is tried. */
  readonly #phases: Uint8Array
  /** For each open operation, the previous identical one, or -1. */
  readonly #twin: Int32Array
  readonly #done: BitWindow
  readonly #doneOpen: BitWindow
  readonly #required: number
  readonly #ceilings: Ceilings
  #remaining: number

  /** The operations linearized so far, the states before them, and the event and phase at which each was found. */
  readonly #stack: Int32Array
  readonly #stateBefore: Int32Array
  readonly #phaseAt: Uint8Array
  #depth = 0

  #state: number
  #event: number
  #phase = OBSERVERS
  #result: SearchState = 'running'
  #steps = 0

  /** The longest legal order so far, as a copy of the stack and its phases. */
  readonly #longest: Int32Array
  readonly #longestPhases: Uint8Array
  #longestDepth = 0
  #longestLinearized = -1
  /** The length of its prefix that is still on the stack. */
  #longestShared = 0
  #blocked = 0
  #furthest = -Infinity

  /**
   * @param history the operations on one object, in any order
   * @param options.optional operations that need not have happened, even though they returned
   * @param options.start the starting state, if not the model's initial state
   */
  constructor(
    model: Model<State, Input, Output>,
    history: readonly Operation<Input, Output>[],
    { optional, start = model.initial }: SearchOptions<State, Input, Output> = {},
  ) {
    const byCall = history
      .filter(({ input, output }) => output !== undefined || !model.observes(input, undefined))
      .sort((a, b) => a.call - b.call)
    // Completed operations come first, so that the bits of the open ones are at the end.
    this.#operations = [
      ...byCall.filter(({ output }) => output !== undefined),
      ...byCall.filter(({ output }) => output === undefined),
    ]
    const focused = model.focus?.(this.#operations) ?? { model, operations: this.#operations }
    const { operations } = focused
    const count = operations.length
    this.#transitions = new Transitions(focused.model, operations, start)
    this.#completedCount = operations.filter(({ output }) => output !== undefined).length
    this.#list = new EventList(
      operations.map(({ call, return: end, output }) => ({
        call,
        return: output === undefined ? Infinity : end,
      })),
    )
    this.#phases = Uint8Array.from(this.#operations, (operation) => {
      const { input, output } = operation
      if (output === undefined || optional?.has(operation)) return LOOSE
      return model.observes(input, output) ? OBSERVERS : COMPLETED
    })
    this.#twin = this.#findTwins(count)
    this.#done = new BitWindow(this.#completedCount, 0)
    this.#doneOpen = new BitWindow(count - this.#completedCount, OPEN_SALT)
    this.#remaining = this.#phases.filter((phase) => phase !== LOOSE).length
    this.#required = this.#remaining
    this.#ceilings = new Ceilings(
      operations.map(({ input, output }, index) =>
        this.#phases[index] === LOOSE ? Infinity : (focused.model.level?.ceiling(input, output) ?? Infinity),
      ),
    )
    this.#stack = new Int32Array(count)
    this.#stateBefore = new Int32Array(count)
    this.#phaseAt = new Uint8Array(count)
    this.#longest = new Int32Array(count)
    this.#longestPhases = new Uint8Array(count)
    this.#state = this.#transitions.start
    this.#event = this.#list.first
  }

  /** The steps taken so far. A step examines one event in one configuration. */
  get steps(): number {
    return this.#steps
  }

  /** The legal order, once found. Until then, the legal order with the most required operations so far. */
  get order(): Operation<Input, Output>[] {
    const legal = this.#result === 'legal'
    const stack = legal ? this.#stack.subarray(0, this.#depth) : this.#longest.subarray(0, this.#longestDepth)
    const phases = legal ? this.#phaseAt : this.#longestPhases
    const happened = stack.filter((_, depth) => phases[depth] !== SKIPPED)
    return Array.from(happened, (index) => this.#operations[index]!)
  }

  /** The operation at whose return the longest order ended. Undefined for an empty history. */
  get blocked(): Operation<Input, Output> | undefined {
    return this.#operations[this.#blocked]
  }

  /**
   * The latest return of an operation that could not be linearized. If there is no legal order, the cause is near it.
   */
  get furthest(): number {
    return this.#furthest
  }

  /** Continues for at most this many steps. */
  run(steps: number): SearchState {
    if (this.#result !== 'running') return this.#result
    const count = this.#operations.length
    const end = this.#steps + steps
    while (this.#remaining > 0) {
      if (this.#steps >= end) return 'running'
      this.#steps++
      const event = this.#event
      if (event !== NO_EVENT && event < count) {
        if (this.#phase === this.#phases[event]) this.#consider(event)
        else this.#event = this.#list.after(event)
      } else if (this.#phase < LOOSE) {
        this.#phase++
        this.#event = this.#list.first
      } else {
        const operation = event - count
        const isLoose = this.#phases[operation] === LOOSE
        if (!isLoose) this.#recordLongest(operation)
        if (!(isLoose && this.#skip(operation)) && !this.#backtrack()) return (this.#result = 'illegal')
      }
      if (this.#visited.full) return (this.#result = 'exhausted')
    }
    return (this.#result = 'legal')
  }

  /** Linearizes an operation if that leads to a new configuration; otherwise moves on to the next event. */
  #consider(operation: number): void {
    const next = this.#transitions.step(this.#state, operation)
    if (next === IMPOSSIBLE || this.#isRedundant(operation, next)) {
      this.#event = this.#list.after(operation)
      return
    }
    if (!this.#advance(operation, next)) this.#event = this.#list.after(operation)
  }

  /** Continues without an optional operation whose return has been reached. */
  #skip(operation: number): boolean {
    this.#phase = SKIPPED
    return this.#advance(operation, this.#state)
  }

  /**
   * Enters a new configuration by linearizing an operation. Returns false if it was already visited or is a dead end.
   */
  #advance(operation: number, next: number): boolean {
    this.#mark(operation)
    const isDeadEnd = this.#transitions.levelOf(next) > this.#ceilings.lowest
    if (isDeadEnd) this.#updateFurthest(this.#ceilings.lowestOperation)
    if (isDeadEnd || !this.#visited.add(next, this.#done, this.#doneOpen)) {
      this.#unmark(operation)
      return false
    }
    this.#list.remove(operation)
    this.#stack[this.#depth] = operation
    this.#stateBefore[this.#depth] = this.#state
    this.#phaseAt[this.#depth] = this.#phase
    this.#depth++
    this.#state = next
    this.#phase = OBSERVERS
    this.#event = this.#list.first
    return true
  }

  #isRedundant(operation: number, next: number): boolean {
    if (this.#phases[operation] === LOOSE && next === this.#state) return true
    const twin = this.#twin[operation]!
    if (twin >= 0 && !this.#doneOpen.has(twin - this.#completedCount)) return true
    let last = this.#depth - 1
    while (last >= 0 && this.#phaseAt[last] === SKIPPED) last--
    if (last < 0 || this.#phaseAt[last] !== LOOSE) return false
    return this.#transitions.step(this.#stateBefore[last]!, operation) === next
  }

  /** Undoes the last operation, and any before it that had no alternative. */
  #backtrack(): boolean {
    while (this.#depth > 0) {
      this.#depth--
      if (this.#longestShared > this.#depth) this.#longestShared = this.#depth
      const operation = this.#stack[this.#depth]!
      const after = this.#state
      this.#list.restore(operation)
      this.#unmark(operation)
      this.#state = this.#stateBefore[this.#depth]!
      this.#phase = this.#phaseAt[this.#depth]!
      if (this.#phase === SKIPPED || (this.#phase === OBSERVERS && this.#state === after)) continue
      this.#event = this.#list.after(operation)
      return true
    }
    return false
  }

  #mark(operation: number): void {
    if (this.#phases[operation] !== LOOSE) this.#remaining--
    this.#ceilings.place(operation)
    if (operation < this.#completedCount) this.#done.add(operation)
    else this.#doneOpen.add(operation - this.#completedCount)
  }

  #unmark(operation: number): void {
    if (this.#phases[operation] !== LOOSE) this.#remaining++
    this.#ceilings.unplace(operation)
    if (operation < this.#completedCount) this.#done.remove(operation)
    else this.#doneOpen.remove(operation - this.#completedCount)
  }

  #updateFurthest(blocked: number): void {
    this.#furthest = Math.max(this.#furthest, this.#operations[blocked]!.return)
  }

  /**
   * Saves the current order if it is the longest so far, copying only the part that differs from the previous
   * longest.
   */
  #recordLongest(blocked: number): void {
    this.#updateFurthest(blocked)
    const linearized = this.#required - this.#remaining
    if (linearized <= this.#longestLinearized) return
    const shared = this.#longestShared
    this.#longest.set(this.#stack.subarray(shared, this.#depth), shared)
    this.#longestPhases.set(this.#phaseAt.subarray(shared, this.#depth), shared)
    this.#longestShared = this.#depth
    this.#longestDepth = this.#depth
    this.#longestLinearized = linearized
    this.#blocked = blocked
  }

  #findTwins(count: number): Int32Array {
    const twins = new Int32Array(count).fill(-1)
    const latest = new Map<number, number>()
    for (let operation = this.#completedCount; operation < count; operation++) {
      const operationClass = this.#transitions.classOf(operation)
      twins[operation] = latest.get(operationClass) ?? -1
      latest.set(operationClass, operation)
    }
    return twins
  }
}

/** An operation's call and return times, in the history's unit. */
interface Span {
  readonly call: number
  /** `Infinity` if it never returned. */
  readonly return: number
}

/** Marks the end of the list. */
const NO_EVENT = -1

/**
 * The calls and returns of a history, in order, as a doubly linked list. An operation's two events can be removed and
 * restored in constant time (Knuth's dancing links), provided they are restored in reverse order of removal. The call
 * of operation i is event i, and its return is event n + i. An open operation has no return event.
 */
class EventList {
  readonly #count: number
  readonly #next: Int32Array
  readonly #previous: Int32Array
  readonly #hasReturn: Uint8Array

  constructor(spans: readonly Span[]) {
    const count = spans.length
    const events: number[] = []
    spans.forEach((span, index) => events.push(index, ...(span.return === Infinity ? [] : [count + index])))
    const timeOf = (event: number): number =>
      event < count ? spans[event]!.call : spans[event - count]!.return
    // Calls sort first, because a call and a return at the same time are concurrent.
    const order = (a: number, b: number): number =>
      timeOf(a) - timeOf(b) || Number(a >= count) - Number(b >= count) || a - b
    events.sort(order)
    this.#count = count
    this.#hasReturn = Uint8Array.from(spans, (span) => Number(span.return !== Infinity))
    this.#next = new Int32Array(2 * count + 1).fill(NO_EVENT)
    this.#previous = new Int32Array(2 * count + 1).fill(NO_EVENT)
    let before = 2 * count
    for (const event of events) {
      this.#next[before] = event
      this.#previous[event] = before
      before = event
    }
  }

  /** The first event in the list, or NO_EVENT. */
  get first(): number {
    return this.#next[2 * this.#count]!
  }

  /** The event after this one, or NO_EVENT. Also works for a removed event. */
  after(event: number): number {
    return this.#next[event]!
  }

  remove(operation: number): void {
    this.#unlink(operation)
    if (this.#hasReturn[operation] === 1) this.#unlink(this.#count + operation)
  }

  restore(operation: number): void {
    if (this.#hasReturn[operation] === 1) this.#link(this.#count + operation)
    this.#link(operation)
  }

  #unlink(event: number): void {
    const next = this.#next[event]!
    const previous = this.#previous[event]!
    this.#next[previous] = next
    if (next !== NO_EVENT) this.#previous[next] = previous
  }

  #link(event: number): void {
    const next = this.#next[event]!
    this.#next[this.#previous[event]!] = event
    if (next !== NO_EVENT) this.#previous[next] = event
  }
}

/** The result of an impossible transition. */
const IMPOSSIBLE = -1

const MAX_CACHE_SIZE = 1 << 16

/**
 * Interns a model's states as numbers and caches its transitions. Operations with the same input and output form one
 * class. A transition is computed once per state and class, and again only if it has been evicted from the cache.
 */
class Transitions<State, Input, Output> {
  readonly #model: Model<State, Input, Output>
  readonly #operations: readonly Operation<Input, Output>[]
  readonly #states: State[] = []
  readonly #levels: number[] = []
  readonly #ids = new Map<string, number>()
  readonly #classes: Int32Array
  readonly #classCount: number
  readonly #cacheKeys: Float64Array
  readonly #cached: Int32Array

  constructor(
    model: Model<State, Input, Output>,
    operations: readonly Operation<Input, Output>[],
    start: State,
  ) {
    this.#model = model
    this.#operations = operations
    const classes = new Map<string, number>()
    this.#classes = Int32Array.from(operations, ({ input, output }) => {
      const text = output === undefined ? JSON.stringify([input]) : JSON.stringify([input, output])
      const known = classes.get(text)
      if (known !== undefined) return known
      classes.set(text, classes.size)
      return classes.size - 1
    })
    this.#classCount = Math.max(1, classes.size)
    let size = 64
    while (size < this.#classCount * 16 && size < MAX_CACHE_SIZE) size *= 2
    this.#cacheKeys = new Float64Array(size).fill(-1)
    this.#cached = new Int32Array(size)
    this.#intern(start)
  }

  /** The initial state. */
  get start(): number {
    return 0
  }

  /** The state's level, 0 if the model has no levels. */
  levelOf(id: number): number {
    return this.#levels[id]!
  }

  classOf(operation: number): number {
    return this.#classes[operation]!
  }

  /** The state after an operation, or IMPOSSIBLE. */
  step(state: number, operation: number): number {
    const cacheKey = state * this.#classCount + this.#classes[operation]!
    const slot = cacheKey & (this.#cached.length - 1)
    if (this.#cacheKeys[slot] === cacheKey) return this.#cached[slot]!
    const { input, output } = this.#operations[operation]!
    const next = this.#model.step(this.#states[state]!, input, output)
    const id = next === undefined ? IMPOSSIBLE : this.#intern(next)
    this.#cacheKeys[slot] = cacheKey
    this.#cached[slot] = id
    return id
  }

  #intern(state: State): number {
    const key = this.#model.keyOf(state)
    const known = this.#ids.get(key)
    if (known !== undefined) return known
    const id = this.#states.length
    this.#states.push(state)
    this.#levels.push(this.#model.level?.of(state) ?? 0)
    this.#ids.set(key, id)
    return id
  }
}

/**
 * Tracks the lowest ceiling among the operations not yet linearized. Updates are cheap as long as operations are
 * linearized roughly in ceiling order, as they are in a legal order.
 */
class Ceilings {
  /** The operations that have a ceiling, lowest first. */
  readonly #byCeiling: Int32Array
  readonly #ceilings: Float64Array
  readonly #rank: Int32Array
  readonly #placed: Uint8Array
  /** The rank of the first operation not yet linearized. */
  #first = 0

  /** @param ceilings each operation's ceiling; `Infinity` if it has none or need not be linearized */
  constructor(ceilings: readonly number[]) {
    this.#ceilings = Float64Array.from(ceilings)
    this.#byCeiling = Int32Array.from(ceilings.keys())
      .filter((operation) => ceilings[operation] !== Infinity)
      .sort((a, b) => ceilings[a]! - ceilings[b]!)
    this.#rank = new Int32Array(ceilings.length).fill(-1)
    this.#byCeiling.forEach((operation, rank) => (this.#rank[operation] = rank))
    this.#placed = new Uint8Array(this.#byCeiling.length)
  }

  /** The lowest ceiling, or `Infinity`. */
  get lowest(): number {
    return this.#first < this.#byCeiling.length ? this.#ceilings[this.lowestOperation]! : Infinity
  }

  /** The operation with the lowest ceiling. Call this only if there is one. */
  get lowestOperation(): number {
    return this.#byCeiling[this.#first]!
  }

  place(operation: number): void {
    const rank = this.#rank[operation]!
    if (rank < 0) return
    this.#placed[rank] = 1
    while (this.#placed[this.#first] === 1) this.#first++
  }

  unplace(operation: number): void {
    const rank = this.#rank[operation]!
    if (rank < 0) return
    this.#placed[rank] = 0
    if (rank < this.#first) this.#first = rank
  }
}

/** Maximum number of 32-bit words to keep (1 GiB). */
const MAX_WORDS = 1 << 28

/** A record's header: hash, state, start of the first set, and the number of words in each set. */
const HEADER_WORDS = 5

/**
 * The configurations that a search has visited, each a set of linearized operations plus a state. Lookups are exact,
 * because the hash only selects the slot. A record stores only the words of the two sets that are neither full nor
 * empty, so its size depends on the history's concurrency rather than its length.
 */
class VisitedSet {
  #arena = new Int32Array(1024)
  #used = 1
  #slots = new Int32Array(64)
  #count = 0

  /** True if the memory limit has been reached. */
  get full(): boolean {
    return this.#used > MAX_WORDS
  }

  /** Adds a configuration. Returns false if it was already there. */
  add(state: number, completed: BitWindow, open: BitWindow): boolean {
    const hash = completed.hash ^ open.hash ^ Math.imul(mixHash(state), 31)
    const mask = this.#slots.length - 1
    let slot = hash & mask
    for (let at = this.#slots[slot]!; at !== 0; at = this.#slots[slot]!) {
      if (this.#arena[at] === hash && this.#matches(at, state, completed, open)) return false
      slot = (slot + 1) & mask
    }
    this.#slots[slot] = this.#append(hash, state, completed, open)
    this.#count++
    if (this.#count * 2 > this.#slots.length) this.#grow()
    return true
  }

  #matches(at: number, state: number, completed: BitWindow, open: BitWindow): boolean {
    const arena = this.#arena
    const width = Math.max(0, completed.last - completed.first + 1)
    if (arena[at + 1] !== state || arena[at + 2] !== completed.first) return false
    if (arena[at + 3] !== width || arena[at + 4] !== open.last + 1) return false
    let from = at + HEADER_WORDS
    for (let index = 0; index < width; index++) {
      if (arena[from++] !== completed.words[completed.first + index]) return false
    }
    for (let index = 0; index <= open.last; index++) {
      if (arena[from++] !== open.words[index]) return false
    }
    return true
  }

  #append(hash: number, state: number, completed: BitWindow, open: BitWindow): number {
    const width = Math.max(0, completed.last - completed.first + 1)
    const at = this.#used
    const end = at + HEADER_WORDS + width + open.last + 1
    if (end > this.#arena.length) {
      const larger = new Int32Array(Math.max(end, this.#arena.length * 2))
      larger.set(this.#arena)
      this.#arena = larger
    }
    const arena = this.#arena
    arena[at] = hash
    arena[at + 1] = state
    arena[at + 2] = completed.first
    arena[at + 3] = width
    arena[at + 4] = open.last + 1
    let to = at + HEADER_WORDS
    for (let index = 0; index < width; index++) arena[to++] = completed.words[completed.first + index]!
    for (let index = 0; index <= open.last; index++) arena[to++] = open.words[index]!
    this.#used = end
    return at
  }

  #grow(): void {
    const old = this.#slots
    const slots = new Int32Array(old.length * 2)
    const mask = slots.length - 1
    for (const at of old) {
      if (at === 0) continue
      let slot = this.#arena[at]! & mask
      while (slots[slot] !== 0) slot = (slot + 1) & mask
      slots[slot] = at
    }
    this.#slots = slots
  }
}

/** Maps an index to a pseudorandom number for hashing sets, using the MurmurHash3 finalizer. */
function mixHash(index: number): number {
  let hash = (index + 1) | 0
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return hash ^ (hash >>> 16)
}

/**
 * A bit set of small integers. It tracks where its leading run of full words ends and where its last nonempty word
 * is, so only the words in between need comparing. It uses a Zobrist hash (the XOR of its members' hashes), which is
 * cheap to update.
 */
class BitWindow {
  readonly words: Int32Array
  readonly #salt: number
  /** The first word that is not full. */
  first = 0
  /** The last word that is not empty; less than `first` if there is none. */
  last = -1
  hash = 0

  /** @param salt distinguishes the hashes of different sets */
  constructor(size: number, salt: number) {
    this.words = new Int32Array((size >>> 5) + 1)
    this.#salt = salt
  }

  has(index: number): boolean {
    return ((this.words[index >>> 5]! >>> (index & 31)) & 1) === 1
  }

  /** Adds a number that is not in the set. */
  add(index: number): void {
    const word = index >>> 5
    this.words[word]! |= 1 << (index & 31)
    this.hash ^= mixHash(index ^ this.#salt)
    if (word > this.last) this.last = word
    while (this.words[this.first] === -1) this.first++
  }

  /** Removes a number that is in the set. */
  remove(index: number): void {
    const word = index >>> 5
    this.words[word]! &= ~(1 << (index & 31))
    this.hash ^= mixHash(index ^ this.#salt)
    if (word < this.first) this.first = word
    while (this.last >= 0 && this.words[this.last] === 0) this.last--
  }
}
