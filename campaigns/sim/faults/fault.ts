import type { NodeId } from '../../../src/raft/types.ts'
import type { Dice } from '../engine/dice.ts'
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
  anyNode(dice: Dice): NodeId
  leaderOrAny(dice: Dice): NodeId
}

/** A fault that can be injected. To add one, just list it in `index.ts`. */
export interface Fault<Target = FaultTarget> {
  readonly name: string
  /** The relative probability of being chosen. */
  readonly weight: number
  /** The smallest cluster that the fault applies to. */
  readonly leastNodes: number
  /** The typical duration, in milliseconds. */
  readonly lastsMs: number
  /**
   * Injects the fault.
   *
   * @returns a function that ends it, or undefined if it is instantaneous or could not be applied
   */
  apply(world: Target, dice: Dice): Ending | undefined
}

/** Reverts a fault. Called once. */
export type Ending = () => void
