/**
 * The feature levels below `OLDEST_LEVEL`. No cluster runs at them, but states, backups and archives were written at them,
 * and a log may still have entries from then. Only an election decides whether such entries are committed, so no migration
 * can apply or drop them. They must get the result that their clients have seen, including each refusal.
 */
export const OldLevel = Object.freeze({
  /** Membership changes, which are entries of kind CONFIGURATION. */
  Members: 1,
  /** Fast writes: entries of kind RECOVERY, and commands that are exempt from the response limits. */
  FastWrites: 2,
  /** Users and roles. */
  Rights: 3,
  /**
   * Clusters that succeed others (`Lineage`). They start at this level or higher.
   */
  Lineage: 4,
  /** Transactions that delete any number of keys. Below this level, the limit is 20,000. */
  LargeDeletions: 5,
  /**
   * Transactions with etcd's rules. From this level on, a transaction is refused only for what it would do, not for
   * the branch that is not taken, and a lease may have 300,000 keys instead of 20,000. Users and roles may have
   * nearly any name, and the tokens of etcd clients stay valid while in use. A transaction may put keys with a time
   * to live, and compare with `missingOrNotEqual`. Also adds entries of kind ArchiveOrStandby, for archives and standby
   * clusters.
   */
  EtcdRules: 6,
  /**
   * A random cluster identity, from which lease and session ids are derived. Standbys remember their source's
   * identity, and whether they have stopped. Changes to leases and users are kept until they are archived. Long
   * leases keep their remaining time when the leader changes. The lease limit has a reserve, and expiring keys can
   * still be replaced at the limit.
   */
  Identity: 7,
  /** Quotas and rate limits, which are stored with the users and roles. */
  Limits: 8,
  /** Encrypted archives. */
  Encryption: 9,
  /** Increments of counters. */
  Counters: 10,
  /** Issuers of external tokens, which are stored with the users, and the identities that they vouch for. */
  Issuers: 11,
  /** The leader closes idle sessions on its own authority, and so also those of deleted users. */
  IdleSessions: 12,
  /** Increments with bounds, conditions on integers, and the comparisons `atMost` and `atLeast`. */
  Bounds: 13,
  /**
   * Tokens that nodes sign with their own keys, and their revocation. See `withOldTokens` for the earlier kind.
   * An issuer without bindings can change its URL.
   */
  SignedTokens: 14,
  /** Sessions keep a checksum of each write, and refuse another write with the same sequence number. */
  WriteChecksums: 15,
  /** The state has a table of the times at which revisions were written. */
  Times: 16,
  /** Each node keeps its log in segments. No entry changes. */
  Segments: 17,
})
