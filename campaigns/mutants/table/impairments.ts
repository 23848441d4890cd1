import { type Mutant, swarm, tests } from '../mutant.ts'

/** Bugs that let a node that stays connected, but stops working, hold on to its clients. */
export const IMPAIRMENTS: readonly Mutant[] = [
  {
    name: 'impaired-learner-remembers-leader',
    mistake: 'A read replica never campaigns, so it never notices that it is cut off',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: 'this.#state.leader !== undefined) this.leave()',
        replace: 'this.#state.mayLead) this.leave()',
      },
    ],
    caughtBy: swarm('impaired-minority', 'read-replicas'),
  },
  {
    name: 'impaired-node-keeps-watches',
    mistake: 'A node counts as current as long as it knows a leader, even if its disk hangs',
    edits: [
      {
        file: 'src/replica/wiring/driver.ts',
        find: "stalled: 'complete'",
        replace: "stalled: 'none'",
      },
    ],
    caughtBy: swarm('impaired-minority'),
  },
  {
    name: 'impaired-node-forwards-writes',
    mistake: 'A node whose disk hangs keeps forwarding writes, whose outcome it can never report',
    edits: [
      {
        file: 'src/requests/router.ts',
        find: 'if (replica.isStale &&',
        replace: 'if (replica.isStale && replica.isStopping &&',
      },
    ],
    caughtBy: swarm('impaired-minority'),
  },
  {
    name: 'call-waits-for-silent-node',
    mistake: 'A command gives its whole timeout to a silent first endpoint',
    edits: [
      {
        file: 'src/client/network/cluster-call.ts',
        find: 'return this.#share(HEAD_START_MS)',
        replace: 'return this.#call.timeoutMs + HEAD_START_MS',
      },
    ],
    caughtBy: swarm('impaired-minority'),
  },
  {
    name: 'call-resends-unknown-write',
    mistake: 'A command sends a write again although it may have been applied',
    edits: [
      {
        file: 'src/client/network/cluster-call.ts',
        find: '|| error.outcomeUnknown ||',
        replace: '||',
      },
    ],
    caughtBy: tests('client/cluster-call'),
  },
  {
    name: 'call-uses-stale-node',
    mistake: 'A command takes any node that knows a leader for current',
    edits: [
      {
        file: 'src/client/search/topology.ts',
        find: ' && isStale !== true',
        replace: ' && isStale !== null',
      },
    ],
    caughtBy: tests('client/cluster-call'),
  },
  {
    name: 'impaired-watches-stay-closed',
    mistake: 'A node that has unloaded its index for a snapshot refuses watches until it restarts',
    edits: [
      {
        file: 'src/watch/watches.ts',
        find: 'isUnloaded) this.#endAll()',
        replace: 'isUnloaded) this.close()',
      },
    ],
    caughtBy: swarm('low-memory'),
  },
  {
    name: 'impaired-leader-waits-for-trim',
    mistake: 'Proposals wait for a hung write that the core knows nothing of, so the leader never steps down',
    edits: [
      {
        file: 'src/replica/driver.ts',
        find: 'writer.unnoticedMs < heartbeatMs',
        replace: 'heartbeatMs > 0',
      },
    ],
    caughtBy: tests('replica/lifecycle/staleness'),
  },
  {
    name: 'impaired-all-alike',
    mistake: 'Followers send their clients away although the leader is just as slow',
    edits: [
      {
        file: 'src/replica/lifecycle/heartbeat-notes.ts',
        find: 'message.isBehind === true',
        replace: 'false',
      },
    ],
    caughtBy: tests('replica/lifecycle/staleness'),
  },
  {
    name: 'stale-node-keeps-connections',
    mistake: 'A stale node fails calls, but never closes their connection',
    edits: [
      {
        file: 'src/requests/dismissals.ts',
        find: "if (state === 'current' || ageMs < lifetimeMs)",
        replace: "if (state === 'current' || ageMs < lifetimeMs * Infinity)",
      },
    ],
    caughtBy: swarm('impaired-minority'),
  },
  {
    name: 'cut-off-node-keeps-connections',
    mistake: 'A node without a leader does not notice whose calls it fails',
    edits: [{ file: 'src/requests/router.ts', find: 'request.caller.account?.markUnserved()', replace: '' }],
    caughtBy: swarm('impaired-minority'),
  },
  {
    name: 'slow-node-counts-as-current',
    mistake: 'A node that has caught up compares only its log with the leader',
    edits: [
      {
        file: 'src/replica/lifecycle/readiness.ts',
        find: 'isComparable ? applied.index : applicable',
        replace: 'isComparable ? applicable : applicable',
      },
    ],
    caughtBy: tests('replica/lifecycle/staleness'),
  },
  {
    name: 'equal-stalls-count-as-faults',
    mistake: "Followers ignore the leader's recent waits",
    edits: [
      { file: 'src/replica/lifecycle/heartbeat-notes.ts', find: 'message.recentWaitMs ?? 0', replace: '0' },
    ],
    caughtBy: tests('replica/lifecycle/staleness'),
  },
]
