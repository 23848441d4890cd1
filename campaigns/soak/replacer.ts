import { UnavailableError, type BalsaClient, type MemberChange } from '../../src/index.ts'
import type { TestCluster, TestNode } from '../../test/support/cluster.ts'
import type { Killer } from './killer.ts'

/** How many nodes join and leave in a round. */
const NODES_PER_ROUND = 2

/** The delay before retrying a change that the leader refused temporarily. */
const RETRY_MS = 100

/** Replaces a live cluster's nodes: new ones join, and then the oldest leave. */
export class NodeReplacer {
  readonly #cluster: TestCluster
  readonly #client: BalsaClient
  #joined = 0

  constructor(cluster: TestCluster, client: BalsaClient) {
    this.#cluster = cluster
    this.#client = client
  }

  /** How many nodes were replaced. */
  get total(): number {
    return this.#joined
  }

  /** Runs one round. Other nodes are killed while new ones join, and may still be starting when the oldest leave. */
  async round(killer: Killer): Promise<void> {
    const oldest = this.#cluster.nodes.slice(0, NODES_PER_ROUND)
    const joining: TestNode[] = []
    for (let i = 0; i < NODES_PER_ROUND; i++) {
      const host = this.#cluster.nodes.at(-1)!
      joining.push(await this.#cluster.join(`m${++this.#joined}`, host))
      // A joining node's flags name a member that must stay up until it has joined.
      killer.spared = new Set([host, ...joining])
      await Promise.all([killer.round(), this.#change({ action: 'voter', id: joining.at(-1)!.id })])
    }
    killer.spared = new Set()
    for (const node of oldest) {
      await this.#change({ action: 'remove', id: node.id })
      await this.#cluster.leave(node)
    }
  }

  /** Retries until the leader accepts. It refuses unsafe changes while nodes are down. */
  async #change(change: MemberChange): Promise<void> {
    for (;;) {
      try {
        await this.#client.changeMembers([change])
        return
      } catch (error) {
        const isNew = change.action === 'voter' && /is not a member/.test(String(error))
        if (!(error instanceof UnavailableError) && !isNew) throw error
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS))
    }
  }
}
