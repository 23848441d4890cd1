import { stepResultsOf } from '../../../wire/keys/transaction.ts'
import type { KeyEntry, Transaction } from '../../../wire/types.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import { errors } from '../errors.ts'
import type { RangeRequest, RequestOp, TxnRequest } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import { readEntireRange, sizeOf } from './range.ts'
import { keyRangeOf } from './ranges.ts'
import type { RangeResult, TxnOutcome } from './responses.ts'
import { transactionOf } from './txn.ts'
import { DEFAULT_MAX_RESPONSE_BYTES } from '../../../wire/commands/transaction.ts'

/** Entries whose value or lease a put keeps, indexed by key as a latin1 string. */
type KeptEntries = ReadonlyMap<string, KeyEntry>

/**
 * Runs a transaction while some nodes do not support the `EtcdRules` feature level. The data it refers to is read
 * first and inlined. As a result, it can fail because of a branch that is not taken, and conditions in nested
 * transactions see earlier writes.
 */
export async function runForOlderNodes(
  node: EtcdNode,
  request: TxnRequest,
  caller: Caller,
): Promise<TxnOutcome> {
  const past = await readHistorical(node, historicalRanges(request), caller)
  const keys = keptKeys(request)
  for (;;) {
    const kept = await readKeptEntries(node, keys, caller)
    const transaction = transactionOf(inlineKept(request, kept))
    const body = keys.length === 0 ? transaction : ifUnchanged(transaction, kept)
    const operation = { type: 'transaction', ...body, maxAnswerBytes: DEFAULT_MAX_RESPONSE_BYTES } as const
    const outcome = await node.store.write(operation, caller)
    let { succeeded } = outcome
    let results = stepResultsOf(outcome.results)
    if (keys.length > 0) {
      // An entry that a put keeps was modified concurrently, so retry.
      if (!succeeded) continue
      const [inner] = results
      if (inner?.type !== 'transaction') throw new Error('the nested transaction returned no result')
      ;({ succeeded, results } = inner)
    }
    return { revision: outcome.revision, succeeded, results, past }
  }
}

/** The keys of all puts that keep the existing value or lease. */
function keptKeys({ success, failure }: TxnRequest): readonly Uint8Array[] {
  return [...success, ...failure].flatMap(({ request_put: put, request_txn: nested }) => {
    if (put) return put.ignore_value || put.ignore_lease ? [put.key] : []
    return nested ? keptKeys(nested) : []
  })
}

/** All ranges to be read at an earlier revision. */
function historicalRanges({ success, failure }: TxnRequest): readonly RangeRequest[] {
  return [...success, ...failure].flatMap(({ request_range: range, request_txn: nested }) => {
    if (range) return range.revision === '0' ? [] : [range]
    return nested ? historicalRanges(nested) : []
  })
}

/** Performs a transaction's historical reads one at a time, up to the response size limit. */
async function readHistorical(
  node: EtcdNode,
  ranges: readonly RangeRequest[],
  caller: Caller,
): Promise<ReadonlyMap<RangeRequest, RangeResult>> {
  const past = new Map<RangeRequest, RangeResult>()
  let remainingBytes = DEFAULT_MAX_RESPONSE_BYTES
  for (const range of ranges) {
    const read = await readEntireRange(node, range, caller, remainingBytes)
    remainingBytes -= sizeOf(read.entries)
    past.set(range, read)
  }
  return past
}

async function readKeptEntries(
  node: EtcdNode,
  keys: readonly Uint8Array[],
  caller: Caller,
): Promise<KeptEntries> {
  const kept = new Map<string, KeyEntry>()
  let remainingBytes = DEFAULT_MAX_RESPONSE_BYTES
  for (const key of keys) {
    if (remainingBytes < 0) throw errors.requestTooLarge
    const request = { keys: [key], consistency: 'linearizable', revision: 0 } as const
    const [entry] = (await node.store.read(request, caller)).entries
    if (entry === undefined) continue
    remainingBytes -= sizeOf([entry])
    kept.set(Buffer.from(key).toString('latin1'), entry)
  }
  return kept
}

/**
 * Inlines the values and leases that puts keep, and removes historical reads. Throws EtcdError if such a put's key
 * does not exist.
 */
function inlineKept({ compare, success, failure }: TxnRequest, kept: KeptEntries): TxnRequest {
  const inlineOp = (op: RequestOp): RequestOp => {
    const { request_put: put, request_range: range, request_txn: nested } = op
    if (nested) return { request_txn: inlineKept(nested, kept) }
    // This step is only a placeholder.
    if (range && range.revision !== '0')
      return { request_range: { ...range, revision: '0', count_only: true } }
    if (!put || !(put.ignore_value || put.ignore_lease)) return op
    const entry = kept.get(Buffer.from(put.key).toString('latin1'))
    if (entry === undefined) throw errors.keyNotFound
    const value = put.ignore_value ? entry.value : put.value
    const lease = put.ignore_lease ? String(entry.lease) : put.lease
    return { request_put: { ...put, value, lease, ignore_value: false, ignore_lease: false } }
  }
  return { compare, success: success.map(inlineOp), failure: failure.map(inlineOp) }
}

/** Wraps a transaction so that it runs only if the kept entries are unchanged. */
function ifUnchanged(transaction: Transaction, kept: KeptEntries): Transaction {
  return {
    conditions: [...kept.values()].map(({ key, modRevision }) => ({
      ...keyRangeOf({ key, range_end: new Uint8Array(0) }),
      ...({ subject: 'modRevision', comparison: 'equal', with: modRevision } as const),
    })),
    then: [{ type: 'transaction', ...transaction }],
    otherwise: [],
  }
}
