import { type Mutant, swarm, tests } from '../mutant.ts'

/** Bugs in how a client treats the addresses that nodes advertise. */
export const ADDRESSES: readonly Mutant[] = [
  {
    name: 'learned-address-trusted',
    mistake: 'A client accepts any cluster at the address of a leader hint, until it has reached a leader',
    edits: [
      {
        file: 'src/client/dispatch/followed-cluster.ts',
        find: 'this.isLearned(endpoint) && !this.#acceptLearned(endpoint, cluster)',
        replace: 'this.id.length > 0 && this.isLearned(endpoint) && !this.#acceptLearned(endpoint, cluster)',
      },
    ],
    caughtBy: swarm('tunnel'),
  },
  {
    name: 'learned-address-gets-password',
    mistake: 'A client sends its login to an advertised address before it knows the cluster there',
    edits: [
      {
        file: 'src/client/dispatch/learned-addresses.ts',
        find: 'hasLogin && cluster.isLearned(endpoint)',
        replace: '!hasLogin && cluster.isLearned(endpoint)',
      },
    ],
    caughtBy: swarm('tunnel'),
  },
  {
    name: 'learned-address-of-restored-copy',
    mistake:
      'A client behind a tunnel switches to a local cluster that was restored from a backup of its own',
    edits: [
      {
        file: 'src/client/dispatch/followed-cluster.ts',
        find: "kinshipOf(cluster, expected) !== 'same'",
        replace: "!['same', 'successor'].includes(kinshipOf(cluster, expected))",
      },
    ],
    caughtBy: swarm('tunnel'),
  },
  {
    name: 'balancer-taken-for-one-node',
    mistake: 'A client waits for a silent connection to a load balancer, instead of opening another',
    edits: [
      {
        file: 'src/client/dispatch/addresses.ts',
        find: 'if (!this.configured.includes(address)) return false',
        replace: "if (address !== '') return false",
      },
    ],
    caughtBy: swarm('impaired-minority', 'one-address'),
  },
  {
    name: 'slow-balancer-never-ends-round',
    mistake: 'A client keeps dialing a slow load balancer, and never asks a follower to forward its calls',
    edits: [
      {
        file: 'src/client/dispatch/leader-link.ts',
        find: 'if (isSilent && ',
        replace: 'if ((isSilent || true) && ',
      },
      {
        file: 'src/client/dispatch/leader-link.ts',
        find: 'route.\n      this.#term = -1',
        replace: 'route.',
      },
    ],
    caughtBy: tests('client/one-address'),
  },
  {
    name: 'watch-waits-for-dropped-address',
    mistake: 'A watch waits for each advertised address, although only the load balancer has ever worked',
    edits: [
      {
        file: 'src/client/watches/feed-stream.ts',
        find: 'addresses.configured.includes(endpoint) && !addresses.mayBeBalancer(endpoint)',
        replace: '!addresses.mayBeBalancer(endpoint)',
      },
    ],
    caughtBy: swarm('impaired-minority', 'one-address'),
  },
]
