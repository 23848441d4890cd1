import { model, swarm, tests, type Mutant } from '../mutant.ts'

const TRUNCATES_ALWAYS = {
  file: 'src/raft/follower.ts',
  find:
    `    const fresh = entries.findIndex((entry) => log.termAt(entry.index) !== entry.term)\n` +
    `    if (fresh !== -1) this.#state.replaceAfter(predecessor(message, fresh), entries.slice(fresh))\n`,
  replace: `    if (entries.length > 0) this.#state.replaceAfter(predecessor(message, 0), entries)\n`,
}

/** Replication and commit bugs. */
export const REPLICATION: readonly Mutant[] = [
  {
    name: 'leader-ignores-bandwidth',
    mistake:
      'The leader sends entries faster than the link carries them, and its heartbeats wait behind them',
    edits: [
      {
        file: 'src/replica/wiring/core-options.ts',
        find: `Math.ceil(WINDOW_MS / tickMs)`,
        replace: `Math.ceil((1000 * WINDOW_MS) / tickMs)`,
      },
    ],
    caughtBy: swarm('bandwidth', 'no archive', 'no standby', 'no leases', 'no semaphores'),
  },
  {
    name: 'client-ignores-bandwidth',
    mistake: "A client's renewals wait behind all of its own large writes",
    edits: [
      {
        file: 'src/client/dispatch/write-window.ts',
        find: `this.#window.room <= 0`,
        replace: `this.#window.room <= -1e9`,
      },
    ],
    caughtBy: swarm('bandwidth', 'no archive', 'no standby', 'no leases', 'no semaphores'),
  },
  {
    name: 'leader-takes-disk-for-link',
    mistake: "A follower's slow syncs shrink its send window, so that it falls behind",
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `if (progress.hasPings) {`,
        replace: `if (progress.hasPings && reply.term < 0) {`,
      },
    ],
    caughtBy: tests('replica/flow/slow-syncs'),
  },
  {
    name: 'leader-queues-for-slow-disks',
    mistake:
      "The log fills with bytes that the followers' disks cannot take, and small writes time out behind them",
    edits: [
      {
        file: 'src/replica/writes/commit-window.ts',
        find: `limited: this.#estimate, draining: 1 }`,
        replace: `limited: MAX_UNCOMMITTED_BYTES, draining: MAX_UNCOMMITTED_BYTES }`,
      },
    ],
    caughtBy: tests('replica/writes/commit-window'),
  },
  {
    name: 'client-queues-for-slow-disks',
    mistake: "The leader invites more writes than the followers' disks can take",
    edits: [
      {
        file: 'src/replica/writes/commit-window.ts',
        find: `return this.#estimate\n`,
        replace: `return MAX_UNCOMMITTED_BYTES\n`,
      },
    ],
    caughtBy: tests('replica/flow/slow-syncs'),
  },
  {
    name: 'client-takes-disk-for-link',
    mistake: "Slow commits shrink the library's send window",
    edits: [
      {
        file: 'src/client/dispatch/write-window.ts',
        find: `if (hasRoom) for`,
        replace: `if (hasRoom && holdings.length < 0) for`,
      },
    ],
    caughtBy: tests('replica/flow/slow-syncs'),
  },
  {
    name: 'old-term-committed-by-counting',
    mistake: 'An entry from an older term counts as committed once a majority holds it (§3.6.2, Figure 3.7)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    if (index <= commitIndex || log.termAt(index) !== currentTerm) return\n`,
        replace: `    if (index <= commitIndex || log.termAt(index) === undefined || currentTerm === 0) return\n`,
      },
    ],
    caughtBy: model(5),
  },
  {
    name: 'stale-append-truncates',
    mistake:
      'A stale AppendEntries truncates later entries (Figure 3.1, AppendEntries 3: only on a conflict)',
    edits: [TRUNCATES_ALWAYS],
    caughtBy: model(3),
  },
  {
    name: 'truncation-below-commit-index',
    mistake: 'A stale AppendEntries truncates later entries, even committed ones (§3.6.2)',
    edits: [
      TRUNCATES_ALWAYS,
      {
        file: 'src/raft/state.ts',
        find: `      previous.index >= this.commitIndex,`,
        replace: `      previous.index >= 0,`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'match-index-goes-back',
    mistake: 'An out-of-order acknowledgment moves matchIndex backward (§3.5)',
    edits: [
      {
        file: 'src/raft/progress.ts',
        find: `if (advanced) this.matchIndex = index`,
        replace: `    this.matchIndex = index
`,
      },
    ],
    caughtBy: tests('raft/progress'),
  },
  {
    name: 'commit-beyond-verified-prefix',
    mistake:
      'A follower commits up to leaderCommit regardless of what follows the new entries (Figure 3.1, AppendEntries 5)',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    this.#state.commit(Math.min(this.#leaderCommit, this.#matchIndex))`,
        replace: `    this.#state.commit(Math.min(this.#leaderCommit, this.#state.log.lastIndex))`,
      },
    ],
    caughtBy: tests('raft/append-entries'),
  },
  {
    name: 'heartbeat-commits-unmatched-entries',
    mistake:
      'A heartbeat carries the leader’s commitIndex to followers that are not known to hold it (etcd: min(match, commit))',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    const commit = Math.min(this.#state.commitIndex, progress.matchIndex)`,
        replace: `    const commit = Math.max(this.#state.commitIndex, progress.matchIndex)`,
      },
      {
        file: 'src/raft/follower.ts',
        find: `    this.#state.commit(leaderCommit)`,
        replace: `    this.#state.commit(Math.min(leaderCommit, this.#state.log.lastIndex))`,
      },
    ],
    caughtBy: tests('raft/leader'),
  },
  {
    name: 'acknowledges-whole-log',
    mistake:
      'A follower acknowledges its whole log, not just the part that it matched (MIT’s students’ guide: matchIndex = prevLogIndex + entries)',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    this.learnCommit(message.leaderCommit)\n    if (!message.isNews) this.#acknowledge(from, matchIndex)`,
        replace: `    this.learnCommit(message.leaderCommit)\n    if (!message.isNews) this.#acknowledge(from, log.lastIndex)`,
      },
    ],
    caughtBy: tests('raft/append-entries'),
  },
  {
    name: 'stale-append-reply-counted',
    mistake:
      'An acknowledgment from an older term counts in the current one (MIT’s students’ guide: term confusion)',
    edits: [
      {
        file: 'src/raft/node.ts',
        find: `    if (message.term < currentTerm) {`,
        replace: `    if (message.term < currentTerm && message.type !== 'appendReply') {`,
      },
    ],
    caughtBy: tests('raft/stale-replies'),
  },
  {
    name: 'conflict-hint-skips-matching-entries',
    mistake:
      'The conflict hint skips back past a term that both logs share, so all its entries are resent (§3.5)',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: `      if (start.term <= term) return end\n`,
        replace: `      if (start.term < term) return end\n`,
      },
    ],
    caughtBy: tests('raft/log', 'raft/log-consistency'),
  },
  {
    name: 'hint-taken-for-match',
    mistake: 'The leader treats a rejection’s hint as what the follower holds',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `      if (!progress.rejected(reply.matchIndex, hint)) return\n`,
        replace: `      progress.matched(hint, log.firstIndex, this.#ticks)\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'previous-term-not-compared',
    mistake:
      'AppendEntries matches any entry at prevLogIndex, regardless of its term (Figure 3.1, AppendEntries 2)',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    if (log.termAt(prevLogIndex) !== prevLogTerm) {`,
        replace: `    if (log.termAt(prevLogIndex) === undefined) {`,
      },
      {
        file: 'src/raft/follower.ts',
        find: `      local === undefined || local.checksum === prevChecksum,`,
        replace: `      local === undefined || local.checksum === prevChecksum || local.term !== this.#state.currentTerm,`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'only-the-first-entry-compared',
    mistake:
      'A conflict in the middle of a message is missed, because entries after an existing one are dropped',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    const fresh = entries.findIndex((entry) => log.termAt(entry.index) !== entry.term)
`,
        replace:
          `    const [first] = entries\n` +
          `    const fresh = first === undefined || log.termAt(first.index) === first.term ? -1 : 0\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'checksum-of-previous-not-compared',
    mistake:
      'A matching index and term are trusted although earlier bytes differ, so a faulty disk goes undetected',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `      local === undefined || local.checksum === prevChecksum,`,
        replace: `      local === undefined || prevChecksum >= 0,`,
      },
    ],
    caughtBy: tests('raft/append-entries'),
  },
  {
    name: 'lost-append-never-repeated',
    mistake: 'Lost messages are not resent (§3.5: the leader retries indefinitely)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `      for (const progress of this.#progress.values()) progress.needsLossCheck = true
`,
        replace: ``,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'in-flight-never-freed',
    mistake: 'Messages in flight at a rejection count against the limit forever (etcd: inflights not reset)',
    edits: [
      {
        file: 'src/raft/progress.ts',
        find: `    this.#inFlight.length = 0\n    this.#inFlightBytes = 0\n    this.#inFlightEntries = 0\n`,
        replace: `    this.#inFlight.length = 0\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'no-op-left-out',
    mistake: 'A new leader appends no no-op, so entries from older terms wait for the next write (§6.4)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    this.propose([first])\n`,
        replace: `    if (this.#state.currentTerm === 1) this.propose([first])\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'commit-index-goes-back',
    mistake: 'An older leaderCommit moves commitIndex backward (Figure 3.1: it increases monotonically)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    if (index <= this.commitIndex) return\n`,
        replace: ``,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'fetch-of-older-term-sent',
    mistake: 'A leader sends entries that it read from disk in an earlier term',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `    if (progress === undefined || fetch.term !== this.#state.currentTerm) return\n`,
        replace: `    if (progress === undefined) return\n`,
      },
    ],
    caughtBy: tests('raft/replication', 'raft/servers', 'raft/log-consistency'),
  },
  {
    name: 'commit-notice-unchecked',
    mistake: 'A follower adopts the commit index of an empty append without checking its previous entry',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    if (prevLogIndex < log.boundary.index) {`,
        replace: `    if (message.isNews) this.#state.commit(Math.min(message.leaderCommit, log.lastIndex))\n    if (prevLogIndex < log.boundary.index) {`,
      },
    ],
    caughtBy: tests('raft/commit-notice'),
  },
]
