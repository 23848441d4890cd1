import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cluster, ClusterOptions } from '../../../bench/clusters/cluster.ts'
import { ETCD_KV, type NodeProcess } from '../../../bench/clusters/node.ts'
import { slowSyncs } from '../../../bench/clusters/slow-syncs.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { Load, type Observations } from './load.ts'
import { KubeApiServer } from './server.ts'

/** The pause after a node is back, in which the API server's connections to it are reopened. */
const SETTLE_MS = 3000
const START_TIMEOUT_MS = 60_000
/** Longer than both systems' request timeout, so that the node's return rescues no request. */
const DOWN_MS = 8000
/** Longer than any run. */
const HANG_MS = 600_000

export interface Size {
  readonly rollingRestarts: number
  readonly crashes: number
  /** How long clients start requests after the disk hangs. */
  readonly hungMs: number
}

export const FULL: Size = { rollingRestarts: 2, crashes: 3, hungMs: 30_000 }
export const QUICK: Size = { rollingRestarts: 1, crashes: 1, hungMs: 12_000 }

export const FAULTS = ['rolling restart', 'crashed leader', 'hung disk'] as const
export type Fault = (typeof FAULTS)[number]

/** Not the benchmarks' ports: one of them could take a stopped node's port, and the API server would write to both stores. */
export function clusterOptions(): ClusterOptions {
  return { dir: temporaryDirectory(), basePort: 18_001 }
}

/**
 * Runs a new API server through a fault. One that has seen another fault has moved its watches off the affected nodes.
 * @throws Error if the run is invalid
 */
export async function observe(
  program: string,
  cluster: Cluster,
  fault: Fault,
  size: Size,
): Promise<Observations> {
  const inject = { 'rolling restart': roll, 'crashed leader': crashLeaders, 'hung disk': hangFollower }[fault]
  await using server = await KubeApiServer.start(program, cluster.endpoints)
  const seen = await new Load(server).through((begin) => inject(cluster, size, begin))
  for (const node of cluster.nodes)
    assert.ok(node.isRunning, `${node.id} exited:\n${node.log().slice(-2000)}`)
  return seen
}

/** Each round stops the leader last, so that a leader of the previous release hands over to upgraded nodes. */
async function roll(cluster: Cluster, { rollingRestarts }: Size, begin: () => void): Promise<void> {
  for (let round = 0; round < rollingRestarts; round++) {
    const leader = await cluster.leader()
    for (const node of [...cluster.nodes.filter((each) => each !== leader), leader]) {
      begin()
      await node.stop('SIGTERM')
      await startAgain(cluster, node)
    }
  }
}

async function crashLeaders(cluster: Cluster, { crashes }: Size, begin: () => void): Promise<void> {
  for (let crash = 0; crash < crashes; crash++) {
    const leader = await cluster.leader()
    begin()
    await leader.stop('SIGKILL')
    await sleep(DOWN_MS)
    await startAgain(cluster, leader)
  }
}

async function startAgain(cluster: Cluster, node: NodeProcess): Promise<void> {
  cluster.start(node)
  await node.serving(START_TIMEOUT_MS)
  const ids = new Set(await Promise.all(cluster.nodes.map(clusterIdOf)))
  assert.equal(ids.size, 1, `another cluster has taken ${node.address}`)
  await sleep(SETTLE_MS)
}

async function clusterIdOf({ client }: NodeProcess): Promise<number> {
  const request = { key: Buffer.from('probe'), serializable: true }
  return (await client.call<{ header: { clusterId: number } }>(ETCD_KV.Range!, request)).header.clusterId
}

async function hangFollower(cluster: Cluster, { hungMs }: Size, begin: () => void): Promise<AsyncDisposable> {
  const leader = await cluster.leader()
  const follower = cluster.nodes.find((node) => node !== leader)!
  begin()
  const hang = await slowSyncs(follower, HANG_MS)
  await sleep(SETTLE_MS)
  const held = heldThreads(follower.pid)
  await sleep(hungMs - SETTLE_MS)
  if (heldThreads(follower.pid).some((thread) => held.includes(thread))) return hang
  await hang[Symbol.asyncDispose]()
  throw new Error(`no sync of ${follower.id} stayed hung`)
}

/** The threads that strace has stopped, each with a counter that changes if it runs. */
function heldThreads(pid: number): string[] {
  return readdirSync(`/proc/${pid}/task`).flatMap((thread) => {
    const status = readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8')
    return /^State:\tt/m.test(status) ? [`${thread} ${/^voluntary_ctxt_switches.*/m.exec(status)?.[0]}`] : []
  })
}
