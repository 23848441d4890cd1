import { startBalsa } from '../clusters/balsa.ts'
import type { Cluster } from '../clusters/cluster.ts'
import { startEtcd } from '../clusters/etcd.ts'

export type System = Cluster['name']

export const SYSTEMS: readonly System[] = Object.freeze(['balsa', 'etcd'])

/** Runs a task with clusters that have default settings and a `network`. All are ready before it starts. */
export async function withClusters<T>(
  system: System,
  count: number,
  task: (clusters: readonly Cluster[]) => Promise<T>,
): Promise<T> {
  const start = (): Promise<Cluster> =>
    system === 'etcd' ? startEtcd({ hasNetwork: true }) : startBalsa({ hasNetwork: true, api: 'etcd' })
  const clusters: Cluster[] = []
  try {
    // One at a time, so that each finds the ports of the others taken.
    while (clusters.length < count) clusters.push(await start())
    return await task(clusters)
  } finally {
    await Promise.all(clusters.map((cluster) => cluster[Symbol.asyncDispose]()))
  }
}
