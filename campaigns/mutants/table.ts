import { ADDRESSES } from './table/addresses.ts'
import { CLOCKS } from './table/clocks.ts'
import { COUNTERS } from './table/counters.ts'
import { DURABILITY } from './table/durability.ts'
import { SEGMENTS } from './table/segments.ts'
import { ELECTIONS } from './table/elections.ts'
import { FAST_WRITES } from './table/fast-writes.ts'
import { FLOOR } from './table/floor.ts'
import { FOUNDERS } from './table/founders.ts'
import { GUARDS } from './table/guards.ts'
import { COMPACTION } from './table/history.ts'
import { IMPAIRMENTS } from './table/impairments.ts'
import { SUSPENSIONS } from './table/suspensions.ts'
import { JOBS } from './table/jobs.ts'
import { LEASE_READS } from './table/lease-reads.ts'
import { LEASES } from './table/leases.ts'
import { MEMBERS } from './table/members.ts'
import { MEMORY } from './table/memory.ts'
import { OLD_RULES } from './table/old-rules.ts'
import { READING } from './table/reading.ts'
import { READS } from './table/reads.ts'
import { RECOVERY } from './table/recovery.ts'
import { REPLICATION } from './table/replication.ts'
import { RESENDS } from './table/resends.ts'
import { PERMISSIONS } from './table/permissions.ts'
import { SELF_REPAIR } from './table/self-repair.ts'
import { SERVING } from './table/serving.ts'
import { SESSIONS } from './table/sessions.ts'
import { SNAPSHOTS } from './table/snapshots.ts'
import { TIMES } from './table/times.ts'
import { TOKENS } from './table/tokens.ts'
import { TRANSACTIONS } from './table/transactions.ts'
import { TRANSFERS } from './table/transfers.ts'
import type { Mutant } from './mutant.ts'

/** All seeded bugs, ordered by layer. */
export const MUTANTS: readonly Mutant[] = [
  ...ELECTIONS,
  ...TRANSFERS,
  ...REPLICATION,
  ...MEMBERS,
  ...FOUNDERS,
  ...FLOOR,
  ...SELF_REPAIR,
  ...READS,
  ...READING,
  ...LEASE_READS,
  ...DURABILITY,
  ...SEGMENTS,
  ...FAST_WRITES,
  ...SNAPSHOTS,
  ...SESSIONS,
  ...RESENDS,
  ...MEMORY,
  ...COMPACTION,
  ...TIMES,
  ...CLOCKS,
  ...TRANSACTIONS,
  ...COUNTERS,
  ...LEASES,
  ...JOBS,
  ...ADDRESSES,
  ...IMPAIRMENTS,
  ...SUSPENSIONS,
  ...PERMISSIONS,
  ...TOKENS,
  ...SERVING,
  ...RECOVERY,
  ...OLD_RULES,
  ...GUARDS,
]
