import { leasingModel, simulation, tests, type Mutant } from '../mutant.ts'

/** Bugs in reads under the leader's lease (§6.4.1). */
export const LEASE_READS: readonly Mutant[] = [
  {
    name: 'lease-outlives-a-transfer',
    mistake:
      'A leader relies on its lease after telling another node to campaign, although voters then ignore the lease',
    edits: [
      {
        file: 'src/raft/transfer.ts',
        find: `      this.#lease.relinquish()
`,
        replace: `      if (this.#sentTimeoutNow) this.#lease.relinquish()
`,
      },
    ],
    caughtBy: leasingModel(),
  },
  {
    name: 'lease-in-ticks',
    mistake: 'A leader measures its lease in ticks, which stop while the process is paused',
    edits: [
      {
        file: 'src/raft/lease/read-lease.ts',
        find: `  tick(now = 0): void {\n    this.#now = now\n`,
        replace:
          `  tick(now = 0): void {\n` +
          `    const { leaseMs, electionTicks } = this.#state.options\n` +
          `    this.#now = this.#now === 0 ? now : this.#now + leaseMs / (electionTicks - 1) / 0.9\n`,
      },
      {
        file: 'src/raft/lease/read-lease.ts',
        find: `    this.#now = now\n    this.#ticksInUse`,
        replace: `    now = this.#now\n    this.#ticksInUse`,
      },
    ],
    caughtBy: simulation(3, 200, ['pause', 'isolated-leader']),
  },
  {
    name: 'lease-read-at-what-is-applied',
    mistake: 'A lease read does not wait for committed entries to be applied',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `this.#reads.addConfirmed(id, this.#state.commitIndex)`,
        replace: `this.#reads.addConfirmed(id, this.#state.lastApplied)`,
      },
    ],
    caughtBy: leasingModel(),
  },
  {
    name: 'lease-before-term-commits',
    mistake: 'A new leader serves lease reads before it knows what earlier leaders committed (§6.4)',
    edits: [
      {
        file: 'src/raft/lease/read-lease.ts',
        find: `    if (this.#isRelinquished || log.termAt(commitIndex) !== currentTerm) return false
`,
        replace: `    if (this.#isRelinquished || log.termAt(commitIndex) === currentTerm + 1) return false
`,
      },
    ],
    caughtBy: simulation(1),
  },
  {
    name: 'promise-forgotten-at-restart',
    mistake: 'A node that promised not to vote votes immediately after a restart',
    edits: [
      {
        file: 'src/raft/lease/abstention.ts',
        find: `    this.#ticksLeft = Math.ceil((abstainsMs / leaseMs) * electionTicks)\n`,
        replace: `    this.#ticksLeft = Math.ceil((0 / leaseMs) * electionTicks)\n`,
      },
    ],
    caughtBy: leasingModel(),
  },
  {
    name: 'promise-before-its-note',
    mistake: 'A node promises not to vote before the promise is durable',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `return this.durability.covers(markerWriteId) && this.abstention.start()`,
        replace: `return this.abstention.start()`,
      },
    ],
    caughtBy: tests('raft/lease'),
  },
  {
    name: 'promise-forgotten-with-the-term',
    mistake: 'A node that promised not to vote votes once it is in the candidate’s term',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `      const seeksVote = message.type === 'vote' || message.term > currentTerm\n`,
        replace: `      const seeksVote = message.term > currentTerm\n`,
      },
    ],
    caughtBy: tests('raft/lease'),
  },
  {
    name: 'promise-broken-by-its-maker',
    mistake: 'A node that promised not to vote campaigns when its link to the leader breaks',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    if (transition !== 'preCandidate' || abstention.ticksLeft === 0) this.#applyTransition(transition)
`,
        replace: `    this.#applyTransition(transition)
`,
      },
      {
        file: 'src/raft/follower.ts',
        find: `1 + this.#state.abstention.ticksLeft + this.#state.campaignDelay()`,
        replace: `1 + this.#state.campaignDelay()`,
      },
    ],
    caughtBy: tests('raft/lease'),
  },
]
