import type { Rng } from '../engine/rng.ts'
import type { World } from '../world.ts'
import type { Undo, Fault, FaultTarget } from './fault.ts'

type Cut = readonly [from: string, to: string]

/** Blocks these directed links. In 40% of cases, it also resets their connections. */
function block(world: FaultTarget, rng: Rng, cuts: readonly Cut[]): Undo {
  const reset = rng.chance(0.4)
  for (const [from, to] of cuts) {
    world.network.block(from, to)
    if (reset) world.network.reset(from, to)
  }
  return () => {
    for (const [from, to] of cuts) world.network.unblock(from, to)
  }
}

/** All links between two groups, in both directions. */
function between(some: readonly string[], others: readonly string[]): Cut[] {
  return some.flatMap((one) =>
    others
      .filter((other) => other !== one)
      .flatMap((other): Cut[] => [
        [one, other],
        [other, one],
      ]),
  )
}

function partition(
  name: string,
  weight: number,
  minNodes: number,
  cut: (world: FaultTarget, rng: Rng) => Cut[],
): Fault {
  return {
    name,
    weight,
    minNodes,
    durationMs: 2500,
    apply: (world, rng) => block(world, rng, cut(world, rng)),
  }
}

/** Splits the cluster into two groups. Clients can reach either one group or both. */
const halves = partition('partition-halves', 3, 3, (world, rng) => {
  const nodes = rng.shuffled(world.ids)
  const size = 1 + rng.below(nodes.length - 1)
  const [some, others] = [nodes.slice(0, size), nodes.slice(size)]
  const clients = world.clientNames.filter(() => rng.chance(0.5))
  return [...between(some, others), ...(rng.chance(0.5) ? between(clients, others) : [])]
})

/** One node can receive but not send, or vice versa. */
const oneWay = partition('partition-one-way', 2, 3, (world, rng) => {
  const target = world.anyNode(rng)
  const out = rng.chance(0.5)
  const others = world.ids.filter((id) => id !== target)
  return others.map((id): Cut => (out ? [target, id] : [id, target]))
})

const isolatedLeader = partition('isolated-leader', 3, 3, (world, rng) => {
  const leader = world.leaderOrAny(rng)
  const clients = rng.chance(0.5) ? between([leader], world.clientNames) : []
  return [...between([leader], world.ids), ...clients]
})

/** Splits the nodes into two groups, except for one node that can reach both. */
const bridge = partition('bridge-node', 2, 3, (world, rng) => {
  const [, ...rest] = rng.shuffled(world.ids)
  const middle = Math.floor(rest.length / 2)
  return between(rest.slice(0, middle), rest.slice(middle))
})

const clientCutOff = partition('client-cut-off', 1, 1, (world, rng) =>
  between([rng.pick(world.clientNames)], world.ids),
)

/** A link that repeatedly goes down and comes back up. */
const flapping: Fault = {
  name: 'flapping-link',
  weight: 2,
  minNodes: 3,
  durationMs: 3000,
  apply(world, rng) {
    const target = world.leaderOrAny(rng)
    const others = world.ids.filter((id) => id !== target)
    const cuts = rng.chance(0.5) ? between([target], others) : between([target], [rng.pick(others)])
    const period = rng.between(20, 600)
    let undo: Undo | undefined = block(world, rng, cuts)
    let isDone = false
    const flap = (): void => {
      if (isDone) return
      undo?.()
      undo = undo === undefined ? block(world, rng, cuts) : undefined
      world.events.after(period * rng.between(0.5, 1.5), flap)
    }
    world.events.after(period, flap)
    return () => {
      isDone = true
      undo?.()
    }
  },
}

/** Isolates the leader together with a node that has its own clients and keeps requesting read indexes. */
export const STRANDED_READER: Fault<World> = {
  name: 'stranded-reader',
  weight: 3,
  minNodes: 5,
  durationMs: 2500,
  apply(world, rng) {
    const leader = world.leader ?? world.anyNode(rng)
    const { node } = rng.pick(world.unaryClients.filter((client) => client.node.id !== leader))
    const stranded = [leader, node.id]
    const others = world.ids.filter((id) => !stranded.includes(id))
    return block(world, rng, between(stranded, others))
  },
}

export const PARTITIONS: readonly Fault[] = [halves, oneWay, isolatedLeader, bridge, clientCutOff, flapping]
