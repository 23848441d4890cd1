import { startBalsa } from '../clusters/balsa.ts'
import type { Cluster, ClusterOptions } from '../clusters/cluster.ts'
import { startEtcd } from '../clusters/etcd.ts'

export type System = Cluster['name']

export const SYSTEMS: readonly System[] = Object.freeze(['balsa', 'etcd'])

const OPTIONS: ClusterOptions = {
  hasNetwork: true,
  // This process carries the traffic of all clusters, so a node that is starting must not take the CPU from it.
  launcher: (_id, command) => ['nice', '-n', '5', ...command],
}

/** Runs a task with clusters that have default settings and a `network`. All are ready before it starts. */
export async function withClusters<T>(
  system: System,
  count: number,
  task: (clusters: readonly Cluster[]) => Promise<T>,
): Promise<T> {
  const start = (): Promise<Cluster> =>
    system === 'etcd' ? startEtcd(OPTIONS) : startBalsa({ ...OPTIONS, api: 'etcd' })
  const clusters: Cluster[] = []
  try {
    // One at a time, so that each finds the ports of the others taken.
    while (clusters.length < count) clusters.push(await start())
    return await task(clusters)
  } finally {
    await Promise.all(clusters.map((cluster) => cluster[Symbol.asyncDispose]()))
  }
}
