import { OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { Rng } from '../engine/rng.ts'
import type { SimulatedNode } from '../node.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import type { Fault } from './fault.ts'

/** The number of writes that each node gets while one leader is disturbed. */
const WRITES = 30

/** Changes nothing, so no other check needs to know of it. */
const COMMAND = Object.freeze({
  ...{ session: 0, sequence: 0, firstUnacked: 0 },
  operation: { type: 'delete', key: Buffer.from(`${UNTRACKED_PREFIX}never written`) } as const,
})

/**
 * Ends the first terms before their leaders have applied the rise of the feature level, while writes arrive at every
 * node. That takes a few milliseconds, which the other faults and the clients would hardly ever hit.
 */
export const FIRST_ELECTIONS: Fault<World> = {
  name: 'first-elections',
  weight: 1,
  minNodes: 1,
  durationMs: 8000,
  apply(world, rng) {
    let remaining = 1 + rng.below(3)
    let isOver = false
    for (const node of world.nodes)
      node.onElected = () => {
        if (isOver || !isBelowFloor(node) || remaining-- <= 0) return
        const roundMs = 2 * world.plan.latencyMs + world.plan.syncMs
        const after = (ms: number, action: () => void): void =>
          void world.events.after(ms, () => isOver || action())
        after(rng.chance(0.3) ? 0 : rng.between(0, 2 * roundMs), () => endTerm(world, node, rng))
        for (let i = 0; i < WRITES; i++) after(rng.between(0, 8 * roundMs), () => writeEverywhere(world))
      }
    return () => void (isOver = true)
  },
}

function endTerm(world: World, leader: SimulatedNode, rng: Rng): void {
  const others = world.nodes.filter((node) => node !== leader)
  if (others.length > 0 && rng.chance(0.6)) {
    if (isBelowFloor(leader)) world.countRequest('floor: transfers below it')
    // Its successor may have the entry, but must not have applied it.
    const successor = rng.pick(others)
    if (rng.chance(0.5)) successor.applySlowly(world.plan.heartbeatMs)
    leader.transferLeadership(successor.id)
  } else {
    if (isBelowFloor(leader)) world.countRequest('floor: crashes below it')
    if (leader.crash(rng.chance(0.5))) leader.startIn(rng.between(0, 3 * world.plan.electionMs))
  }
}

function writeEverywhere(world: World): void {
  for (const node of world.nodes) {
    if (!node.isRunning || !isBelowFloor(node)) continue
    const { status, store } = node.replica!
    world.checked('writes in the first elections')
    if (status.role === 'leader') world.countRequest('floor: writes at a leader below it')
    else if (status.transferring) world.countRequest('floor: writes at a successor below it')
    store.write(COMMAND, { user: undefined, succeed() {}, fail() {} })
  }
}

function isBelowFloor({ replica }: SimulatedNode): boolean {
  return replica !== undefined && replica.machine.featureLevel < OLDEST_LEVEL
}
