import type { NodeId } from '../../../src/raft/types.ts'
import { runMicrotasks } from '../engine/microtasks.ts'
import { Rng } from '../engine/rng.ts'
import { slowDown } from '../slow-node.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'

/** Longer than a handover takes, so that a leadership that circles never counts as settled. */
const SETTLED_MS = 16_000

/** Includes the backoff after the attempts that were made during the faults. */
export const LIMIT_MS = 90_000

/** How long a leader that was slow during the faults must be seen to have recovered. */
const RECOVERY_MS = 12_000

const WRITE_INTERVAL_MS = 500

/** In an otherwise healthy cluster, a clearly slow leader leaves, and then leadership settles. */
export function expectSlowLeaderToLeave(world: World): void {
  const { plan } = world
  if (!replaceLeader(world)) return
  const slow = world.leader!
  const { voters } = world.invariants.shadows.get(slow)!.configuration
  if (voters.length < 3) return
  const priorityOf = (id: string): number => plan.priorities.get(id) ?? 1
  const hasSuccessor = voters.some((id) => id !== slow && priorityOf(id) >= priorityOf(slow))
  const mustLeave = !world.excuse('the slow leader has the highest priority', !hasSuccessor)
  const drawn = Rng.of(plan.seed, 'slow leader').pick(['roundTripMs', 'syncMs'] as const)
  const aspect = drawn === 'roundTripMs' && hidesSlowLinks(world) ? 'syncMs' : drawn
  // The manual promises a handover only to a voter that is twice as fast, which one with erratic syncs is not always.
  for (const { disk } of world.nodes) disk.behavior.maxSyncMs = 2 * plan.syncMs
  const undo = slowDown(world, slow, aspect, aspect === 'syncMs' ? 140 : 180)
  world.checked('replacing a slow leader')
  settle(world, mustLeave ? slow : undefined)
  undo()
  for (const { disk } of world.nodes) disk.behavior.maxSyncMs = plan.maxSyncMs
}

export function hidesSlowLinks(world: World): boolean {
  return world.excuse('busy nodes hide a slow link', (world.plan.busyShare ?? 0) > 2 / 3)
}

/** Starts a new term, because an operator may have chosen the leader of this one. */
export function replaceLeader(world: World): boolean {
  // Otherwise, slowness would seem to move with the leadership, and then the manual says that the new leader stays.
  writeUntil(world, RECOVERY_MS, () => false)
  world.leaderNode?.replica?.leadership.transferTo(undefined, false).catch(() => {})
  writeUntil(world, 3 * world.plan.electionMs, () => false)
  const hasLeader = writeUntil(world, LIMIT_MS, () => world.leader !== undefined)
  if (!hasLeader) world.broken('election', `no leader was elected within ${LIMIT_MS} ms`)
  return hasLeader
}

/** Expects leadership to settle, but not at the slow node. */
export function settle(world: World, slow: NodeId | undefined): void {
  const { events } = world
  let last = { leaders: 0, at: 0 }
  const isSettled = writeUntil(world, LIMIT_MS, () => {
    const leaders = world.invariants.leaders.size
    if (leaders !== last.leaders) last = { leaders, at: events.now }
    return events.now - last.at >= SETTLED_MS && (slow === undefined || world.leader !== slow)
  })
  if (isSettled) return
  if (events.now - last.at < SETTLED_MS)
    world.broken('liveness', `leadership did not settle within ${LIMIT_MS} ms`)
  else
    world.broken(
      'liveness',
      `${slow} still leads after ${LIMIT_MS} ms, although it is far slower than the others`,
    )
}

/** Disks are measured only while there are writes. */
export function writeUntil(world: World, limitMs: number, isDone: () => boolean): boolean {
  const key = Buffer.from(`${UNTRACKED_PREFIX}missing`)
  for (let elapsed = 0; elapsed < limitMs && world.breach === undefined; elapsed += WRITE_INTERVAL_MS) {
    if (isDone()) return true
    void world.writeAsRoot({ type: 'delete', key, previous: false })
    runMicrotasks()
    world.until(world.events.now + WRITE_INTERVAL_MS)
  }
  return false
}
