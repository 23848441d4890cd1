import type { Model, Operation } from '../types.ts'

export type AppendInput =
  | { readonly op: 'get' }
  | { readonly op: 'put'; readonly value: string }
  | { readonly op: 'append'; readonly value: string }

export interface AppendOutput {
  /** Only for a get. */
  readonly value?: string
}

/** `text` is undefined for a text that no get of the history shows, and null if it can be any text. */
interface State {
  readonly text: string | undefined | null
}

/** A text under a key with get, put and append, empty at first. */
export const appendModel: Model<State, AppendInput, AppendOutput> = Object.freeze(modelWith(() => true))

/** @param seen tells whether a get of the history shows a text with this beginning */
function modelWith(seen: (text: string) => boolean): Model<State, AppendInput, AppendOutput> {
  const unseen: State = Object.freeze({ text: undefined })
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
      // If no get shows the text, none shows it with more appended.
      if (input.op === 'append' && state.text === undefined) return output === undefined ? undefined : state
      const text = input.op === 'put' ? input.value : state.text + input.value
      if (seen(text)) return { text }
      // If the outcome is unknown and no get shows the text, the operation need not have happened.
      return output === undefined ? undefined : unseen
    },

    keyOf: ({ text }) => (typeof text === 'string' ? `=${text}` : `${text}`),
    observes: (input) => input.op === 'get',

    focus(operations: readonly Operation<AppendInput, AppendOutput>[]) {
      const texts = operations.flatMap(({ input, output }) =>
        input.op === 'get' ? [output?.value ?? ''] : [],
      )
      return { model: modelWith(prefixesOf(texts)), operations }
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

/** Tells whether a text is the beginning of one of these, by binary search. */
function prefixesOf(texts: readonly string[]): (text: string) => boolean {
  const sorted = [...new Set(texts)].sort()
  return (text) => {
    let low = 0
    let high = sorted.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (sorted[middle]! < text) low = middle + 1
      else high = middle
    }
    return low < sorted.length && sorted[low]!.startsWith(text)
  }
}
