import { tests, type Mutant } from '../mutant.ts'

/** Bugs in fast writes, which complete before they have a position in the log. */
export const FAST_WRITES: readonly Mutant[] = [
  {
    name: 'fast-quorum-too-small',
    mistake:
      'A simple majority suffices for a fast write, although a new leader may reach only one of those nodes',
    edits: [
      {
        file: 'src/replica/writes/nilext/recovery.ts',
        find: `  return voters - majorityOf(voters) + recoveryThreshold(voters)\n`,
        replace: `  return Math.max(majorityOf(voters), 0 * recoveryThreshold(voters))\n`,
      },
    ],
    caughtBy: tests('replica/writes/nilext/quorums'),
  },
  {
    name: 'recovery-threshold-too-high',
    mistake: 'A new leader recovers only the writes that all of its voters hold',
    edits: [
      {
        file: 'src/replica/writes/nilext/recovery.ts',
        find: `  const threshold = recoveryThreshold(voters)\n`,
        replace: `  const threshold = recoveryThreshold(voters) + 1\n`,
      },
    ],
    caughtBy: tests('replica/writes/nilext/recovery'),
  },
  {
    name: 'held-writes-dropped-early',
    mistake: 'A follower drops the writes that it holds before they are applied',
    edits: [
      {
        file: 'src/replica/writes/nilext/held-writes.ts',
        find: `if (held.term < entry.term) this.#drop(held)`,
        replace: `if (held.term <= entry.term) this.#drop(held)`,
      },
      {
        file: 'src/replica/writes/nilext/held-writes.ts',
        find: `    if (entry.term <= this.#oldestTerm) return\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('replica/writes/nilext/held-writes'),
  },
  {
    name: 'reads-before-the-recovery',
    mistake: 'A new leader serves reads before recovering its predecessor’s fast writes',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.propose([first])\n`,
        replace: `    this.propose([{ kind: EntryKind.NoOp, data: new Uint8Array(0) }])\n    this.propose([first])\n`,
      },
    ],
    caughtBy: tests('raft/held-writes'),
  },
  {
    name: 'recovery-out-of-order',
    mistake:
      'A new leader recovers a session’s writes in arbitrary order, so a later one displaces an earlier one',
    edits: [
      {
        file: 'src/replica/writes/nilext/recovery.ts',
        find: `a.session - b.session || a.sequence - b.sequence`,
        replace: `a.session - b.session || b.sequence - a.sequence`,
      },
    ],
    caughtBy: tests('replica/writes/nilext/recovery'),
  },
  {
    name: 'fast-write-of-an-ending-session',
    mistake:
      'A leader holds a write although an earlier entry may end its session and cause it to be refused',
    edits: [
      {
        file: 'src/replica/writes/nilext/appended-writes.ts',
        find: `if (index <= applied || lastAccessChange > applied || !isSafe(caller)) continue`,
        replace: `if (index <= applied || (lastAccessChange < 0 && !isSafe(caller))) continue`,
      },
    ],
    caughtBy: tests('replica/writes/fast-writes'),
  },
]
