/**
 * The current state of a key. No property is optional, so that the compiler flags every place that must copy a newly
 * added one.
 */
export interface KeyRecord {
  readonly value: Uint8Array
  /** The revision of the put that created the key. */
  readonly createRevision: number
  /** The revision of its last change. */
  readonly modRevision: number
  /** 1 when the key is created, then incremented by each change. */
  readonly version: number
  /** The id of the key's lease; 0n for none. */
  readonly lease: bigint
}

/** A key with its record. */
export interface KeyEntry extends KeyRecord {
  readonly key: Uint8Array
}

/** A value that is encoded when its bytes are first needed. */
export interface Encodable {
  readonly bytes: Uint8Array
}

/** The result of a command or a session change. */
export interface CommandResult {
  /** The store's revision afterward. */
  readonly revision: number
  /**
   * put: always true. delete: the key existed. cas and transaction: the conditions held. compact: the revision is not
   * in the future. revokeLease: the lease existed. False if an increment would have crossed a bound.
   */
  readonly succeeded: boolean
  /** The key's entry before the write, if it existed. Set for a failed cas, or if requested. */
  readonly current: KeyEntry | undefined
  /** The session that was opened; 0 for none. */
  readonly session: number
  /** For a transaction or an increment: the results of its steps. See `stepResultsOf`. */
  readonly results?: Encodable | undefined
  /** The id of the granted lease, if any. */
  readonly lease?: bigint | undefined
}
