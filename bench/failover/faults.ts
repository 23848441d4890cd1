import { setTimeout as sleep } from 'node:timers/promises'
import { type Cluster, eventually } from '../clusters/cluster.ts'
import { leaderAmong } from '../clusters/etcd.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { type ClientReport, startGoClient } from './go-client.ts'
import { type System, withClusters } from './systems.ts'

/** With some distance between the nodes, most faults find writes that are replicated but not yet acknowledged. */
const LINK = Object.freeze({ roundTripMs: 10 })
/** A fault outlasts the election by more than the goal allows a call, so that its end cannot rescue one. */
const HOLD_MS = 1200

interface Fault {
  readonly name: string
  inject(leader: NodeProcess, cluster: Cluster): Promise<void> | void
  recover(leader: NodeProcess, cluster: Cluster): void
}

const FAULTS = Object.freeze<Fault[]>([
  { name: 'kill', inject: (node) => node.stop('SIGKILL'), recover: (node, cluster) => cluster.start(node) },
  { name: 'pause', inject: (node) => node.signal('SIGSTOP'), recover: (node) => node.signal('SIGCONT') },
  {
    name: 'partition',
    inject: (node, { network }) => network.setLinksOf(node, { isCut: true }),
    recover: (node, { network }) => network.setLinksOf(node, LINK),
  },
])

export interface FaultResult extends ClientReport {
  readonly system: System
  readonly fault: string
  /** From the fault until another node reports that it is leader. */
  readonly electionMs: number
}

/** Injects the faults in turn, `count` in all, spread over `parallel` clusters. */
export async function measureFaults(
  system: System,
  count: number,
  parallel: number,
  onResult: (result: FaultResult) => void,
): Promise<void> {
  let next = 0
  const injectInto = async (cluster: Cluster): Promise<void> => {
    for (const node of cluster.nodes) cluster.network.setLinksOf(node, LINK)
    while (next < count) onResult(await measureFault(cluster, next++))
  }
  await withClusters(system, Math.min(count, parallel), (clusters) => Promise.all(clusters.map(injectInto)))
}

async function measureFault(cluster: Cluster, number: number): Promise<FaultResult> {
  const fault = FAULTS[number % FAULTS.length]!
  const leader = await cluster.leader()
  const survivors = cluster.nodes.filter((node) => node !== leader)
  const endpoints = survivors.map(({ address }) => address)
  await using client = await startGoClient(`fault-${number}/`, endpoints)
  // The workloads start in step.
  await sleep(50 + Math.random() * 100)
  const injectedAt = performance.now()
  await fault.inject(leader, cluster)
  client.slowDown()
  await eventually(() => leaderAmong(survivors))
  const electionMs = Math.round(performance.now() - injectedAt)
  await sleep(HOLD_MS)
  // The calls continue while the old leader returns, which also delivers the messages that were held back.
  fault.recover(leader, cluster)
  await cluster.ready()
  return { system: cluster.name, fault: fault.name, electionMs, ...(await client.finish()) }
}
