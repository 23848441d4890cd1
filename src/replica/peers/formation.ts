import type { NodeId } from '../../raft/types.ts'
import type { Peer } from '../../transport/transport.ts'

/**
 * Tracks the formation of a new cluster. A node with an empty disk cannot tell on its own whether the cluster is new,
 * or whether it has lost data that it acknowledged to an existing one. Two such nodes out of three would elect a
 * leader with no data. So the node does not participate until all the others have reported that they are new too, or
 * until one that has already participated accepts this disk.
 *
 * The second way exists for `balsa members replace`. A founder with `--join` does without it, since it can join a
 * running cluster instead, and waits until every other founder has accepted its disk. Each founder that has ever
 * participated then knows the disks of all the others, and refuses one that was wiped.
 *
 * A restored node refuses empty founders until it has taken part in an election. That needs a majority with the
 * restored data, so the empty ones are a minority by then, and cannot lead before they have caught up.
 */
export class ClusterFormation {
  /** Nodes that have not responded yet. Empty once the cluster has formed. */
  readonly pendingFounders: Set<NodeId>
  readonly #needsAll: boolean

  /**
   * @param others the other founders
   * @param needsAll true for a founder with `--join`
   */
  constructor(others: Iterable<NodeId>, needsAll: boolean) {
    this.pendingFounders = new Set(others)
    this.#needsAll = needsAll
  }

  /** Call when this node and a peer have admitted each other. */
  markAdmitted({ id, isNew, joined }: Pick<Peer, 'id' | 'isNew' | 'joined'>): void {
    if (this.#needsAll) {
      // The replacement for a founder does not know the disks of the others.
      if (joined !== true) this.pendingFounders.delete(id)
    } else if (isNew) this.pendingFounders.delete(id)
    else this.pendingFounders.clear()
  }

  /** Call when a peer participates: the cluster has formed, possibly with a node that this one has not seen. */
  markFormed(): void {
    if (!this.#needsAll) this.pendingFounders.clear()
  }
}
