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
  harm(target: ChaosTarget, node: string, client: BalsaClient): Promise<unknown>
  /** Omitted if there is nothing to undo. */
  mend?(target: ChaosTarget, node: string): Promise<unknown>
  /** True if the cluster is unavailable until `recover`, which is then called immediately. */
  readonly endsService?: boolean
}

const each = (target: ChaosTarget, what: (id: string) => Promise<unknown>) =>
  Promise.all(target.nodes.map(what))
const others = (target: ChaosTarget, node: string) => target.nodes.filter((id) => id !== node)

/** The rounds, in the order in which they run. */
export const ROUNDS: readonly Round[] = Object.freeze([
  {
    name: 'transfer leadership',
    of: 'leader',
    harm: (_target, _id, client) => client.transferLeader(),
  },
  {
    name: 'kill the leader',
    needs: 'kill',
    of: 'leader',
    harm: (t, id) => t.kill(id),
    mend: (t, id) => t.start(id),
  },
  {
    name: 'stop the leader',
    needs: 'stop',
    of: 'leader',
    harm: (t, id) => t.stop(id),
    mend: (t, id) => t.start(id),
  },
  {
    name: 'pause the leader',
    needs: 'pause',
    of: 'leader',
    harm: (t, id) => t.pause(id),
    mend: (t, id) => t.resume(id),
  },
  {
    name: 'cut the leader off',
    needs: 'cut',
    of: 'leader',
    harm: async (t, id) => {
      for (const other of others(t, id)) {
        await t.cut(id, other)
        await t.cut(other, id)
      }
    },
    mend: (t) => t.heal(),
  },
  {
    name: 'kill a follower',
    needs: 'kill',
    of: 'follower',
    harm: (t, id) => t.kill(id),
    mend: (t, id) => t.start(id),
  },
  {
    name: 'fill the disk of the leader',
    needs: 'disk',
    of: 'leader',
    harm: (t, id) => t.fillDisk(id),
    mend: async (t, id) => {
      await t.heal()
      await t.start(id)
    },
  },
  {
    name: 'kill all, start all',
    needs: 'kill',
    of: 'leader',
    endsService: true,
    harm: (t) => each(t, (id) => t.kill(id)),
    mend: (t) => each(t, (id) => t.start(id)),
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
const LASTS_MS = 1000
const PEACE_MS = 1000

const rest = (milliseconds: number) => new Promise((resolve) => setTimeout(resolve, milliseconds))

/** Injects a fault `times` times under light load, and waits for every node to recover each time. */
export async function measureRound(
  target: ChaosTarget,
  round: Round,
  times: number,
  say: (gapMs: number) => void,
): Promise<Outcome> {
  const endpoints = [...target.endpoints.values()]
  await using client = new BalsaClient({ endpoints, timeoutMs: 60_000 })
  await using asking = new BalsaClient({ endpoints, timeoutMs: 2000 })
  const prober = new Prober(client, 8)
  const gaps: number[] = []
  try {
    for (let i = 0; i < times; i++) {
      const leader = await allBack(asking)
      await rest(PEACE_MS)
      const node = round.of === 'leader' ? leader : others(target, leader)[i % (target.nodes.length - 1)]!
      const began = performance.now()
      await round.harm(target, node, asking)
      if (!round.endsService) {
        await prober.acknowledges(50)
        await rest(LASTS_MS)
      }
      await round.mend?.(target, node)
      await prober.acknowledges(50)
      await allBack(asking)
      const gap = prober.longestGap(began)
      gaps.push(gap)
      say(gap)
    }
  } finally {
    await prober.stop()
  }
  return { round: round.name, gaps: gaps.sort((one, other) => one - other), failed: prober.failed }
}

/** Returns the leader's id once every node is reachable and has applied what the leader had committed. */
async function allBack(client: BalsaClient): Promise<string> {
  const deadline = performance.now() + 120_000
  let wanted: number | undefined
  for (;;) {
    const { leader, nodes } = await client.status().catch(() => ({ leader: null, nodes: [] }))
    wanted ??= nodes.find(({ id }) => id === leader)?.commitIndex ?? undefined
    const back = nodes.every(
      ({ reachable, lastApplied }) => reachable && (lastApplied ?? 0) >= (wanted ?? Infinity),
    )
    if (leader !== null && nodes.length > 0 && back) return leader
    if (performance.now() > deadline) throw new Error(`not all nodes recovered: ${JSON.stringify(nodes)}`)
    await rest(50)
  }
}
