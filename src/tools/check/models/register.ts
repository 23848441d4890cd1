import type { Model, Operation } from '../types.ts'

/** The value of a register. Null if nothing has been written yet. */
export type RegisterValue = string | number | boolean | null

export type RegisterInput =
  | { readonly op: 'read' }
  | { readonly op: 'write'; readonly value: RegisterValue }
  | { readonly op: 'cas'; readonly expected: RegisterValue; readonly value: RegisterValue }

export interface RegisterOutput {
  /** Only for a read. */
  readonly value?: RegisterValue
  /** For a cas. False if the register did not hold the expected value. */
  readonly succeeded?: boolean
}

/** Stands in for all values that no operation refers to. It is not a RegisterValue, so it cannot collide with one. */
const OTHER: unique symbol = Symbol('another value')

/** The state of a register with an unknown value. */
const ANYTHING: unique symbol = Symbol('anything')

type State = RegisterValue | typeof OTHER | typeof ANYTHING

/** A single register with read, write and compare-and-swap, initially null. */
export const registerModel: Model<State, RegisterInput, RegisterOutput> = Object.freeze({
  name: 'register',
  initial: null,
  anything: ANYTHING,

  step(state: State, input: RegisterInput, output: RegisterOutput | undefined): State | undefined {
    switch (input.op) {
      case 'read':
        if (output === undefined) return state
        if (state === ANYTHING) return output.value ?? null
        return output.value === state ? state : undefined
      case 'write':
        return input.value
      case 'cas':
        if (state === ANYTHING) return output?.succeeded === false ? state : input.value
        // A cas with an unknown outcome takes effect only if it succeeds.
        if ((output?.succeeded ?? true) !== (state === input.expected)) return undefined
        return state === input.expected ? input.value : state
    }
  },

  keyOf: (state: State) => (typeof state === 'symbol' ? state.description! : JSON.stringify(state)),

  observes: (input: RegisterInput, output: RegisterOutput | undefined) =>
    input.op === 'read' || (input.op === 'cas' && output?.succeeded === false),

  focus(operations: readonly Operation<RegisterInput, RegisterOutput>[]) {
    const referenced = new Set<RegisterValue>()
    for (const { input, output } of operations) {
      if (input.op === 'read' && output?.value !== undefined) referenced.add(output.value)
      if (input.op === 'cas') referenced.add(input.expected)
    }
    return {
      model: registerModel,
      operations: operations.map((operation) => {
        const { input } = operation
        if (input.op === 'read' || referenced.has(input.value)) return operation
        // The type cannot express this. The model only compares values for equality, so this is safe.
        return { ...operation, input: { ...input, value: OTHER as unknown as RegisterValue } }
      }),
    }
  },

  loosen: (input: RegisterInput): RegisterInput =>
    input.op === 'cas' ? { op: 'write', value: input.value } : input,

  describe(input: RegisterInput, output: RegisterOutput | undefined) {
    switch (input.op) {
      case 'read':
        return `read → ${output === undefined ? '?' : formatValue(output.value ?? null)}`
      case 'write':
        return `write ${formatValue(input.value)}`
      case 'cas': {
        const suffix = output?.succeeded === false ? ' failed' : ''
        return `cas ${formatValue(input.expected)} to ${formatValue(input.value)}${suffix}`
      }
    }
  },

  describeState: (state: State) => (state === null ? 'holds nothing' : `holds ${formatValue(state)}`),

  kind: (input: RegisterInput) => input.op,
})

function formatValue(value: State): string {
  return typeof value === 'symbol' ? value.description! : value === null ? 'nothing' : JSON.stringify(value)
}
