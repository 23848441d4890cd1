import { Search, type SearchState } from './search.ts'
import type { Model, Operation, Window } from './types.ts'

/** The remaining steps, shared by all searches. */
export interface StepBudget {
  left: number
}

/** Caps a single search, so that one hard search does not use up the budget of many easy ones. */
const MAX_STEPS_PER_SEARCH = 100_000

/** The cost of setting up a search, in steps per operation. */
const SETUP_STEPS_PER_OPERATION = 10

/** After this many steps, check whether the history is illegal even without the conditions of its open operations. */
const QUICK_SEARCH_STEPS = 10_000

/**
 * Shrinks an illegal history of one key to a minimal window that shows why: a set of operations that has no legal
 * order, and in which every operation is necessary.
 *
 * Operations cannot simply be removed. Without the write that a read observed, the read is illegal for a different
 * reason, and the window proves nothing. So a read-only operation is removed, but one that may have changed something
 * becomes optional: it either happened with its recorded result or not at all. If the history had a legal order, the
 * remainder would too. So if the remainder has none, neither does the history.
 *
 * Omitting more can only make more orders legal, so a single pass finds a minimal set, one with no illegal proper
 * subset. It tries chunks of half the size each round, as in delta debugging (Zeller and Hildebrandt, 2002).
 *
 * First, the history is trimmed at both ends. The end is trimmed after a return by which no legal order remains,
 * because every prefix of a linearizable history is linearizable. The start is trimmed as late as possible such that
 * the remainder has no legal order, whatever value the key had before. Operations in flight at either boundary become
 * optional.
 *
 * @param furthest the time of a return by which there is probably no legal order
 */
export function shrink<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: readonly Operation<Input, Output>[],
  furthest: number,
  budget: StepBudget,
): Window<Input, Output> {
  const sorted = [...history].sort((a, b) => a.call - b.call)
  const shrinker = new Shrinker(model, sorted, budget)
  const part = shrinker.findAround(furthest) ?? shrinker.shortestIllegalPrefix()
  return shrinker.minimalWindow(part)
}

/**
 * Looks for a window with no legal order in a history that the search could not decide. It checks only a few
 * operations around the point where the search stalled, starting from an arbitrary state. Returns undefined if it
 * finds none.
 */
export function findWindow<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: readonly Operation<Input, Output>[],
  furthest: number,
  budget: StepBudget,
): Window<Input, Output> | undefined {
  const sorted = [...history].sort((a, b) => a.call - b.call)
  const shrinker = new Shrinker(model, sorted, budget)
  const part = shrinker.findAround(furthest)
  return part && shrinker.minimalWindow(part)
}

class Shrinker<State, Input, Output> {
  readonly #model: Model<State, Input, Output>
  readonly #budget: StepBudget
  readonly #history: readonly Operation<Input, Output>[]
  /** The state of the key before the first operation. */
  #start: State

  /** @param history sorted by call time */
  constructor(
    model: Model<State, Input, Output>,
    history: readonly Operation<Input, Output>[],
    budget: StepBudget,
  ) {
    this.#model = model
    this.#history = history
    this.#budget = budget
    this.#start = model.initial
  }

