import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeProcess } from '../../bench/clusters/node.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { PlaintextProxy, RISE_MS } from '../compat/proxy-recipes.ts'
import type { Entrances, Via } from './entrances.ts'
import { dropHandshakes, Forwarder } from '../compat/forwarder.ts'

type Balancer = Forwarder | PlaintextProxy

/** Each client knows only the address of its balancer, and connections to the advertised addresses time out. */
export class Balancers implements Entrances {
  readonly #advertised = new Map<string, number>()
  /** The links from all balancers to each node. */
  readonly #links = new Map<NodeProcess, Forwarder>()
  readonly #shared = new Map<Via, Balancer>()
  /** The shared balancers, and those of single clients. */
  readonly #balancers: Balancer[] = []

  static async create(nodes: readonly NodeProcess[], names: readonly Via[]): Promise<Balancers> {
    const created = new Balancers()
    const ports = await reservePorts(nodes.length)
    await dropHandshakes(ports)
    for (const [i, node] of nodes.entries()) {
      created.#advertised.set(node.id, ports[i]!)
      created.#links.set(node, await Forwarder.start([node.address]))
    }
    const targets = [...created.#links.values()].map(({ address }) => address)
    for (const name of names) {
      const dir = join(dirname(nodes[0]!.dataDir), name)
      const starting = name === 'tcp' ? Forwarder.start(targets) : PlaintextProxy.start(name, targets, dir)
      created.#shared.set(name, await starting)
    }
    created.#balancers.push(...created.#shared.values())
    return created
  }

  addressOf(id: string): string {
    return `127.0.0.1:${this.#advertised.get(id)}`
  }

  endpointsOf(_nodes: readonly NodeProcess[], via: Via): string[] {
    return [this.#shared.get(via)!.address]
  }

  /**
   * Starts a TCP balancer for one client, and returns its address. At the shared one, the connections of other clients
   * make the choice of a node random, so any number of attempts can reach the impaired node.
   */
  async addRoundRobin(): Promise<string> {
    const balancer = await Forwarder.start([...this.#links.values()].map(({ address }) => address))
    this.#balancers.push(balancer)
    return balancer.address
  }

  async steerTo(node: NodeProcess): Promise<void> {
    for (const [other, link] of this.#links) if (other !== node) link.close()
    this.#limitTcpTo([this.#links.get(node)!])
    // The health checks failed while the nodes were starting.
    await sleep(RISE_MS)
  }

  async openAll(): Promise<void> {
    for (const link of this.#links.values()) await link.open()
    this.#limitTcpTo([...this.#links.values()])
    await sleep(RISE_MS)
  }

  cutOff(node: NodeProcess): Promise<void> {
    return this.#links.get(node)!.unplug()
  }

  /** Refuses connections to a node while `task` runs, as the port of a stopped node does. */
  async refuseDuring(node: NodeProcess, task: () => Promise<void>): Promise<void> {
    const link = this.#links.get(node)!
    link.close()
    await task()
    await link.open()
  }

  /** Stops each balancer for this long. */
  async interrupt(ms: number): Promise<void> {
    const restart = async (balancer: Balancer): Promise<void> => {
      await balancer.close()
      await sleep(ms)
      await balancer.open()
    }
    await Promise.all(this.#balancers.map(restart))
  }

  /** Unlike the proxies, a TCP balancer does not skip a link that is closed. */
  #limitTcpTo(links: readonly Forwarder[]): void {
    for (const balancer of this.#balancers)
      if (balancer instanceof Forwarder) balancer.targets = links.map(({ address }) => address)
  }
}
