import { changingModel, tests, type Mutant } from '../mutant.ts'

/** Membership bugs (§4). */
export const MEMBERS: readonly Mutant[] = [
  {
    name: 'members-changed-before-a-commit',
    mistake:
      'A new leader changes membership before committing an entry in its term, so majorities may not overlap (§4.1)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `  #isReconfiguring = true
`,
        replace: `  #isReconfiguring = false
`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'configuration-counts-from-its-commit',
    mistake: 'A configuration takes effect when it is committed instead of when it is appended (§4.1)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    const { configuration } = this.log.configuration
    if (this.#quorum`,
        replace: `    const { configuration } = this.log.configurationsFrom(this.commitIndex)[0]!
    if (this.#quorum`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'learner-counted',
    mistake: 'A learner’s copy of an entry counts toward committing it (§4.2.1)',
    edits: [
      {
        file: 'src/raft/voting/quorum.ts',
        find: `    const reached = reachedByMajority(voters, valueOf)`,
        replace: `    const reached = reachedByMajority([...voters, ...this.configuration.learners], valueOf)`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'joint-quorum-counts-one-half',
    mistake: 'In a joint configuration, a majority of the new voters alone can commit (§4.3)',
    edits: [
      {
        file: 'src/raft/voting/quorum.ts',
        find: `Math.min(reached, reachedByMajority(outgoing, valueOf))`,
        replace: `Math.min(reached, reachedByMajority([], valueOf))`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'joint-election-counts-one-half',
    mistake: 'In a joint configuration, a majority of the new voters alone can elect a leader (§4.3)',
    edits: [
      {
        file: 'src/raft/voting/quorum.ts',
        find: `    const outgoing = countVotes(this.configuration.outgoing, votes)`,
        replace: `    const outgoing = countVotes([], votes)`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'removed-node-votes',
    mistake: 'A removed candidate counts its own vote, and can win against the remaining members (§4.2.2)',
    edits: [
      {
        file: 'src/raft/voting/quorum.ts',
        find: `  let missing = 0\n  for (const voter of voters) {`,
        replace: `  let missing = 0\n  for (const voter of new Set([...voters, ...votes.keys()])) {`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'removed-leader-goes-on',
    mistake: 'A removed leader does not step down once its removal is committed (§4.2.2)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.#isRemoved = !quorum.isVoter(id)\n`,
        replace: `    this.#isRemoved = !quorum.isVoter(id) && false\n`,
      },
    ],
    caughtBy: tests('raft/golden'),
  },
  {
    name: 'strangers-get-no-vote',
    mistake:
      'A node refuses to vote for a member that it does not know yet, so no one can win after a change (§4.1)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    if (message.term < currentTerm) {`,
        replace: `    if (!this.#state.peers.includes(message.from) && message.type !== 'append') return
    if (message.term < currentTerm) {`,
      },
    ],
    caughtBy: tests('raft/golden', 'raft/servers'),
  },
  {
    name: 'members-lost-when-the-log-is-cut',
    mistake: 'Trimming a configuration’s entry from the log restores the previous configuration',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: `    this.#configurations = [...this.configurationsFrom(boundary)]`,
        replace: `    this.#configurations = [this.#configurations[0]!, ...this.configurationsFrom(boundary).slice(1)]`,
      },
    ],
    caughtBy: changingModel(3),
  },
  {
    name: 'snapshot-revives-old-member',
    mistake: 'An old snapshot reinstates its configuration, although the log continues with a newer one',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: `    this.#trimConfigurations(index)
`,
        replace: `    this.#configurations = [this.configurationsFrom(index)[0]!]\n`,
      },
    ],
    caughtBy: tests('raft/members'),
  },
  {
    name: 'new-disk-counted-as-the-old-one',
    mistake: 'A member with a new disk is assumed to have what its old disk acknowledged',
    edits: [
      {
        file: 'src/raft/progress.ts',
        find: `previous?.incarnation === incarnation ? previous : create(incarnation)`,
        replace: `previous ?? create(incarnation)`,
      },
    ],
    caughtBy: tests('raft/members'),
  },
]
