import type { ChaosTarget, FaultKind } from '../../src/tools/chaos/target.ts'
import { BalsaClient } from '../../src/index.ts'
import { Prober } from './prober.ts'

/** A fault that is injected repeatedly to measure the downtime it causes. */
export interface Round {
  readonly name: string
  /** The kind of fault that the target must support, if any. */
  readonly needs?: FaultKind
  /** The role of the `node` that is passed to `inject` and `recover`. */
  readonly of: 'leader' | 'follower'
  inject(target: ChaosTarget, node: string, client: BalsaClient): Promise<unknown>
  /** Omitted if there is nothing to undo. */
  recover?(target: ChaosTarget, node: string): Promise<unknown>
  /** True if the cluster is unavailable until `recover`, which is then called immediately. */
  readonly causesOutage?: boolean
}

const onAllNodes = (target: ChaosTarget, action: (id: string) => Promise<unknown>) =>
  Promise.all(target.nodes.map(action))
const others = (target: ChaosTarget, node: string) => target.nodes.filter((id) => id !== node)

/** The rounds, in the order in which they run. */
export const ROUNDS: readonly Round[] = Object.freeze([
  {
    name: 'transfer leadership',
    of: 'leader',
    inject: (_target, _id, client) => client.transferLeader(),
  },
  {
    name: 'kill the leader',
    needs: 'kill',
    of: 'leader',
    inject: (t, id) => t.kill(id),
    recover: (t, id) => t.start(id),
  },
  {
    name: 'stop the leader',
    needs: 'stop',
    of: 'leader',
    inject: (t, id) => t.stop(id),
    recover: (t, id) => t.start(id),
  },
  {
    name: 'pause the leader',
    needs: 'pause',
    of: 'leader',
    inject: (t, id) => t.pause(id),
    recover: (t, id) => t.resume(id),
  },
  {
    name: 'cut the leader off',
    needs: 'cut',
    of: 'leader',
    inject: async (t, id) => {
      for (const other of others(t, id)) {
        await t.cut(id, other)
        await t.cut(other, id)
      }
    },
    recover: (t) => t.heal(),
  },
  {
    name: 'kill a follower',
    needs: 'kill',
    of: 'follower',
    inject: (t, id) => t.kill(id),
    recover: (t, id) => t.start(id),
  },
  {
    name: 'fill the disk of the leader',
    needs: 'disk',
    of: 'leader',
    inject: (t, id) => t.fillDisk(id),
    recover: async (t, id) => {
      await t.heal()
      await t.start(id)
    },
  },
  {
    name: 'kill all, start all',
    needs: 'kill',
    of: 'leader',
    causesOutage: true,
    inject: (t) => onAllNodes(t, (id) => t.kill(id)),
    recover: (t) => onAllNodes(t, (id) => t.start(id)),
  },
])

/** The results of one round. */
export interface Outcome {
  readonly round: string
  /** The downtime of each run in milliseconds, in ascending order. */
  readonly gaps: readonly number[]
  /** The number of puts that failed despite retries. */
  readonly failed: number
}

/** How long a fault stays in place after service resumes, and the pause between faults, in milliseconds. */
const FAULT_HOLD_MS = 1000
const FAULT_PAUSE_MS = 1000

const sleep = (milliseconds: number) => new Promise((resolve) => setTimeout(resolve, milliseconds))

/** Injects a fault `times` times under light load, and waits for every node to recover each time. */
export async function measureRound(
  target: ChaosTarget,
  round: Round,
  times: number,
  onGap: (gapMs: number) => void,
): Promise<Outcome> {
  const endpoints = [...target.endpoints.values()]
  await using client = new BalsaClient({ endpoints, timeoutMs: 60_000 })
  await using adminClient = new BalsaClient({ endpoints, timeoutMs: 2000 })
  const prober = new Prober(client, 8)
  const gaps: number[] = []
  try {
    for (let i = 0; i < times; i++) {
      const leader = await waitForRecovery(adminClient)
      await sleep(FAULT_PAUSE_MS)
      const node = round.of === 'leader' ? leader : others(target, leader)[i % (target.nodes.length - 1)]!
      const startedAt = performance.now()
      await round.inject(target, node, adminClient)
      if (!round.causesOutage) {
        await prober.waitForAcks(50)
        await sleep(FAULT_HOLD_MS)
      }
      await round.recover?.(target, node)
      await prober.waitForAcks(50)
      await waitForRecovery(adminClient)
      const gap = prober.longestGap(startedAt)
      gaps.push(gap)
      onGap(gap)
    }
  } finally {
    await prober.stop()
  }
  return { round: round.name, gaps: gaps.sort((a, b) => a - b), failed: prober.failed }
}

/** Returns the leader's id once every node is reachable and has applied what the leader had committed. */
async function waitForRecovery(client: BalsaClient): Promise<string> {
  const deadline = performance.now() + 120_000
  let targetIndex: number | undefined
  for (;;) {
    const { leader, nodes } = await client.status().catch(() => ({ leader: null, nodes: [] }))
    targetIndex ??= nodes.find(({ id }) => id === leader)?.commitIndex ?? undefined
    const caughtUp = nodes.every(
      ({ reachable, lastApplied }) => reachable && (lastApplied ?? 0) >= (targetIndex ?? Infinity),
    )
    if (leader !== null && nodes.length > 0 && caughtUp) return leader
    if (performance.now() > deadline) throw new Error(`not all nodes recovered: ${JSON.stringify(nodes)}`)
    await sleep(50)
  }
}
