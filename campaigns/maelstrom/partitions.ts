import type { Rng } from '../sim/engine/rng.ts'

export type BlockedLinks = ReadonlyMap<string, ReadonlySet<string>>

/** Each node receives only from its own group. */
function groups(...members: readonly (readonly string[])[]): BlockedLinks {
  const all = members.flat()
  return new Map(
    members.flatMap((group) =>
      group.map((id) => [id, new Set(all.filter((other) => !group.includes(other)))]),
    ),
  )
}

const KINDS: Readonly<Record<string, (nodes: readonly string[], rng: Rng) => BlockedLinks>> = {
  /** One node is isolated. */
  one: (nodes) => groups(nodes.slice(0, 1), nodes.slice(1)),
  /** A majority on one side, and the rest on the other. */
  halves: (nodes) => {
    const size = Math.floor(nodes.length / 2)
    return groups(nodes.slice(0, size), nodes.slice(size))
  },
  /** Every node can reach a majority, but each a different one. */
  ring: (nodes) => {
    const reach = Math.floor(nodes.length / 4) || 1
    return new Map(
      nodes.map((id, position) => {
        const distance = (other: number): number => {
          const apart = Math.abs(other - position)
          return Math.min(apart, nodes.length - apart)
        }
        return [id, new Set(nodes.filter((_, other) => distance(other) > reach))]
      }),
    )
  },
  /** One node can receive but not send. */
  mute: (nodes) => new Map(nodes.slice(1).map((id) => [id, new Set(nodes.slice(0, 1))])),
}

/** Picks a random partition: its name, and the blocked links. */
export function randomPartition(nodes: readonly string[], rng: Rng): { name: string; deaf: BlockedLinks } {
  const name = rng.pick(Object.keys(KINDS))
  return { name, deaf: KINDS[name]!(rng.shuffled(nodes), rng) }
}
