import { Relay } from '../../src/tools/chaos/index.ts'
import type { NodeProcess } from './node.ts'

/**
 * Delays the traffic between local nodes, and between them and their clients. It all goes through relays in this
 * process, which should therefore stay idle during a measurement.
 */
export class Latency {
  readonly #peers: Relay
  readonly #clients: Relay

  private constructor(peers: Relay, clients: Relay) {
    this.#peers = peers
    this.#clients = clients
  }

  /** @param delayMs in each direction */
  static async create(nodes: readonly NodeProcess[], delayMs: number): Promise<Latency> {
    const portsOf = (address: 'address' | 'peerAddress') =>
      nodes.map((node) => [node.id, Number(node[address].split(':')[1])] as const)
    const peers = await Relay.listen({ nodes: new Map(portsOf('peerAddress')) })
    // The client accepts no connections, so it needs no port.
    const clients = await Relay.listen({ nodes: new Map([['client', 0], ...portsOf('address')]) })
    // Both ends of a link add to its delay.
    const half = { delayMs: delayMs / 2, lossRate: 0 }
    peers.setFaults({ cuts: [], slow: Object.fromEntries(nodes.map(({ id }) => [id, half])) })
    clients.setFaults({ cuts: [], slow: { client: { delayMs, lossRate: 0 } } })
    return new Latency(peers, clients)
  }

  clientAddress({ id }: NodeProcess): string {
    return this.#clients.address('client', id)
  }

  peerAddress(from: NodeProcess, to: NodeProcess): string {
    return from === to ? to.peerAddress : this.#peers.address(from.id, to.id)
  }

  async close(): Promise<void> {
    await Promise.all([this.#peers.close(), this.#clients.close()])
  }
}
