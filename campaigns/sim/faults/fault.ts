import type { NodeId } from '../../../src/raft/types.ts'
import type { Dice } from '../engine/dice.ts'
import type { Events } from '../engine/events.ts'
import type { Network } from '../engine/network.ts'
import type { SimulatedNode } from '../node.ts'

/** A cluster, as the faults of machines and networks see it. */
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

/** Something that can go wrong. A plug-in: it needs a place in the list of `index.ts`, and nothing else. */
export interface Fault<Target = FaultTarget> {
  readonly name: string
  /** How often it is chosen, compared with the others. */
  readonly weight: number
  /** It means nothing in a cluster of fewer. */
  readonly leastNodes: number
  /** About how long it lasts, in milliseconds. */
  readonly lastsMs: number
  /**
   * Lets it go wrong, now.
   *
   * @returns what ends it; undefined: it is over at once, or could not be done
   */
  apply(world: Target, dice: Dice): Ending | undefined
}

/** Puts right what a fault did. Called once. */
export type Ending = () => void
