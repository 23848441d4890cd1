import type { ClientGroup } from '../../health/client-groups.ts'
import type { HotKey, MissingNode, SlowRequest } from '../../wire/admin/clients.ts'
import type { Bytes } from '../keys/types.ts'

export interface ClientsApi {
  clients(request: ClientsQuery): ClientsView
  /** `killed` is false if the connection had already closed. */
  killClient(request: { readonly id: string }): { readonly killed: boolean }
}

/** The columns that sort highest first. */
export const LOAD_COLUMNS = Object.freeze([
  'costMicrosPerSecond',
  'requestsPerSecond',
  'bytesInPerSecond',
  'bytesOutPerSecond',
  'watches',
  'leases',
] as const)

/** The columns that sort in ascending order. */
export const OTHER_COLUMNS = Object.freeze(['name', 'user', 'node', 'ageMs'] as const)

export type ClientColumn = (typeof LOAD_COLUMNS | typeof OTHER_COLUMNS)[number]

/** The maximum number of clients in a response. */
export const MAX_CLIENT_ROWS = 500

/** The node filters and sorts, so that the browser never receives thousands of clients. */
export interface ClientsQuery {
  /** Words that must each be a client's id or node, or occur in its name, address, user or API. Ignores case. */
  readonly filter: string
  /** `load` is the default order of `balsa clients`. */
  readonly sort: ClientColumn | 'load'
  /** Reverses the column's natural order. */
  readonly reverse: boolean
  readonly limit: number
}

/** A client with its busiest connections, out of `connectionCount`. */
export type ClientRow = ClientGroup & { readonly connectionCount: number }
export type HotKeyRow = Omit<HotKey, 'key'> & { readonly key: Bytes }
export type SlowRequestRow = Omit<SlowRequest, 'key'> & { readonly key: Bytes }

/** What the caller may see of the cluster's clients. */
export interface ClientsView {
  readonly clients: readonly ClientRow[]
  /** The number of clients that pass the filter. */
  readonly matching: number
  readonly total: number
  /** True if some idle connections were not fetched. `total` counts each of them as a client. */
  readonly isPartial: boolean
  readonly hotKeys: readonly HotKeyRow[]
  readonly hotPrefixes: readonly HotKeyRow[]
  readonly slowRequests: readonly SlowRequestRow[]
  readonly missingNodes: readonly MissingNode[]
  readonly mayKill: boolean
  /** False if the caller sees only their own clients. */
  readonly seesAll: boolean
}
