// Transactions, and the parts that their steps share with commands: each type, next to the table of its fields. The
// encoding and the feature level are derived from the table, which the compiler checks against the type. The types are
// not inferred from the tables, because TypeScript 5.4 could not read the declarations of inferred byte arrays.
import {
  bool,
  bytes,
  converted,
  type FieldType,
  list,
  messageOf,
  type MessageType,
  optional,
  uint,
  union,
  unlessZero,
} from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leaseId } from './leases.ts'
import { leveled, leveledEnum, type LeveledFields, leveledOneOf, withLevels } from '../encoding/leveled.ts'
import { UnknownChoiceError, WireError } from '../encoding/protobuf.ts'
import { type KeyRange, RANGE_QUERY, type StepQuery } from './range.ts'

const { First } = Level

// ---- keys ----

/** A key and its new value. */
export interface Put {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** The id of the lease to attach the key to. Default: none, even if it had one. */
  readonly lease?: bigint | undefined
}

export const PAIR: LeveledFields<Put> = {
  key: [1, bytes, First],
  value: [2, bytes, First],
  lease: [3, unlessZero(leaseId), First],
}

/**
 * The values that an increment may produce: signed 64-bit integers, or only those that a double holds exactly. `min` and
 * `max` require a bounded range, as in the entries that are already in logs.
 */
export type CounterRange = 'int64' | 'double' | 'boundedInt64' | 'boundedDouble'

/** Adds to a key's value, a decimal integer. The key keeps its lease. */
export interface IncrementOperation {
  readonly type: 'increment'
  readonly key: Uint8Array
  /** The amount, in decimal. */
  readonly value: Uint8Array
  /** Applies only if the key is new. */
  readonly ttlMs?: number | undefined
  readonly increment: CounterRange
  /** Inclusive, in decimal. */
  readonly min?: Uint8Array | undefined
  readonly max?: Uint8Array | undefined
}

const counterRange = leveledEnum<CounterRange>(
  { int64: First, double: First, boundedInt64: First, boundedDouble: First },
  () => {
    throw new UnknownChoiceError('an increment has an unknown range')
  },
)

export const INCREMENT: LeveledFields<IncrementOperation> = {
  type: 'increment',
  key: [1, bytes, First],
  value: [2, bytes, First],
  ttlMs: [3, unlessZero(uint), First],
  increment: [4, counterRange, First],
  min: [5, optional(bytes), First],
  max: [6, optional(bytes), First],
}

/** A field of unary/integers.ts. Skipping it like an unknown one would drop a bound. No release lets it into the log. */
const unaryOnly: FieldType<undefined> = Object.freeze({
  wireType: uint.wireType,
  missing: () => undefined,
  size: () => 0,
  write() {},
  read() {
    throw new WireError('only unary calls accept amount, min_sum and max_sum: use value, min and max')
  },
})

export const incrementOperation: MessageType<IncrementOperation> = converted(
  leveled<IncrementOperation & Partial<Record<'amount' | 'minSum' | 'maxSum', undefined>>>({
    ...INCREMENT,
    amount: [7, unaryOnly, First],
    minSum: [8, unaryOnly, First],
    maxSum: [9, unaryOnly, First],
  }),
  (operation: IncrementOperation) => operation,
  ({ type, key, value, ttlMs, increment, min, max }): IncrementOperation => ({
    type,
    key,
    value,
    ttlMs,
    increment,
    min,
    max,
  }),
)

// ---- transactions ----

/** If all conditions hold, `then` runs, else `otherwise`: atomically, under one revision. */
export interface Transaction {
  readonly conditions: readonly Condition[]
  readonly then: readonly Step[]
  readonly otherwise: readonly Step[]
}

/** A transaction that does nothing. */
export const NO_STEPS: Transaction = Object.freeze({ conditions: [], then: [], otherwise: [] })

/**
 * The property that a condition compares. A key that does not exist has 0 for each number, and no value. `integer` is the
 * value as a counter; no comparison holds if it is not one.
 */
