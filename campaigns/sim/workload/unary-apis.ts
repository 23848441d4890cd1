import { errors } from '../../../src/api/etcd/errors.ts'
import { loadEtcdProtos, methodsOf } from '../../../src/api/etcd/messages.ts'
import type { Headers } from '../../../src/rpc/http2/headers.ts'
import type { StreamStatus } from '../../../src/rpc/message-stream.ts'
import { methodOfRead, methodOfWrite } from '../../../src/requests/kv-methods.ts'
import { errorIn } from '../../../src/wire/errors/error-detail.ts'
import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import type { ReadRequest } from '../../../src/wire/keys/reads.ts'
import type { KeyEntry, Operation } from '../../../src/wire/types.ts'
import { commandOf, NO_SESSION } from '../../../src/wire/unary/header.ts'
import {
  type ClientResponse,
  type ClientRequest,
  type Condition,
  type ObservedEntry,
  conditionsOf,
} from './operation.ts'

/** An operation expressed as a single unary call, without a session. */
export interface Translation {
  readonly path: string
  readonly request: Uint8Array
  parseResponse(response: Uint8Array): ClientResponse
  /** True if the error guarantees that nothing was executed. */
  isRefusal(reason: StreamStatus, trailers: Headers | undefined): boolean
}

const bytes = (text: string): Buffer => Buffer.from(text)
const text = (data: Uint8Array): string => Buffer.from(data).toString()

/** The end of the range of keys with a prefix. All keys are ASCII. */
const endOf = (prefix: string): Buffer => Buffer.concat([bytes(prefix), Buffer.of(0xff)])

// ---- Balsa's API ----

/** Translates an operation for `balsa.v1.Kv`. */
export function forBalsa(op: ClientRequest): Translation {
  switch (op.type) {
    case 'put': {
      const previous = op.withoutPrevious !== true
      return kvWrite({ type: 'put', key: bytes(op.key), value: bytes(op.value), previous })
    }
    case 'putMany':
      return kvWrite({
        type: 'putMany',
        puts: op.puts.map(([key, value]) => ({ key: bytes(key), value: bytes(value) })),
      })
    case 'delete':
      return kvWrite({ type: 'delete', key: bytes(op.key), previous: true })
    case 'get': {
      const consistency = op.stale ? 'stale' : op.underLease ? 'lease' : 'linearizable'
      return read({ keys: op.keys.map(bytes), consistency, revision: 0 })
    }
    case 'scan': {
      const range = { ...WHOLE_RANGE, from: bytes(op.prefix), to: endOf(op.prefix) }
      return read({ keys: [], range, consistency: 'linearizable', revision: 0 })
    }
    default:
      throw new Error(`${op.type} has no equivalent in Balsa's unary API`)
  }
}

export function kvWrite(operation: Operation): Translation {
  const { path, request, response } = methodOfWrite(operation)
  return {
    path,
    request: request.encode(commandOf(NO_SESSION, operation)),
    parseResponse(encoded) {
      const { revision, succeeded, current } = response.decode(encoded)
      return { revision, succeeded, previous: toObserved(current) }
    },
    isRefusal: isNotExecuted,
  }
}

function read(body: ReadRequest): Translation {
  const { path, request, response } = methodOfRead(body)
  return {
    path,
    request: request.encode(body),
    parseResponse(encoded) {
      const { revision, entries } = response.decode(encoded)
      const found = [...entries]
      const keys = body.range === undefined ? {} : { keys: found.map((entry) => text(entry!.key)) }
      return { revision, entries: found.map(toObserved), ...keys }
    },
    isRefusal: isNotExecuted,
  }
}

function isNotExecuted(_why: StreamStatus, trailers: Headers | undefined): boolean {
  return errorIn(trailers)?.notExecuted === true
}

function toObserved(entry: KeyEntry | undefined): ObservedEntry | undefined {
  if (entry === undefined) return undefined
  const { value, createRevision, modRevision, version } = entry
  return { value: text(value), createRevision, modRevision, version }
}

// ---- etcd's API ----

interface KeyValue {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly create_revision: string
  readonly mod_revision: string
  readonly version: string
}

/** The union of the response fields that are read here. Each response has only its own. */
interface EtcdResponse {
  readonly header: { readonly revision: string }
  readonly kvs: readonly KeyValue[]
  readonly prev_kv: KeyValue | null
  readonly prev_kvs: readonly KeyValue[]
  readonly deleted: string
  readonly succeeded: boolean
  readonly responses: readonly Readonly<Record<'response_range' | 'response_delete_range', EtcdResponse>>[]
}

