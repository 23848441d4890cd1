import { setTimeout as sleep } from 'node:timers/promises'
import { type Cluster, keyName } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'
import { slowSyncs } from '../clusters/slow-syncs.ts'
import { spreadOf } from '../statistics.ts'
import { type System, withClusters } from './systems.ts'

const WARM_UP_MS = 2000
/** The time that the goal gives a cluster to react. */
const SETTLE_MS = 15_000
const MEASURE_MS = 10_000
/** The mean at each of the two nodes. */
const PUT_INTERVAL_MS = 200
/** A put that fails counts as having taken this long. */
const PUT_TIMEOUT_MS = 10_000
const DELAYS_MS = [50, 200, 400, 900]

interface Condition {
  readonly name: string
  apply(node: NodeProcess, cluster: Cluster): Promise<AsyncDisposable | undefined>
}

export interface SweepCase extends Condition {
  readonly role: 'leader' | 'follower'
}

const CONDITIONS: readonly Condition[] = [
  ...DELAYS_MS.map<Condition>((roundTripMs) => ({
    name: `round trip +${roundTripMs} ms`,
    apply: async (node, { network }) => void network.setLinksOf(node, { roundTripMs }),
  })),
  ...[1, 5, 10, 20].map<Condition>((percent) => ({
    name: `loss ${percent}%`,
    apply: (node, { network }) => network.dropPacketsOf(node, percent / 100),
  })),
  ...DELAYS_MS.map<Condition>((ms) => ({ name: `sync +${ms} ms`, apply: (node) => slowSyncs(node, ms) })),
]

export const SWEEP: readonly SweepCase[] = (['leader', 'follower'] as const).flatMap((role) =>
  CONDITIONS.map((condition) => ({ ...condition, role, name: `${role}, ${condition.name}` })),
)

const CONTROL: SweepCase = { name: 'control', role: 'leader', apply: async () => undefined }

export interface SweepResult {
  readonly system: System
  readonly name: string
  /** The median put at the slower of the two healthy nodes. */
  readonly medianMs: number
  /** The same at the followers of a healthy cluster. */
  readonly normalMs: number
  readonly hasLeaderMoved: boolean
}

/**
 * Gives each case a new cluster, so that none inherits another's backoff. A healthy cluster of the same age is measured
 * at the same time, because warming up and the machine's other work can change a put's time by more than the goal allows.
 */
export async function measureSweep(
  system: System,
  cases: readonly SweepCase[],
  parallel: number,
  onResult: (result: SweepResult) => void,
): Promise<void> {
  for (let from = 0; from < cases.length; from += parallel) {
    const batch = [CONTROL, ...cases.slice(from, from + parallel)]
    const [control, ...results] = await withClusters(system, batch.length, (clusters) =>
      Promise.all(clusters.map((cluster, i) => measureCase(cluster, batch[i]!))),
    )
    for (const result of results) onResult({ ...result, normalMs: control!.medianMs })
  }
}

async function measureCase(cluster: Cluster, sweepCase: SweepCase): Promise<Omit<SweepResult, 'normalMs'>> {
  const leader = await cluster.leader()
  const slow = sweepCase.role === 'leader' ? leader : cluster.nodes.find((node) => node !== leader)!
  const healthy = cluster.nodes.filter((node) => node !== slow)
  await Promise.all(healthy.map((node) => timePuts(cluster, node, WARM_UP_MS, 0)))
  await using _condition = await sweepCase.apply(slow, cluster)
  const times = await Promise.all(healthy.map((node) => timePuts(cluster, node, SETTLE_MS, MEASURE_MS)))
  return {
    system: cluster.name,
    name: sweepCase.name,
    medianMs: Math.max(...times.map((ofNode) => spreadOf(ofNode).median)),
    hasLeaderMoved: (await cluster.leader()) !== leader,
  }
}

/** Starts puts at random intervals, whether or not earlier ones have finished, and times those after `skipMs`. */
async function timePuts(
  { kv }: Cluster,
  { client }: NodeProcess,
  skipMs: number,
  measureMs: number,
): Promise<number[]> {
  const from = performance.now() + skipMs
  const times: Promise<number>[] = []
  for (let i = 0; performance.now() < from + measureMs; i++) {
    const startedAt = performance.now()
    const time = client.call(kv.put, { key: keyName(i), value: keyName(i) }, PUT_TIMEOUT_MS).then(
      () => performance.now() - startedAt,
      () => PUT_TIMEOUT_MS,
    )
    if (startedAt >= from) times.push(time)
    await sleep(2 * Math.random() * PUT_INTERVAL_MS)
  }
  return Promise.all(times)
}
