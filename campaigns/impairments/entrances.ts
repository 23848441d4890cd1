import type { NodeProcess } from '../../bench/clusters/node.ts'
import { Relay } from '../../src/tools/chaos/index.ts'

/** Clients at the `steered` entrance can be kept at one node while they start. */
const ENTRANCES = ['open', 'steered'] as const
export type Entrance = (typeof ENTRANCES)[number]

/** The links between the clients and the nodes. */
export class Entrances {
  readonly #nodes: readonly NodeProcess[]
  readonly #relay: Relay

  private constructor(nodes: readonly NodeProcess[], relay: Relay) {
    this.#nodes = nodes
    this.#relay = relay
  }

  static async create(nodes: readonly NodeProcess[]): Promise<Entrances> {
    const ports = new Map(nodes.map(({ id, address }) => [id, Number(address.split(':')[1])]))
    // Clients accept no connections, so they need no port.
    for (const entrance of ENTRANCES) ports.set(entrance, 0)
    return new Entrances(nodes, await Relay.listen({ nodes: ports }))
  }

  addressOf(id: string, entrance: Entrance = 'open'): string {
    return this.#relay.address(entrance, id)
  }

  steerTo(node: NodeProcess): void {
    this.#cut(this.#nodes.filter((other) => other !== node).map(({ id }) => ['steered', id]))
  }

  openAll(): void {
    this.#cut([])
  }

  cutOff({ id }: NodeProcess): void {
    this.#cut(ENTRANCES.map((entrance) => [entrance, id]))
  }

  #cut(links: readonly (readonly [Entrance, string])[]): void {
    const reversed = links.map(([entrance, id]) => [id, entrance] as const)
    this.#relay.setFaults({ cuts: [...links, ...reversed], slow: {} })
  }
}
