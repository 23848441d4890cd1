import type { Model, Operation } from '../types.ts'
import { partitionPoint } from '../../../common/binary-search.ts'

export type AppendInput =
  | { readonly op: 'get' }
  | { readonly op: 'put'; readonly value: string }
  | { readonly op: 'append'; readonly value: string }

export interface AppendOutput {
  /** Only for a get. */
  readonly value?: string
}

/** `text` is undefined for a string that no get in the history observes, and null if it could be any string. */
interface State {
  readonly text: string | undefined | null
}

/** A string under a key, initially empty, with get, put and append. */
export const appendModel: Model<State, AppendInput, AppendOutput> = Object.freeze(createModel(() => true))

/** @param isObserved whether any get in the history returned a string with this prefix */
function createModel(isObserved: (text: string) => boolean): Model<State, AppendInput, AppendOutput> {
  const unobserved: State = Object.freeze({ text: undefined })
  return {
    name: 'append',
    initial: Object.freeze({ text: '' }),
    anything: Object.freeze({ text: null }),

    step(state, input, output) {
      if (input.op === 'get') {
        if (output === undefined) return state
        if (state.text === null) return { text: output.value ?? '' }
        return output.value === state.text ? state : undefined
      }
      if (input.op === 'append' && state.text === null) return state
      // If no get observes the string, none observes it with more appended.
      if (input.op === 'append' && state.text === undefined) return output === undefined ? undefined : state
      const text = input.op === 'put' ? input.value : state.text + input.value
      if (isObserved(text)) return { text }
      // If the outcome is unknown and no get observes the string, the operation need not have happened.
      return output === undefined ? undefined : unobserved
    },

    keyOf: ({ text }) => (typeof text === 'string' ? `=${text}` : `${text}`),
    observes: (input) => input.op === 'get',

    focus(operations: readonly Operation<AppendInput, AppendOutput>[]) {
      const texts = operations.flatMap(({ input, output }) =>
        input.op === 'get' ? [output?.value ?? ''] : [],
      )
      return { model: createModel(prefixMatcher(texts)), operations }
    },

    describe(input, output) {
      if (input.op === 'get')
        return `get → ${output === undefined ? '?' : JSON.stringify(output.value ?? '')}`
      return `${input.op} ${JSON.stringify(input.value)}`
    },

    describeState: ({ text }) =>
      typeof text !== 'string'
        ? 'holds a string that no get observes'
        : text === ''
          ? 'is empty'
          : `holds ${JSON.stringify(text)}`,

    kind: ({ op }) => (op === 'get' ? 'read' : 'write'),
  }
}

/** Returns a function that tests, by binary search, whether a string is a prefix of one of these. */
function prefixMatcher(texts: readonly string[]): (text: string) => boolean {
  const sorted = [...new Set(texts)].sort()
  return (text) => {
    const low = partitionPoint(sorted.length, (i) => sorted[i]! < text)
    return low < sorted.length && sorted[low]!.startsWith(text)
  }
}
