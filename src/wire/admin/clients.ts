import {
  bool,
  bytes,
  list,
  message,
  type MessageType,
  string,
  stringEnum,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import type { UnaryMethod } from '../services.ts'

/** Carries a client's name, percent-encoded. Without it, a client is named after its user agent. */
export const CLIENT_NAME_HEADER = 'balsa-client-name'

/** Nodes truncate longer client names. */
export const MAX_CLIENT_NAME_LENGTH = 100

/** The API that a connection used first. `http` is etcd's JSON API; `other` means none so far, as for health checks. */
export type ClientApi = 'other' | 'balsa' | 'etcd' | 'http' | 'console'

/** One connection to a node. Rates cover the last few seconds. Its strings are untrusted, and empty if unknown. */
export interface ClientInfo {
  /** Unique in the cluster, such as `n1-17`. */
  readonly id: string
  readonly node: string
  /** `ip:port`, or `[ip]:port` for IPv6. */
  readonly address: string
  readonly user: string
  readonly name: string
  readonly api: ClientApi
  readonly ageMs: number
  readonly watches: number
  /** The number of existing leases that it has granted or renewed. */
  readonly leases: number
  /** The total since it connected. */
  readonly requests: number
  /** Rounded up, like the other rates. */
  readonly requestsPerSecond: number
  readonly bytesInPerSecond: number
  readonly bytesOutPerSecond: number
  /** The node's time that its requests take, in microseconds per second: 1,000,000 is all of it. */
  readonly costMicrosPerSecond: number
  /** True for recently closed connections, which are summed per IP address, user and name. They cannot be killed. */
  readonly closed: boolean
  /** The part of `requestsPerSecond` that a rate limit refuses. Absent if there is none. */
  readonly refusedPerSecond?: number | undefined
}

/** A client's part of the requests for a hot key or prefix. */
export interface HotKeyClient {
  readonly id: string
  readonly address: string
  readonly user: string
  readonly name: string
  readonly requestsPerSecond: number
  /** The writes and the lists among those requests. Absent if there are none. */
  readonly writesPerSecond?: number | undefined
  readonly listsPerSecond?: number | undefined
  readonly bytesPerSecond?: number | undefined
}

/** A busy key or prefix, summed over all nodes. The rates are estimated from samples. */
export interface HotKey {
  readonly key: Uint8Array
  /** True if `key` is only the start of a long key or prefix. */
  readonly truncated: boolean
  readonly readsPerSecond: number
  readonly writesPerSecond: number
  /** For a prefix: the range reads of it, which also count as reads. */
  readonly listsPerSecond: number
  /** The keys and values that were read or written. */
  readonly bytesPerSecond: number
  /** The busiest few, by requests and bytes together. */
  readonly clients: readonly HotKeyClient[]
}

export interface SlowStage {
  readonly name: string
  readonly micros: number
}

/** A request that took longer than the slow log's threshold. */
export interface SlowRequest {
  /** When it finished, in Unix milliseconds. */
  readonly atMs: number
  readonly node: string
  /** The client's id. It may have disconnected since. */
  readonly client: string
  readonly address: string
  readonly user: string
  readonly name: string
  readonly method: string
  /** Its first key, or the prefix of its range. Empty if it has none, or if the caller may not read it. */
  readonly key: Uint8Array
  readonly truncated: boolean
  readonly micros: number
  readonly stages: readonly SlowStage[]
  /** The error code; empty if it succeeded. */
  readonly error: string
}

export interface MissingNode {
  readonly node: string
  /** Such as "unreachable" or "runs an older release". */
  readonly reason: string
}

/** Message ClientsRequest of cluster.proto. */
export interface ClientsRequest {
  /**
   * The maximum number of clients; 0: 1,000. If there are more, the report has the top ones by each of cost, requests,
   * bytes, watches and leases.
   */
  readonly limit: number
  /** Restricts the report to what this user without the root role may see. Ignored unless the caller may see all. */
  readonly user?: string | undefined
}

/** Message ClientsResponse of cluster.proto: what the caller may see of the whole cluster. */
export interface ClientsReport {
  /** Highest cost first. */
  readonly clients: readonly ClientInfo[]
  /** The number of clients before the limit was applied. */
  readonly totalClients: number
  /** Busiest first, by requests and bytes together. */
  readonly hotKeys: readonly HotKey[]
  /** The prefixes of ranges, and the parents of keys up to their last `/` or `:`. Ordered like `hotKeys`. */
  readonly hotPrefixes: readonly HotKey[]
  /** Newest first. */
  readonly slowRequests: readonly SlowRequest[]
  /** The nodes whose clients are not included. */
  readonly missingNodes: readonly MissingNode[]
}

/** Message KillClientRequest of cluster.proto. */
export interface KillClientRequest {
  readonly id: string
}

/** Message KillClientResponse of cluster.proto. */
export interface KillClientResponse {
  /** False if there is no such connection. */
  readonly killed: boolean
}

const clientInfo = message<ClientInfo>({
  id: [1, string],
  node: [2, string],
  address: [3, string],
  user: [4, string],
  name: [5, string],
  api: [6, stringEnum<ClientApi>(['other', 'balsa', 'etcd', 'http', 'console'], () => 'other')],
  ageMs: [7, uint],
  watches: [8, uint],
  leases: [9, uint],
  requests: [10, uint],
  requestsPerSecond: [11, uint],
  bytesInPerSecond: [12, uint],
  bytesOutPerSecond: [13, uint],
  costMicrosPerSecond: [14, uint],
  closed: [15, bool],
  refusedPerSecond: [16, unlessZero(uint)],
})

const hotKeyClient = message<HotKeyClient>({
  id: [1, string],
  address: [2, string],
  user: [3, string],
  name: [4, string],
  requestsPerSecond: [5, uint],
  writesPerSecond: [6, unlessZero(uint)],
  listsPerSecond: [7, unlessZero(uint)],
  bytesPerSecond: [8, unlessZero(uint)],
})

const hotKey = message<HotKey>({
  key: [1, bytes],
  truncated: [2, bool],
  readsPerSecond: [3, uint],
  writesPerSecond: [4, uint],
  listsPerSecond: [5, uint],
  bytesPerSecond: [6, uint],
  clients: [7, list(hotKeyClient, 'clients')],
})

const slowRequest = message<SlowRequest>({
  atMs: [1, uint],
  node: [2, string],
  client: [3, string],
  address: [4, string],
  user: [5, string],
  name: [6, string],
  method: [7, string],
  key: [8, bytes],
  truncated: [9, bool],
  micros: [10, uint],
  stages: [11, list(message<SlowStage>({ name: [1, string], micros: [2, uint] }), 'stages')],
  error: [12, string],
})

export const clientsRequest: MessageType<ClientsRequest> = message<ClientsRequest>({
  limit: [1, uint],
  user: [2, unlessZero(string)],
})

export const clientsReport: MessageType<ClientsReport> = message<ClientsReport>({
  clients: [1, list(clientInfo, 'clients')],
  totalClients: [2, uint],
  hotKeys: [3, list(hotKey, 'keys')],
  hotPrefixes: [4, list(hotKey, 'prefixes')],
  slowRequests: [5, list(slowRequest, 'requests')],
  missingNodes: [6, list(message<MissingNode>({ node: [1, string], reason: [2, string] }), 'nodes')],
})

export const killClientRequest: MessageType<KillClientRequest> = message<KillClientRequest>({
  id: [1, string],
})

export const killClientResponse: MessageType<KillClientResponse> = message<KillClientResponse>({
  killed: [1, bool],
})

/**
 * Cluster.Clients. Any node responds for the whole cluster, even without a leader.
 *
 * @internal Its type would make the published declarations depend on grpc-js.
 */
export const clientsMethod: UnaryMethod<ClientsRequest, ClientsReport> = Object.freeze({
  path: '/balsa.v1.Cluster/Clients',
  requestSerialize: clientsRequest.encode,
  responseDeserialize: clientsReport.decode,
})

/**
 * Cluster.KillClient. Any node passes it to the one that has the connection.
 *
 * @internal Its type would make the published declarations depend on grpc-js.
 */
export const killClientMethod: UnaryMethod<KillClientRequest, KillClientResponse> = Object.freeze({
  path: '/balsa.v1.Cluster/KillClient',
  requestSerialize: killClientRequest.encode,
  responseDeserialize: killClientResponse.decode,
})
