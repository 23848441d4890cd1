// The ways in which a cluster comes to have three voters. They differ in what each node's settings and directory say
// about the founders.
import type { Deployment } from './deployment.ts'
import { peersOf } from './machine.ts'
import { add, found, loseMajority, remove, restore } from './procedures.ts'

export type History = (cluster: Deployment) => Promise<void>

export async function founded(cluster: Deployment): Promise<void> {
  await found(cluster)
  await cluster.write()
}

/** The first node has neither `--peers` nor `--join`, and gets `--bootstrap off` only for its next start. */
export async function grown(cluster: Deployment): Promise<void> {
  cluster.members = [await cluster.newMachine()]
  cluster.founding = { peers: peersOf(cluster.members) }
  await cluster.startAll()
  await cluster.write()
  await add(cluster)
  await add(cluster)
  cluster.oldest.flags.bootstrap = 'off'
}

/** Each founder gave way to a new node. So the `--join` of the oldest member names a node that is gone. */
export async function withoutFounders(cluster: Deployment): Promise<void> {
  await founded(cluster)
  for (const founder of [...cluster.members]) {
    await add(cluster, cluster.newest)
    await remove(cluster, founder)
  }
}

export async function restored(cluster: Deployment): Promise<void> {
  await founded(cluster)
  await restore(cluster)
}

/** The survivor's `--peers` still lists the founders of the lost cluster, whose ids the new members have. */
export async function recovered(cluster: Deployment): Promise<void> {
  await founded(cluster)
  await loseMajority(cluster, cluster.oldest)
}
