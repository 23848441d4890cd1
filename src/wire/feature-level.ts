/**
 * The feature levels. Each allows entries that nodes without it cannot apply: of a new kind, with a new command, or with
 * another meaning, such as other limits.
 *
 * The level in force is a part of the replicated state. The leader raises it with an entry, once all members have said that
 * they know a higher one, and it never falls. So to add such entries, add a level here, and write none of them before
 * `FeatureLevels.allows` says so. For users and roles, the driver asks it before it takes a command.
 *
 * A new field of a command needs a level, too. Older nodes ignore it, and their state would diverge. Each field's level is in
 * operations.ts.
 */
export const Level = Object.freeze({
  /** The level of nodes that do not say one. A log begins with it. */
  First: 0,
  /** Changes of members, which are entries of kind CONFIGURATION. */
  Members: 1,
  /** Fast writes: entries of kind RECOVERY, and commands that the limits of answers do not refuse. */
  FastWrites: 2,
  /** Users and roles. */
  Rights: 3,
  /** Clusters that continue others (`Lineage`). They begin with it: an older release would give out revisions of the gap. */
  Lineage: 4,
  /** Transactions that delete any number of keys. Before, they are refused above 20,000. */
  LargeDeletions: 5,
  /**
   * Transactions by etcd's rules. From this level on, a transaction is refused only for what it would do, not for the branch that
   * is not taken; and a lease may have 300,000 keys instead of 20,000. Users and roles may have nearly any name, and tokens of etcd's
   * clients live on while they are used. A transaction may put keys with a time to live, and compare by `missingOrNotEqual`.
   * Entries of kind MIRRORING, for archives and standby clusters.
   */
  EtcdRules: 6,
  /**
   * A random identity for the cluster, from which the ids of leases and sessions are derived. Standbys that remember their source's
   * identity, and that they have stopped. Changes of leases and users are kept until they are archived. Long leases keep their
   * remaining time when the leader changes. At the limit of leases, there is a reserve, and expiring keys can be replaced.
   */
  Identity: 7,
})

export type Level = (typeof Level)[keyof typeof Level]

/** The highest level that this version knows. */
export const NEWEST_LEVEL = Level.Identity
