import type { NodeProcess } from '../../bench/clusters/node.ts'
import { Relay } from '../../src/tools/chaos/index.ts'

/** Clients at the `steered` entrance can be kept at one node while they start. */
const ENTRANCES = ['open', 'steered'] as const
export type Entrance = (typeof ENTRANCES)[number]

/** How a client reaches the cluster: at the addresses of the nodes, or only at that of a balancer. */
export const VIAS = Object.freeze(['direct', 'tcp', 'nginx', 'haproxy'] as const)
export type Via = (typeof VIAS)[number]

/** The links between the clients and the nodes. */
export interface Entrances {
  /** The address that a node advertises. */
  addressOf(id: string): string
  endpointsOf(nodes: readonly NodeProcess[], via: Via, entrance?: Entrance): string[]
  /** Makes clients start at this node, until `openAll`. */
  steerTo(node: NodeProcess): Promise<void> | void
  openAll(): Promise<void> | void
  cutOff(node: NodeProcess): Promise<void> | void
}

/** Clients know and reach all nodes. */
export class DirectEntrances implements Entrances {
  readonly #nodes: readonly NodeProcess[]
  readonly #relay: Relay

  private constructor(nodes: readonly NodeProcess[], relay: Relay) {
    this.#nodes = nodes
    this.#relay = relay
  }

  static async create(nodes: readonly NodeProcess[]): Promise<DirectEntrances> {
    const ports = new Map(nodes.map(({ id, address }) => [id, Number(address.split(':')[1])]))
    // Clients accept no connections, so they need no port.
    for (const entrance of ENTRANCES) ports.set(entrance, 0)
    return new DirectEntrances(nodes, await Relay.listen({ nodes: ports }))
  }

  addressOf(id: string, entrance: Entrance = 'open'): string {
    return this.#relay.address(entrance, id)
  }

  endpointsOf(nodes: readonly NodeProcess[], _via: Via, entrance?: Entrance): string[] {
    return nodes.map(({ id }) => this.addressOf(id, entrance))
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
