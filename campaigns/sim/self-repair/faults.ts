import { IDENTITY_FILE } from '../../../src/storage/identity.ts'
import { PEERS_FILE } from '../../../src/storage/peers-file.ts'
import type { Rng } from '../engine/rng.ts'
import type { Fault } from '../faults/fault.ts'
import { MACHINE_FAULTS } from '../faults/index.ts'
import type { SimulatedNode } from '../node.ts'
import type { World } from '../world.ts'

/** True if the cluster has committed a configuration in which the node votes with its current disk. */
export function isRepaired(node: SimulatedNode, { plan }: World): boolean {
  const { replica } = node
  if (replica === undefined || node.isDamaged) return false
  const { identity, hasLeader } = replica.standing()
  const { configurations } = replica.core.view()
  const isOwn = (recorded = 0): boolean =>
    recorded === 0
      ? identity.joined === undefined && plan.selfRepair!.founders.includes(node.id)
      : recorded === identity.incarnation
  return (
    hasLeader &&
    replica.servingGuard.refusal === undefined &&
    configurations.every(
      ({ configuration: { voters, learners, contacts } }) =>
        (node.id === plan.swarm?.readReplica ? learners : voters).includes(node.id) &&
        isOwn(contacts.get(node.id)?.incarnation),
    )
  )
}

/** Names a node, with what its status says. */
function describeNode({ conditions, id, up }: SimulatedNode): string {
  return `${id} (${up ? conditions.map(({ message }) => message).join('; ') || 'serving' : 'down'})`
}

/** The time allowed for all nodes to replace their disks, one at a time, in milliseconds. */
const REPAIR_MS = 60_000
const REPAIR_POLL_MS = 250

/** Runs until every node has its vote, or the time is up. Returns the nodes that still lack it. */
export function runUntilRepaired(world: World): SimulatedNode[] {
  const end = world.events.now + REPAIR_MS
  for (;;) {
    world.until(world.events.now + REPAIR_POLL_MS)
    const broken = world.nodes.filter((node) => !isRepaired(node, world))
    if (broken.length === 0 || world.events.now >= end || world.breach !== undefined) return broken
  }
}

export function reportUnrepaired(world: World, nodes: readonly SimulatedNode[]): void {
  const names = nodes.map(describeNode).join(' and ')
  world.broken('regaining votes', `within ${REPAIR_MS} ms, ${names} did not become a voter again`)
}

function addUnprovenFounders(world: World): void {
  const { founders } = world.plan.selfRepair!
  // A founder that missed the founding cannot prove that its disk is the original, and so counts as lost too.
  const { leaders, shadows } = world.invariants
  for (const id of founders)
    if (leaders.size > 0 && shadows.get(id)!.durableTerm === 0) world.lostDisks.add(world.node(id))
  // So does one that is still catching up after it was replaced for that reason. Without a leader, any node may
  // hold the configuration that will count.
  for (const { configuration } of world.leaderNode?.replica?.core.view().configurations ?? shadows.values())
    for (const id of configuration.learners) if (founders.includes(id)) world.lostDisks.add(world.node(id))
}

/** True if no other founder's disk shows that the cluster exists. The first founder may have been down at the first election. */
function isLastWitness({ id }: SimulatedNode, { plan, invariants }: World): boolean {
  const witnesses = plan.selfRepair!.founders.filter((each) => invariants.shadows.get(each)!.durableTerm > 0)
  return invariants.leaders.size > 0 && witnesses.length === 1 && witnesses[0] === id
}

/** Picks a node whose disk may be lost and stops it, or returns undefined if that is not allowed now. */
function takeVictim(world: World, rng: Rng): SimulatedNode | undefined {
  const { founders, isReckless, keepsBootstrap, voters } = world.plan.selfRepair!
  const node = world.node(world.leaderOrAny(rng))
  if (keepsBootstrap && (node.id === founders[0] || isLastWitness(node, world))) return undefined
  for (const each of world.lostDisks) if (isRepaired(each, world)) world.lostDisks.delete(each)
  addUnprovenFounders(world)
  const margin = voters === world.voterIds.length && founders.length === voters ? (voters - 1) >> 1 : 1
  if (!isReckless && new Set(world.lostDisks).add(node).size > margin) return undefined
  world.lostDisks.add(node)
  node.crash(rng.chance(0.5))
  return node
}

function diskLoss(name: string, weight: number, durationMs: number, lose: Loss): Fault<World> {
  return {
    name,
    weight,
    minNodes: 3,
    durationMs,
    apply(world, rng) {
      const node = takeVictim(world, rng)
      return node && lose(node, rng, world)
    },
  }
}

type Loss = (node: SimulatedNode, rng: Rng, world: World) => () => void

const wipe = diskLoss('wipe', 30, 600, (node) => {
  node.swapDisk()
  return () => node.start()
})

const damage = diskLoss('damage', 15, 600, (node, rng, world) => {
  // Damaged data stays in place until there is a leader, which there never is without all founders.
  if (world.invariants.leaders.size > 0) node.damage(rng.pick([IDENTITY_FILE, PEERS_FILE]))
  return () => node.start()
})

/** The node starts without its volume, and later gets it back. */
const unmounted = diskLoss('unmounted', 10, 4000, (node, rng, world) => {
  const volume = node.swapDisk()
  node.start()
  return () => {
    const { isReckless } = world.plan.selfRepair!
    // Giving up the temporary disk is another loss, which the majority may not be able to afford.
    addUnprovenFounders(world)
    if (!isReckless && [...world.lostDisks].some((other) => other !== node)) return
    world.lostDisks.add(node)
    node.crash(rng.chance(0.5))
    node.swapDisk(volume)
    node.start()
  }
})

/** A node stays away for longer than the grace period. */
const absence: Fault<World> = {
  name: 'absence',
  weight: 8,
  minNodes: 3,
  durationMs: 8000,
  apply(world, rng) {
    const node = world.node(world.anyNode(rng))
    return node.crash(true) ? () => node.start() : undefined
  },
}

export const SELF_REPAIR_FAULTS: readonly Fault<World>[] = Object.freeze([
  ...MACHINE_FAULTS,
  wipe,
  damage,
  unmounted,
  absence,
])