/** After these errors, etcd clients assume that the request had no effect. */
const ETCD_REFUSALS = [errors.noLeader, errors.tooManyRequests, errors.noSpace].map(({ message }) => message)

/** Translates an operation for `etcdserverpb.KV`. */
export function forEtcd(op: ClientRequest): Translation {
  switch (op.type) {
    case 'put': {
      const put = { key: bytes(op.key), value: bytes(op.value) }
      const request = op.withoutPrevious ? put : { ...put, prev_kv: true }
      return etcd('Put', request, ({ prev_kv }) => ({ previous: etcdToObserved(prev_kv) }))
    }
    case 'delete':
      return etcd('DeleteRange', { key: bytes(op.key), prev_kv: true }, ({ deleted, prev_kvs }) => ({
        succeeded: deleted !== '0',
        previous: etcdToObserved(prev_kvs[0]),
      }))
    case 'get': {
      const request = { key: bytes(op.keys[0]!), ...(op.stale && { serializable: true }) }
      return etcd('Range', request, ({ kvs }) => ({ entries: [etcdToObserved(kvs[0])] }))
    }
    case 'scan':
      return etcd('Range', rangeOf(op.prefix), ({ kvs }) => ({
        keys: namesOf(kvs),
        entries: kvs.map(etcdToObserved),
      }))
    case 'transaction': {
      const key = bytes(op.key)
      const put = { request_put: { key, value: bytes(op.value) } }
      const range = op.prefix === undefined ? undefined : rangeOf(op.prefix)
      const request = {
        compare: conditionsOf(op).map((each) => ({ key: bytes(each.key), ...comparisonOf(each.expected) })),
        success:
          range === undefined
            ? [put]
            : [put, { request_delete_range: { ...range, prev_kv: true } }, { request_range: range }],
        failure: [{ request_range: { key } }],
      }
      return etcd('Txn', request, ({ succeeded, responses: [first, deletion, after] }) => {
        if (!succeeded) return { succeeded, current: etcdToObserved(first!.response_range.kvs[0]) }
        if (range === undefined) return { succeeded }
        const deleted = namesOf(deletion!.response_delete_range.prev_kvs)
        return { succeeded, deleted, keys: namesOf(after!.response_range.kvs) }
      })
    }
    default:
      throw new Error(`${op.type} has no equivalent in etcd's API`)
  }
}

/** Its response has the node's current revision rather than that of the grant, so it is reported as 0. */
export function etcdLeaseGrant(id: bigint): Translation {
  const method = methodsOf(loadEtcdProtos(), 'etcdserverpb.Lease').LeaseGrant!
  return {
    path: method.path,
    request: method.requestSerialize({ ID: String(id), TTL: 1 }),
    parseResponse: () => ({ revision: 0 }),
    isRefusal: ({ details }) => ETCD_REFUSALS.includes(details),
  }
}

function etcd(
  name: string,
  request: object,
  parseResponse: (response: EtcdResponse) => Omit<ClientResponse, 'revision'>,
): Translation {
  const method = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')[name]!
  return {
    path: method.path,
    request: method.requestSerialize(request),
    parseResponse(encoded) {
      const response = method.responseDeserialize(Buffer.from(encoded)) as EtcdResponse
      return { revision: Number(response.header.revision), ...parseResponse(response) }
    },
    isRefusal: ({ details }) => ETCD_REFUSALS.includes(details),
  }
}

function rangeOf(prefix: string): object {
  return { key: bytes(prefix), range_end: endOf(prefix) }
}

function comparisonOf(expected: Condition): object {
  if ('absent' in expected) return { target: 'VERSION', version: 0 }
  if ('value' in expected) return { target: 'VALUE', value: bytes(expected.value) }
  return { target: 'MOD', mod_revision: expected.modRevision }
}

function namesOf(entries: readonly KeyValue[]): string[] {
  return entries.map(({ key }) => text(key))
}

function etcdToObserved(entry: KeyValue | null | undefined): ObservedEntry | undefined {
  if (entry === null || entry === undefined) return undefined
  return {
    value: text(entry.value),
    createRevision: Number(entry.create_revision),
    modRevision: Number(entry.mod_revision),
    version: Number(entry.version),
  }
}
