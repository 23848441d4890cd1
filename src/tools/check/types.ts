/**
 * One operation in a history: a client's request, the response, and their times.
 *
 * `call` and `return` order the events of the history. Any unit works (positions, milliseconds), as long as all
 * operations use the same one. If a call and a return coincide, the two operations count as concurrent.
 *
 * Operations of one process with the same `call` are parts of one request, such as a put of several keys.
 */
export interface Operation<Input = unknown, Output = unknown> {
  /** The calling process. It runs one operation at a time. */
  readonly process: number | string
  readonly key: string
  readonly input: Input
  /**
   * Undefined if the outcome is unknown, in which case the operation may take effect at any time after its call, or
   * never.
   */
  readonly output: Output | undefined
  readonly call: number
  /** Ignored if the outcome is unknown, in which case it is `Infinity` by convention. */
  readonly return: number
  /** The call and return times in milliseconds, if `call` and `return` use another unit. For display only. */
  readonly callTime?: number
  readonly returnTime?: number
}

/** The kind of an operation, which determines its color in diagrams. */
export type OperationKind = 'read' | 'write' | 'cas' | 'delete'

/**
 * A sequential specification: how one object (one key) responds to one operation at a time. States are immutable
 * values.
 */
export interface Model<State, Input, Output> {
  readonly name: string
  readonly initial: State
  /**
   * The unknown state. It allows everything that any state allows, and each response narrows it down. With it, a
   * window need not start at the beginning of the history.
   */
  readonly anything?: State
  /**
   * Returns the state after the operation, or undefined if this output is impossible in this state. If `output` is
   * undefined, returns the state if the operation takes effect now, or undefined if it would change nothing.
   */
  step(state: State, input: Input, output: Output | undefined): State | undefined
  /** Returns a string that is the same for equal states and different otherwise. */
  keyOf(state: State): string
  /**
   * True if the operation did not change the object, whatever its state: a read, or a failed condition. If `output`
   * is undefined, true if no possible response implies a change.
   */
  observes(input: Input, output: Output | undefined): boolean
  /**
   * Shrinks the search space for these operations without changing the result, by merging states that none of them
   * can distinguish. Returns the same number of operations, in the same order, and the model to use for them.
   */
  focus?(operations: readonly Operation<Input, Output>[]): {
    readonly model: Model<State, Input, Output>
    readonly operations: readonly Operation<Input, Output>[]
  }
  /**
   * Returns the same operation without its condition. With an unknown outcome, it can do everything the original can,
   * and more. So a history that is illegal with it is also illegal without it, and there are fewer distinct
   * operations to try.
   */
  loosen?(input: Input): Input
  /**
   * A number that never decreases from state to state, such as a revision, if the model has one. An operation cannot
   * follow a state whose level exceeds its ceiling, so the search can skip such states.
   */
  readonly level?: {
    of(state: State): number
    /** `Infinity` if it has none. */
    ceiling(input: Input, output: Output | undefined): number
  }
  /** Checks conditions that span all keys. */
  checkWhole?(history: readonly Operation<Input, Output>[]): readonly WholeProblem<Input, Output>[]
  /** Describes the operation in a few words, such as `write 3` or `read → 3`. */
  describe(input: Input, output: Output | undefined): string
  /** Describes the state by completing the phrase "the key ...", such as `holds 3`. */
  describeState(state: State): string
  kind(input: Input): OperationKind
}

/** Two operations, possibly on different keys, that contradict each other. */
export interface WholeProblem<Input, Output> {
  readonly operations: readonly [Operation<Input, Output>, Operation<Input, Output>]
  readonly explanation: string
}

/** A few operations that show why a history is not linearizable. */
export interface Window<Input = unknown, Output = unknown> {
  /**
   * Operations with no legal order, sorted by call time. Omitting any one of them would allow one (unless `minimal`
   * is false).
   */
  readonly operations: readonly Operation<Input, Output>[]
  /**
   * Other operations that such an order requires, such as the write whose value is read. The history is illegal even
   * without them.
   */
  readonly context: readonly Operation<Input, Output>[]
  /**
   * True if the operations are illegal from any starting state. Otherwise they start from the model's initial state.
   */
  readonly isAnyStart: boolean
  /** The longest legal order of `operations` and `context` that the search found. */
  readonly order: readonly Operation<Input, Output>[]
  /** The operation that cannot be linearized before it returns, in any order. */
  readonly blocked: Operation<Input, Output>
  /** False if the step budget ran out before every smaller window had been tried. */
  readonly minimal: boolean
}

/** Why a history is not linearizable. */
export interface Violation<Input = unknown, Output = unknown> {
  readonly key: string
  readonly window: Window<Input, Output>
  /** A human-readable explanation, a few sentences long. */
  readonly explanation: string
  /** All operations on the key (or on both keys), sorted by call time. */
  readonly history: readonly Operation<Input, Output>[]
  /** The longest legal order found for `history`, and the operation at whose return it ends. */
  readonly order: readonly Operation<Input, Output>[]
  readonly blocked: Operation<Input, Output>
}

/** `undecided`: no violation was found, but the step budget ran out for at least one key. */
export type Verdict = 'linearizable' | 'violation' | 'undecided'

/** The result of a check. */
export interface CheckResult<State = unknown, Input = unknown, Output = unknown> {
  readonly verdict: Verdict
  readonly violations: readonly Violation<Input, Output>[]
  /** The keys that were still undecided when the step budget ran out. */
  readonly undecided: readonly string[]
  /** The number of operations and keys checked. */
  readonly operations: number
  readonly keys: number
  /** The number of search steps taken, excluding those spent shrinking windows. */
  readonly steps: number
  readonly model: Model<State, Input, Output>
}
