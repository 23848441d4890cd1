import type { LogIndex, LogPosition, NodeId, Term } from '../../raft/types.ts'
import { converted, fixed32, message, string, uint, unlessZero } from '../encoding/codec.ts'

/** The record that every batch of the log store updates (message LogState of raft.proto). */
export interface LogState {
  /** Incremented with each synced batch. */
  readonly batchNumber: number
  readonly currentTerm: Term
  /** The candidate that this node voted for in `currentTerm`. */
  readonly votedFor: NodeId | undefined
  /** See `HardState`; 0 if it is absent there. */
  readonly abstainsMs: number
  readonly firstIndex: LogIndex
  readonly lastIndex: LogIndex
  readonly lastChecksum: number
  /** The index of the newest configuration entry. 0 while the initial members are in use. */
  readonly membershipIndex: LogIndex
  readonly stateDirectory: string
  /** The number of records with held writes. */
  readonly heldRecords: number
  /** The position before `firstIndex`. All zeros until the log is compacted. */
  readonly boundary: LogPosition
}

/** The encoded form of the state. */
interface EncodedState extends Omit<LogState, 'boundary'> {
  readonly boundaryIndex: LogIndex
  readonly boundaryTerm: Term
  readonly boundaryChecksum: number
}

const logState = converted<EncodedState, LogState>(
  message<EncodedState>({
    batchNumber: [1, uint],
    currentTerm: [2, uint],
    votedFor: [3, unlessZero(string)],
    firstIndex: [4, uint],
    lastIndex: [5, uint],
    lastChecksum: [6, fixed32],
    membershipIndex: [7, uint],
    stateDirectory: [8, string],
    boundaryIndex: [9, uint],
    boundaryTerm: [10, uint],
    boundaryChecksum: [11, fixed32],
    abstainsMs: [12, uint],
    heldRecords: [13, uint],
  }),
  // Listed explicitly, because this runs on every append and object rest is slow in V8.
  (state) => ({
    batchNumber: state.batchNumber,
    currentTerm: state.currentTerm,
    votedFor: state.votedFor,
    firstIndex: state.firstIndex,
    lastIndex: state.lastIndex,
    lastChecksum: state.lastChecksum,
    membershipIndex: state.membershipIndex,
    stateDirectory: state.stateDirectory,
    boundaryIndex: state.boundary.index,
    boundaryTerm: state.boundary.term,
    boundaryChecksum: state.boundary.checksum,
    abstainsMs: state.abstainsMs,
    heldRecords: state.heldRecords,
  }),
  ({ boundaryIndex: index, boundaryTerm: term, boundaryChecksum: checksum, ...state }) => ({
    boundary: { index, term, checksum },
    ...state,
  }),
)

/** Encodes the log's state. Throws a WireError if a number is not an integer from 0 to 2^53 − 1. */
export function encodeLogState(state: LogState): Uint8Array {
  return logState.encode(state)
}

/** Decodes the log's state. Throws a WireError if it is invalid. */
export function decodeLogState(bytes: Uint8Array): LogState {
  return logState.decode(bytes)
}
