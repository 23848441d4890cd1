// A sole founder with an empty disk cannot tell a new cluster from one that has grown since it founded it. It must
// start at once, so it founds a second cluster, and learns the truth only when a member of the first one calls it.
import type { Logger } from 'pino'
import { OlderCopyError } from '../../common/errors.ts'
import type { NodeConfig } from '../../config/config.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ForeignNode } from '../../transport/transport.ts'
import type { Members } from '../membership/members.ts'

/** A node that is not a member here, and has addressed this node by its id. */
export type Caller = Pick<ForeignNode, 'clientAddress' | 'clusterName' | 'id' | 'inMajority'>

export interface DisplacementFacts {
  /** This node is the only member, and no other has ever connected to its data directory. */
  readonly hasAlwaysBeenAlone: boolean
  /** Its cluster was restored, recovered or promoted, and so was meant to take the place of another. */
  readonly isSuccessor: boolean
  readonly isCallerInMajority: boolean
  /** The caller is in this very cluster, so this directory is a copy from before the cluster grew. */
  readonly hasSameIdentity: boolean
  /** The caller reports another cluster name. A second founding repeats the name, so the address was only reused. */
  readonly hasOtherName: boolean
}

/** True if this node must stop, because clients would take it for a member of the caller's cluster. */
export function isDisplaced(facts: DisplacementFacts): boolean {
  if (facts.hasOtherName) return false
  return facts.hasAlwaysBeenAlone && facts.isCallerInMajority && (facts.hasSameIdentity || !facts.isSuccessor)
}

/** `OlderCopyError` adds the other explanation, a reused address. */
export function displacedError(id: NodeId, path: string, caller: Caller): OlderCopyError {
  return new OlderCopyError(
    `${id} ran as a cluster of its own, but ${caller.id} belongs to a working cluster that has ${id} as a member. ` +
      `${id} has stopped, and ${path} keeps any writes that it accepted. If it is that member and has lost its data, ` +
      `move this directory away, start ${id} with --join ${caller.clientAddress || 'HOST:PORT'}, ` +
      `and run \`balsa members replace ${id}\`.`,
    { displaced: true },
  )
}

type FoundingSettings = Pick<NodeConfig, 'bootstrap' | 'id' | 'isFounder' | 'join' | 'peers'>

/** Warns once that the cluster has outgrown the settings with which this node would found it again. */
export function warnOnceGrown(
  settings: FoundingSettings,
  members: Members,
  logger: Pick<Logger, 'warn'>,
): void {
  const { bootstrap, id, isFounder, join, peers } = settings
  let isDue = bootstrap !== false && peers.size === 1 && (join === undefined || isFounder === true)
  const check = (): void => {
    if (!isDue || members.others.size === 0) return
    isDue = false
    logger.warn(
      `the cluster has other members now, so add --bootstrap off to the settings of ${id}: ` +
        'otherwise, if it loses its disk, it serves an empty store until they reach it',
    )
  }
  members.onChange(check)
  check()
}
