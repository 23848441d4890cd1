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
    name: 'founders-outvote-restored-node',
    mistake:
      'Empty founders take a restored node for proof that the cluster has formed, and elect each other',
    edits: [
      {
        file: 'src/replica/peers/peers.ts',
        find: `peer.isNew && !peer.joined && this.#deps.isJustRestored()`,
        replace: `peer.isNew && peer.joined && this.#deps.isJustRestored()`,
      },
    ],
    caughtBy: recovery(),
  },
]
