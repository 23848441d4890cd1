import type { NodeId } from '../../../src/raft/types.ts'
import type { Rng } from '../engine/rng.ts'
import type { Events } from '../engine/events.ts'
import type { Network } from '../engine/network.ts'
import type { SimulatedNode } from '../node.ts'

/** The view of a cluster that machine and network faults need. */
export interface FaultTarget {
  readonly events: Events
  readonly network: Network
  readonly ids: readonly NodeId[]
  readonly nodes: readonly SimulatedNode[]
  /** The hosts that connect to it. */
  readonly clientNames: readonly string[]
  node(id: NodeId): SimulatedNode
  anyNode(rng: Rng): NodeId
  leaderOrAny(rng: Rng): NodeId
}

/** A fault that can be injected. To add one, list it in `index.ts`, or plan it with `occasionally`. */
export interface Fault<Target = FaultTarget> {
  readonly name: string
  /** The relative probability of being chosen. */
  readonly weight: number
  /** The smallest cluster that the fault applies to. */
  readonly minNodes: number
  /** The typical duration, in milliseconds. */
  readonly durationMs: number
  /**
   * Injects the fault.
   *
   * @returns a function that ends it, or undefined if it is instantaneous or could not be applied
   */
  apply(world: Target, rng: Rng): Undo | undefined
}

/** Reverts a fault. Called once. */
export type Undo = () => void

/** A scheduled fault. */
export interface PlannedFault<Target> {
  /** Its index in the full plan. Shrinking a plan preserves these numbers. */
  readonly number: number
  readonly fault: Fault<Target>
  readonly at: number
  readonly durationMs: number
  readonly seed: number
}
