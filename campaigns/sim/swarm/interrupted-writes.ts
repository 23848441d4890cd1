import type { Rng } from '../engine/rng.ts'
import type { Fault, Undo } from '../faults/fault.ts'
import type { SimulatedNode } from '../node.ts'
import type { World } from '../world.ts'

// A write is in flight for only milliseconds, so random faults rarely hit one. These faults bring their own writes.

type Failure = (world: World, leader: SimulatedNode, rng: Rng) => Undo | void

const LEADER_FAILURES: readonly Failure[] = [
  (_world, leader, rng) => (leader.crash(rng.chance(0.5)) ? () => leader.start() : undefined),
  (_world, leader) => (leader.pause() ? () => leader.resume() : undefined),
  (_world, leader) => leader.transferLeadership(undefined),
  (_world, leader) => leader.stop(),
  isolate,
  disconnect,
]

/** About the time from a client's call to the commit of its write, in milliseconds. */
function flightMs({ plan }: World): number {
  return 10 * plan.latencyMs + 2 * plan.syncMs
}

function isolate({ ids, network }: World, { id }: SimulatedNode): Undo {
  const links = ids.flatMap((other) => [[id, other] as const, [other, id] as const])
  for (const link of links) network.block(...link)
  return () => links.forEach((link) => network.unblock(...link))
}

function disconnect({ ids, network }: World, { id }: SimulatedNode, rng: Rng): void {
  network.reset(id, rng.pick(ids.filter((other) => other !== id)))
}

/** Makes the leader fail amid writes. Once the other faults have ended, no client of another node may notice. */
export function failLeader(world: World, leader: SimulatedNode, rng: Rng): void {
  const survivors = world.isInjectingFaults ? [] : world.nodes.filter((node) => node !== leader)
  world.swarm!.sessionless!.burst(1.5 * flightMs(world), survivors)
  strike(world, rng, () => rng.pick(LEADER_FAILURES)(world, leader, rng))
}

/** Injects a failure once the writes are under way, for up to three election timeouts. */
function strike(world: World, rng: Rng, fail: () => Undo | void): void {
  world.events.after(flightMs(world), () => {
    const undo = fail()
    if (undo) world.undoAfter(rng.between(1, 3) * world.plan.electionMs, undo)
  })
}

/** A follower loses its connection while its writes wait for the leader's disk. */
const queuedWrites: Failure = (world, leader, rng) => {
  leader.disk.behavior.slowness *= 500
  world.swarm!.sessionless!.burst(flightMs(world))
  world.events.after(2 * flightMs(world), () => disconnect(world, leader, rng))
  return () => void (leader.disk.behavior.slowness /= 500)
}

/** Writes arrive long after their connection broke, sometimes when the same node leads a later term. */
const lateWrites: Failure = (world, leader, rng) => {
  const { events, network, nodes } = world
  const origin = rng.pick(nodes.filter((node) => node !== leader))
  const link = network.link(origin.id, leader.id)
  const delayMs = rng.between(500, 1500)
  link.addedMs += delayMs
  world.swarm!.sessionless!.burst(0)
  strike(world, rng, () => {
    link.addedMs = Math.max(0, link.addedMs - delayMs)
    network.reset(origin.id, leader.id)
  })
  if (rng.chance(0.5)) return
  events.after(0.3 * delayMs, () => leader.transferLeadership(undefined))
  events.after(0.6 * delayMs, () => world.leaderNode?.transferLeadership(leader.id))
}

/** A node misses the entries of its writes, and may get a snapshot instead. */
const missedWrites: Failure = (world, _leader, rng) => {
  world.swarm!.sessionless!.burst(flightMs(world))
  strike(world, rng, () => isolate(world, rng.pick(world.nodes)))
}

export const INTERRUPTED_WRITES: readonly Fault<World>[] = Object.entries({
  'failover-amid-writes': failLeader,
  'queued-writes': queuedWrites,
  'late-writes': lateWrites,
  'missed-writes': missedWrites,
}).map(([name, fail]) => ({
  name,
  weight: 1,
  minNodes: 3,
  durationMs: 300,
  apply(world, rng) {
    const { leaderNode, nodes } = world
    if (leaderNode === undefined || nodes.length === 1) return undefined
    return fail(world, leaderNode, rng) ?? undefined
  },
}))
