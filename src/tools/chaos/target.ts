/** All fault kinds, as named on the command line and in scenario files. */
export const FAULT_KINDS = Object.freeze(['kill', 'stop', 'pause', 'cut', 'slow', 'disk'] as const)

/** A kind of fault. `start` undoes `kill` and `stop`, `resume` undoes `pause`, and `heal` undoes the others. */
export type FaultKind = (typeof FAULT_KINDS)[number]

/** Degrades a node's links to all other nodes, in both directions. */
export interface Slowness {
  /** Delay added to every packet, in milliseconds. */
  readonly delayMs: number
  /** The fraction of packets lost, in [0, 1). TCP retransmits them. */
  readonly lossRate: number
  /**
   * The bandwidth in Mbit/s between this node and each peer, in each direction, shared by all connections between the
   * two. Unlimited if omitted.
   */
  readonly mbitPerSecond?: number
}

/**
 * A cluster to inject faults into. Nodes are identified by ID (n1, n2, …).
 *
 * Every method resolves once it has taken full effect, and rejects if it fails or is not in `supports`. A call that
 * has no effect, such as killing a dead node or starting a running one, is not an error.
 */
export interface ChaosTarget {
  /** The node IDs, sorted. */
  readonly nodes: readonly string[]
  /** Maps each node ID to a client address (`host:port`) that is reachable from here. */
  readonly endpoints: ReadonlyMap<string, string>
  readonly supports: ReadonlySet<FaultKind>
  /** Kills a node with SIGKILL, even if it is paused. Resolves once the process has exited. */
  kill(id: string): Promise<void>
  /** Stops a node with SIGTERM, as an operator would, resuming it first if paused. Resolves once it has exited. */
  stop(id: string): Promise<void>
  /** Starts a node that was killed or stopped, or that exited on its own. Resolves once its process is running. */
  start(id: string): Promise<void>
  /** Freezes a node's process. Its connections stay open, but it does not respond. */
  pause(id: string): Promise<void>
  /** Resumes a paused node. */
  resume(id: string): Promise<void>
  /** Blocks everything that `from` sends to `to`. The other direction and clients are not affected. */
  cut(from: string, to: string): Promise<void>
  /** Makes the links between a node and all others slow or lossy. A second call replaces the first. */
  slow(id: string, slowness: Slowness): Promise<void>
  /** Fills the disk that holds a node's data, until `heal`. */
  fillDisk(id: string): Promise<void>
  /** Reads a node's log since this Unix time in milliseconds. The result may also include earlier lines. */
  log(id: string, sinceMs: number): Promise<string>
  /** Removes all link and disk faults (cut, slow, fillDisk). Does not start or resume nodes. */
  heal(): Promise<void>
  /** Heals the cluster and releases the target's resources. Nodes are left as they are. */
  [Symbol.asyncDispose](): Promise<void>
}
