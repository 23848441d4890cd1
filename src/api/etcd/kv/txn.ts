import type { Comparison, Condition, ConditionSubject, Step, Transaction } from '../../../wire/types.ts'
import { transactionProblem } from '../../../wire/keys/transaction.ts'
import type { Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest } from '../messages.ts'
import { errors } from '../errors.ts'
import { leaseIdForPut } from '../lease.ts'
import { keyRangeOf, planOf, uint } from './ranges.ts'

/** Indexed by the `CompareResult` and `CompareTarget` enums. */
const RESULTS: readonly Comparison[] = ['equal', 'greater', 'less', 'notEqual']
const TARGETS: readonly Exclude<ConditionSubject, 'integer'>[] = [
  'version',
  'createRevision',
  'modRevision',
  'value',
  'lease',
]

/** Validates a single put. Throws EtcdError. */
function checkPut({ key, value, lease, ignore_value, ignore_lease }: PutRequest): void {
  if (key.length === 0) throw errors.emptyKey
  if (ignore_value && value.length > 0) throw errors.valueProvided
  if (ignore_lease && lease !== '0') throw errors.leaseProvided
}

/** Translates a transaction. Throws EtcdError if it is invalid. */
export function transactionOf(request: TxnRequest): Transaction {
  const transaction = translate(request)
  if (transactionProblem(transaction) !== undefined) throw errors.duplicateKey
  return transaction
}

/** Throws EtcdError if a transaction has too many operations. Call this before reading anything for it. */
export function checkSizes({ compare, success, failure }: TxnRequest, maxOps: number): void {
  const count = Math.max(compare.length, success.length, failure.length)
  if (count > maxOps) throw errors.tooManyOps
  for (const { request_txn: nested } of [...success, ...failure])
    if (nested) checkSizes(nested, maxOps - count)
}

function translate({ compare, success, failure }: TxnRequest): Transaction {
  return {
    conditions: compare.map(conditionOf),
    then: success.map(stepOf),
    otherwise: failure.map(stepOf),
  }
}

function stepOf(op: RequestOp): Step {
  if (op.request_range)
    return { type: 'range', revision: uint(op.request_range.revision), ...planOf(op.request_range).query }
  if (op.request_put) return putOf(op.request_put)
  if (op.request_delete_range) return deletionOf(op.request_delete_range)
  if (op.request_txn) return { type: 'transaction', ...translate(op.request_txn) }
  throw errors.keyNotFound
}

/** Translates a put. Throws EtcdError. */
export function putOf(request: PutRequest): Extract<Step, { type: 'put' }> {
  checkPut(request)
  const { key, value, prev_kv: previous, ignore_value: keepsValue, ignore_lease: keepsLease } = request
  return { type: 'put', key, value, lease: leaseIdForPut(request.lease), previous, keepsValue, keepsLease }
}

function deletionOf(request: DeleteRangeRequest): Step {
  if (request.key.length === 0) throw errors.emptyKey
  const { from, to } = keyRangeOf(request)
  return { type: 'delete', from, to, previous: request.prev_kv }
}

/** Translates a comparison. Throws EtcdError. */
export function conditionOf(compare: Compare): Condition {
  if (compare.key.length === 0) throw errors.emptyKey
  const { from, to } = keyRangeOf(compare)
  const subject = TARGETS[compare.target] ?? 'version'
  const comparison = RESULTS[compare.result] ?? 'equal'
  if (subject === 'value') return { from, to, subject, comparison, with: compare.value ?? new Uint8Array(0) }
  const operands = {
    version: compare.version,
    createRevision: compare.create_revision,
    modRevision: compare.mod_revision,
    lease: compare.lease,
  }
  const operand = BigInt(operands[subject] ?? '0')
  const isLease = subject === 'lease'
  if (operand >= 0n && (isLease || operand < UNREACHABLE))
    return { from, to, subject, comparison, with: isLease ? operand : Number(operand) }
  // The result is constant: every stored number is greater than a negative operand and less than an unreachably large
  // one.
  const holds = comparison === 'notEqual' || comparison === (operand < 0n ? 'greater' : 'less')
  return {
    from,
    to,
    subject: 'version',
    comparison: holds ? 'notEqual' : 'equal',
    with: Number(UNREACHABLE),
  }
}

const UNREACHABLE = BigInt(Number.MAX_SAFE_INTEGER)
