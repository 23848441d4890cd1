import { holdsForEntry, isExistenceCheck } from '../../../kv/transactions.ts'
import { Writer } from '../../../wire/encoding/protobuf.ts'
import { type KeyRange, WHOLE_RANGE } from '../../../wire/keys/range.ts'
import { MAX_REQUEST_ITEMS } from '../../../wire/keys/reads.ts'
import { MAX_NESTING_DEPTH } from '../../../wire/keys/operations.ts'
import type { Condition } from '../../../wire/types.ts'
import { errors } from '../errors.ts'
import type { RequestOp, TxnRequest } from '../messages.ts'
import { lengthOf, type Part, type ReadJob } from '../read-job.ts'
import { cursorAt, decodePage, DECODED_PAGE_BYTES, readPages } from './pages.ts'
import { checkRevision, rangeParts } from './range.ts'
import { keyRangeOf, planOf, uint } from './ranges.ts'
import { conditionOf } from './txn.ts'

/** The number of ranges confirmed together, sharing one round of heartbeats. */
const BATCH_SIZE = 32

/** The range that an empty transaction reads to get the revision. */
const ANY_KEY: KeyRange = Object.freeze({ from: Buffer.of(0), to: Buffer.of(0, 0) })

/**
 * True if neither branch can write. False if the transaction exceeds the store's limits, so that the store rejects
 * it.
 */
export function isReadOnlyTxn(request: TxnRequest): boolean {
  let items = 0
  const reads = ({ compare, success, failure }: TxnRequest, level: number): boolean => {
    const isRead = ({ request_range: range, request_txn: nested }: RequestOp): boolean =>
      nested ? reads(nested, level + 1) : Boolean(range)
    items += compare.length + success.length + failure.length
    return (
      level <= MAX_NESTING_DEPTH &&
      items <= MAX_REQUEST_ITEMS &&
      success.every(isRead) &&
      failure.every(isRead)
    )
  }
  return reads(request, 1)
}

/** All key ranges that a transaction may read, in its conditions and in both branches. */
export function rangesOf(request: TxnRequest): KeyRange[] {
  return withNested(request)
    .flatMap((txn) => [...txn.compare, ...readsOf(txn)])
    .map(keyRangeOf)
}

function withNested(request: TxnRequest): TxnRequest[] {
  const ops = [...request.success, ...request.failure]
  return [request, ...ops.flatMap(({ request_txn: nested }) => (nested ? withNested(nested) : []))]
}

function readsOf({ success, failure }: TxnRequest) {
  return [...success, ...failure].flatMap(({ request_range: range }) => range ?? [])
}

/** Runs a read-only transaction at a single revision, bypassing the log. Resolves to the parts of a TxnResponse. */
export async function readTxn(job: ReadJob, request: TxnRequest): Promise<Part[]> {
  const revision = await confirmedRevision(job, request)
  const parts = await branchParts(job, request, revision)
  const header = new Writer(64)
  job.node.writeHeader(header, revision)
  return [header.finish(), ...parts]
}

/**
 * Queries the store for every range, including those in the branch that will not be taken. This checks permissions
 * and waits for pending fast writes in each range, so the highest revision returned is current for all of them.
 */
async function confirmedRevision(job: ReadJob, request: TxnRequest): Promise<number> {
  const reads = withNested(request).flatMap(readsOf)
  const isSerializable = reads.length > 0 && reads.every(({ serializable }) => serializable)
  if (isSerializable) await job.node.whenReplayed()
  const isStale = isSerializable && job.node.mayReadLocally(job.caller)
  const ranges = rangesOf(request)
  if (ranges.length === 0) ranges.push(ANY_KEY)
  let revision = 0
  for (let at = 0; at < ranges.length; at += BATCH_SIZE) {
    const counts = ranges
      .slice(at, at + BATCH_SIZE)
      .map(({ from, to }) =>
        job.read({ ...WHOLE_RANGE, from, to, countOnly: true }, 0, isStale, job.node.budget.smallBytes),
      )
    for (const response of await Promise.all(counts)) revision = Math.max(revision, response.revision)
  }
  return revision
}

/** The fields of a TxnResponse after its header. */
async function branchParts(job: ReadJob, request: TxnRequest, revision: number): Promise<Part[]> {
  let succeeded = true
  for (const compare of request.compare) succeeded &&= await holds(job, conditionOf(compare), revision)
  const outcome = new Writer(8)
  outcome.optionalBool(2, succeeded)
  const steps: Part[][] = []
  for (const op of succeeded ? request.success : request.failure)
    steps.push(asField(3, await stepParts(job, op, revision)))
  return [outcome.finish(), ...steps.flat()]
}

/** The fields of a ResponseOp. */
async function stepParts(job: ReadJob, op: RequestOp, revision: number): Promise<Part[]> {
  const fields = new Writer(32)
  const header = fields.begin(1)
  // As in etcd, the header of a nested transaction is empty.
  if (!op.request_txn) fields.optionalUint(3, revision)
  fields.end(header)
  if (op.request_txn)
    return asField(4, [fields.finish(), ...(await branchParts(job, op.request_txn, revision))])
  const range = op.request_range!
  const plan = planOf(range)
  const requestedRevision = uint(range.revision)
  if (requestedRevision > revision) throw errors.futureRevision
  await checkRevision(job.node, range, job.caller)
  const { parts, more, count } = await rangeParts(
    job,
    range,
    plan,
    cursorAt(job, plan.query, requestedRevision || revision),
  )
  const rest = new Writer(16)
  rest.optionalBool(3, more)
  rest.optionalUint(4, count)
  // The gateway converts the response as it streams, so the fields must be in order.
  return asField(1, [fields.finish(), ...parts, rest.finish()])
}

/** True if a condition holds for every key in its range or, if the range is empty, for a nonexistent key. */
async function holds(job: ReadJob, condition: Condition, revision: number): Promise<boolean> {
  const { from, to, subject } = condition
  const query = {
    ...WHOLE_RANGE,
    from,
    to,
    keysOnly: subject !== 'value',
    limit: isExistenceCheck(condition) ? 1 : 0,
  }
  let isEmpty = true
  for await (const { entries } of readPages(
    job,
    cursorAt(job, query, revision),
    decodePage,
    DECODED_PAGE_BYTES,
  )) {
    if (!entries.every((entry) => holdsForEntry(condition, entry))) return false
    isEmpty &&= entries.length === 0
  }
  return !isEmpty || holdsForEntry(condition, undefined)
}

function asField(field: number, parts: readonly Part[]): Part[] {
  const head = new Writer(16)
  head.head(field, lengthOf(parts))
  return [head.finish(), ...parts]
}
