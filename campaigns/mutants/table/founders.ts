import { type Mutant, recovery, tests } from '../mutant.ts'

/** Bugs in how a cluster is founded. Each lets clients see an empty store, or stops a cluster that is in order. */
export const FOUNDERS: readonly Mutant[] = [
  {
    name: 'founder-stays-second-cluster',
    mistake: 'A sole founder that has lost its disk keeps serving beside the cluster that grew from it',
    edits: [
      {
        file: 'src/replica/peers/displacement.ts',
        find: `(facts.hasSameIdentity || !facts.isSuccessor)`,
        replace: `facts.hasSameIdentity`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'founder-stopped-by-leftovers',
    mistake: 'The old nodes of a recovered or restored cluster stop its only member',
    edits: [
      {
        file: 'src/replica/peers/displacement.ts',
        find: ` && (facts.hasSameIdentity || !facts.isSuccessor)`,
        replace: ``,
      },
    ],
    caughtBy: tests('cluster/second-cluster.slow'),
  },
  {
    name: 'founder-stopped-by-other-name',
    mistake:
      'A cluster with another name stops a single node that has the former address of one of its members',
    edits: [
      {
        file: 'src/replica/peers/displacement.ts',
        find: `if (facts.hasOtherName) return false`,
        replace: ``,
      },
    ],
    caughtBy: tests('evidence/other-clusters'),
  },
  {
    name: 'founders-outvote-restored-node',
    mistake:
      'Empty founders take a restored node for proof that the cluster has formed, and elect each other',
    edits: [
      {
        file: 'src/replica/peers/admission.ts',
        find: `isNew && !joined && own.isJustRestored`,
        replace: `isNew && joined === true && own.isJustRestored`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'old-disk-reply-overtaken',
    mistake:
      "A member's replacement overtakes a queued reply of its old disk, which then counts for the new one",
    edits: [
      {
        file: 'src/replica/driver.ts',
        find: `for (const input of this.#inbox.splice(0)) this.#step(input)`,
        replace: ``,
      },
    ],
    caughtBy: tests('replica/driver'),
  },
  {
    name: 'old-disk-counts-until-commit',
    mistake: "A leader accepts replies from a member's old disk until its replacement is committed",
    edits: [
      {
        file: 'src/replica/peers/admission.ts',
        find: `isLeader && latest.incarnation !== 0`,
        replace: `isLeader && latest.incarnation < 0`,
      },
    ],
    caughtBy: tests('replica/peers/peers'),
  },
  {
    name: 'old-peer-stays-after-level',
    mistake: 'A connected peer still counts after the feature level has passed its own',
    edits: [
      {
        file: 'src/replica/wiring/parts.ts',
        find: `events.featureLevel.subscribe(() => peers.reconsider())`,
        replace: ``,
      },
    ],
    caughtBy: tests('replica/peers/reconsidering'),
  },
  {
    name: 'standby-copies-from-successor',
    mistake:
      'A standby finishes its copy with the times of a cluster that was restored in the place of its source',
    edits: [
      {
        file: 'src/standby/balsa-source.ts',
        find: `return this.#verified(spans)`,
        replace: `return spans`,
      },
    ],
    caughtBy: tests('standby/successor'),
  },
]
