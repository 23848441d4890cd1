import { type Mutant, selfRepair, tests } from '../mutant.ts'

/** Bugs in founding a cluster and in replacing disks without an operator. */
export const SELF_REPAIR: readonly Mutant[] = [
  {
    name: 'wiped-founders-found-again',
    mistake: 'Empty founders found a second cluster although --bootstrap is off',
    edits: [
      {
        file: 'src/server/join-rules.ts',
        find: 'bootstrap && isFounder',
        replace: '(bootstrap || true) && isFounder',
      },
    ],
    caughtBy: tests('server/join-rules'),
  },
  {
    name: 'new-disk-votes-for-the-old',
    mistake: 'A new disk votes and campaigns while its log still lists the old disk as a voter',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: 'if (joinedAs === undefined) return true',
        replace: 'if (joinedAs !== 0) return true',
      },
    ],
    caughtBy: tests('replica/membership/self-repair'),
  },
  {
    name: 'missed-replacement-refuses-the-leader',
    mistake: 'A node that was down during a replacement refuses the new disk, even when that is the leader',
    edits: [
      {
        file: 'src/replica/peers/admission.ts',
        find: 'if (recordedAt > latest.index) return false',
        replace: 'if (recordedAt > latest.index + Infinity) return false',
      },
    ],
    caughtBy: tests('replica/membership/self-repair'),
  },
  {
    name: 'founder-trusts-one-peer',
    mistake: 'A wiped founder participates as soon as one peer, which never saw its old disk, accepts it',
    edits: [
      {
        file: 'src/replica/peers/formation.ts',
        find: 'this.#needsAll = needsAll',
        replace: 'this.#needsAll = needsAll && false',
      },
    ],
    caughtBy: tests('replica/membership/self-repair'),
  },
  {
    name: 'retired-disks-elect-a-leader',
    mistake:
      'Data directories that the cluster has replaced are only refused, so a majority of them serves old data',
    edits: [
      {
        file: 'src/replica/peers/admission.ts',
        find: 'applies: isRetired,',
        replace: 'applies: (hello: Peer, facts: Facts) => isRetired(hello, facts) && hello.isNew,',
      },
    ],
    caughtBy: selfRepair(40),
  },
  {
    name: 'lineage-is-not-compared',
    mistake: 'A data directory of an earlier installation with the same settings is admitted',
    edits: [
      {
        file: 'src/kv/history/lineage.ts',
        find: "isSame(identity, this.identity) ? 'same' : 'different'",
        replace: "isSame(identity, this.identity) ? 'same' : 'compatible'",
      },
    ],
    caughtBy: selfRepair(40),
  },
  {
    name: 'restored-node-ignores-the-old-cluster',
    mistake: 'A node that was recovered alone is ready while the other nodes still run the old cluster',
    edits: [
      {
        file: 'src/replica/lifecycle/readiness.ts',
        find: 'this.#advance() ?? peers.rivals.notReady',
        replace: 'this.#advance() ?? (peers.rivals && undefined)',
      },
    ],
    caughtBy: selfRepair(40),
  },
  {
    name: 'peer-port-admits-unknown-nodes',
    mistake: "A node that was recovered at its old leader's address executes what the old cluster forwards",
    edits: [
      {
        file: 'src/server/peer-guard.ts',
        find: 'return incarnation !== undefined && nodeHeader ===',
        replace: 'return incarnation === undefined || nodeHeader ===',
      },
    ],
    caughtBy: tests('requests/forwarding'),
  },
]