  /** The minimal window of an illegal part of the history. */
  minimalWindow({ part, required }: Subhistory<Input, Output>): Window<Input, Output> {
    const smallest = this.#minimize(part, required)
    const context = this.#contextOf(smallest.operations, part)
    // Completed optional operations count as executed here, because that gives a more natural order.
    const operations = [...smallest.operations, ...context.operations]
    const search = new Search(this.#model, operations, { start: this.#start })
    search.run(MAX_STEPS_PER_SEARCH)
    return {
      operations: smallest.operations,
      context: context.operations,
      isAnyStart: this.#start !== this.#model.initial,
      order: search.order,
      blocked: search.blocked!,
      minimal: smallest.certain && context.certain,
    }
  }

  /**
   * Finds a few operations before a return that have no legal order, whatever the key's earlier state. It works
   * backward from that return, doubling their number each time, because searching fewer operations is faster.
   */
  findAround(furthest: number): Subhistory<Input, Output> | undefined {
    const prefix = this.#upTo(furthest)
    const { anything } = this.#model
    const completed = prefix.required
    const last = (count: number): Subhistory<Input, Output> => {
      const since = completed[completed.length - count]!.call
      return {
        part: prefix.part.filter((each) => !isCompleted(each) || each.return >= since),
        required: completed.filter(({ call }) => call >= since),
      }
    }
    const alone = { ...prefix, required: completed.filter((each) => each.return === furthest) }
    if (this.#isQuicklyIllegal(alone)) return alone
    if (anything === undefined || completed.length === 0) return undefined
    this.#start = anything
    let count = 1
    while (count < completed.length && !this.#isIllegal(last(count)))
      count = Math.min(2 * count, completed.length)
    if (count === completed.length && !this.#isIllegal(last(count))) {
      this.#start = this.#model.initial
      return undefined
    }
    let tooFew = Math.floor(count / 2)
    while (count - tooFew > 1) {
      const middle = (count + tooFew) >>> 1
      if (this.#isIllegal(last(middle))) count = middle
      else tooFew = middle
    }
    return last(count)
  }

  /** The history up to the first return at which it becomes illegal. */
  shortestIllegalPrefix(): Subhistory<Input, Output> {
    const returns = this.#history.filter(isCompleted).map((operation) => operation.return)
    returns.sort((a, b) => a - b)
    let shortest = this.#upTo(Infinity)
    let low = 0
    let high = returns.length - 1
    while (low < high) {
      const middle = (low + high) >>> 1
      const prefix = this.#upTo(returns[middle]!)
      if (this.#isIllegal(prefix)) {
        high = middle
        shortest = prefix
      } else {
        low = middle + 1
      }
    }
    return shortest
  }

  /** The operations called up to a given time. Those still in flight at that time may or may not have happened. */
  #upTo(last: number): Subhistory<Input, Output> {
    const part = this.#history.filter(({ call }) => call <= last)
    return { part, required: part.filter((each) => isCompleted(each) && each.return <= last) }
  }

  /** True if a short search is enough to prove a part illegal. */
  #isQuicklyIllegal({ part, required }: Subhistory<Input, Output>): boolean {
    const search = this.#search(part, without(part.filter(isCompleted), required))
    return this.#spend(search, QUICK_SEARCH_STEPS) === 'illegal'
  }

  #isIllegal({ part, required }: Subhistory<Input, Output>): boolean {
    return this.#run(part, without(part.filter(isCompleted), required)).result === 'illegal'
  }

  /** A minimal set of completed operations with no legal order: omitting any one of them makes the rest legal. */
  #minimize(
    part: readonly Operation<Input, Output>[],
    required: readonly Operation<Input, Output>[],
  ): ShrinkResult<Input, Output> {
    const completed = part.filter(isCompleted)
    let needed = required
    let certain = true
    for (let size = Math.ceil(needed.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
      certain = true
      for (let start = 0; start < needed.length;) {
        const fewer = [...needed.slice(0, start), ...needed.slice(start + size)]
        const { result } = this.#run(part, without(completed, fewer))
        if (result === 'illegal') needed = fewer
        else start += size
        certain &&= result === 'illegal' || result === 'legal'
      }
    }
    return { operations: needed, certain }
  }

  /**
   * The other operations that a legal order requires when one of the needed ones is omitted, often the write that was
   * read.
   */
  #contextOf(
    needed: readonly Operation<Input, Output>[],
    part: readonly Operation<Input, Output>[],
  ): ShrinkResult<Input, Output> {
    let context: Operation<Input, Output>[] = []
    let certain = true
    for (const one of needed) {
      if (this.#budget.left <= 0) return { operations: context, certain: false }
      if (this.#isLegalWithout(one, needed, context)) continue
      const others = needed.filter((operation) => operation !== one)
      const { result, order } = this.#run(part, without(part.filter(isCompleted), others))
      certain &&= result === 'legal'
      context = [...new Set([...context, ...without(order, needed)])]
    }
    for (const candidate of [...context]) {
      if (this.#budget.left <= 0) break
      const fewer = without(context, [candidate])
      if (certain && needed.every((one) => this.#isLegalWithout(one, needed, fewer))) context = fewer
    }
    return { operations: context.sort((a, b) => a.call - b.call), certain }
  }

  #isLegalWithout(
    one: Operation<Input, Output>,
    needed: readonly Operation<Input, Output>[],
    context: readonly Operation<Input, Output>[],
  ): boolean {
    return this.#run([...needed, ...context], [one, ...context]).result === 'legal'
  }

  /** @param omitted operations that need not have happened */
  #search(
    history: readonly Operation<Input, Output>[],
    omitted: readonly Operation<Input, Output>[],
  ): Search<State, Input, Output> {
    this.#budget.left -= history.length * SETUP_STEPS_PER_OPERATION
    const optional = new Set(omitted)
    const isRemoved = (operation: Operation<Input, Output>): boolean =>
      optional.has(operation) && this.#model.observes(operation.input, operation.output)
    const remaining = history.filter((operation) => !isRemoved(operation))
    return new Search(this.#model, remaining, { optional, start: this.#start })
  }

  #run(
    history: readonly Operation<Input, Output>[],
    omitted: readonly Operation<Input, Output>[],
  ): { result: SearchState; order: readonly Operation<Input, Output>[] } {
    if (this.#budget.left <= 0) return { result: 'running', order: [] }
    const search = this.#search(history, omitted)
    let result = this.#spend(search, QUICK_SEARCH_STEPS)
    if (result === 'running' && this.#isIllegalLoosened(history, omitted)) result = 'illegal'
    if (result === 'running') result = this.#spend(search, MAX_STEPS_PER_SEARCH)
    return { result, order: result === 'legal' ? search.order : [] }
  }

  #isIllegalLoosened(
    history: readonly Operation<Input, Output>[],
    omitted: readonly Operation<Input, Output>[],
  ): boolean {
    if (!this.#model.loosen) return false
    const loosened = history.map((each) =>
      isCompleted(each) ? each : { ...each, input: this.#model.loosen!(each.input) },
    )
    return this.#spend(this.#search(loosened, omitted), MAX_STEPS_PER_SEARCH) === 'illegal'
  }

  #spend(search: Search<State, Input, Output>, maxSteps: number): SearchState {
    const before = search.steps
    const result = search.run(Math.min(maxSteps, Math.max(0, this.#budget.left)))
    this.#budget.left -= search.steps - before
    return result
  }
}

interface Subhistory<Input, Output> {
  readonly part: readonly Operation<Input, Output>[]
  /** The operations in `part` that must have happened. */
  readonly required: readonly Operation<Input, Output>[]
}

interface ShrinkResult<Input, Output> {
  readonly operations: readonly Operation<Input, Output>[]
  /** True if no relevant search ran out of steps. */
  readonly certain: boolean
}

function isCompleted({ output }: Operation): boolean {
  return output !== undefined
}

function without<T>(all: readonly T[], some: readonly T[]): T[] {
  const excluded = new Set(some)
  return all.filter((one) => !excluded.has(one))
}
