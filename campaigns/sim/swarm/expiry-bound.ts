import { CHECK_MS } from '../../../src/replica/leases/lease-keeper.ts'
import type { Replica } from '../../../src/replica/replica.ts'
import { Rng } from '../engine/rng.ts'
import type { SimulatedNode } from '../node.ts'
import type { WorldView } from '../world-view.ts'

/** A write that changes nothing, and that no guard refuses. */
export const NOTHING = Object.freeze({ type: 'revokeLease', lease: 2n ** 61n } as const)

/**
 * Abandons leases at the leader, often just before a long entry, and checks that each ends within its TTL, two checks
 * and the time of a write. The bound holds under every fault, because it is measured on the leader's own clock, within
 * one term, and with real writes.
 */
export class ExpiryBound {
  readonly #world: WorldView
  readonly #rng: Rng

  constructor(world: WorldView) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'expiry bound')
  }

  start(): void {
    const world = this.#world
    if (!world.isInjectingFaults) return
    const node = world.leaderNode
    if (node?.replica !== undefined)
      this.#check(node, node.replica).catch((error: unknown) => world.threw(error))
    world.events.after(this.#rng.between(2000, 4000), () => this.start())
  }

  async #check(node: SimulatedNode, replica: Replica): Promise<void> {
    const world = this.#world
    const { term } = replica.core.view()
    const ttlMs = Math.round(this.#rng.between(300, 800))
    const lease = (await world.writeAsRoot({ type: 'grantLease', lease: 0n, ttlMs }))?.lease
    if (lease === undefined) return
    if (world.isInjectingFaults && this.#rng.chance(0.25)) {
      node.applySlowly(ttlMs + 2 * CHECK_MS)
      void world.writeAsRoot(NOTHING)
    }
    await tickAfter(replica, CHECK_MS)
    if (!(await outwait(world, replica, term, ttlMs))) return
    if (replica.machine.leases.find(lease) !== undefined)
      world.broken('leases', `lease ${lease}, with a TTL of ${ttlMs} ms, expires too late at ${node.id}`)
  }
}

/** Checks the same bound for the lock of a process that has just died. */
export async function expectDeadHolderExpiry(world: WorldView, lease: bigint, ttlMs: number): Promise<void> {
  const replica = world.leaderNode?.replica
  if (replica === undefined) return
  const { term } = replica.core.view()
  // A new leader starts its timers once it has applied an entry.
  if (!(await world.writeAsRoot(NOTHING))) return
  await tickAfter(replica, CHECK_MS)
  const endsAt = replica.machine.leases.find(lease)?.endsAt
  if (endsAt === undefined || !(await outwait(world, replica, term, ttlMs))) return
  world.countTurn('dead holders checked against their bound')
  const remaining = replica.machine.leases.find(lease)
  if (remaining !== undefined && !world.excuse('a renewal was on its way', remaining.endsAt !== endsAt))
    world.broken('locks', `the lease ${lease} of a dead holder, with a TTL of ${ttlMs} ms, expires too late`)
}

/** Waits until a lease whose timer is running must have ended. Resolves to false if the term ends first. */
async function outwait(world: WorldView, replica: Replica, term: number, ttlMs: number): Promise<boolean> {
  await tickAfter(replica, ttlMs + CHECK_MS)
  // The expiry has been proposed by now. In a long queue, a fair batch may let the first write overtake it.
  const hasWritten = (await world.writeAsRoot(NOTHING)) && (await world.writeAsRoot(NOTHING))
  const isSameTerm = world.leaderNode?.replica === replica && replica.core.view().term === term
  if (world.excuse('the term ended first', !isSameTerm) || world.excuse('a write failed', !hasWritten))
    return false
  world.checked('the bound on an expiry')
  return true
}

/** Resolves at a node's first periodic work after this much time on its clock, or never if it stops first. */
function tickAfter({ events, scheduler: { clock } }: Replica, milliseconds: number): Promise<void> {
  const end = clock.now() + milliseconds
  return new Promise((resolve) => {
    const unsubscribe = events.ticked.subscribe(() => {
      if (clock.now() <= end) return
      unsubscribe()
      resolve()
    })
  })
}
