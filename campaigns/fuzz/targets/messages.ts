import assert from 'node:assert/strict'
import { EtcdError } from '../../../src/api/etcd/errors.ts'
import { JsonError } from '../../../src/api/etcd/json/tokens.ts'
import { JsonCodec } from '../../../src/api/etcd/json/codec.ts'
import { planOf } from '../../../src/api/etcd/kv/ranges.ts'
import { simpleGetHandler, simplePutHandler } from '../../../src/api/etcd/kv/transcoding.ts'
import { checkSizes, transactionOf } from '../../../src/api/etcd/kv/txn.ts'
import {
  loadEtcdProtos,
  methodsOf,
  type RangeRequest,
  type TxnRequest,
} from '../../../src/api/etcd/messages.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import type { UnaryHandler } from '../../../src/rpc/unary-call.ts'
import { DECODERS } from '../../../test/wire/decoders.ts'
import type { Target } from '../target.ts'

/** The first byte selects the decoder. */
const wire: Target = {
  name: 'wire',
  covers: ['wire/', 'kv/', 'storage/snapshot/', 'backup/archive/writer/journal-file.ts'],
  isAsync: false,
  seeds: () => DECODERS.flatMap(({ valid }, i) => valid.map((bytes) => Buffer.concat([Buffer.of(i), bytes]))),
  run(input) {
    const { name, decode, throws } = DECODERS[(input[0] ?? 0) % DECODERS.length]!
    try {
      decode(input.subarray(1))
    } catch (cause) {
      if (!throws.some((type) => cause instanceof type))
        throw new Error(`${name}: ${String(cause)}`, { cause })
    }
  },
  throws: [],
}

const PUT = { key: 'YQ==', value: 'Yg==' }
const RANGE = {
  key: 'YQ==',
  range_end: 'AA==',
  limit: 5,
  sortOrder: 'DESCEND',
  sort_target: 4,
  keys_only: true,
}
const TXN = {
  compare: [
    { key: 'YQ==', target: 'MOD', result: 'LESS', mod_revision: '9223372036854775807' },
    { key: 'YQ==', target: 'VALUE', value: 'Yg==' },
  ],
  success: [{ request_put: { ...PUT, lease: 2 ** 60 } }, { requestRange: RANGE }],
  failure: [{ request_txn: { success: [{ request_delete_range: { key: 'YQ==', prev_kv: true } }] } }],
}

/** Requests to etcd's API, as service, method and JSON. The first byte of an input selects one. */
const REQUESTS = [
  ['KV', 'Range', RANGE],
  ['KV', 'Range', { key: 'YQ==' }],
  ['KV', 'Put', PUT],
  ['KV', 'Txn', TXN],
  ['Watch', 'Watch', { create_request: { key: 'YQ==', filters: ['NOPUT', 1], start_revision: '1.0e2' } }],
  ['Lease', 'LeaseGrant', { TTL: 5, ID: -1 }],
  ['Cluster', 'MemberAdd', { peerURLs: ['a\n"b"'], isLearner: true }],
  ['Auth', 'RoleGrantPermission', { name: 'r', perm: { permType: 'WRITE', key: 'YQ==' } }],
] as const

function requestOf(selector = 0) {
  const [service, name] = REQUESTS[selector % REQUESTS.length]!
  const method = methodsOf(loadEtcdProtos(), `etcdserverpb.${service}`)[name]!
  const { requestType } = method as unknown as { requestType: { type: { name: string } } }
  return { name, method, type: `etcdserverpb.${requestType.type.name}` }
}

const codec = new JsonCodec(loadEtcdProtos())

export const JSON_TARGET: Target = {
  name: 'json',
  covers: ['api/etcd/json/codec.ts'],
  isAsync: false,
  seeds: () =>
    REQUESTS.map(([, , body], i) => Buffer.concat([Buffer.of(i), Buffer.from(JSON.stringify(body))])),
  run(input) {
    const { method, type } = requestOf(input[0])
    const text = input.toString('utf8', 1)
    for (const request of method.requestStream ? codec.readAll(type, text) : [codec.read(type, text)])
      method.requestDeserialize(method.requestSerialize(request))
  },
  throws: [JsonError],
}

/** The fields that a fast path found in a request. Undefined if it left the request to the generic decoder. */
function fastPathFields(handlerOf: typeof simpleGetHandler, request: Buffer): Uint8Array[] | undefined {
  let fields: Uint8Array[] | undefined
  type Submitted = { keys: Uint8Array[] } | { operation: { key: Uint8Array; value: Uint8Array } }
  const submit = (_method: unknown, submitted: Submitted): void => {
    fields = 'keys' in submitted ? submitted.keys : [submitted.operation.key, submitted.operation.value]
  }
  const node = { deps: { maxRequestBytes: Infinity }, store: { submit } } as unknown as EtcdNode
  handlerOf(node, () => {})({ request } as unknown as Parameters<UnaryHandler>[0])
  return fields
}

/** The hand-written fast paths must agree with the generic decoder, and whatever that decodes must be translatable. */
const etcd: Target = {
  name: 'etcd-requests',
  covers: ['api/etcd/kv/', 'wire/keys/transaction.ts'],
  isAsync: false,
  seeds: () =>
    REQUESTS.slice(0, 4).map(([, , body], i) => {
      const { method, type } = requestOf(i)
      return Buffer.concat([Buffer.of(i), method.requestSerialize(codec.read(type, JSON.stringify(body)))])
    }),
  run(input) {
    const { name, method } = requestOf((input[0] ?? 0) % 4)
    const bytes = input.subarray(1)
    const fields =
      name === 'Txn' ? undefined : fastPathFields(name === 'Put' ? simplePutHandler : simpleGetHandler, bytes)
    let request: unknown
    try {
      request = method.requestDeserialize(bytes)
    } catch {
      // protobufjs throws plain errors, and a node turns any of them into a status.
      return
    }
    if (fields !== undefined) {
      const { key, value } = request as { key: Buffer; value: Buffer }
      assert.deepEqual(fields, name === 'Put' ? [key, value] : [key])
    }
    if (name === 'Range') planOf(request as RangeRequest)
    if (name !== 'Txn') return
    checkSizes(request as TxnRequest, 128)
    transactionOf(request as TxnRequest)
  },
  throws: [EtcdError],
}

export const PROTOBUF_TARGETS: readonly Target[] = [wire, etcd]
