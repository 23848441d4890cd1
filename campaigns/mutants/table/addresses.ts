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
        file: 'src/client/search/topology.ts',
        find: "if (isBalancer || origin === 'advertised') return isBalancer",
        replace: 'if (isBalancer || origin.length > 0) return false',
      },
    ],
    caughtBy: swarm('impaired-minority', 'one-address'),
  },
  {
    name: 'slow-balancer-never-ends-round',
    mistake: 'A client keeps dialing a slow load balancer, and never asks a follower to forward its calls',
    edits: [
      {
        file: 'src/client/search/search.ts',
        find: 'if (latest !== undefined) return void this.#toRepeat.add(latest)',
        replace:
          'if (latest !== undefined && !this.#topology.mayBeBalancer(target.endpoint)) return undefined',
      },
      {
        file: 'src/client/search/search.ts',
        find: "return { type: 'late' }",
        replace:
          "if (this.#topology.mayBeBalancer(state.attempt.endpoint)) this.#plan.push(state.attempt); return { type: 'late' }",
      },
      {
        file: 'src/client/dispatch/leader-link.ts',
        find: 'route.\n        this.#term = -1',
        replace: 'route.',
      },
    ],
    caughtBy: tests('client/one-address'),
  },
  {
    name: 'overtaken-attempt-closed',
    mistake: "A stale node's quick response ends the attempts that have reached a busy leader",
    edits: [
      {
        file: 'src/client/search/search.ts',
        find: 'this.#settle(event.attempt)\n        return []',
        replace:
          'return this.#pending.filter((it) => it === event.attempt || this.#overtaken.has(it)).filter((it) => (this.#settle(it), it !== event.attempt))',
      },
    ],
    caughtBy: tests('client/slow-nodes-behind-a-balancer'),
  },
  {
    name: 'watch-waits-for-dropped-address',
    mistake: 'A watch waits for each advertised address, although only the load balancer has ever worked',
    edits: [
      {
        file: 'src/client/search/search.ts',
        find: 'if (this.#topology.isWorthWaitingFor(target.endpoint))',
        replace: "if (target.endpoint !== '')",
      },
    ],
    caughtBy: tests('client/one-address', 'client/finding-a-node'),
  },
  {
    name: 'silent-address-not-avoided',
    mistake: 'A new watch may start at a node that the client has found silent',
    edits: [
      {
        file: 'src/client/search/topology.ts',
        find: "this.seemsUnreachable(address) : state !== 'responding'",
        replace: "this.seemsUnreachable(address) : state !== 'responding' && state !== 'silent'",
      },
    ],
    caughtBy: tests('client/avoiding-nodes'),
  },
  {
    name: 'avoided-address-never-probed',
    mistake: 'A client avoids a node for good once it has failed',
    edits: [
      {
        file: 'src/client/search/topology.ts',
        find: 'now >= observedAt + Math.min(',
        replace: 'now < -observedAt - Math.min(',
      },
    ],
    caughtBy: tests('client/avoiding-nodes'),
  },
  {
    name: 'staleness-not-announced',
    mistake: 'A node does not notify its clients that it has become stale, so their stale reads stay there',
    edits: [
      {
        file: 'src/server/apis.ts',
        find: "[state, previous].includes('current')",
        replace: 'state === previous',
      },
    ],
    caughtBy: swarm('impaired-minority'),
  },
]
