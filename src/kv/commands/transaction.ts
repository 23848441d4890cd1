import { MIB } from '../../common/units.ts'
import type { TransactionOperation } from '../../wire/commands/transaction.ts'
import { type ErrorDetail, invalid } from '../../wire/errors/error-detail.ts'
import {
  type Condition,
  MAX_NESTING_DEPTH,
  NESTED_TOO_DEEPLY,
  type Step,
  type Transaction,
  type PutStep,
} from '../../wire/keys/operations.ts'
import type { AllFields } from '../../common/all-fields.ts'
import { type KeyRange, isSingleKey } from '../../wire/keys/range.ts'
import { MAX_REQUEST_ITEMS, tooManyItems } from '../../wire/keys/reads.ts'
import { transactionProblem } from '../../wire/keys/transaction.ts'
import { boundsProblem, integerIn } from '../counters.ts'
import { type WriteWeight, entryBytes } from '../write-weight.ts'
import type { Writes } from '../writes.ts'
import { addBytes, addFlag, addIncrement, addLease, addList, addNumber, addText } from './checksum.ts'
import { type RequestLimits, putProblem, rangeProblem } from './request-limits.ts'
import type { CommandRules } from './rules.ts'

export const transactionRules: CommandRules<TransactionOperation, true> = {
  isLong: true,
  validate: stepsProblem,
  checksum: (sum, operation) => addFlag(addTransaction(sum, operation), operation.etcdRules),
  weight: transactionWeight,
  apply: (operation, writes, revision, context) => writes.transact(operation, revision, context),
}

function stepsProblem(transaction: TransactionOperation, limits: RequestLimits): ErrorDetail | undefined {
  const { maxAnswerBytes, etcdRules } = transaction
  if (maxAnswerBytes > limits.maxRequestBytes)
    return invalid(
      `the transaction allows a response of ${maxAnswerBytes} bytes, but the maximum is ${limits.maxRequestBytes}`,
    )
  let count = 0
  const problemOf = ({ conditions, then, otherwise }: Transaction, level = 1): ErrorDetail | undefined => {
    if (level > MAX_NESTING_DEPTH) return invalid(NESTED_TOO_DEEPLY)
    count += conditions.length + then.length + otherwise.length
    if (count > MAX_REQUEST_ITEMS) return invalid(tooManyItems('conditions and steps'))
    for (const condition of conditions) {
      const problem = rangeProblem(condition, limits)
      if (problem !== undefined) return problem
      if (condition.subject === 'integer' && integerIn(condition.with as Uint8Array) === undefined)
        return invalid('a numeric condition requires a 64-bit decimal integer')
    }
    for (const step of [...then, ...otherwise]) {
      const problem =
        step.type === 'transaction'
          ? problemOf(step, level + 1)
          : step.type === 'put'
            ? (putProblem(step.key, step.value.length, limits) ?? boundsProblem(step))
            : rangeProblem(step, limits)
      if (problem !== undefined) return problem
      if (!etcdRules && refersToState(step))
        return invalid(
          "a step can only keep a key's value or lease, or read an older revision, with etcd_rules",
        )
    }
    return undefined
  }
  return problemOf(transaction) ?? transactionProblem(transaction)
}

function refersToState(step: Step): boolean {
  switch (step.type) {
    case 'put':
      return step.keepsValue === true || step.keepsLease === true
    case 'range':
      return (step.revision ?? 0) > 0
    case 'delete':
    case 'transaction':
      return false
  }
}

function addTransaction(sum: number, { conditions, then, otherwise }: Transaction): number {
  return addList(addList(addList(sum, conditions, addCondition), then, addStep), otherwise, addStep)
}

function addCondition(sum: number, { from, to, subject, comparison, with: operand }: Condition): number {
  sum = addText(addText(addBytes(addBytes(sum, from), to), subject), comparison)
  if (typeof operand === 'number') return addNumber(sum, operand)
  return typeof operand === 'bigint' ? addLease(sum, operand) : addBytes(sum, operand)
}

function addStep(sum: number, step: Step): number {
  sum = addText(sum, step.type)
  switch (step.type) {
    case 'put':
      return addPutStep(sum, step)
    case 'delete':
      return addFlag(addBytes(addBytes(sum, step.from), step.to), step.previous)
    case 'range':
      return addRange(sum, step)
    case 'transaction':
      return addTransaction(sum, step)
  }
}

function addPutStep(
  sum: number,
  put: AllFields<
    PutStep,
    | 'key'
    | 'lease'
    | 'type'
    | 'value'
    | 'increment'
    | 'keepsLease'
    | 'keepsValue'
    | 'max'
    | 'min'
    | 'previous'
    | 'ttlMs'
  >,
): number {
  sum = addFlag(addIncrement(sum, put), put.previous)
  return addFlag(addFlag(sum, put.keepsValue), put.keepsLease)
}

function addRange(sum: number, range: Extract<Step, { type: 'range' }>): number {
  sum = addBytes(addBytes(addBytes(sum, range.from), range.to), range.delimiter)
  sum = addNumber(addNumber(addNumber(sum, range.limit), range.revision), range.foldAfter)
  sum = addNumber(addNumber(sum, range.minModRevision), range.maxModRevision)
  sum = addNumber(addNumber(sum, range.minCreateRevision), range.maxCreateRevision)
  sum = addFlag(addFlag(addFlag(sum, range.reverse), range.keysOnly), range.countOnly)
  return addFlag(addFlag(sum, range.total), range.changes)
}

/** Estimating stops at this many ranges, because that has a cost too. */
const MAX_RANGES = 16

/** The entries of a range with a higher limit, or none, count as a response of the maximum size. */
const MAX_SMALL_LIMIT = 16

/** Both branches count. */
function transactionWeight(transaction: TransactionOperation, { keys }: Writes): WriteWeight {
  const weight = { deletions: 0, responseBytes: 0 }
  let ranges = 0
  const addEntries = (range: KeyRange, limit: number): void => {
    if (isSingleKey(range)) weight.responseBytes += entryBytes(keys, range.from)
    else if (limit === 0 || limit > MAX_SMALL_LIMIT || ++ranges > MAX_RANGES) weight.responseBytes += MIB
    else for (const cell of keys.firstOf(range, limit)) weight.responseBytes += keys.size(cell)
  }
  const add = (step: Step): void => {
    switch (step.type) {
      case 'transaction':
        step.then.forEach(add)
        step.otherwise.forEach(add)
        break
      case 'put':
        if (step.previous) weight.responseBytes += entryBytes(keys, step.key)
        break
      case 'range':
        if (!step.countOnly) addEntries(step, step.limit)
        break
      case 'delete':
        if (step.previous) addEntries(step, 0)
        if (isSingleKey(step)) weight.deletions++
        else weight.deletions += ++ranges > MAX_RANGES ? Infinity : keys.count(step.from, step.to)
        break
      default:
        return step satisfies never
    }
  }
  add(transaction)
  return weight
}
