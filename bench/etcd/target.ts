import type { Cluster } from '../clusters/cluster.ts'
import type { NodeProcess } from '../clusters/node.ts'

/** The roles of the nodes that the duel calls. */
export const ROLES = Object.freeze(['leader', 'follower'] as const)

/** One of {@link ROLES}. */
export type Role = (typeof ROLES)[number]

/** A contestant's cluster, and the node in it that has the role to measure. */
export class Target {
  readonly label: string
  readonly role: Role
  readonly system: Cluster
  /** When the cluster became ready, as a `performance.now()` timestamp. */
  readonly startedAt = performance.now()
  #leader: NodeProcess
  #term: number

  /** Waits until the cluster has a leader. */
  static async of(label: string, role: Role, system: Cluster): Promise<Target> {
    // Read the term first, so that the next refresh detects an election between the two calls.
    const term = await system.term()
    return new Target(label, role, system, term, await system.leader())
  }

  private constructor(label: string, role: Role, system: Cluster, term: number, leader: NodeProcess) {
    this.label = label
    this.role = role
    this.system = system
    this.#term = term
    this.#leader = leader
  }

  /** The node that had the role at the last refresh. */
  get member(): NodeProcess {
    const leader = this.#leader
    return this.role === 'leader' ? leader : this.system.nodes.find(({ id }) => id !== leader.id)!
  }

  /** Returns whether there was an election since the last refresh, even one that the same node won. */
  async refresh(): Promise<boolean> {
    const term = await this.system.term()
    if (term === this.#term) return false
    this.#term = term
    this.#leader = await this.system.leader()
    return true
  }
}
