import { bool, bytes, type Codec, list, message, optional, uint } from '../encoding/codec.ts'

/** The separators that end a child prefix, unless a request names its own. */
export const DEFAULT_SEPARATORS: readonly string[] = Object.freeze(['/', ':'])

/** The maximum number of children, and of largest keys, in a report. */
export const MAX_USAGE_ROWS = 1000

/** Longer names are truncated in a report. */
export const MAX_NAME_BYTES = 1024

/** Message UsageRequest of cluster.proto. */
export interface UsageRequest {
  readonly prefix: Uint8Array
  /** Empty: DEFAULT_SEPARATORS. */
  readonly separators: readonly Uint8Array[]
  /** The number of children to list. The others are summed up in `rest`. */
  readonly children: number
  /** The number of largest keys to list. */
  readonly largest: number
  /** An unfinished report for the same request, to continue from. Any node can continue it. */
  readonly resume?: UsageReport | undefined
}

/** The space used by a set of keys. */
export interface Usage {
  readonly keys: number
  /** The size of the existing keys and their current values. */
  readonly bytes: number
  /** The number of overwritten or deleted values that can still be read. */
  readonly versions: number
  /** The stored size of those values and of the deletions. A compaction frees it. */
  readonly historyBytes: number
}

export const NO_USAGE: Usage = Object.freeze({ keys: 0, bytes: 0, versions: 0, historyBytes: 0 })

/** A prefix one level down, including its separator, or a key that has no further separator. */
export interface ChildUsage extends Usage {
  /** Includes the requested prefix. */
  readonly name: Uint8Array
  readonly isKey: boolean
  readonly isTruncated: boolean
}

export interface LargeKey {
  readonly name: Uint8Array
  readonly isTruncated: boolean
  /** The size of the key and its value. */
  readonly bytes: number
}

/** Message UsageReport of cluster.proto. It covers only keys that the caller may read. */
export interface UsageReport {
  readonly total: Usage
  /** In descending order of `bytes` plus `historyBytes`. */
  readonly children: readonly ChildUsage[]
  /** The sum and the number of the children that are not listed. */
  readonly rest: Usage
  readonly restCount: number
  readonly largest: readonly LargeKey[]
  /** True if the prefix may have other keys, which the caller may not read. */
  readonly isFiltered: boolean
  /** Set if the report is unfinished: pass the whole report as `resume` to continue. */
  readonly cursor: UsageCursor | undefined
}

export interface UsageCursor {
  /** The first key that is not counted yet. */
  readonly next: Uint8Array
  /** The number of existing keys from there on. */
  readonly keysLeft: number
  /** The child that is being counted. It is part of `total`, but not yet of `children` or `rest`. */
  readonly child: ChildUsage | undefined
}

const USAGE_FIELDS = {
  keys: [1, uint],
  bytes: [2, uint],
  versions: [3, uint],
  historyBytes: [4, uint],
} as const

const USAGE = message<Usage>(USAGE_FIELDS)

const CHILD = message<ChildUsage>({
  ...USAGE_FIELDS,
  name: [5, bytes],
  isKey: [6, bool],
  isTruncated: [7, bool],
})

const REPORT = message<UsageReport>({
  total: [1, USAGE],
  children: [2, list(CHILD, 'children')],
  rest: [3, USAGE],
  restCount: [4, uint],
  largest: [
    5,
    list(message<LargeKey>({ name: [1, bytes], isTruncated: [2, bool], bytes: [3, uint] }), 'keys'),
  ],
  isFiltered: [6, bool],
  cursor: [
    7,
    optional(message<UsageCursor>({ next: [1, bytes], keysLeft: [2, uint], child: [3, optional(CHILD)] })),
  ],
})

export const usageReport: Codec<UsageReport> = REPORT

export const usageRequest: Codec<UsageRequest> = message<UsageRequest>({
  prefix: [1, bytes],
  separators: [2, list(bytes, 'separators')],
  children: [3, uint],
  largest: [4, uint],
  resume: [5, optional(REPORT)],
})
