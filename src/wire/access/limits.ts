import {
  bool,
  bytes,
  type Codec,
  list,
  message,
  type MessageType,
  string,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leveled, leveledEnum } from '../encoding/leveled.ts'
import { WireError } from '../encoding/protobuf.ts'

const { First } = Level

/** Whether requests over a limit are rejected, or only logged. */
export type LimitMode = 'enforce' | 'log'

/** A limit on the live keys that start with a prefix (message Quota of kv.proto). */
export interface Quota {
  /** Empty: all keys. */
  readonly prefix: Uint8Array
  /** The total size of the keys and their values. 0: unlimited. */
  readonly maxBytes: number
  /** 0: unlimited. */
  readonly maxKeys: number
  readonly mode: LimitMode
  /** True if a standby copied it from its source. */
  readonly copied?: boolean | undefined
}

/** A limit on the requests that each node accepts from one subject (message RateLimit of kv.proto). */
export interface RateLimit {
  /** A user name or, without access control, a client's IP address. See also `DEFAULT_SUBJECT`. */
  readonly subject: string
  /** 0: unlimited. */
  readonly requestsPerSecond: number
  /** 0: unlimited. */
  readonly bytesPerSecond: number
  readonly mode: LimitMode
}

/** The subject of the rate limit for each user or address that has none of its own. */
export const DEFAULT_SUBJECT = '*'

/** A cluster's limits, sorted by prefix and by subject (message Limits of kv.proto). */
export interface Limits {
  readonly quotas: readonly Quota[]
  readonly rateLimits: readonly RateLimit[]
}

/** Sets or removes one limit. A removal uses only the prefix or the subject. */
export type LimitChange =
  | { readonly action: 'setQuota' | 'removeQuota'; readonly quota: Quota }
  | { readonly action: 'setRateLimit' | 'removeRateLimit'; readonly rateLimit: RateLimit }

const LIMIT_ACTIONS: ReadonlySet<string> = new Set<LimitChange['action']>([
  'setQuota',
  'removeQuota',
  'setRateLimit',
  'removeRateLimit',
])

/** True if this action of a AccessChange changes a limit. */
export function isLimitAction(action: string): boolean {
  return LIMIT_ACTIONS.has(action)
}

/** A quota, and what its prefix currently holds. */
export interface QuotaUsage {
  readonly quota: Quota
  readonly bytes: number
  readonly keys: number
}

/** The used fraction of whichever of a quota's limits is closer. Above 1 if it is exceeded. */
export function usageRatio({ quota: { maxBytes, maxKeys }, bytes, keys }: QuotaUsage): number {
  return Math.max(maxBytes === 0 ? 0 : bytes / maxBytes, maxKeys === 0 ? 0 : keys / maxKeys)
}

/** The limits that the caller may see (message LimitsResponse of cluster.proto). */
export interface LimitsResponse {
  readonly quotas: readonly QuotaUsage[]
  readonly rateLimits: readonly RateLimit[]
}

const mode = leveledEnum<LimitMode>({ enforce: First, log: First }, (number) => {
  throw new WireError(`unknown limit mode ${number}`)
})

export const quota: MessageType<Quota> = leveled<Quota>({
  prefix: [1, bytes, First],
  maxBytes: [2, uint, First],
  maxKeys: [3, uint, First],
  mode: [4, mode, First],
  copied: [5, unlessZero(bool), First],
})

export const rateLimit: MessageType<RateLimit> = leveled<RateLimit>({
  subject: [1, string, First],
  requestsPerSecond: [2, uint, First],
  bytesPerSecond: [3, uint, First],
  mode: [4, mode, First],
})

export const limits: MessageType<Limits> = message<Limits>({
  quotas: [1, list(quota, 'quotas')],
  rateLimits: [2, list(rateLimit, 'rate limits')],
})

const quotaUsage = message<QuotaUsage>({ quota: [1, quota], bytes: [2, uint], keys: [3, uint] })

export const limitsResponse: Codec<LimitsResponse> = message<LimitsResponse>({
  quotas: [1, list(quotaUsage, 'quotas')],
  rateLimits: [2, list(rateLimit, 'rate limits')],
})

export interface CheckJobsRequest {
  readonly prefix: Uint8Array
}

export interface CheckJobsResponse {
  /** True if failed and running jobs may be unlisted, because a quota had no room for their details. */
  readonly incomplete: boolean
}

export const checkJobsRequest: Codec<CheckJobsRequest> = message<CheckJobsRequest>({ prefix: [1, bytes] })

export const checkJobsResponse: Codec<CheckJobsResponse> = message<CheckJobsResponse>({
  incomplete: [1, bool],
})

/** The request of Cluster.Limits, and the response of Cluster.SetLimit. */
export const emptyMessage: Codec<object> = message<object>({})

/** The longest that a client waits to pay for a large response under a byte limit, in milliseconds. */
export const MAX_DEBT_MS = 5 * 60_000
