import {
  bool,
  bytes,
  converted,
  type FieldType,
  list,
  mapped,
  message,
  type MessageType,
  optional,
  string,
  uint,
  union,
  unlessZero,
} from '../encoding/codec.ts'
import { type ErrorDetail, invalid } from '../errors/error-detail.ts'
import type { KeyRange } from './range.ts'
import { keyEntry, type ReadResponse, readResult, type ReadResult } from './reads.ts'
import { partitionPoint } from '../../common/binary-search.ts'
import type { Step, Transaction } from './operations.ts'
import type { CommandResult, Encodable, KeyEntry } from './results.ts'

export { MAX_NESTING_DEPTH, NESTED_TOO_DEEPLY, transaction } from './operations.ts'

/** An increment would have crossed a bound. This is then the only result of its command, which changed nothing. */
export interface OutOfBounds {
  readonly type: 'outOfBounds'
  readonly key: Uint8Array
  /** The counter's value, in decimal. */
  readonly value: string
  /** False if the sum would have been below the minimum. */
  readonly aboveMax: boolean
}

/** The result of an executed step. */
export type StepResult<Range = ReadResult> =
  | {
      readonly type: 'put'
      readonly previous: KeyEntry | undefined
      /** For an increment: the new value. */
      readonly sum?: string | undefined
    }
  | { readonly type: 'delete'; readonly deleted: number; readonly previous: readonly KeyEntry[] }
  | ({ readonly type: 'range' } & Range)
  | {
      readonly type: 'transaction'
      readonly succeeded: boolean
      readonly results: readonly StepResult<Range>[]
    }
  | OutOfBounds

/** A result to be encoded. */
export type StepResponse = StepResult<ReadResponse>

// ---- results ----

type ResultOf<Type extends StepResult['type']> = Extract<StepResult, { readonly type: Type }>

const putResult = message<ResultOf<'put'>>({
  type: 'put',
  previous: [1, optional(keyEntry)],
  sum: [2, unlessZero(string)],
})

const deleteResult = message<ResultOf<'delete'>>({
  type: 'delete',
  deleted: [1, uint],
  previous: [2, list(keyEntry, 'entries', () => undefined)],
})

const rangeResult = converted<ReadResult, ResultOf<'range'>>(
  readResult,
  (result) => result,
  (result) => ({ type: 'range', ...result }),
)

export const outOfBounds: MessageType<OutOfBounds> = message<OutOfBounds>({
  type: 'outOfBounds',
  key: [1, bytes],
  value: [2, string],
  aboveMax: [3, bool],
})

const stepResult: MessageType<StepResult> = union<StepResult>(() => ({
  fields: {
    put: [1, putResult],
    delete: [2, deleteResult],
    range: [3, rangeResult],
    transaction: [4, nestedResult],
    outOfBounds: [5, outOfBounds],
  },
  needed: 'a transaction has an unknown result type',
}))

const nestedResult = message<ResultOf<'transaction'>>({
  type: 'transaction',
  succeeded: [1, bool],
  results: [2, list(stepResult, 'results')],
})

const stepResults = message<{ readonly results: readonly StepResult[] }>({
  results: [1, list(stepResult, 'results')],
})

/**
 * The results of a transaction's steps, encoded lazily. Only sessions and native API responses need the bytes, so
 * most nodes never do.
 */
export class StepResults implements Encodable {
  readonly steps: readonly StepResponse[]
  #bytes: Uint8Array | undefined

  constructor(steps: readonly StepResponse[]) {
    this.steps = steps
  }

