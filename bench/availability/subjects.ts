import { BalsaClient } from '../../src/index.ts'
import type { ChaosTarget } from '../../src/tools/chaos/target.ts'
import { type Cluster, eventually } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'

/** Longer than any fault. */
const PUT_TIMEOUT_MS = 60_000
const RECOVERY_TIMEOUT_MS = 120_000

/** A cluster to inject faults into, and the way its client writes. */
export interface Subject extends AsyncDisposable {
  /** Added to the names of the faults if several subjects are compared. */
  readonly label?: string
  readonly target: Pick<ChaosTarget, 'nodes' | 'supports' | 'kill' | 'stop' | 'start' | 'pause' | 'resume'> &
    Partial<ChaosTarget>
  put(key: string): Promise<unknown>
  transferTo(id: string): Promise<unknown>
  /** Resolves to the leader's id once every node has caught up. */
  recovered(): Promise<string>
}

/** Writes with the client library, which follows the leader and retries. */
export function withLibrary(target: ChaosTarget): Subject {
  const endpoints = [...target.endpoints.values()]
  const client = new BalsaClient({ endpoints, timeoutMs: PUT_TIMEOUT_MS })
  const admin = new BalsaClient({ endpoints, timeoutMs: 2000 })
  return {
    target,
    put: (key) => client.put(key, key),
    transferTo: (id) => admin.transferLeader(id),
    recovered() {
      let index: number | undefined
      return eventually(async () => {
        const { leader, nodes } = await admin.status()
        index ??= nodes.find(({ id }) => id === leader)?.commitIndex ?? undefined
        const isBehind = nodes.some(({ lastApplied }) => (lastApplied ?? 0) < (index ?? Infinity))
        if (leader === null || isBehind) throw new Error(`not all nodes recovered: ${JSON.stringify(nodes)}`)
        return leader
      }, RECOVERY_TIMEOUT_MS)
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([client.close(), admin.close()])
      await target[Symbol.asyncDispose]()
    },
  }
}

/** Sends each put to the next node and never retries, so that the result does not depend on a client's failover. */
export function withUnaryCalls(cluster: Cluster): Subject {
  const { nodes } = cluster
  const nodeOf = (id: string): NodeProcess => nodes.find((node) => node.id === id)!
  let puts = 0
  return {
    label: cluster.name,
    target: {
      nodes: nodes.map(({ id }) => id),
      supports: new Set(['kill', 'stop', 'pause']),
      kill: (id) => nodeOf(id).stop('SIGKILL'),
      stop: (id) => nodeOf(id).stop('SIGTERM'),
      start: async (id) => cluster.start(nodeOf(id)),
      pause: async (id) => nodeOf(id).signal('SIGSTOP'),
      resume: async (id) => nodeOf(id).signal('SIGCONT'),
    },
    put(text) {
      const key = Buffer.from(text)
      return nodes[puts++ % nodes.length]!.client.call(cluster.kv.put, { key, value: key }, PUT_TIMEOUT_MS)
    },
    transferTo: (id) => cluster.transferTo(nodeOf(id)),
    async recovered() {
      await cluster.ready()
      return (await cluster.leader()).id
    },
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  }
}
