import { LONG_LEASE_MS } from '../wire/leases.ts'

/**
 * Limits that decide how a log entry is applied. They are constants, not settings: a node with another limit would refuse what the
 * others apply, and its state would differ from theirs for good. Changing one takes a new feature level.
 */
export interface KvLimits {
  /** The largest number of sessions. Opening one more evicts the session that was idle for longest. */
  readonly maxSessions: number
  /** The most unacknowledged answers of a session, and so the most writes that it can have in flight. */
  readonly maxResponsesPerSession: number
  /** The same in bytes. Answers are large if they return entries, as failed comparisons do. */
  readonly maxResponseBytesPerSession: number
  /** The same for all sessions together. Idle ones are evicted first; then writes are refused with RESOURCE_EXHAUSTED. */
  readonly maxResponseBytes: number
  /**
   * A session expires after this much cluster time without a command, in milliseconds, unless it asks for another time. Both ends are
   * time stamps of the log, so it ends a little late, but never early.
   */
  readonly defaultSessionTtlMs: number
  /** The shortest time that a session can ask for. After it, an idle one may be evicted to make room for answers. */
  readonly minSessionTtlMs: number
  /** The longest time that a session can ask for. */
  readonly maxSessionTtlMs: number
  /** The largest number of leases, apart from the reserve. One more is refused with RESOURCE_EXHAUSTED. */
  readonly maxLeases: number
  /**
   * From the feature level `Identity` on, this many more can be granted explicitly. So a cache that fills the table with expiring
   * keys does not stop locks, elections and logins.
   */
  readonly reservedLeases: number
  /** From that level on, a lease with at least this TTL, in milliseconds, keeps its remaining time when the leader changes. */
  readonly longLeaseMs: number
  /**
   * A single entry ends leases whose keys have no more than this in bytes, plus 800 for each, or one larger lease. Below the feature
   * level `EtcdRules`, no lease is larger: some 20,000 keys.
   */
  readonly maxLeaseBytes: number
  /**
   * The largest size of a lease, counted in the same way: about 300,000 keys. Before somebody ends it, the right to delete its keys
   * is checked for all of them at once. A leader that is busy for too long is replaced.
   */
  readonly maxLargeLeaseBytes: number
  /** The maximum number of changes of leases and users that wait for the archive. Beyond it, the archive gets a gap. */
  readonly maxUnarchivedEvents: number
  /** The same in bytes. */
  readonly maxUnarchivedBytes: number
}

const MiB = 1024 * 1024
const MINUTE = 60_000

/** The limits in force. */
export const KV_LIMITS: KvLimits = Object.freeze({
  maxSessions: 10_000,
  maxResponsesPerSession: 4_096,
  maxResponseBytesPerSession: 8 * MiB,
  maxResponseBytes: 256 * MiB,
  defaultSessionTtlMs: 10 * MINUTE,
  minSessionTtlMs: 1_000,
  maxSessionTtlMs: 24 * 60 * MINUTE,
  maxLeases: 500_000,
  reservedLeases: 50_000,
  longLeaseMs: LONG_LEASE_MS,
  maxLeaseBytes: 16 * MiB,
  maxLargeLeaseBytes: 256 * MiB,
  maxUnarchivedEvents: 500_000,
  maxUnarchivedBytes: 128 * MiB,
})

/** Values that may differ between nodes. They change speed and memory use, never the effect of an entry. */
export interface KvTuning {
  /** The size of the cache for recently used values, in bytes. */
  readonly cacheBytes: number
  /** A row is full once it has this many bytes. */
  readonly rowBytes: number
  /** It is also full with this many changes; 16 at most. */
  readonly rowChanges: number
  /** Deletions of forgotten keys are kept, up to this many, and up to the number of keys; see `Cleaning`. */
  readonly maxTombstones: number
  /** A transaction deletes this many keys before other work gets a turn. */
  readonly deletionsPerTurn: number
}

export const KV_TUNING: KvTuning = Object.freeze({
  cacheBytes: 32 * MiB,
  rowBytes: 8 * 1024,
  rowChanges: 8,
  maxTombstones: 10_000,
  // That takes two or three milliseconds.
  deletionsPerTurn: 1000,
})
