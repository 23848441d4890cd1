import { explainWindow, pairWindow } from './explain.ts'
import { Search } from './search.ts'
import { findWindow, shrink, type StepBudget } from './shrink.ts'
import type { CheckResult, Model, Operation, Violation, Window } from './types.ts'

export interface CheckOptions {
  /** Maximum number of search steps across all keys. Shrinking windows may take some more. Default: 5 million. */
  readonly maxSteps?: number
}

/** At worst, this takes a few seconds and a few hundred megabytes. */
const DEFAULT_MAX_STEPS = 5_000_000

/** The step budget for shrinking all windows of a history. Once it runs out, windows are shown as they are. */
const MAX_SHRINK_STEPS = 1_000_000

/** A key that has taken this many steps is hard: searching for a window with a violation may be faster. */
const HARD_KEY_STEPS = 200_000

const WINDOW_SEARCH_STEPS = 500_000

/** Keys are searched round-robin, this many steps at a time. */
const STEPS_PER_TURN = 20_000

/**
 * Checks whether a history is linearizable (Herlihy and Wing, 1990): whether each operation could have taken effect
 * atomically between its call and its return, with the results that the model specifies.
 *
 * Each key is checked separately. That is sufficient, because a history is linearizable if and only if it is
 * linearizable for every object (Herlihy and Wing's locality; P-compositionality in Horn and Kroening, "Faster
 * linearizability checking via P-compositionality", 2015). The keys take turns, so one hard key cannot starve the
 * others.
 *
 * @param history the operations, in any order. Reads with an unknown outcome are ignored.
 * @returns the verdict and, for each key that has no legal order, a minimal window that shows why
 */
export function check<State, Input, Output>(
  history: readonly Operation<Input, Output>[],
  model: Model<State, Input, Output>,
  { maxSteps = DEFAULT_MAX_STEPS }: CheckOptions = {},
): CheckResult<State, Input, Output> {
  const byKey = groupByKey(history)
  const { failed, undecided, steps } = searchKeys(byKey, model, maxSteps)
  const budget: StepBudget = { left: Math.min(maxSteps, MAX_SHRINK_STEPS) }
  const violations: Violation<Input, Output>[] = failed.map(({ key, order, blocked, furthest, found }) => {
    const window = found ?? shrink(model, byKey.get(key)!, furthest, budget)
    const explanation = explainWindow(model, window)
    return { key, window, explanation, history: sortByCall(byKey.get(key)!), order, blocked }
  })
  for (const { operations, explanation } of model.checkWhole?.(history) ?? []) {
    // These keys already have a better explanation.
    if (operations.every((operation) => failed.some(({ key }) => key === operation.key))) continue
    const keys = [...new Set(operations.map(({ key }) => key))]
    const window = pairWindow(operations)
    violations.push({
      key: keys.join(', '),
      window,
      explanation,
      history: sortByCall(keys.flatMap((key) => byKey.get(key)!)),
      order: window.order,
      blocked: window.blocked,
    })
  }
  return {
    verdict: violations.length > 0 ? 'violation' : undecided.length > 0 ? 'undecided' : 'linearizable',
    violations,
    undecided,
    operations: history.length,
    keys: byKey.size,
    steps,
    model,
  }
}

/** A key with no legal order, and how far the search got. */
interface FailedKey<Input, Output> {
  readonly key: string
  readonly order: readonly Operation<Input, Output>[]
  readonly blocked: Operation<Input, Output>
  /** The time of the return by which no legal order remained. */
  readonly furthest: number
  /** The window that revealed the violation, if the full search did not. */
  readonly found?: Window<Input, Output>
}

function groupByKey<O extends Operation>(history: readonly O[]): Map<string, O[]> {
  const byKey = new Map<string, O[]>()
  for (const operation of history) {
    const group = byKey.get(operation.key)
    if (group) group.push(operation)
    else byKey.set(operation.key, [operation])
  }
  return byKey
}

function searchKeys<State, Input, Output>(
  byKey: ReadonlyMap<string, readonly Operation<Input, Output>[]>,
  model: Model<State, Input, Output>,
  maxSteps: number,
): { failed: FailedKey<Input, Output>[]; undecided: string[]; steps: number } {
  const failed: FailedKey<Input, Output>[] = []
  const undecided: string[] = []
  let steps = 0
  const waiting: [key: string, search: Search<State, Input, Output>][] = []
  const fail = (key: string, search: Search<State, Input, Output>, found?: Window<Input, Output>): void => {
    const { order, blocked, furthest } = search
    failed.push({ key, order, blocked: blocked!, furthest, ...(found && { found }) })
  }
  const runTurn = (key: string, search: Search<State, Input, Output>): void => {
    const before = search.steps
    const result = search.run(Math.min(STEPS_PER_TURN, maxSteps - steps))
    steps += search.steps - before
    if (result === 'illegal') fail(key, search)
    if (result === 'exhausted') undecided.push(key)
    if (result !== 'running') return
    if (before < HARD_KEY_STEPS && search.steps >= HARD_KEY_STEPS) {
      const budget: StepBudget = { left: Math.min(WINDOW_SEARCH_STEPS, maxSteps - steps) }
      const initialBudget = budget.left
      const found = findWindow(model, byKey.get(key)!, search.furthest, budget)
      steps += initialBudget - budget.left
      if (found) return fail(key, search, found)
    }
    waiting.push([key, search])
  }
  for (const [key, operations] of byKey) runTurn(key, new Search(model, operations))
  while (waiting.length > 0 && steps < maxSteps) {
    for (const [key, search] of waiting.splice(0)) runTurn(key, search)
  }
  undecided.push(...waiting.map(([key]) => key))
  return { failed, undecided, steps }
}

function sortByCall<O extends Operation>(operations: readonly O[]): O[] {
  return [...operations].sort((a, b) => a.call - b.call)
}
