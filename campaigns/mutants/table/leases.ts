import { leaseSimulation, tests, type Mutant } from '../mutant.ts'

const STATE = tests('kv/leases')

/** Mistakes in leases. Each ends one early, or leaves a key behind. */
export const LEASES: readonly Mutant[] = [
  {
    name: 'long-lease-renewed-without-the-log',
    mistake:
      'A leader acknowledges the renewal of a long lease without moving its stamp, so the next leader ends it early',
    edits: [
      {
        file: 'src/replica/lease-keeper.ts',
        find: `if (long.length > 0) this.#renew(`,
        replace: `if (long.length < 0) this.#renew(`,
      },
    ],
    caughtBy: leaseSimulation(),
  },
  {
    name: 'long-lease-restarts-with-each-leader',
    mistake:
      'A new leader gives a long lease its full time again, so it never expires if leaders change often',
    edits: [
      {
        file: 'src/replica/lease-keeper.ts',
        find: `passed * (1 - CLOCK_DRIFT)`,
        replace: `passed * (1 - CLOCK_DRIFT) * 0`,
      },
    ],
    caughtBy: leaseSimulation(),
  },
  {
    name: 'later-lease-of-the-same-id-expires',
    mistake:
      'An expiry ends a lease that was granted after the leader had decided, because it has the same id',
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
    name: 'key-back-in-its-lease',
    mistake: 'After a restart, a key has the lease of an older change again',
    edits: [
      {
        file: 'src/kv/rows/loading.ts',
        find: `    else if (this.#leased.size > 0) this.#leased.delete(cell)\n`,
        replace: ``,
      },
    ],
    caughtBy: STATE,
  },
]
