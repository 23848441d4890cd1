import { type Mutant, swarm } from '../mutant.ts'

/** Bugs that lie between two features. No scenario is written for them: the swarm has to come across each. */
export const GUARDS: readonly Mutant[] = [
  {
    name: 'idle-session-closed-as-its-user',
    mistake: 'The leader closes an idle session in the name of its user, who may have been deleted',
    edits: [
      {
        file: 'src/replica/health/kept-responses.ts',
        find: 'session: id, byLeader: true }',
        replace: "session: id, user: sessions.find((each) => each.id === id)!.user || 'root' }",
      },
    ],
    caughtBy: swarm('access-control', 'low-memory'),
  },
  {
    name: 'guard-compaction-overtakes-healthy-archive',
    mistake: 'History that exceeds twice its limit is compacted without waiting for a working archive',
    edits: [
      {
        file: 'src/replica/state/compaction-schedule.ts',
        find: `required <= archived || this.#retention!.hurry()`,
        replace: `required <= archived`,
      },
    ],
    caughtBy: swarm('archive', 'history-limits', 'no rate-limits'),
  },
  {
    name: 'guard-standby-refuses-deletes',
    mistake: 'A standby that is low on memory refuses the replayed deletes that would free it',
    edits: [
      {
        file: 'src/replica/store.ts',
        find: `? change.records.some(addsData)`,
        replace: `? change.records.some((record) => addsData(record) || record.changes.length > 0)`,
      },
      {
        file: 'src/replica/health/memory.ts',
        find: `(operation === undefined || this.#fits(operation))`,
        replace: `operation !== undefined && this.#fits(operation)`,
      },
    ],
    caughtBy: swarm('standby', 'low-memory'),
  },
  {
    name: 'guard-leader-chosen-despite-low-disk',
    mistake: 'Leadership moves to a node that is low on disk space, and stays there',
    edits: [
      {
        file: 'src/replica/lifecycle/follower-health.ts',
        find: `lowSpaceBytes === undefined ? undefined : 'lowDisk'`,
        replace: `lowSpaceBytes !== 0 ? undefined : 'lowDisk'`,
      },
      {
        file: 'src/replica/lifecycle/leader-priority.ts',
        find: `spaceGuard.lowSpaceBytes !== undefined && spaceGuard.hasMajority(peers.view())`,
        replace: `spaceGuard.lowSpaceBytes === 0 && spaceGuard.hasMajority(peers.view())`,
      },
    ],
    caughtBy: swarm('priorities', 'low-disk'),
  },
  {
    name: 'guard-read-replica-stops-voters',
    mistake: 'The memory limit of a small read replica decides whether the voters accept new keys',
    edits: [
      {
        file: 'src/replica/health/memory.ts',
        find: `if (connected && isVoter(peer) && (`,
        replace: `if (connected && (`,
      },
    ],
    caughtBy: swarm('read-replicas', 'low-memory'),
  },
  {
    name: 'guard-latest-revision-never-compacted',
    mistake:
      'A full node stays full after all its keys are deleted, because no write can follow that revision',
    edits: [
      {
        file: 'src/replica/state/compaction-schedule.ts',
        find: `now - this.#latest.since >= COMPACTION_INTERVAL_MS`,
        replace: `now - this.#latest.since >= Infinity`,
      },
    ],
    caughtBy: swarm('low-memory'),
  },
  {
    name: 'guard-automatic-compaction-denied',
    mistake: "With access control on, the leader's own compactions are refused as anonymous",
    edits: [
      {
        file: 'src/replica/writes/own-entries.ts',
        find: `accessControl.enabled ? ROOT : undefined`,
        replace: `accessControl.enabled && revision < 0 ? ROOT : undefined`,
      },
    ],
    caughtBy: swarm('access-control', 'low-memory'),
  },
  {
    name: 'guard-quota-missing-from-status',
    mistake: 'The status stays silent while a quota rejects writes',
    edits: [
      {
        file: 'src/server/assembly.ts',
        find: `isQuotaRejecting: quotas.isRejecting,`,
        replace: `isQuotaRejecting: quotas.showsPrefixes,`,
      },
    ],
    caughtBy: swarm('quotas'),
  },
]
