import type { BalsaError } from '../../common/errors.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { keyAfter, type KeyRange, WHOLE_RANGE } from '../../wire/keys/range.ts'
import { type StepResult, stepResultsOf } from '../../wire/keys/transaction.ts'
import {
  type CommandResult,
  type Condition,
  type Expectation,
  NO_STEPS,
  type Operation,
  type Transaction,
} from '../../wire/types.ts'
import type { SizeLimits } from '../calls/arguments.ts'
import type { CallBody } from '../dispatch/calls.ts'
import { operationOf, mismatchError } from './transaction.ts'

type OperationOf<Type extends Operation['type']> = Extract<Operation, { readonly type: Type }>

/**
 * Gives the keys of a cas or putMany a TTL by sending it as a transaction, because those commands have no field for it.
 * Other calls are unchanged: a put has its own field.
 */
export function withTtl(
  body: CallBody,
  ttlMs: number | undefined,
  limits: SizeLimits,
  reject: (error: BalsaError) => void,
): CallBody {
  if (ttlMs === undefined || body.type !== 'write') return body
  const { operation, complete } = body
  if (operation.type === 'putMany')
    return { ...body, operation: operationOf(putManyWithTtl(operation, ttlMs), limits) }
  if (operation.type !== 'cas') return body
  return {
    ...body,
    operation: operationOf(casWithTtl(operation, ttlMs), limits),
    complete(response: CommandResult) {
      const result = asCasResult(response)
      if (result === undefined) reject(mismatchError())
      else complete(result)
    },
  }
}

function putManyWithTtl({ puts }: OperationOf<'putMany'>, ttlMs: number): Transaction {
  return {
    ...NO_STEPS,
    then: puts.map(({ key, value }) => ({ type: 'put', key, value, previous: false, ttlMs })),
  }
}

function casWithTtl(
  { key, expected, newValue, previous = false }: OperationOf<'cas'>,
  ttlMs: number,
): Transaction {
  const range = { from: key, to: keyAfter(key) }
  return {
    conditions: [conditionOf(range, expected)],
    then: [{ type: 'put', key, value: newValue, previous, ttlMs }],
    otherwise: [{ type: 'range', ...WHOLE_RANGE, ...range }],
  }
}

/** Converts the response to `casWithTtl` into a compare-and-swap result. Returns undefined if it does not match. */
function asCasResult(result: CommandResult): CommandResult | undefined {
  try {
    const [step] = stepResultsOf(result.results) as readonly StepResult[]
    if (step?.type === 'put') return { ...result, current: step.previous }
    return step?.type === 'range' ? { ...result, current: step.entries[0] } : undefined
  } catch (error) {
    if (error instanceof WireError) return undefined
    throw error
  }
}

function conditionOf(range: KeyRange, expected: Expectation): Condition {
  if (expected.type === 'value')
    return { ...range, subject: 'value', comparison: 'equal', with: expected.value }
  const modRevision = expected.type === 'absent' ? 0 : expected.modRevision
  return { ...range, subject: 'modRevision', comparison: 'equal', with: modRevision }
}
