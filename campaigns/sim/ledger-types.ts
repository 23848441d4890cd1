/** What a key held from a revision on. Without a value, it was deleted. */
export interface Version {
  readonly revision: number
  readonly value: string | undefined
  readonly createRevision: number
  readonly version: number
}

/** A change of a key: what it was before, and what it is since. */
export interface LedgerChange {
  readonly key: string
  readonly before: Version | undefined
  readonly now: Version
}

/** Where the ledger stands. Whatever is asked from now on must not be answered from before. */
export interface LedgerPosition {
  /** The newest revision that an answer showed. */
  readonly revision: number
  /** History before this revision was given up. */
  readonly compacted: number
  /** The keys and values of fast writes that are acknowledged, and have no revision yet. */
  readonly promised: readonly (readonly [key: string, value: string])[]
}