  get bytes(): Uint8Array {
    return (this.#bytes ??= stepResults.encode({ results: this.steps as readonly StepResult[] }))
  }
}

/**
 * Returns the results of a transaction's steps. Results from another process or a session are decoded, with keys and
 * values as views. Throws a WireError.
 */
export function stepResultsOf(results: Encodable | undefined): readonly StepResponse[] {
  if (results instanceof StepResults) return results.steps
  return results === undefined ? [] : stepResults.decode(results.bytes).results
}

/** The result of an increment outside a transaction: the same as inside one. A hot counter needs this to be cheap. */
export function sumResults(sum: Uint8Array): Encodable {
  const { length } = sum
  const bytes = new Uint8Array(6 + length)
  // StepResults.results, StepResult.put and PutResult.sum, each with its length.
  bytes.set([0x0a, length + 4, 0x0a, length + 2, 0x12, length])
  bytes.set(sum, 6)
  return { bytes }
}

/** The inverse of `sumResults`. Undefined for any other result. Throws a WireError. */
export function sumIn(results: Encodable | undefined): string | undefined {
  const [result] = stepResultsOf(results)
  return result?.type === 'put' ? result.sum : undefined
}

/** The bound that stopped an increment or a transaction, if any. Throws a WireError. */
export function outOfBoundsIn({
  succeeded,
  results,
}: Pick<CommandResult, 'succeeded' | 'results'>): OutOfBounds | undefined {
  if (succeeded) return undefined
  const [result] = stepResultsOf(results)
  return result?.type === 'outOfBounds' ? result : undefined
}

/** The field type for step results. */
export const encodable: FieldType<Encodable> = mapped(
  bytes,
  ({ bytes }) => bytes,
  (bytes) => ({ bytes }),
)

// ---- rules ----

/** The writes in one part of a transaction. Keys are latin1 strings, which sort like their bytes. */
interface Writes {
  readonly puts: readonly string[]
  readonly deletes: readonly KeyRange[]
}

/**
 * Validates a transaction independently of the store's contents. One revision cannot change a key twice, so two steps
 * that can both run must not put the same key, and neither may delete a key that the other puts. Returns undefined if
 * it is valid.
 */
export function transactionProblem(transaction: Transaction): ErrorDetail | undefined {
  if (isTrivial(transaction.then) && isTrivial(transaction.otherwise)) return undefined
  try {
    writesOf(transaction)
    return undefined
  } catch (error) {
    if (error instanceof InvalidTransactionError) return invalid(error.message)
    throw error
  }
}

/** True for a branch with at most one simple step. This is the common case, and is always valid. */
function isTrivial(steps: readonly Step[]): boolean {
  const step = steps[0]
  if (step === undefined) return true
  return steps.length === 1 && step.type !== 'transaction' && !(step.type === 'range' && step.changes)
}

class InvalidTransactionError extends Error {}

function changedTwice(key: string): InvalidTransactionError {
  return new InvalidTransactionError(
    `the key ${JSON.stringify(key)} is changed twice: a transaction can change each key only once`,
  )
}

/** Only one of `then` and `otherwise` runs, so a key needs to be unique only within each branch. */
function writesOf({ then, otherwise }: Transaction): Writes {
  const [one, other] = [branchWrites(then), branchWrites(otherwise)]
  return { puts: [...one.puts, ...other.puts], deletes: [...one.deletes, ...other.deletes] }
}

function branchWrites(steps: readonly Step[]): Writes {
  /** Each key that is put, with the step that puts it. */
  const putBy = new Map<string, Step>()
  const deletes: [KeyRange, Step][] = []
  for (const step of steps) {
    if (step.type === 'range') {
      if (step.changes) throw new InvalidTransactionError('a transaction cannot read the history of a key')
      continue
    }
    if (step.type === 'delete') {
      deletes.push([step, step])
      continue
    }
    const writes = step.type === 'put' ? { puts: [keyString(step.key)], deletes: [] } : writesOf(step)
    for (const key of writes.puts) {
      if ((putBy.get(key) ?? step) !== step) throw changedTwice(key)
      putBy.set(key, step)
    }
    for (const range of writes.deletes) deletes.push([range, step])
  }
  if (deletes.length > 0) assertDisjoint([...putBy].sort(byKey), deletes)
  return { puts: [...putBy.keys()], deletes: deletes.map(([range]) => range) }
}

/**
 * Throws an InvalidTransactionError if a step deletes a key that another step puts. Conflicts within a nested step
 * are checked separately.
 */
function assertDisjoint(puts: readonly [string, Step][], deletes: readonly [KeyRange, Step][]): void {
  /** For each put, the index of the next put from a different step. */
  const nextOther = puts.map(() => puts.length)
  for (let at = puts.length - 1; at >= 0; at--)
    nextOther[at] = puts[at + 1]?.[1] === puts[at]![1] ? nextOther[at + 1]! : at + 1
  for (const [{ from, to }, step] of deletes) {
    let at = lowerBound(puts, keyString(from))
    if (puts[at]?.[1] === step) at = nextOther[at]!
    const key = puts[at]?.[0]
    if (key !== undefined && (to === undefined || key < keyString(to))) throw changedTwice(key)
  }
}

function byKey([a]: [string, Step], [b]: [string, Step]): number {
  return a < b ? -1 : 1
}

/** The index of the first name at or after `from` in a sorted list. */
export function lowerBound(
  sorted: readonly (readonly [name: string, ...rest: unknown[]])[],
  from: string,
): number {
  return partitionPoint(sorted.length, (i) => sorted[i]![0] < from)
}

/** A key as a latin1 string, which sorts like its bytes. */
export function keyString(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
}
