import type { Model, Operation, Window } from './types.ts'

/** If there are more operations than this, only the last ones are listed. */
const MAX_LISTED = 12

/** Explains why a window has no legal order. */
export function explainWindow<State, Input, Output>(
  model: Model<State, Input, Output>,
  window: Window<Input, Output>,
): string {
  const { operations, order, blocked } = window
  const describeAll = (list: readonly Operation<Input, Output>[], separator: string): string => {
    const descriptions = list.slice(-MAX_LISTED).map(describeOne)
    return (list.length > MAX_LISTED ? ['…', ...descriptions] : descriptions).join(separator)
  }
  const describeOne = ({ process, input, output }: Operation<Input, Output>): string =>
    `${model.describe(input, output)} (client ${process})`
  const state = stateAfter(model, startStateOf(model, window), order)
  const outcome = state === undefined ? '' : `, after which the key ${model.describeState(state)}`
  const start =
    order.length === 0
      ? `Initially, the key ${model.describeState(startStateOf(model, window))}.`
      : `${window.isAnyStart ? "Regardless of the key's earlier value, the" : 'The'} longest legal order is: ${describeAll(order, ', ')}${outcome}.`
  const end = `But ${describeOne(blocked)} cannot be linearized before it returns, in this or any other order.`
  const minimal = !window.minimal
    ? 'The window may not be minimal: the step limit was reached before all smaller ones were tried.'
    : operations.length === 1
      ? 'No other operation can account for its result.'
      : `Without any one of these ${operations.length} operations, there would be a legal order: ` +
        `${describeAll(operations, '; ')}.`
  return `${start} ${end} ${minimal}`
}

/** Builds the window for two operations that contradict each other, regardless of all others. */
export function pairWindow<Input, Output>(
  pair: readonly [Operation<Input, Output>, Operation<Input, Output>],
): Window<Input, Output> {
  const operations = [...pair].sort((a, b) => a.call - b.call)
  const [first, second] = operations
  return { operations, context: [], isAnyStart: true, order: [first!], blocked: second!, minimal: true }
}

/** The state at the start of a window. */
export function startStateOf<State, Input, Output>(
  model: Model<State, Input, Output>,
  { isAnyStart }: Window<Input, Output>,
): State {
  return isAnyStart && model.anything !== undefined ? model.anything : model.initial
}

function stateAfter<State, Input, Output>(
  model: Model<State, Input, Output>,
  start: State,
  order: readonly Operation<Input, Output>[],
): State | undefined {
  let state: State | undefined = start
  for (const { input, output } of order) {
    if (state === undefined) break
    state = model.step(state, input, output)
  }
  return state
}
