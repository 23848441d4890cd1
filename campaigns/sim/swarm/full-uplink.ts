import { Rng } from '../engine/rng.ts'
import type { SimulatedNode } from '../node.ts'
import { slowDown } from '../slow-node.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { hidesSlowLinks, LIMIT_MS, replaceLeader, settle, writeUntil } from './leadership.ts'

/** The data takes 17 s to pass through an uplink, which is longer than a leader needs to find itself slow. */
export const UPLINK_BYTES_PER_MS = 400
const VALUE_BYTES = 250_000
const KEYS = Array.from({ length: 28 }, (_, i) => Buffer.from(`${UNTRACKED_PREFIX}large${i}`))

/** Gives every machine a narrow uplink and a disk of limited throughput. */
export function limitBandwidth({ network, nodes, plan }: World): void {
  const rng = Rng.of(plan.seed, 'bandwidth')
  const uplink = { bytesPerMs: UPLINK_BYTES_PER_MS, maxWaitMs: rng.pick([60, 120]) }
  const diskBytesPerMs = rng.pick([20_000, 200_000])
  for (const { disk, id } of nodes) {
    Object.assign(network.uplink(id), uplink)
    disk.queue.bytesPerMs = diskBytesPerMs
  }
}

/** A follower catches up over a full uplink. Its leader leaves only if it really is slow, and leadership settles. */
export function expectCatchUpOverFullUplink(world: World): void {
  const { invariants, plan } = world
  const isSkipped =
    plan.nodes < 3 ||
    world.excuse('too little memory for large values', plan.swarm!.memory.size > 0) ||
    world.excuse('priorities move the leader', plan.priorities.size > 0) ||
    world.excuse('large values beside an archive or standby', world.swarm!.sites !== undefined)
  if (isSkipped || !replaceLeader(world)) return
  world.checked('catching up over a full uplink')
  const rng = Rng.of(plan.seed, 'full uplink')
  const laggard = rng.pick(world.nodes.filter(({ id }) => id !== world.leader))
  fillWithout(world, laggard)
  const { committedIndex } = invariants
  const [leader, terms] = [world.leader, invariants.leaders.size]
  if (leader === undefined) return world.broken('liveness', 'no leader')
  const { voters } = invariants.shadows.get(leader)!.configuration
  const isSlow = rng.chance(0.3) && voters.length > 2 && !hidesSlowLinks(world)
  const undo = slowDown(world, leader, 'roundTripMs', isSlow ? 120 : 0)

  if (!writeUntil(world, LIMIT_MS, () => (laggard.replica?.applied.index ?? 0) >= committedIndex))
    world.broken('full uplink', `${laggard.id} did not catch up within ${LIMIT_MS} ms`)
  settle(world, isSlow ? leader : undefined)
  const handovers = invariants.leaders.size - terms
  if (handovers > Number(isSlow))
    world.broken('full uplink', `leadership moved ${handovers} times while ${laggard.id} caught up`)
  world.countRequest(`catch-ups over the full uplink of a ${isSlow ? 'slow' : 'healthy'} leader`)
  undo()
}

function fillWithout(world: World, laggard: SimulatedNode): void {
  for (const id of world.ids) world.network.uplink(id).bytesPerMs = Infinity
  laggard.crash(false)
  for (const key of KEYS) {
    void world.writeAsRoot({ type: 'put', key, value: Buffer.alloc(VALUE_BYTES, key) })
    world.until(world.events.now + 100)
  }
  // Meanwhile, the log is trimmed, and watchers receive the data.
  writeUntil(world, 8000, () => false)
  limitBandwidth(world)
  laggard.start()
}
