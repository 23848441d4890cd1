import type { Configuration } from '../../src/raft/configuration.ts'
import type { LogIndex, NodeId, Role, Term } from '../../src/raft/types.ts'

/** A node's state as observed from outside, based on its actions and its disk writes. */
export class Shadow {
  readonly id: NodeId
  /** The checksum of each entry in the core's log. Index 0 is the start of the log. */
  log: number[] = [0]
  /** The same for the durable log on disk, followed by the durable hard state. */
  durable: number[] = [0]
  durableTerm: Term = 0
  durableVote: NodeId | undefined
  /** What it has promised to other nodes and must never lose: a term, a vote, and a prefix of the log. */
  promisedTerm: Term = 0
  promisedVote: NodeId | undefined
  promised: { index: LogIndex; checksum: number } = { index: 0, checksum: 0 }
  up = false
  role: Role = 'follower'
  term: Term = 0
  leader: NodeId | undefined
  commitIndex: LogIndex = 0
  lastApplied: LogIndex = 0
  /** The last entry applied by its state machine, and the last one covered by a checkpoint on disk. */
  machineIndex: LogIndex = 0
  checkpointIndex: LogIndex = 0
  /** Where its log starts on disk, and the state directory that goes with it. */
  boundaryIndex: LogIndex = 0
  stateDirectory = 'state-1'
  /** Pending linearizable read rounds by ID, each with the last entry that was committed when it started. */
  readonly reads = new Map<number, LogIndex>()

  /** The configuration in effect after its last step. */
  configuration: Configuration

  constructor(id: NodeId, configuration: Configuration) {
    this.id = id
    this.configuration = configuration
  }
}