export type ConditionSubject = 'value' | 'integer' | 'version' | 'createRevision' | 'modRevision' | 'lease'
/** Of the value comparisons, only `missingOrNotEqual` holds for a missing key. */
export type Comparison =
  'equal' | 'notEqual' | 'less' | 'greater' | 'missingOrNotEqual' | 'atMost' | 'atLeast'

/**
 * A condition of a transaction. It must hold for every key in the range or, if the range is empty, for a missing key.
 */
export interface Condition extends KeyRange {
  readonly subject: ConditionSubject
  readonly comparison: Comparison
  /** Bytes for a value or a decimal integer, a bigint for a lease, otherwise a number. */
  readonly with: Uint8Array | number | bigint
}

/** The value that a condition compares with. */
export type Operand = {
  readonly [Subject in ConditionSubject]: {
    readonly type: Subject
    readonly with: Subject extends 'value' | 'integer'
      ? Uint8Array
      : Subject extends 'lease'
        ? bigint
        : number
  }
}[ConditionSubject]

const UNKNOWN_CONDITION = 'a condition has an unknown subject or comparison'

const comparison = leveledEnum<Comparison>(
  {
    equal: First,
    notEqual: First,
    less: First,
    greater: First,
    missingOrNotEqual: First,
    atMost: First,
    atLeast: First,
  },
  () => {
    throw new UnknownChoiceError(UNKNOWN_CONDITION)
  },
)

/** @param aliases other encodings of an operand, which are only decoded */
export function conditionWith(
  aliases: Readonly<Record<string, readonly [number, FieldType<Operand>, Level]>>,
): MessageType<Condition> {
  return converted(
    leveled<Omit<Condition, 'subject' | 'with'> & { readonly operand: Operand }>({
      from: [1, bytes, First],
      to: [2, optional(bytes), First],
      comparison: [3, comparison, First],
      operand: leveledOneOf<Operand>(
        {
          value: [4, bytes, First, 'with'],
          version: [5, uint, First, 'with'],
          createRevision: [6, uint, First, 'with'],
          modRevision: [7, uint, First, 'with'],
          lease: [8, leaseId, First, 'with'],
          integer: [9, bytes, First, 'with'],
          ...aliases,
        },
        { needed: UNKNOWN_CONDITION },
      ),
    }),
    ({ from, to, comparison, subject, with: value }: Condition) => ({
      from,
      to,
      comparison,
      operand: { type: subject, with: value } as Operand,
    }),
    ({ from, to, comparison, operand }) => ({
      from,
      to,
      comparison,
      subject: operand.type,
      with: operand.with,
    }),
  )
}

/**
 * A step of a transaction. Each sees the effects of those before it. `keepsValue`, `keepsLease` and `revision` are valid only with
 * `etcdRules`.
 */
export type Step = PutStep | DeleteStep | RangeStep | NestedStep

export interface PutStep extends Put, Pick<IncrementOperation, 'min' | 'max'> {
  readonly type: 'put'
  readonly previous: boolean
  /** With either of these, the key must exist. */
  readonly keepsValue?: boolean | undefined
  readonly keepsLease?: boolean | undefined
  /** If nonzero, the key gets its own new lease with this TTL, and keeps neither its value nor its lease. */
  readonly ttlMs?: number | undefined
  /** Makes it an `IncrementOperation`. As a kind of put, it is subject to every rule for puts. */
  readonly increment?: CounterRange | undefined
}

const putStep = leveled<Omit<PutStep, 'ttlMs' | 'increment' | 'min' | 'max'>>({
  type: 'put',
  ...PAIR,
  previous: [4, bool, First],
  keepsValue: [5, unlessZero(bool), First],
  keepsLease: [6, unlessZero(bool), First],
})

/** On the wire and in the log, a put with a TTL is a separate type of step. */
interface PutWithTtlStep extends Pick<PutStep, 'key' | 'value' | 'ttlMs' | 'previous'> {
  readonly type: 'putWithTtl'
}

