import { model, tests, type Mutant } from '../mutant.ts'

/** Election bugs: votes, terms, timers and majorities. */
export const ELECTIONS: readonly Mutant[] = [
  {
    name: 'votes-counted-per-message',
    mistake: 'A duplicated vote counts as a second voter (§3.4: one vote per server)',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    if (!votes.has(voter)) votes.set(voter, granted)\n`,
        replace:
          `    const silent = this.#state.peers.find((peer) => !votes.has(peer))\n` +
          `    votes.set(votes.has(voter) ? (silent ?? voter) : voter, granted)\n`,
      },
    ],
    caughtBy: model(5),
  },
  {
    name: 'stale-vote-reply-counted',
    mistake: 'A vote from an older term counts in the current one (Figure 3.1, rules for all servers)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    if (message.term < currentTerm) {`,
        replace: `    if (message.term < currentTerm && message.type !== 'voteReply') {`,
      },
    ],
    caughtBy: tests('raft/elections'),
  },
  {
    name: 'pre-candidates-split-the-vote',
    mistake: "Two nodes become candidates with each other's pre-votes",
    edits: [{ file: 'src/raft/candidate.ts', find: `    this.#preVotes.set(rival, false)\n`, replace: `` }],
    caughtBy: tests('raft/elections'),
  },
  {
    name: 'pre-candidate-always-gives-way',
    mistake: 'A pre-candidate gives way in every round, even to a node that cannot win',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    this.#state.gaveWayInTerm = this.#state.currentTerm\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('raft/elections'),
  },
  {
    name: 'even-majority-too-small',
    mistake: 'Half of an even number of voters counts as a majority (§3.2)',
    edits: [
      {
        file: 'src/raft/voting/quorum.ts',
        find: `Math.floor(count / 2) + 1`,
        replace: `Math.ceil(count / 2)`,
      },
    ],
    caughtBy: model(4),
  },
  {
    name: 'vote-without-log-check',
    mistake: 'The first candidate gets the vote, however short its log is (§3.6.1)',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: `    return lastLogTerm > this.lastTerm || (lastLogTerm === this.lastTerm && lastLogIndex >= this.lastIndex)`,
        replace: `    return lastLogTerm >= 0 && lastLogIndex >= 0`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'longer-log-wins',
    mistake: 'Logs are compared by length before the terms of their last entries (§3.6.1)',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: `    return lastLogTerm > this.lastTerm || (lastLogTerm === this.lastTerm && lastLogIndex >= this.lastIndex)`,
        replace: `    return lastLogIndex > this.lastIndex || (lastLogIndex === this.lastIndex && lastLogTerm >= this.lastTerm)`,
      },
    ],
    caughtBy: tests('raft/request-vote'),
  },
  {
    name: 'pre-vote-against-live-leader',
    mistake: 'A pre-vote is granted despite recent contact with a leader (§9.6)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `      if (message.term > currentTerm && !message.transfer && this.#role.followsLiveLeader()) return`,
        replace: `      if (message.type === 'vote' && message.term > currentTerm && !message.transfer && this.#role.followsLiveLeader()) return`,
      },
    ],
    caughtBy: tests('raft/liveness'),
  },
  {
    name: 'vote-against-live-leader',
    mistake: 'A node in contact with a live leader helps depose it and adopts the candidate’s term (§4.2.3)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `      if (message.term > currentTerm && !message.transfer && this.#role.followsLiveLeader()) return`,
        replace: `      if (message.type === 'preVote' && message.term > currentTerm && this.#role.followsLiveLeader()) return`,
      },
    ],
    caughtBy: tests('raft/liveness'),
  },
  {
    name: 'no-check-quorum',
    mistake: 'A leader that loses contact with a majority does not step down (§6.2)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `      if (!this.#hasActiveQuorum()) return this.#stepDown('quorum')`,
        replace: `      this.#hasActiveQuorum()`,
      },
    ],
    caughtBy: tests('raft/liveness'),
  },
  {
    name: 'vote-not-persisted',
    mistake: 'votedFor is not persisted, so a node can vote twice in a term after a crash (Figure 3.1)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    this.#votedFor = candidate\n    this.#hardStateChanged = true\n`,
        replace: `    this.#votedFor = candidate\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'term-not-persisted',
    mistake: 'A term learned from a message is not persisted (Figure 3.1)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `this.leader = undefined
    this.#hardStateChanged = true`,
        replace: `    this.leader = undefined
    this.#hardStateChanged ||= votedFor !== undefined
`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'vote-sent-before-fsync',
    mistake: 'A vote is sent before it is on disk (§3.8)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    this.#state.output.sendAfterWrite(held.length === 0 ? vote : { ...vote, held })`,
        replace: `    this.#state.output.send(held.length === 0 ? vote : { ...vote, held })`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'vote-request-sent-before-fsync',
    mistake: 'A candidate requests votes before its own vote is on disk (§3.8)',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `      else this.#state.output.sendAfterWrite({ ...request, type: 'vote'`,
        replace: `      else this.#state.output.send({ ...request, type: 'vote'`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'own-vote-counted-before-fsync',
    mistake:
      'A candidate counts its own vote before it is on disk, so a lone server becomes leader immediately (§3.8)',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    return this.role === 'preCandidate' ? this.#count(this.#preVotes, id, true) : undefined\n`,
        replace: `    return this.#count(this.role === 'preCandidate' ? this.#preVotes : this.#state.votes, id, true)\n`,
      },
    ],
    caughtBy: model(1),
  },
  {
    name: 'timer-reset-by-stale-leader',
    mistake:
      'AppendEntries from an older term resets the election timer (Figure 3.1, followers; MIT’s students’ guide)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `      this.#rejectStaleTerm(message)
`,
        replace:
          `      const leads = message.type === 'append' || message.type === 'heartbeat'\n` +
          `      if (leads && this.#role instanceof Follower) this.#role.resetElectionTimer()\n` +
          `      this.#rejectStaleTerm(message)\n`,
      },
    ],
    caughtBy: tests('raft/servers'),
  },
  {
    name: 'timer-reset-by-refused-vote',
    mistake:
      'Refusing a vote resets the election timer, so a hopeless candidate can block an eligible one (§3.4)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    if (!canVote || !upToDate) {
`,
        replace: `    if (!canVote || !upToDate) {
      this.#role.receive(request)
`,
      },
    ],
    caughtBy: tests('raft/request-vote'),
  },
  {
    name: 'fixed-election-timeout',
    mistake: 'All election timeouts are equal, so votes split repeatedly (§3.4)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `this.#random.below(this.options.electionTicks)`,
        replace: `this.#random.below(1)`,
      },
    ],
    caughtBy: tests('raft/elections'),
  },
  {
    name: 'candidate-ignores-leader',
    mistake: 'A candidate does not follow the leader elected in its term (§3.4)',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `        return 'follower' // another node is the leader of this term`,
        replace: `        return`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'higher-term-of-reply-ignored',
    mistake: 'A reply with a higher term does not depose the leader (Figure 3.1, rules for all servers)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    if (message.term > currentTerm && !hasProspectiveTerm(message)) {`,
        replace:
          `    const reply = message.type === 'appendReply' || message.type === 'heartbeatReply'\n` +
          `    if (message.term > currentTerm && !reply && !hasProspectiveTerm(message)) {`,
      },
    ],
    caughtBy: tests('raft/liveness', 'raft/servers'),
  },
  {
    name: 'old-pre-vote-not-answered',
    mistake:
      'A pre-vote with a lower term gets no reply, so its sender stays isolated forever (§9.6; etcd issue 8501)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `      case 'preVote':\n      case 'vote':\n        this.#state.output.send(`,
        replace: `      case 'preVote':\n        break\n      case 'vote':\n        this.#state.output.send(`,
      },
    ],
    caughtBy: tests('raft/liveness'),
  },
  {
    name: 'leader-remembered-in-campaign',
    mistake: 'A follower that starts campaigning still reports its former leader',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    this.reads.refuseAll()
    this.#state.clearLeader()
`,
        replace: `    this.reads.refuseAll()\n    this.#ticksSinceLeader = 0\n`,
      },
    ],
    caughtBy: tests('raft/servers', 'raft/elections', 'raft/liveness'),
  },
  {
    name: 'old-pre-vote-grant-counted',
    mistake: 'A grant from an earlier round, for another term, counts in the current one (§9.6)',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `        const isCurrentRound = !message.granted || message.term === this.#state.currentTerm + 1`,
        replace: `        const isCurrentRound = !message.granted || message.term <= this.#state.currentTerm + 1`,
      },
    ],
    caughtBy: tests('raft/liveness'),
  },
  {
    name: 'asks-for-votes-once',
    mistake:
      'A node that refused because it still had a leader is not asked again, which wastes an election timeout (§5.5)',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    if (this.#ticks % this.#state.options.heartbeatTicks === 0) this.#requestVotes()
`,
        replace: '',
      },
    ],
    caughtBy: tests('raft/link-lost'),
  },
  {
    name: 'start-without-turns',
    mistake: 'Servers that start together all campaign at the same time and split the vote',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `Math.max(first, ticksLeft) + this.#state.campaignDelay()`,
        replace: `Math.max(first, ticksLeft)`,
      },
    ],
    caughtBy: tests('raft/starting'),
  },
  {
    name: 'any-link-is-the-leaders',
    mistake: 'A follower campaigns when its link to another follower breaks',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    if (peer !== this.#state.leader) return\n`,
        replace: `    if (peer === this.#state.id) return\n`,
      },
    ],
    caughtBy: tests('raft/link-lost'),
  },
  {
    name: 'all-campaign-at-once',
    mistake: 'When the leader is lost, all followers campaign at the same time and split the vote',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `const wait = 1 + this.#state.abstention.ticksLeft + this.#state.campaignDelay()`,
        replace: `const wait = 1 + this.#state.abstention.ticksLeft`,
      },
    ],
    caughtBy: tests('raft/link-lost'),
  },
  {
    name: 'lost-leader-still-heard',
    mistake: 'A node that lost its link to the leader campaigns early, but still refuses other candidates',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    this.#ticksSinceLeader = electionTicks
    this.#electionTimeout = electionTicks + Math.min(remaining, wait)
`,
        replace:
          `    this.#electionTimeout = this.#ticksSinceLeader + Math.min(remaining, wait)\n` +
          `    void electionTicks\n`,
      },
    ],
    caughtBy: tests('raft/link-lost'),
  },
  {
    name: 'next-election-while-votes-are-written',
    mistake:
      'A node still writing its vote to a slow disk helps start the next election, so none ever completes',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `message.term > currentTerm && this.#role.awaitsOwnVote()`,
        replace: `message.term < currentTerm && this.#role.awaitsOwnVote()`,
      },
    ],
    caughtBy: tests('raft/hanging-disk'),
  },
  {
    name: 'slow-disk-deposes-where-all-are-slow',
    mistake: 'A leader steps down because of its slow disk, although the other disks are no faster',
    edits: [
      {
        file: 'src/raft/disk-comparison.ts',
        find: `this.#ticks - 3 * this.#quorumTicks`,
        replace: `this.#ticks - this.#quorumTicks`,
      },
    ],
    caughtBy: tests('raft/hanging-disk'),
  },
  {
    name: 'old-votes-elect-again',
    mistake: 'Late votes count for a restarted server that may already have been leader in that term',
    edits: [
      {
        file: 'src/raft/candidate.ts',
        find: `    return votes.has(id) && `,
        replace: `    return id !== '' && `,
      },
    ],
    caughtBy: tests('raft/elections'),
  },
]
