import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js'
import { loadSync, type PackageDefinition } from '@grpc/proto-loader'
import type { Writer } from '../../wire/encoding/protobuf.ts'
import { writeLease } from '../../wire/keys/leases.ts'
import { keyEntrySize } from '../../wire/keys/reads.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { PROTOS } from '../../wire/proto.ts'

/**
 * etcd API messages as decoded by `loadEtcdProtos`. 64-bit numbers are strings, because lease and member IDs do not
 * fit in a `number`. Only the fields that Balsa reads are declared.
 */

/** The header of every response. */
export interface Header {
  readonly cluster_id: string
  readonly member_id: string
  readonly revision: number
  readonly raft_term: number
}

/**
 * Keys from `key` (inclusive) to `range_end` (exclusive). An empty `range_end` means only `key`; a single zero byte
 * means no upper bound.
 */
export interface EtcdRange {
  readonly key: Uint8Array
  readonly range_end: Uint8Array
}

export interface RangeRequest extends EtcdRange {
  readonly limit: string
  readonly revision: string
  readonly sort_order: number
  readonly sort_target: number
  readonly serializable: boolean
  readonly keys_only: boolean
  readonly count_only: boolean
  readonly min_mod_revision: string
  readonly max_mod_revision: string
  readonly min_create_revision: string
  readonly max_create_revision: string
}

export interface PutRequest {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly lease: string
  readonly prev_kv: boolean
  readonly ignore_value: boolean
  readonly ignore_lease: boolean
}

export interface DeleteRangeRequest extends EtcdRange {
  readonly prev_kv: boolean
}

/** A condition. At most one operand is set. */
export interface Compare extends EtcdRange {
  readonly result: number
  readonly target: number
  readonly version?: string
  readonly create_revision?: string
  readonly mod_revision?: string
  readonly value?: Uint8Array
  readonly lease?: string
}

/** A transaction step. Exactly one field is set, or none if the client sent a step type unknown to this release. */
export interface RequestOp {
  readonly request_range?: RangeRequest
  readonly request_put?: PutRequest
  readonly request_delete_range?: DeleteRangeRequest
  readonly request_txn?: TxnRequest
}

export interface TxnRequest {
  readonly compare: readonly Compare[]
  readonly success: readonly RequestOp[]
  readonly failure: readonly RequestOp[]
}

export interface WatchCreateRequest extends EtcdRange {
  readonly start_revision: string
  readonly progress_notify: boolean
  readonly filters: readonly number[]
  readonly prev_kv: boolean
  readonly watch_id: string
  readonly fragment: boolean
}

export interface WatchRequest {
  readonly create_request?: WatchCreateRequest
  readonly cancel_request?: { readonly watch_id: string }
  readonly progress_request?: object
}

/**
 * Writes an entry as an etcd KeyValue. It has the same fields as Balsa's in a different order, and therefore the same
 * size. The generic encoder would dominate the time of a response with many keys.
 */
export function writeKeyValue(writer: Writer, field: number, entry: KeyEntry): void {
  writer.head(field, keyEntrySize(entry))
  writer.optionalBytes(1, entry.key)
  writer.optionalUint(2, entry.createRevision)
  writer.optionalUint(3, entry.modRevision)
  writer.optionalUint(4, entry.version)
  writer.optionalBytes(5, entry.value)
  writeLease(writer, 6, entry.lease)
}

/** Converts an entry to a KeyValue object, for the generic encoder. */
export function keyValueOf(entry: KeyEntry): object {
  return {
    key: entry.key,
    create_revision: entry.createRevision,
    mod_revision: entry.modRevision,
    version: entry.version,
    value: entry.value,
    lease: String(entry.lease),
  }
}

const FILES = Object.freeze(['etcd/rpc.proto', 'etcd/lock.proto', 'etcd/election.proto'])

/** A method whose messages decode to the types in this file. */
export type Method = MethodDefinition<unknown, unknown>

/**
 * Loads etcd's .proto files. Field names are kept as written, 64-bit numbers are strings, and missing fields get
 * their default values.
 */
export function loadEtcdProtos(): PackageDefinition {
  return (loaded ??= loadSync([...FILES], {
    includeDirs: [PROTOS],
    keepCase: true,
    longs: String,
    bytes: Buffer,
    defaults: true,
    oneofs: true,
  }))
}

/** Cached, because loading takes about 100 ms. */
let loaded: PackageDefinition | undefined

/**
 * Returns a service's methods by name.
 *
 * @param service the fully qualified name, such as `etcdserverpb.KV`
 */
export function methodsOf(protos: PackageDefinition, service: string): Readonly<Record<string, Method>> {
  return protos[service] as unknown as ServiceDefinition
}
