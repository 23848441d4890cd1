import type { TestCluster, TestNode } from '../../test/support/cluster.ts'
import type { Rng } from '../sim/engine/rng.ts'

/** The kinds of kill round, with their relative probabilities. */
const ROUNDS = Object.freeze([
  { name: 'one', weight: 10 },
  { name: 'starting', weight: 6 },
  { name: 'two', weight: 4 },
  { name: 'all', weight: 2 },
  { name: 'rolling', weight: 3 },
] as const)

export type RoundName = (typeof ROUNDS)[number]['name']

/** Kills a cluster's nodes with SIGKILL at times determined by a seed, and detects unexpected exits. */
export class Killer {
  readonly #cluster: TestCluster
  readonly #rng: Rng
  /** Kills by kind of round. */
  readonly kills: Record<RoundName, number> = { one: 0, starting: 0, two: 0, all: 0, rolling: 0 }
  /** Descriptions of nodes that exited without being killed. */
  readonly deaths: string[] = []
  /** Nodes that are never killed. */
  spared: ReadonlySet<TestNode> = new Set()
  /** Kill one node at a time, and only when all are serving, so that a majority is always up. */
  singly = false

  constructor(cluster: TestCluster, rng: Rng) {
    this.#cluster = cluster
    this.#rng = rng
  }

  get total(): number {
    return Object.values(this.kills).reduce((sum, count) => sum + count, 0)
  }

  /** Starts a node, which from then on must exit only when killed. */
  start(node: TestNode): void {
    if (node.running) return
    node.start()
    void node.ended.then(({ code, signal }) => {
      if (signal === 'SIGKILL') return
      this.deaths.push(`${node.id} exited with code ${code}, signal ${signal}:\n${node.log.slice(-3000)}`)
    })
  }

  /**
   * Runs one round of kills and restarts. Resolves once all nodes are restarted, without waiting until they are
   * ready.
   */
  async round(): Promise<void> {
    const { name } = this.singly ? ROUNDS[0] : this.#rng.weighted(ROUNDS, ({ weight }) => weight)
    if (this.singly) await this.#waitUntilAllServe()
    const nodes = this.#rng.shuffled(this.#cluster.nodes.filter((node) => !this.spared.has(node)))
    const [first, second] = nodes as [TestNode, TestNode]
    switch (name) {
      case 'one':
        await this.#killAndRestart(name, first)
        break
      case 'starting':
        // Kill it repeatedly, at random points during startup.
        for (let again = 1 + this.#rng.below(3); again >= 0; again--) {
          await this.#killAndRestart(name, first)
          await this.#sleepRandomly(900)
        }
        break
      case 'two':
        await Promise.all([first, second].map((node) => this.#killAndRestart(name, node)))
        break
      case 'all':
        await Promise.all(nodes.map((node) => this.#killAndRestart(name, node)))
        break
      case 'rolling':
        for (const node of nodes) {
          await this.#killAndRestart(name, node)
          await this.#sleepRandomly(500)
        }
    }
  }

  async #waitUntilAllServe(): Promise<void> {
    await this.#cluster.until('all nodes to serve', async () => {
      const serving = (await this.#cluster.statuses()).filter(({ health }) => health === 'serving')
      return serving.length === this.#cluster.nodes.length || undefined
    })
  }

  async #killAndRestart(round: RoundName, node: TestNode): Promise<void> {
    if (node.running) {
      this.kills[round]++
      await node.kill()
    }
    await this.#sleepRandomly(250)
    this.start(node)
  }

  /** Sleeps for a random time, usually short and at most `maxMs`. */
  async #sleepRandomly(maxMs: number): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, maxMs * this.#rng.unit() ** 2))
  }
}
