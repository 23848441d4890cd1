import {
  bool,
  bytes,
  type FieldType,
  list,
  mapped,
  message,
  optional,
  uint,
  uint32,
} from '../../../wire/encoding/codec.ts'
import { NO_BYTES, WireError } from '../../../wire/encoding/protobuf.ts'
import { leaseId } from '../../../wire/keys/leases.ts'
import type {
  Compare,
  DeleteRangeRequest,
  Method,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from '../messages.ts'

const int32 = mapped<number, number>(
  uint32,
  (value) => value >>> 0,
  (value) => value | 0,
)
const int64 = mapped<number, string>(uint, Number, String)
const lease = mapped<bigint, string>(leaseId, BigInt, String)

const range = message<RangeRequest>({
  key: [1, bytes],
  range_end: [2, bytes],
  limit: [3, int64],
  revision: [4, int64],
  sort_order: [5, int32],
  sort_target: [6, int32],
  serializable: [7, bool],
  keys_only: [8, bool],
  count_only: [9, bool],
  min_mod_revision: [10, int64],
  max_mod_revision: [11, int64],
  min_create_revision: [12, int64],
  max_create_revision: [13, int64],
})

const put = message<PutRequest>({
  key: [1, bytes],
  value: [2, bytes],
  lease: [3, lease],
  prev_kv: [4, bool],
  ignore_value: [5, bool],
  ignore_lease: [6, bool],
})

const deleteRange = message<DeleteRangeRequest>({
  key: [1, bytes],
  range_end: [2, bytes],
  prev_kv: [3, bool],
})

const compare = message<Compare>({
  result: [1, int32],
  target: [2, int32],
  key: [3, bytes],
  version: [4, optional(int64)],
  create_revision: [5, optional(int64)],
  mod_revision: [6, optional(int64)],
  value: [7, optional(bytes)],
  lease: [8, optional(lease)],
  range_end: [64, bytes],
})

const nested: FieldType<TxnRequest> = mapped(
  bytes,
  () => NO_BYTES,
  () => {
    throw new WireError('a nested transaction')
  },
)

const step = message<RequestOp>({
  request_range: [1, optional(range, 'a range')],
  request_put: [2, optional(put, 'a put')],
  request_delete_range: [3, optional(deleteRange, 'a delete')],
  request_txn: [4, optional(nested)],
})

const txn = message<TxnRequest>({
  compare: [1, list(compare, 'conditions')],
  success: [2, list(step, 'steps')],
  failure: [3, list(step, 'steps')],
})

const DECODERS = new Map<string, (request: Uint8Array) => unknown>([
  ['/etcdserverpb.KV/Range', range.decode],
  ['/etcdserverpb.KV/Put', put.decode],
  ['/etcdserverpb.KV/DeleteRange', deleteRange.decode],
  ['/etcdserverpb.KV/Txn', txn.decode],
])

/**
 * Gives the frequent methods a faster decoder with the same results. The generic one remains for what is rare: negative
 * or huge numbers, nested transactions, and the errors for malformed requests. Only a field of the wrong wire type
 * differs: it is skipped like an unknown field, whereas the generic decoder misreads it.
 */
export function withFastDecoder(method: Method): Method {
  const decode = DECODERS.get(method.path)
  if (decode === undefined) return method
  const requestDeserialize = (request: Buffer): unknown => {
    try {
      return decode(request)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      return method.requestDeserialize(request)
    }
  }
  return { ...method, requestDeserialize }
}
