import type { Model, Operation, Window } from './types.ts'

/** If there are more operations than this, only the last ones are listed. */
const MOST_TOLD = 12

/** Explains why a window has no legal order. */
export function explainWindow<State, Input, Output>(
  model: Model<State, Input, Output>,
  window: Window<Input, Output>,
): string {
  const { operations, order, blocked } = window
  const tellAll = (some: readonly Operation<Input, Output>[], between: string): string => {
    const told = some.slice(-MOST_TOLD).map(tell)
    return (some.length > MOST_TOLD ? ['…', ...told] : told).join(between)
  }
  const tell = ({ process, input, output }: Operation<Input, Output>): string =>
    `${model.describe(input, output)} (client ${process})`
  const state = stateAfter(model, startOf(model, window), order)
  const so = state === undefined ? '' : `, after which the key ${model.describeState(state)}`
  const start =
    order.length === 0
      ? `Initially, the key ${model.describeState(startOf(model, window))}.`
      : `${window.isAnyStart ? "Regardless of the key's earlier value, the" : 'The'} longest legal order is: ${tellAll(order, ', ')}${so}.`
  const end = `But ${tell(blocked)} cannot be linearized before it returns, in this or any other order.`
  const minimal = !window.minimal
    ? 'The window may not be minimal: the step limit was reached before all smaller ones were tried.'
    : operations.length === 1
      ? 'No other operation can account for its result.'
      : `Without any one of these ${operations.length} operations, there would be a legal order: ` + `${tellAll(operations, '; ')}.`
  return `${start} ${end} ${minimal}`
}

/** Builds the window for two operations that contradict each other, regardless of all others. */
export function wholeWindow<Input, Output>(
  pair: readonly [Operation<Input, Output>, Operation<Input, Output>],
): Window<Input, Output> {
  const operations = [...pair].sort((a, b) => a.call - b.call)
  const [first, second] = operations
  return { operations, context: [], isAnyStart: true, order: [first!], blocked: second!, minimal: true }
}

/** The state at the start of a window. */
export function startOf<State, Input, Output>(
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
