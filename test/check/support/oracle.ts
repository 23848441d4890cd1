import type { AppendInput, AppendOutput } from '../../../src/tools/check/models/append.ts'
import type { KvEntry, KvInput, KvOutput } from '../../../src/tools/check/models/kv.ts'
import type {
  RegisterInput,
  RegisterOutput,
  RegisterValue,
} from '../../../src/tools/check/models/register.ts'
import type { Operation } from '../../../src/tools/check/types.ts'

/**
 * A reference implementation for running operations and for brute-force checking. It shares no code with the models
 * under test.
 */
export interface Machine<State, Input, Output> {
  readonly initial: State
  /**
   * Every state and output that an operation can produce. Given the observed output, it may omit results that do not
   * match.
   */
  run(state: State, input: Input, observed: Output | undefined): readonly { state: State; output: Output }[]
}

export const registerMachine: Machine<RegisterValue, RegisterInput, RegisterOutput> = {
  initial: null,
  run(state, input) {
    if (input.op === 'read') return [{ state, output: { value: state } }]
    if (input.op === 'write') return [{ state: input.value, output: {} }]
    const succeeded = state === input.expected
    return [{ state: succeeded ? input.value : state, output: { succeeded } }]
  },
}

export const appendMachine: Machine<string, AppendInput, AppendOutput> = {
  initial: '',
  run(state, input) {
    if (input.op === 'get') return [{ state, output: { value: state } }]
    return [{ state: input.op === 'put' ? input.value : state + input.value, output: {} }]
  },
}

interface Store {
  readonly revision: number
  readonly entry: Required<KvEntry> | null
}

/**
 * One key of a store in which other clients may write to other keys at any time.
 * @param others how many writes by other clients to try before an operation whose revision is unknown
 */
export function kvMachine(others: number): Machine<Store, KvInput, KvOutput> {
  return {
    initial: { revision: 0, entry: null },
    run(state, input, observed) {
      const results: { state: Store; output: KvOutput }[] = []
      const last = observed?.revision ?? state.revision + others
      const first = Math.max(state.revision, observed?.revision === undefined ? 0 : observed.revision - 1)
      // Other clients have advanced the store to this revision.
      for (let revision = first; revision <= last; revision++) {
        results.push(runOnce({ ...state, revision }, input))
      }
      return results
    },
  }
}

function runOnce(state: Store, input: KvInput): { state: Store; output: KvOutput } {
  const { revision, entry } = state
  const put = (value: string): Store => ({
    revision: revision + 1,
    entry: {
      value,
      version: (entry?.version ?? 0) + 1,
      createRevision: entry?.createRevision ?? revision + 1,
      modRevision: revision + 1,
    },
  })
  switch (input.op) {
    case 'get':
      return { state, output: { entry, revision } }
    case 'put':
      return { state: put(input.value), output: { revision: revision + 1 } }
    case 'delete': {
      if (!entry) return { state, output: { deleted: false, revision } }
      return {
        state: { revision: revision + 1, entry: null },
        output: { deleted: true, revision: revision + 1 },
      }
    }
    case 'cas': {
      const { expected } = input
      const holds =
        'absent' in expected
          ? entry === null
          : 'value' in expected
            ? entry?.value === expected.value
            : entry?.modRevision === expected.modRevision
      if (!holds) return { state, output: { succeeded: false, current: entry, revision } }
      return { state: put(input.value), output: { succeeded: true, revision: revision + 1 } }
    }
  }
}

/**
 * Whether a single-key history has a legal order, found by trying every order and outcome. Operations with an unknown
 * outcome may be omitted. Slow: use it only for a handful of operations.
 */
export function bruteForce<State, Input, Output>(
  machine: Machine<State, Input, Output>,
  history: readonly Operation<Input, Output>[],
): boolean {
  const search = (state: State, rest: readonly Operation<Input, Output>[]): boolean => {
    const known = rest.filter(({ output }) => output !== undefined)
    if (known.length === 0) return true
    const firstReturn = Math.min(...known.map((each) => each.return))
    return rest.some((operation) => {
      if (operation.call > firstReturn) return false
      const others = rest.filter((other) => other !== operation)
      return machine
        .run(state, operation.input, operation.output)
        .some(
          (result) =>
            (operation.output === undefined || sameText(result.output) === sameText(operation.output)) &&
            search(result.state, others),
        )
    })
  }
  return search(machine.initial, history)
}

function sameText(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) =>
    typeof inner === 'object' && inner !== null
      ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)))
      : inner,
  )
}
