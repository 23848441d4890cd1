import type {
  KeyEntry,
  Comparison,
  Condition,
  ConditionSubject,
  Step,
  Transaction,
} from '../../wire/types.ts'
import type { ReadAnswer } from '../../wire/reads.ts'
import { type StepAnswer, transactionProblem } from '../../wire/transaction.ts'
import {
  keyValueOf,
  type Compare,
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from '../messages.ts'
import { errors } from '../errors.ts'
import { leaseOfPut } from '../lease.ts'
import { arranged, keyRangeOf, planOf, uint } from './ranges.ts'

/** The most conditions, and the most steps of each branch: etcd's default. */
export const MOST_OPERATIONS = 128

/** The numbers of `CompareResult` and `CompareTarget`. */
const RESULTS: readonly Comparison[] = ['equal', 'greater', 'less', 'notEqual']
const TARGETS: readonly ConditionSubject[] = ['version', 'createRevision', 'modRevision', 'value', 'lease']

/** The entries that a step of a transaction has read. */
export interface FoundRange {
  readonly entries: readonly KeyEntry[]
  readonly more: boolean
  readonly count: number
}

const NOTHING_READ: ReadonlyMap<RangeRequest, FoundRange> = new Map()

/** Checks a put by itself. Throws EtcdError. */
function checkPut({ key, value, lease, ignore_value, ignore_lease }: PutRequest): void {
  if (key.length === 0) throw errors.emptyKey
  if (ignore_value && value.length > 0) throw errors.valueProvided
  if (ignore_lease && lease !== '0') throw errors.leaseProvided
}

/** Translates a transaction. Throws EtcdError if it makes no sense. */
export function transactionOf(request: TxnRequest): Transaction {
  const transaction = translated(request)
  if (transactionProblem(transaction) !== undefined) throw errors.duplicateKey
  return transaction
}

/** Throws EtcdError if a transaction is too large. To be called before anything is read for it. */
export function checkSizes({ compare, success, failure }: TxnRequest, most = MOST_OPERATIONS): void {
  const count = Math.max(compare.length, success.length, failure.length)
  if (count > most) throw errors.tooManyOps
  for (const { request_txn: nested } of [...success, ...failure]) if (nested) checkSizes(nested, most - count)
}

function translated({ compare, success, failure }: TxnRequest): Transaction {
  return {
    conditions: compare.map(conditionOf),
    then: success.map(stepOf),
    otherwise: failure.map(stepOf),
  }
}

function stepOf(op: RequestOp): Step {
  if (op.request_range)
    return { type: 'range', ...planOf(op.request_range).query, revision: uint(op.request_range.revision) }
  if (op.request_put) return { type: 'put', ...putOf(op.request_put) }
  if (op.request_delete_range) return { type: 'delete', ...deletionOf(op.request_delete_range) }
  if (op.request_txn) return { type: 'transaction', ...translated(op.request_txn) }
  throw errors.keyNotFound
}

/** Translates a put. Throws EtcdError. */
export function putOf(request: PutRequest): Omit<Extract<Step, { type: 'put' }>, 'type'> {
  checkPut(request)
  const { key, value, prev_kv: previous, ignore_value: keepsValue, ignore_lease: keepsLease } = request
  return { key, value, lease: leaseOfPut(request.lease), previous, keepsValue, keepsLease }
}

function deletionOf(request: DeleteRangeRequest): Omit<Extract<Step, { type: 'delete' }>, 'type'> {
  if (request.key.length === 0) throw errors.emptyKey
  return { ...keyRangeOf(request), previous: request.prev_kv }
}

function conditionOf(compare: Compare): Condition {
  if (compare.key.length === 0) throw errors.emptyKey
  const range = keyRangeOf(compare)
  const subject = TARGETS[compare.target] ?? 'version'
  const comparison = RESULTS[compare.result] ?? 'equal'
  if (subject === 'value') return { ...range, subject, comparison, with: compare.value ?? new Uint8Array(0) }
  const operands = {
    version: compare.version,
    createRevision: compare.create_revision,
    modRevision: compare.mod_revision,
    lease: compare.lease,
  }
  const operand = BigInt(operands[subject] ?? '0')
  const isLease = subject === 'lease'
  if (operand >= 0n && (isLease || operand < UNREACHED))
    return { ...range, subject, comparison, with: isLease ? operand : Number(operand) }
  // Every number of a key is above a negative one, and below one that no store reaches.
  const holds = comparison === 'notEqual' || comparison === (operand < 0n ? 'greater' : 'less')
  return {
    ...range,
    subject: 'version',
    comparison: holds ? 'notEqual' : 'equal',
    with: Number(UNREACHED),
  }
}

const UNREACHED = BigInt(Number.MAX_SAFE_INTEGER)

/**
 * The responses of the branch that was taken, for the generic encoder.
 *
 * @param past what was read of older revisions before the transaction. Default: nothing
 */
export function responsesOf(
  request: TxnRequest,
  answer: { readonly succeeded: boolean; readonly results: readonly StepAnswer[] },
  revision: number,
  past: ReadonlyMap<RangeRequest, FoundRange> = NOTHING_READ,
): object[] {
  // A step before the first write reports the revision before the transaction.
  const before = hasWritten(answer.results) ? revision - 1 : revision
  let current = before
  const answered = (
    { success, failure }: TxnRequest,
    { succeeded, results }: Pick<typeof answer, 'succeeded' | 'results'>,
  ): object[] => {
    const ops = succeeded ? success : failure
    return results.map((result, i) => {
      if (writes(result)) current = revision
      const header = { revision: current }
      switch (result.type) {
        case 'put':
          return {
            response_put: {
              header,
              prev_kv: result.previous && keyValueOf(result.previous),
            },
          }
        case 'delete':
          return {
            response_delete_range: {
              header,
              deleted: result.deleted,
              prev_kvs: result.previous.map(keyValueOf),
            },
          }
        case 'range': {
          const op = ops[i]!.request_range!
          const { entries, more, count } = past.get(op) ?? presentRange(op, result)
          return { response_range: { header, kvs: entries.map(keyValueOf), more, count } }
        }
        case 'transaction': {
          const responses = answered(ops[i]!.request_txn!, result)
          return { response_txn: { header: {}, succeeded: result.succeeded, responses } }
        }
      }
    })
  }
  return answered(request, answer)
}

function presentRange(request: RangeRequest, { entries: given, rest }: ReadAnswer): FoundRange {
  const plan = planOf(request)
  const found = [...given] as readonly KeyEntry[]
  const { entries, more } = arranged(plan, found)
  const isCounted = plan.query.total || plan.query.countOnly
  const count = isCounted ? (rest?.count ?? 0) : found.length
  return { entries, more: more || rest?.more === true, count }
}

function writes(result: StepAnswer): boolean {
  return result.type === 'put' || (result.type === 'delete' && result.deleted > 0)
}

function hasWritten(results: readonly StepAnswer[]): boolean {
  return results.some((result) =>
    result.type === 'transaction' ? hasWritten(result.results) : writes(result),
  )
}
