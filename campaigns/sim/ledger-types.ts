/** A key's state as of a revision. An undefined value means that it was deleted. */
export interface Version {
  readonly revision: number
  readonly value: string | undefined
  readonly createRevision: number
  readonly version: number
}

/** A change to a key, with its previous and its new version. */
export interface LedgerChange {
  readonly key: string
  readonly before: Version | undefined
  readonly now: Version
}

/** The ledger's current position. Requests sent from now on must not observe an earlier state. */
export interface LedgerPosition {
  /** The highest revision seen in any response. */
  readonly revision: number
  /** History before this revision has been compacted. */
  readonly compacted: number
  /** The keys and values of fast writes that are acknowledged but have no revision yet. */
  readonly promised: readonly (readonly [key: string, value: string])[]
}

/** A change as stored in a row on disk. */
export interface StoredChange {
  readonly key: string
  readonly revision: number
  /** Undefined if the key was deleted. */
  readonly value: string | undefined
  readonly createRevision: number
  readonly version: number
}
