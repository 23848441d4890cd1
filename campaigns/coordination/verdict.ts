import { type Delivery, firstDifference } from './deliveries.ts'
import { TTL_MS } from './messages.ts'
import { type Observation, staleResults } from './observations.ts'
import type { Refusal } from './registers.ts'
import {
  conflicts,
  gaps,
  longestOverlap,
  type Span,
  type Stalls,
  certainSpan,
  type Tenure,
  unexpectedLosses,
} from './tenures.ts'

/** The maximum delay in expiring a lease. */
const MAX_EXPIRY_DELAY_MS = 500

/**
 * After a lease expires, the next waiter needs this many calls to learn that it holds the lock. Each is allowed at
 * least `CALL_MS`.
 */
const CALLS = 4
const CALL_MS = 250

/** Everything observed in a run. */
export interface RunRecord {
  readonly watches: readonly {
    readonly name: string
    readonly found: readonly Delivery[]
    readonly expected: readonly Delivery[]
  }[]
  /** For locks, the election and jobs. */
  readonly tenures: readonly Tenure[]
  readonly stalls: Stalls
  /** The periods without any change that could delay a participant. */
  readonly quiet: readonly Span[]
  /** The time until which every lock had a contender. */
  readonly end: number
  readonly refusals: readonly Refusal[]
  /** Registers in which a write was overwritten. */
  readonly lostWrites: readonly string[]
  readonly observations: readonly Observation[]
  readonly jobs: {
    readonly put: readonly string[]
    readonly done: ReadonlySet<string>
    /** The number of keys left in the queue. */
    readonly left: number
  }
  /** Mirrors that differed from a scan. */
  readonly differences: readonly string[]
  /** Unexpected process exits and timed-out waits. */
  readonly failures: readonly string[]
}

/** A checked guarantee and its violations. */
export interface Check {
  readonly name: string
  readonly problems: readonly string[]
}

export function evaluate(seen: RunRecord): Check[] {
  const { tenures, stalls, watches, jobs } = seen
  const isJob = ({ resource }: Tenure): boolean => resource.startsWith('job ')
  const ofElection = tenures.filter(({ resource }) => resource === 'election')
  const late = watches.flatMap(({ name, found, expected }) => {
    const difference = firstDifference(found, expected)
    return difference === undefined ? [] : [`${name}: ${difference}`]
  })
  const lostJobs = jobs.put.filter((job) => !jobs.done.has(job)).map((job) => `job ${job} was never done`)
  if (jobs.left > 0) lostJobs.push(`${jobs.left} keys are left in the queue`)
  return [
    { name: 'each watch delivers every change once, in order', problems: late },
    { name: 'mirrors match scans', problems: seen.differences },
    {
      name: 'locks and the election have one holder at a time, with increasing tokens',
      problems: conflicts(
        tenures.filter((tenure) => !isJob(tenure)),
        stalls,
      ),
    },
    { name: 'leases stay alive while they are renewed', problems: unexpectedLosses(tenures, stalls) },
    { name: 'tokens protect registers', problems: [...seen.lostWrites, ...wrongRefusals(seen)] },
    { name: 'locks and the election recover when a holder dies', problems: longWaits(seen) },
    { name: 'leaderOf is up to date', problems: staleResults(seen.observations, ofElection, stalls) },
    { name: 'each job is done', problems: lostJobs },
    { name: 'each job has one worker at a time', problems: conflicts(tenures.filter(isJob), stalls) },
    { name: 'no process exits unexpectedly, and no wait times out', problems: seen.failures },
  ]
}

/**
 * The longest time without a holder, in milliseconds, for each lock and the election.
 * @param during count only the time within these periods
 */
export function longestWaits(
  { tenures, end }: Pick<RunRecord, 'tenures' | 'end'>,
  during: readonly Span[],
): Map<string, number> {
  const byResource = new Map<string, Tenure[]>()
  for (const tenure of tenures) {
    if (tenure.token === undefined) continue
    const others = byResource.get(tenure.resource) ?? []
    others.push(tenure)
    byResource.set(tenure.resource, others)
  }
  const longest = (some: readonly Tenure[]): number => Math.round(longestOverlap(gaps(some, end), during))
  return new Map(Array.from(byResource, ([resource, some]) => [resource, longest(some)]))
}

/** Everything is slower on a busy machine. The observer's calls, which need no lease, show by how much. */
function longWaits(seen: RunRecord): string[] {
  const callMs = Math.max(CALL_MS, longestOverlap(seen.observations, seen.quiet))
  const bound = TTL_MS + MAX_EXPIRY_DELAY_MS + CALLS * callMs
  return [...longestWaits(seen, seen.quiet)]
    .filter(([, ms]) => ms > bound)
    .map(([resource, ms]) => `${resource} had no holder for ${ms} ms during a quiet period`)
}

/** Registers may refuse a process that has lost its lock, but not one that holds it. */
function wrongRefusals({ refusals, tenures, stalls }: RunRecord): string[] {
  return refusals
    .filter(({ register, token, at }) => {
      const tenure = tenures.find((each) => each.resource === register && each.token === token)
      const span = tenure && certainSpan(tenure, stalls)
      return span !== undefined && at >= span.from && at < span.until
    })
    .map(({ register, token }) => `${register} refused token ${token}, although its holder had the lock`)
}
