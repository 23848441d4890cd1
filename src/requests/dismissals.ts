import type { Clock, Timer } from '../common/clock.ts'
import { lacksLeader, type StalenessState } from '../replica/lifecycle/staleness.ts'
import type { Replica } from '../replica/replica.ts'
import type { ClientAccount, ClientAccounts } from '../rpc/client-accounts.ts'

/**
 * A stale node keeps a connection for at least this long, because its client may have no other node, or a load
 * balancer may not have noticed yet. The time grows with a share of the time for which the node has been stale. In
 * milliseconds.
 */
const MIN_LIFETIME_MS = 3000
const MAX_LIFETIME_MS = 10_000
const LIFETIME_SHARE = 0.25

/** After an outage, the nodes that have returned need this long for an election, in milliseconds. */
const ELECTION_MS = 5000

/** Together, these limit the handshakes that the other nodes get to 2,000 per second. */
const SWEEP_INTERVAL_MS = 100
const MAX_PER_SWEEP = 200

export interface ConnectionSample {
  readonly state: StalenessState
  readonly staleMs: number
  readonly ageMs: number
  /** The time since the node last left one of its calls without service. */
  readonly sinceUnservedMs: number
  /** The time since `isOutage` was last true. */
  readonly sinceOutageMs: number
}

/**
 * Decides whether to close a connection. Without a leader, all nodes may be stale, and a load balancer may then refuse
 * new connections. So a client that gets what it requests, such as stale reads, keeps the one that it has. In a known
 * outage all do, but not for good, because a firewall can make a peer seem down.
 */
export function isDismissalDue(sample: ConnectionSample): boolean {
  const { state, staleMs, ageMs, sinceUnservedMs, sinceOutageMs } = sample
  const lifetimeMs = Math.min(MAX_LIFETIME_MS, Math.max(MIN_LIFETIME_MS, LIFETIME_SHARE * staleMs))
  if (state === 'current' || ageMs < lifetimeMs) return false
  if (state === 'leaderless' && sinceOutageMs < ELECTION_MS) return false
  return !lacksLeader(state) || sinceUnservedMs <= MAX_LIFETIME_MS
}

interface DismissalsDeps {
  readonly accounts: Pick<ClientAccounts, 'all'>
  readonly clock: Clock
  /** True if the other voters that may be running are no majority. */
  readonly isOutage: () => boolean
  readonly replica: Pick<Replica, 'events' | 'isStopping' | 'staleness'>
}

/**
 * Makes the clients of a stale node reconnect. Most repeat a failed call on the same connection, and a load balancer
 * picks a node only for a new one. Open calls continue on the old connection.
 */
export function dismissClientsWhileStale({ accounts, clock, isOutage, replica }: DismissalsDeps): void {
  let timer: Timer | undefined
  let outageAt = -Infinity
  const sweep = (staleAt: number): void => {
    const now = clock.now()
    if (isOutage()) outageAt = now
    const isDue = ({ isDismissed, openedAt, unservedAt }: ClientAccount): boolean =>
      !isDismissed &&
      isDismissalDue({
        state: replica.staleness,
        staleMs: now - staleAt,
        ageMs: now - openedAt,
        sinceUnservedMs: now - unservedAt,
        sinceOutageMs: now - outageAt,
      })
    if (!replica.isStopping) timer = clock.after(SWEEP_INTERVAL_MS, () => sweep(staleAt))
    for (const account of accounts.all().filter(isDue).slice(0, MAX_PER_SWEEP)) account.dismiss()
  }
  replica.events.stale.observe((state, previous) => {
    if (state === 'current') timer?.cancel()
    else if (previous === 'current') sweep(clock.now())
  })
}
