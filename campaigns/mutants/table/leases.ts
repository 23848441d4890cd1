import { leaseSimulation, swarm, tests, type Mutant } from '../mutant.ts'

const STATE = tests('kv/leases')

/** Lease bugs. Each expires a lease early or late, or leaves a key behind. */
export const LEASES: readonly Mutant[] = [
  {
    name: 'long-lease-renewed-without-the-log',
    mistake:
      'A leader acknowledges a long lease’s renewal without updating its timestamp, so the next leader expires it early',
    edits: [
      {
        file: 'src/replica/leases/lease-keeper.ts',
        find: `if (longLeases.length > 0) this.#renew(`,
        replace: `if (longLeases.length < 0) this.#renew(`,
      },
    ],
    caughtBy: leaseSimulation(),
  },
  {
    name: 'renewal-overtakes-revocation',
    mistake: 'A lease is renewed during a long entry, although its revocation is committed',
    edits: [
      {
        file: 'src/replica/leases/lease-keeper.ts',
        find: `?.isOwn === false && !revoked.has(id)`,
        replace: `?.isOwn === false && revoked.size >= 0`,
      },
    ],
    caughtBy: leaseSimulation(),
  },
  {
    name: 'renewal-waits-for-long-entry',
    mistake:
      'Renewals wait for the entry that is being applied, so one large delete costs everybody their leases',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `if (isEarly) this.#early.add(id)`,
        replace: `if (isEarly) this.#early.delete(id)`,
      },
    ],
    caughtBy: tests('campaigns/sim/long-entries.slow'),
  },
  {
    name: 'long-entry-stops-lease-timers',
    mistake: 'The time of a long entry does not count toward TTLs, so no lease expires beside a heavy writer',
    edits: [
      {
        file: 'src/replica/leases/lease-keeper.ts',
        find: `    this.#checkedAt = now\n`,
        replace: `    const pausedMs = now - this.#checkedAt
    this.#checkedAt = now
    if (this.#deps.state.machine.isBusy) {
      for (const lease of this.#deps.state.machine.leases.all()) lease.endsAt += pausedMs
      return []
    }\n`,
      },
    ],
    caughtBy: swarm('leases'),
  },
  {
    name: 'long-lease-restarts-with-each-leader',
    mistake: 'A new leader resets a long lease to its full TTL, so it never expires if leaders change often',
    edits: [
      {
        file: 'src/replica/leases/lease-keeper.ts',
        find: `elapsedMs * (1 - MAX_CLOCK_DRIFT)`,
        replace: `elapsedMs * (1 - MAX_CLOCK_DRIFT) * 0`,
      },
    ],
    caughtBy: leaseSimulation(),
  },
  {
    name: 'later-lease-of-the-same-id-expires',
    mistake: 'An expiry ends a newer lease with the same id, granted after the leader’s decision',
    edits: [
      {
        file: 'src/kv/leases.ts',
        find: `lease === undefined || lease.grantedBy > index`,
        replace: `lease === undefined || lease.grantedBy > index + 1000`,
      },
    ],
    caughtBy: STATE,
  },
  {
    name: 'lease-lookup-downloads-values',
    mistake: 'A command downloads values to learn their leases',
    edits: [
      { file: 'src/client/keys/transaction.ts', find: 'operation.keysOnly ?? false', replace: 'false' },
    ],
    caughtBy: tests('cli/keys/lifetimes'),
  },
  {
    name: 'key-back-in-its-lease',
    mistake: 'After a restart, a key reverts to the lease of an older change',
    edits: [
      {
        file: 'src/kv/rows/loader.ts',
        find: `    else if (this.#leased.size > 0) this.#leased.delete(cell)\n`,
        replace: ``,
      },
    ],
    caughtBy: STATE,
  },
]
