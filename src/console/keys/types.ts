/** Bytes as a string with one character for each. Such strings pass through JSON, and sort like the bytes. */
export type Bytes = string

/** A key as one change left it. A deletion has version 0. */
export interface KeyState {
  readonly key: Bytes
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
  /** The id of its lease, if it has one. */
  readonly lease?: string | undefined
}

/** A key with its value. */
export interface KeyValue extends KeyState {
  readonly base64: string
}

/** The keys that are the same up to a slash. */
export interface Folder {
  readonly key: Bytes
  readonly count: number
}

/** The number of rows on a page of keys or changes. */
export const PAGE_ROWS = 50

/** A page of keys, in order. */
export interface KeyPage {
  readonly rows: readonly (KeyState | Folder)[]
  /** The `from` of the next page, if there is one. */
  readonly next?: Bytes | undefined
  /** The number of keys with the prefix that the caller may read. */
  readonly total: number
  /** The caller may read only some of the keys that could have the prefix. */
  readonly isRestricted: boolean
  /** The caller may write all of them. */
  readonly mayWrite: boolean
}

/** The outcome of changing a key. If it is not what was seen any more, nothing is done, and `current` is what it is. */
export interface Attempt {
  readonly succeeded: boolean
  readonly revision: number
  readonly current?: KeyValue | undefined
}

/** The methods of the page Keys. `seen` is the `modRevision` that the user has looked at, or 0 for a missing key. */
export interface KeysApi {
  /** Lists nothing if the node has applied no entry since the answer whose `applied` is given. */
  listKeys(request: { prefix: Bytes; from: Bytes; applied?: number | undefined }): {
    page?: KeyPage
    applied: number
  }
  /** Searches one stretch of keys. So there can be a `next` even if there are few rows, or none. */
  searchKeys(request: { prefix: Bytes; from: Bytes; part: Bytes }): KeyPage & { searched: number }
  /** Leaves the value out if the key is still as it was seen. */
  readKey(request: { key: Bytes; seen: number }): {
    entry?: KeyValue | 'unchanged' | undefined
    mayWrite: boolean
  }
  /** Lists changes, from the revision `until` backwards; 0 for the newest. */
  keyHistory(request: { key: Bytes; until: number }): {
    changes: KeyState[]
    more: boolean
    compactedRevision: number
  }
  /** Reads a key before and after one of its changes. The side of a deletion is missing, and so is one that was compacted. */
  keyChange(request: { key: Bytes; revision: number }): {
    before?: KeyValue | undefined
    after?: KeyValue | undefined
  }
  /** Returns the milliseconds that each lease has left. */
  leaseTimes(request: { leases: string[] }): Record<string, number>
  saveKey(request: { key: Bytes; base64: string; seen: number }): Attempt
  deleteKey(request: { key: Bytes; seen: number }): Attempt
  countTree(request: { prefix: Bytes }): { count: number; revision: number }
  /** Deletes nothing if keys were added since they were counted at `revision`. */
  deleteTree(request: { prefix: Bytes; revision: number }): { succeeded: boolean; deleted: number }
  /** Copies one part of the keys as they were at `revision`. `from` is empty at first, then the last `next`. */
  copyTree(request: { prefix: Bytes; to: Bytes; revision: number; from: Bytes }): {
    copied: number
    next?: Bytes | undefined
  }
}
