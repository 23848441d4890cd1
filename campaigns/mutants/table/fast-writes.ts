import { COUNTEREXAMPLES, tests, type Mutant } from '../mutant.ts'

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
    caughtBy: COUNTEREXAMPLES,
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
    caughtBy: COUNTEREXAMPLES,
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
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'fast-write-without-the-leader',
    mistake: 'A fast write completes once enough followers hold it, although the leader knows nothing of it',
    edits: [
      {
        file: 'src/client/dispatch/fast-writes.ts',
        find: `return this.#quorum > 0 && this.#holders >= this.#quorum`,
        replace: `return this.#holders >= (this.#quorum || 4)`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'fast-write-held-before-the-sync',
    mistake: 'A leader holds a write whose entry is not on its disk yet',
    edits: [
      {
        file: 'src/replica/writes/fast-writes.ts',
        find: `      raft.view().persistedIndex,\n`,
        replace: `      raft.view().lastIndex,\n`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'two-held-writes-to-one-key',
    mistake: 'A follower holds two writes to one key, whose order a new leader cannot know',
    edits: [
      {
        file: 'src/replica/writes/nilext/held-writes.ts',
        find: `keys.some((key) => this.#byKey.has(key))`,
        replace: `keys.length === 0`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'holders-of-different-terms',
    mistake: 'A client adds up the nodes that hold its write in different terms',
    edits: [
      {
        file: 'src/client/dispatch/fast-writes.ts',
        find: `const isNewer = term > this.#term || `,
        replace: `const isNewer = this.#term === 0 || `,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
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
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'recovery-threshold-too-low',
    mistake: 'A new leader recovers writes that too few of its voters hold, even two to one key',
    edits: [
      {
        file: 'src/replica/writes/nilext/recovery.ts',
        find: `count >= threshold)`,
        replace: `count >= threshold - 1)`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'recovery-from-more-than-a-majority',
    mistake: 'A candidate waits for the vote of a fourth node, and recovers from all its voters',
    edits: [
      {
        file: 'src/raft/voting/votes.ts',
        find: `held.slice(0, majorityOf(voters.length))`,
        replace: `held.slice(0, majorityOf(voters.length) + 1)`,
      },
      {
        file: 'src/raft/candidate.ts',
        find: `return votes === this.#preVotes ? 'candidate' : 'leader'`,
        replace: `if (this.#state.votes.held.size === 2 && this.#state.peers.length === 4) return
        return votes === this.#preVotes ? 'candidate' : 'leader'`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'holders-of-different-configurations',
    mistake: 'A client counts a removed node toward the quorum of the new configuration',
    edits: [
      {
        file: 'src/client/dispatch/fast-writes.ts',
        find: `add({ term, configuration, rights, quorum }: Holding): boolean {`,
        replace: `add({ term, rights, quorum }: Holding, configuration = 0): boolean {`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'fast-write-in-a-membership-change',
    mistake: 'Nodes hold writes in a joint configuration, whose new leader recovers none',
    edits: [
      {
        file: 'src/replica/writes/fast-writes.ts',
        find: `this.#configurations.length === 1 && outgoing.length === 0`,
        replace: `outgoing.length >= 0`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'copy-accepted-after-the-vote',
    mistake: 'A follower still holds writes for the old term after it has voted in a new one',
    edits: [
      {
        file: 'src/replica/writes/fast-writes.ts',
        find: `    this.#status = status\n    this.#holding = undefined\n`,
        replace: `    this.#status = status\n`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'fast-write-before-the-recovery',
    mistake: 'A new leader holds writes before its first entry has committed',
    edits: [
      {
        file: 'src/replica/writes/fast-writes.ts',
        find: `this.#deps.state.machine.applied.term === term`,
        replace: `term !== undefined`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'leader-read-misses-fast-write',
    mistake: 'A leader serves a read without waiting for the fast writes that it holds',
    edits: [
      {
        file: 'src/replica/writes/fast-writes.ts',
        find: `this.#leaderWrites.size === 0 || revision !== 0`,
        replace: `this.#leaderWrites.size === 0 || revision >= 0`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'empty-disk-admitted-as-the-member',
    mistake: 'A node that lost its disk votes in the place of the old one',
    edits: [
      {
        file: 'src/replica/peers/admission.ts',
        find: `applies: hasOtherDisk,`,
        replace: `applies: (hello: Peer, facts: Facts) => hasOtherDisk(hello, facts) && hello.incarnation === 0,`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
]
