/** Bytes as a string with one character per byte. Such strings survive JSON and sort in byte order. */
export type Bytes = string

/** The state of a key after one change. A deletion has version 0. */
export interface KeyState {
  readonly key: Bytes
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
  /** The id of its lease, if it has one. */
  readonly lease?: string | undefined
}

export interface KeyValue extends KeyState {
  readonly base64: string
}

/** The first bytes of a value, and its full size. */
export interface Preview {
  readonly start: Bytes
  readonly size: number
}

/** The time of a revision, in Unix milliseconds. */
export interface Time {
  readonly ms: number
  /** Set if the time is approximate: the revision was written between `ms` and this. */
  readonly latestMs?: number | undefined
}

/** Times by revision. Unknown ones are missing. */
export type Times = Readonly<Record<number, Time>>

/** A range of revisions, including both ends. For the flags, see `PointInTime`. */
export interface ChangePeriod {
  readonly from: number
  readonly until: number
  readonly isApproximate?: boolean | undefined
  readonly isAmbiguous?: boolean | undefined
  /** Set if the revisions from `from` to this one may have been written on either side of the time. */
  readonly lastUncertain?: number | undefined
}

/** The reason that the changes since a time cannot be listed, and the earliest time for which they can. */
export interface MissingPeriod {
  readonly missing: 'compacted' | 'unknown'
  readonly earliestMs?: number | undefined
}

/** The net effect of `count` changes to a key. A side is omitted if the key did not exist. */
export interface ChangedKey {
  readonly key: Bytes
  readonly count: number
  readonly firstRevision: number
  readonly lastRevision: number
  /** The time of the last change, if known. */
  readonly time?: Time | undefined
  readonly before?: Preview | undefined
  readonly after?: Preview | undefined
}

/** A group of keys that share a prefix ending in a slash or a colon. */
export interface Folder {
  readonly key: Bytes
  readonly count: number
}

/** A quota and its usage. A limit of 0 is no limit. */
export interface QuotaState {
  readonly prefix: Bytes
  readonly bytes: number
  readonly maxBytes: number
  readonly keys: number
  readonly maxKeys: number
  /** The used fraction of the closer limit. */
  readonly ratio: number
  readonly isEnforced: boolean
}

/** The number of rows on a page of keys or changes. */
export const PAGE_ROWS = 50

/** The maximum TTL of a new key: 100 years, as on the command line. */
export const MAX_TTL_MS = 36_500 * 86_400_000

/** A page of keys, in order. */
export interface KeyPage {
  readonly rows: readonly (KeyState | Folder)[]
  /** The `from` of the next page, if there is one. */
  readonly next?: Bytes | undefined
  /** The number of keys with the prefix that the caller may read. */
  readonly total: number
  /** True if the caller may read only part of the prefix's range. */
  readonly isRestricted: boolean
  /** True if the caller may write to the whole range. */
  readonly mayWrite: boolean
  /** The quotas that apply to any key with the prefix, fullest first. */
  readonly quotas: readonly QuotaState[]
}

/** The size of the keys with a prefix and their values, counting only those that the caller may read. */
export interface Sizes {
  readonly bytes: number
  readonly historyBytes: number
  /** The number of keys and old values that were counted, which is what measuring again would cost. */
  readonly scanned: number
  /** The largest folders directly under the prefix. */
  readonly folders: readonly { readonly key: Bytes; readonly bytes: number }[]
  /** If there are too many to list, an upper bound on the size of each of the others. */
  readonly maxUnlistedBytes?: number | undefined
}

/**
 * The result of a conditional write. If the key has changed since it was seen, nothing is written and `current` holds
 * its current state.
 */
export interface WriteResult {
  readonly succeeded: boolean
  readonly revision: number
  readonly current?: KeyValue | undefined
}

/** The methods of the Keys page. `seen` is the `modRevision` that the user last saw, or 0 for a missing key. */
export interface KeysApi {
  /** Omits the page if the node has applied no entries since the response that returned `applied`. */
  listKeys(request: { prefix: Bytes; from: Bytes; applied?: number | undefined }): {
    page?: KeyPage
    applied: number
  }
  /** Searches a limited range of keys, so `next` may be set even if there are few or no rows. */
  searchKeys(request: { prefix: Bytes; from: Bytes; part: Bytes }): KeyPage & { searched: number }
  /**
   * Scans a limited number of keys, and returns either `sizes` or a `resume` to pass to the next call. Returns neither
   * if the node has applied no entries since the response that returned `applied`.
   */
  measureKeys(request: { prefix: Bytes; resume?: string | undefined; applied?: number | undefined }): {
    sizes?: Sizes
    resume?: string
    applied: number
  }
  /** Reads a limited number of bytes, so it may cover only the first keys. Null for a missing or unreadable key. */
  previewKeys(request: { keys: Bytes[] }): (Preview | null)[]
  /** Finds the revisions since a time or, without one, all that are retained. */
  changePeriod(request: { sinceMs?: number | undefined }): ChangePeriod | MissingPeriod
  /**
   * Reads a limited part of the history, after the first `skip` changes of revision `from`. `next` may be set even if
   * there are no rows, and a key may appear again in later responses.
   */
  changedKeys(request: { prefix: Bytes; from: number; skip: number; until: number }): {
    rows: ChangedKey[]
    next?: { from: number; skip: number } | undefined
    isRestricted: boolean
  }
  /** Omits the value and the times if the key has not changed since `seen`. */
  readKey(request: { key: Bytes; seen: number }): {
    entry?: KeyValue | 'unchanged' | undefined
    times?: Times | undefined
    mayWrite: boolean
  }
  /** Lists changes backward from revision `until`, or from the newest if it is 0. */
  keyHistory(request: { key: Bytes; until: number }): {
    changes: KeyState[]
    times: Times
    more: boolean
    compactedRevision: number
  }
  /** Reads a key before and after one of its changes. A side is omitted if it is a deletion or was compacted. */
  keyChange(request: { key: Bytes; revision: number }): {
    before?: KeyValue | undefined
    after?: KeyValue | undefined
  }
  /** Returns the remaining time of each lease, in milliseconds. */
  leaseTimes(request: { leases: string[] }): Record<string, number>
  /** The key keeps its lease, unless `ttlMs` gives it a new one. */
  saveKey(request: { key: Bytes; base64: string; seen: number; ttlMs?: number | undefined }): WriteResult
  deleteKey(request: { key: Bytes; seen: number }): WriteResult
  countTree(request: { prefix: Bytes }): { count: number; revision: number }
  /** Deletes nothing if keys were added since they were counted at `revision`. */
  deleteTree(request: { prefix: Bytes; revision: number }): { succeeded: boolean; deleted: number }
  /** Copies one batch of keys as of `revision`. `from` is empty on the first call, and then the previous `next`. */
  copyTree(request: { prefix: Bytes; to: Bytes; revision: number; from: Bytes; keepTtl?: boolean }): {
    copied: number
    /** The number of copies that lack the lease of their source, unless it is 0. */
    madePermanent?: number | undefined
    next?: Bytes | undefined
  }
}
