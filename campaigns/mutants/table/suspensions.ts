import { type Mutant, swarm } from '../mutant.ts'

/** Bugs of a client whose machine is suspended, or whose wall clock is stepped. */
export const SUSPENSIONS: readonly Mutant[] = [
  {
    name: 'suspended-session-ignores-wall-clock',
    mistake: 'Only the monotonic clock decides whether a session may have expired',
    edits: [
      {
        file: 'src/client/dispatch/session.ts',
        find: 'maxElapsedMs(this.#activeAt, now)',
        replace: 'maxElapsedMs(this.#activeAt, { ...now, wallMs: 0 })',
      },
      {
        file: 'src/client/dispatch/session.ts',
        find: 'suspendedMs(this.#activeAt, now)',
        replace: 'suspendedMs(now, now)',
      },
    ],
    caughtBy: swarm('suspended-client'),
  },
  {
    name: 'suspended-session-replaced-too-early',
    mistake: 'A session is replaced although one of its writes is unresolved',
    edits: [
      {
        file: 'src/client/dispatch/session.ts',
        find: 'return this.#firstUnacked === this.#next',
        replace: 'return true',
      },
    ],
    caughtBy: swarm('suspended-client'),
  },
  {
    name: 'suspended-session-left-open',
    mistake: 'A replaced session is left to expire',
    edits: [
      {
        file: 'src/client/dispatch/session.ts',
        find: 'this.#retired = session',
        replace: 'this.#retired = undefined',
      },
    ],
    caughtBy: swarm('suspended-client'),
  },
  {
    name: 'suspended-holder-renews-late',
    mistake: 'A holder that wakes waits for its next regular renewal',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: 'held.renewAt = now.monotonicMs',
        replace: 'held.renewAt += 0',
      },
    ],
    caughtBy: swarm('suspended-client'),
  },
  {
    name: 'suspended-holder-works-offline',
    mistake: 'A holder that wakes offline works for the rest of its TTL',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: 'held.graceMs -= WAKE_CHECK_MS',
        replace: 'held.graceMs -= 0',
      },
    ],
    caughtBy: swarm('suspended-client'),
  },
  {
    name: 'suspended-holder-trusts-wall-clock',
    mistake: 'A lease is given up by the wall clock alone',
    edits: [
      {
        file: 'src/client/leases/leases.ts',
        find: 'held.graceMs = WAKE_GRACE_MS + 2 * held.roundTripMs',
        replace:
          'held.graceMs = WAKE_GRACE_MS; if (usedFraction > 1) this.#abandon(held, suspensionError(held))',
      },
    ],
    caughtBy: swarm('suspended-client'),
  },
]