const putWithTtlStep = leveled<PutWithTtlStep>({
  type: 'putWithTtl',
  key: [1, bytes, First],
  value: [2, bytes, First],
  ttlMs: [3, unlessZero(uint), First],
  previous: [4, bool, First],
})

interface DeleteStep extends KeyRange {
  readonly type: 'delete'
  readonly previous: boolean
}

const deleteStep = leveled<DeleteStep>({
  type: 'delete',
  from: [1, bytes, First],
  to: [2, optional(bytes), First],
  previous: [3, bool, First],
})

interface RangeStep extends StepQuery {
  readonly type: 'range'
  /** The revision to read at, from before the transaction. Default: the latest. */
  readonly revision?: number | undefined
}

const rangeStep = leveled<RangeStep>({
  type: 'range',
  ...withLevels<StepQuery>(RANGE_QUERY, {
    from: First,
    to: First,
    limit: First,
    reverse: First,
    keysOnly: First,
    countOnly: First,
    total: First,
    delimiter: First,
    minModRevision: First,
    maxModRevision: First,
    minCreateRevision: First,
    maxCreateRevision: First,
    foldAfter: First,
    changes: First,
  }),
  revision: [15, unlessZero(uint), First],
})

interface NestedStep extends Transaction {
  readonly type: 'transaction'
}

type EncodedStep = Step | PutWithTtlStep | IncrementOperation

function encodedStep(step: Step): EncodedStep {
  if (step.type !== 'put') return step
  const { key, value, ttlMs, increment, min, max } = step
  if (increment !== undefined) return { type: 'increment', key, value, ttlMs, increment, min, max }
  return ttlMs ? { ...step, type: 'putWithTtl' } : step
}

function decodedStep(step: EncodedStep): Step {
  if (step.type !== 'increment') return step.type === 'putWithTtl' ? { ...step, type: 'put' } : step
  const { key, value, ttlMs, increment, min, max } = step
  return { type: 'put', key, value, previous: false, ttlMs, increment, min, max }
}

/** Unary calls accept more forms of conditions and increments than the log does: see unary/integers.ts. */
export function transactionWith(
  condition: MessageType<Condition>,
  increment: MessageType<IncrementOperation>,
): MessageType<Transaction> {
  const nestedStep: MessageType<NestedStep> = depthLimited(
    leveled<NestedStep>(() => ({ type: 'transaction', ...fields })),
  )
  const steps = leveledOneOf<EncodedStep>(
    {
      put: [1, putStep, First],
      delete: [2, deleteStep, First],
      range: [3, rangeStep, First],
      transaction: [4, nestedStep, First],
      putWithTtl: [5, putWithTtlStep, First],
      increment: [6, increment, First],
    },
    { once: 'a step', needed: 'a transaction has an unknown step' },
  )
  const step = converted<EncodedStep, Step>(
    { ...union(steps), levelOf: steps.levelOf },
    encodedStep,
    decodedStep,
  )
  const fields: LeveledFields<Transaction> = {
    conditions: [1, list(condition, 'conditions'), First],
    then: [2, list(step, 'steps'), First],
    otherwise: [3, list(step, 'steps'), First],
  }
  return depthLimited(leveled<Transaction>(fields))
}

export const transaction: MessageType<Transaction> = transactionWith(conditionWith({}), incrementOperation)

/** The maximum nesting depth of transactions. */
export const MAX_NESTING_DEPTH = 8
export const NESTED_TOO_DEEPLY = `transactions can be nested at most ${MAX_NESTING_DEPTH} levels deep`

/** The nesting depth of the transaction being decoded. */
let depth = 0

function depthLimited<T extends Transaction>(type: MessageType<T>): MessageType<T> {
  const readFrom: typeof type.readFrom = (reader) => {
    if (depth === MAX_NESTING_DEPTH) throw new WireError(NESTED_TOO_DEEPLY)
    depth++
    try {
      return type.readFrom(reader)
    } finally {
      depth--
    }
  }
  return { ...type, ...messageOf({ ...type, readFrom }) }
}
