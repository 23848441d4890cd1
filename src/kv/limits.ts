import { LONG_LEASE_MS } from '../wire/keys/leases.ts'
import { MIB } from '../common/units.ts'

/**
 * Limits that affect how a log entry is applied. They are constants, not settings: a node with a different limit
 * would refuse what the others apply, and its state would diverge permanently. Changing one requires a new feature
 * level.
 */
export interface KvLimits {
  readonly times: TimeLimits
  /** The maximum number of sessions. Opening another evicts the one that has been idle the longest. */
  readonly maxSessions: number
  /** The maximum number of unacknowledged responses per session, and therefore of its writes in flight. */
  readonly maxResponsesPerSession: number
  /** The same limit in bytes. Responses are large if they include entries, as those of failed comparisons do. */
  readonly maxResponseBytesPerSession: number
  /**
   * The same limit across all sessions. Idle sessions are evicted first; after that, writes fail with
   * RESOURCE_EXHAUSTED.
   */
  readonly maxResponseBytes: number
  /**
   * A session expires after this much cluster time without a command, in milliseconds, unless it requests a different
   * TTL. Both ends of the interval are log timestamps, so a session may expire slightly late, but never early.
   */
  readonly defaultSessionTtlMs: number
  /**
   * The minimum TTL that a session can request. A session idle for this long may be evicted to make room for
   * responses.
   */
  readonly minSessionTtlMs: number
  /** The maximum TTL that a session can request. */
  readonly maxSessionTtlMs: number
  /** The maximum number of leases, not counting the reserve. Further grants fail with RESOURCE_EXHAUSTED. */
  readonly maxLeases: number
  /**
   * From feature level `Identity` on, this many more leases can be granted explicitly, so that a cache that fills the
   * table with expiring keys does not block locks, elections and logins.
   */
  readonly reservedLeases: number
  /** From `Reserves` on, this many more are only for locks, elections and jobs. */
  readonly lockLeases: number
  /**
   * From that level on, a lease with at least this TTL, in milliseconds, keeps its remaining time across a leader
   * change.
   */
  readonly longLeaseMs: number
  /**
   * One entry expires either leases whose keys total at most this many bytes, counting 800 extra per key, or a single
   * larger lease. Below feature level `EtcdRules`, this is also the maximum size of a lease: about 20,000 keys.
   */
  readonly maxLeaseBytes: number
  /**
   * The maximum size of a lease, counted the same way: about 300,000 keys. Revoking a lease checks the permission to
   * delete all its keys in one event loop turn, and a leader that is busy for too long gets replaced.
   */
  readonly maxLargeLeaseBytes: number
  /** The maximum number of lease and user changes waiting to be archived. Beyond that, the archive gets a gap. */
  readonly maxUnarchivedEvents: number
  /** The same limit in bytes. */
  readonly maxUnarchivedBytes: number
}

const MINUTE = 60_000

/** The limits in effect. */
export const KV_LIMITS: KvLimits = Object.freeze({
  // A leader starts at most two spans in 1.5 s, so the exact pages last for more than a day. Each further tier covers
  // twice as long as the one before, and the last is reached after a century. That is at most 213,000 spans.
  times: Object.freeze({ spansPerPage: 64, exactPages: 2048, pagesPerTier: 64, maxTier: 20 }),
  maxSessions: 10_000,
  maxResponsesPerSession: 4_096,
  maxResponseBytesPerSession: 8 * MIB,
  maxResponseBytes: 256 * MIB,
  defaultSessionTtlMs: 10 * MINUTE,
  minSessionTtlMs: 1_000,
  maxSessionTtlMs: 24 * 60 * MINUTE,
  maxLeases: 500_000,
  reservedLeases: 50_000,
  lockLeases: 20_000,
  longLeaseMs: LONG_LEASE_MS,
  maxLeaseBytes: 16 * MIB,
  maxLargeLeaseBytes: 256 * MIB,
  maxUnarchivedEvents: 500_000,
  maxUnarchivedBytes: 128 * MIB,
})

/** Values that may differ between nodes. They affect speed and memory use, but never the result of an entry. */
export interface KvTuning {
  /** The size of the cache for recently used values, in bytes. */
  readonly cacheBytes: number
  /** The cache borrows more only while this share of it holds current values. Otherwise it compacts a slab. */
  readonly minLiveCacheShare: number
  /** New rows are written back to back into blocks of at least this many bytes. A multiple of 4. */
  readonly blockBytes: number
  /** The memory of written rows that is kept for the next ones, in bytes. */
  readonly spareRowBytes: number
  /** Overwrites memory when it is released for reuse, so that tests notice a view that outlives it. */
  readonly poisonsFreedMemory: boolean
  /** A row is full once it has this many bytes. */
  readonly rowBytes: number
  /** A row is also full once it has this many changes. At most 16. */
  readonly rowChanges: number
  /** The number of tombstones to keep, or one per key if that is more; see `Cleaner`. */
  readonly maxTombstones: number
  /** The work that an entry does before other work can run; see `Cost`. */
  readonly workPerTurn: number
}

export const KV_TUNING: KvTuning = Object.freeze({
  cacheBytes: 32 * MIB,
  minLiveCacheShare: 2 / 3,
  blockBytes: 256 * 1024,
  spareRowBytes: 2 * MIB,
  poisonsFreedMemory: false,
  rowBytes: 8 * 1024,
  rowChanges: 8,
  maxTombstones: 10_000,
  // This takes two or three milliseconds.
  workPerTurn: 1500,
})

/** The size of a `TimeTable`. */
export interface TimeLimits {
  /** At least 2. */
  readonly spansPerPage: number
  /** The number of pages that are not thinned yet. At least 2. */
  readonly exactPages: number
  readonly pagesPerTier: number
  readonly maxTier: number
}
