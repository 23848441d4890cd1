import { setTimeout as sleep } from 'node:timers/promises'
import type { FaultKind } from '../../src/tools/chaos/target.ts'
import { Prober } from './prober.ts'
import type { Subject } from './subjects.ts'

type Target = Subject['target']

/** A fault that is injected repeatedly to measure the downtime it causes. */
export interface Round {
  readonly name: string
  /** The kind of fault that the target must support, if any. */
  readonly needs?: FaultKind
  /** The role of the `node` that is passed to `inject` and `recover`. */
  readonly of: 'leader' | 'follower'
  inject(target: Target, node: string, subject: Subject): Promise<unknown>
  /** Omitted if there is nothing to undo. */
  recover?(target: Target, node: string): Promise<unknown>
  /** True if the cluster is unavailable until `recover`, which is then called immediately. */
  readonly causesOutage?: boolean
}

const onAllNodes = (target: Target, action: (id: string) => Promise<unknown>) =>
  Promise.all(target.nodes.map(action))
const others = (target: Target, node: string) => target.nodes.filter((id) => id !== node)

/** The rounds, in the order in which they run. */
export const ROUNDS: readonly Round[] = Object.freeze([
  {
    name: 'transfer leadership',
    of: 'leader',
    inject: (t, id, subject) => subject.transferTo(others(t, id)[0]!),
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
        await t.cut!(id, other)
        await t.cut!(other, id)
      }
    },
    recover: (t) => t.heal!(),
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
    inject: (t, id) => t.fillDisk!(id),
    recover: async (t, id) => {
      await t.heal!()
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
  /** The number of puts that failed. */
  readonly failed: number
}

/** How long a fault stays in place after service resumes, and the pause between faults, in milliseconds. */
const FAULT_HOLD_MS = 1000
const FAULT_PAUSE_MS = 1000

/** Injects a fault `times` times under light load, and waits for every node to recover each time. */
export async function measureRound(
  subject: Subject,
  round: Round,
  times: number,
  onGap: (gapMs: number) => void,
): Promise<Outcome> {
  const { target, label } = subject
  const prober = new Prober((key) => subject.put(key))
  const gaps: number[] = []
  try {
    for (let i = 0; i < times; i++) {
      const leader = await subject.recovered()
      await sleep(FAULT_PAUSE_MS)
      const node = round.of === 'leader' ? leader : others(target, leader)[i % (target.nodes.length - 1)]!
      const startedAt = performance.now()
      await round.inject(target, node, subject)
      if (!round.causesOutage) {
        await prober.waitForAcks(50)
        await sleep(FAULT_HOLD_MS)
      }
      await round.recover?.(target, node)
      await prober.waitForAcks(50)
      await subject.recovered()
      gaps.push(prober.longestGap(startedAt))
      onGap(gaps.at(-1)!)
    }
  } finally {
    await prober.stop()
  }
  const name = label === undefined ? round.name : `${round.name}: ${label}`
  return { round: name, gaps: gaps.sort((a, b) => a - b), failed: prober.failed }
}
