import { runMicrotasks } from '../engine/microtasks.ts'
import { Rng } from '../engine/rng.ts'
import { slowDown } from '../slow-node.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'

/** Longer than a handover takes, so that a leadership that circles never counts as settled. */
const SETTLED_MS = 16_000

/** Includes the backoff after the attempts that were made during the faults. */
const LIMIT_MS = 90_000

const WRITE_INTERVAL_MS = 500

/** In an otherwise healthy cluster, a clearly slow leader leaves, and then leadership settles. */
export function expectSlowLeaderToLeave(world: World): void {
  const { events, plan } = world
  // An operator may have chosen the leader of this term.
  world.leaderNode?.replica?.leadership.transferTo(undefined, false).catch(() => {})
  writeUntil(world, 3 * plan.electionMs, () => false)
  if (!writeUntil(world, LIMIT_MS, () => world.leader !== undefined))
    return world.broken('liveness', 'no leader')
  const slow = world.leader!
  const { voters } = world.invariants.shadows.get(slow)!.configuration
  if (voters.length < 3) return
  const priorityOf = (id: string): number => plan.priorities.get(id) ?? 1
  const mustLeave = voters.some((id) => id !== slow && priorityOf(id) >= priorityOf(slow))
  const aspect = Rng.of(plan.seed, 'slow leader').pick(['roundTripMs', 'syncMs'] as const)
  const undo = slowDown(world, slow, aspect, aspect === 'syncMs' ? 140 : 180)
  let last = { leaders: 0, at: 0 }
  const isSettled = writeUntil(world, LIMIT_MS, () => {
    const leaders = world.invariants.leaders.size
    if (leaders !== last.leaders) last = { leaders, at: events.now }
    return events.now - last.at >= SETTLED_MS && !(mustLeave && world.leader === slow)
  })
  undo()
  if (isSettled) world.countRequest(mustLeave ? 'slow leaders replaced' : 'slow leaders kept by priority')
  else if (events.now - last.at < SETTLED_MS) world.broken('liveness', 'leadership does not settle')
  else world.broken('liveness', `${slow} stays the leader, although its ${aspect} is far above the others'`)
}

/** Disks are measured only while there are writes. */
function writeUntil(world: World, limitMs: number, isDone: () => boolean): boolean {
  const key = Buffer.from(`${UNTRACKED_PREFIX}missing`)
  for (let elapsed = 0; elapsed < limitMs && world.breach === undefined; elapsed += WRITE_INTERVAL_MS) {
    if (isDone()) return true
    void world.writeAsRoot({ type: 'delete', key, previous: false })
    runMicrotasks()
    world.until(world.events.now + WRITE_INTERVAL_MS)
  }
  return false
}
