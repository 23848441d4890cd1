import { COUNTEREXAMPLES, type Mutant, simulation, tests, swarm } from '../mutant.ts'

/** Bugs in follower and learner reads (§6.4), and in forwarded writes. */
export const READING: readonly Mutant[] = [
  {
    name: 'replica-read-one-entry-early',
    mistake: 'A follower serves a read before it has applied the last entry of its read index',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `this.#indexed[0]!.index <= this.#state.lastApplied`,
        replace: `this.#indexed[0]!.index <= this.#state.lastApplied + 1`,
      },
    ],
    caughtBy: simulation(3, 50),
  },
  {
    name: 'replica-read-misses-fast-write',
    mistake: 'The read index does not cover fast writes that are acknowledged, but not committed',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `Math.max(leaderCommit, options.heldWrites?.newestPromised() ?? 0)`,
        replace: `Math.min(leaderCommit, options.heldWrites?.newestPromised() || Infinity)`,
      },
    ],
    caughtBy: simulation(3, 50),
  },
  {
    name: 'replica-read-shares-earlier-index',
    mistake: 'Reads that arrive while a read index is requested share that index',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `this.#indexed.push({ index, ids, since: this.#ticks })`,
        replace: `this.#indexed.push({ index, ids: [...ids, ...this.#waiting.splice(0)], since: this.#ticks })`,
      },
    ],
    caughtBy: simulation(3, 50),
  },
  {
    name: 'replica-read-without-majority',
    mistake: 'A leader issues a read index although it and the requesting node do not form a majority',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `(voter === id || voter === from ? 1 : 0)) === 1`,
        replace: `(voter === id || voter === from ? 1 : 0)) >= 0`,
      },
    ],
    caughtBy: simulation(5, 50, ['stranded-reader']),
  },
  {
    name: 'replica-read-before-term-commits',
    mistake: 'A new leader issues a read index before its first commit establishes the commit index',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `if (isMajority && this.#knowsCommitIndex) return`,
        replace: `if (isMajority) return`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'replica-read-takes-any-reply',
    mistake: 'A follower mistakes a late or duplicate reply for the reply to its current request',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `context - (this.#requested[0]?.context ?? Infinity) + 1`,
        replace: `Math.max(1, context - (this.#requested[0]?.context ?? Infinity) + 1)`,
      },
    ],
    caughtBy: simulation(3, 50, ['duplication', 'reordering', 'delay']),
  },
  {
    name: 'forwarded-commit-beyond-match',
    mistake:
      'A follower adopts the commit index in a response beyond the entries known to match the leader’s',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `this.#role.learnCommit(input.index)`,
        replace: `this.#state.commit(Math.min(input.index, this.#state.log.lastIndex))`,
      },
    ],
    caughtBy: tests('raft/learned-commit'),
  },
  {
    name: 'forwarded-commit-of-another-term',
    mistake: 'A follower adopts the commit index in a response from the leader of another term',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `this.#role instanceof Follower && input.term === this.#state.currentTerm`,
        replace: `this.#role instanceof Follower`,
      },
    ],
    caughtBy: tests('raft/learned-commit'),
  },
  {
    name: 'forwarded-write-retried-blindly',
    mistake: 'The router retries a write without a session whose outcome is unknown',
    edits: [
      {
        file: 'src/requests/router.ts',
        find: `isNoLeaderError(error, method.kind === 'read')`,
        replace: `isNoLeaderError(error, method.kind !== 'other')`,
      },
    ],
    caughtBy: tests('requests/resend'),
  },
  {
    name: 'forwarded-write-reported-unsent',
    mistake: 'When the stream to the leader breaks, writes that were sent are reported as not executed',
    edits: [
      {
        file: 'src/requests/forwarder.ts',
        find: `i < sent ? cause : unprocessed`,
        replace: `i > sent ? cause : unprocessed`,
      },
    ],
    caughtBy: swarm('sessionless-writes'),
  },
  {
    name: 'pipelined-request-shares-earlier-index',
    mistake: 'The reply to one read index request also serves the later requests in flight',
    edits: [
      {
        file: 'src/raft/reads.ts',
        find: `this.#requested.splice(0, count)`,
        replace: `this.#requested.splice(0)`,
      },
    ],
    caughtBy: COUNTEREXAMPLES,
  },
  {
    name: 'pipelined-request-answered-early',
    mistake: 'A leader replies to a request after a round that started before it arrived',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `readRequests[0]!.round <= context`,
        replace: `readRequests[0]!.round <= context + 1`,
      },
    ],
    caughtBy: tests('raft/follower-reads'),
  },
  {
    name: 'pipelined-request-replaces-earlier',
    mistake: 'A leader keeps one request per follower, so that each new one postpones the reply',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `progress.readRequests.at(-1)?.round === round`,
        replace: `progress.readRequests.length > 0`,
      },
    ],
    caughtBy: tests('raft/follower-reads'),
  },
]
