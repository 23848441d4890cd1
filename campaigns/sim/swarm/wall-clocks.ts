import { runMicrotasks } from '../engine/microtasks.ts'
import { Rng } from '../engine/rng.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

/** From less than a stamp's validity to a year. */
const SKEWS_MS = [0, 300, 1500, 10_000, 3_600_000, 365 * 86_400_000]

/** The time allowed for a write or a transfer. */
const STEP_MS = 1000

/** Gives each node a wrong wall clock, and keeps setting them forward and back until the faults end. */
export function skewWallClocks(world: WorldView): void {
  const rng = Rng.of(world.plan.seed, 'wall clocks')
  const skew = (id: string): void => world.node(id).skewWallClock(rng.between(-1, 1) * rng.pick(SKEWS_MS))
  const jump = (): void => {
    if (!world.isInjectingFaults) return
    skew(world.leaderOrAny(rng))
    world.countRequest('wall clock jumps')
    world.events.after(rng.exponential(2000), jump)
  }
  for (const id of world.ids) skew(id)
  jump()
}

/**
 * Makes the two writes that no regular stamp precedes, and that a busy workload rarely has: one after an idle period,
 * and one by a leader that is back in office while the stamp from its previous term is still recent.
 */
export function writeWithoutRecentStamp(world: WorldView): void {
  const { events, ids, plan } = world
  const rng = Rng.of(plan.seed, 'idle period')
  const wait = (isDone: () => boolean): void => {
    runMicrotasks()
    world.until(events.now + STEP_MS, isDone)
  }
  const write = (occasion: string): void => {
    let isDone = false
    const key = Buffer.from(`${UNTRACKED_PREFIX}dated`)
    void world.writeAsRoot({ type: 'put', key, value: Buffer.from(occasion) }).then((result) => {
      if (!world.excuse('a write before the check was refused', result === undefined))
        world.countRequest(`writes ${occasion}`)
      isDone = true
    })
    wait(() => isDone)
  }
  world.until(events.now + rng.between(1000, 6000))
  write('after an idle period')
  const { leader } = world
  const other = ids.find((id) => id !== leader && id !== plan.swarm!.readReplica)
  if (leader === undefined || other === undefined) return
  for (const to of [other, leader]) {
    world.leaderNode?.transferLeadership(to)
    wait(() => world.leader === to && world.node(leader).replica?.status.leader === to)
  }
  write('after two quick transfers')
}
