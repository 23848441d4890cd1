import {
  LOG_START,
  type HardState,
  type LogEntry,
  type LogIndex,
  type LogPosition,
  type NodeId,
  type Term,
} from '../../../src/raft/types.ts'
import { configurationIn } from '../../../src/wire/log/configuration.ts'
import type { IndexedConfiguration } from '../../../src/raft/configuration.ts'
import type { InitialState } from '../../../src/raft/state.ts'
import type { Write } from '../../../src/raft/boundary.ts'

/** The persisted state machine, and its last applied entry. */
export interface Checkpoint {
  readonly applied: LogIndex
  readonly values: ReadonlyMap<string, string>
}

/** A leader's checkpoint in transit to a follower. */
export interface ModelSnapshot {
  readonly from: NodeId
  readonly term: Term
  readonly position: LogPosition
  readonly checkpoint: Checkpoint
  /** The entries behind the state, so that the model knows every full log even when a node does not. */
  readonly entries: readonly LogEntry[]
}

/** A model server's disk: the only state that survives a crash. */
export class Disk {
  hardState: HardState = { currentTerm: 0, votedFor: undefined }
  /** The whole log, including trimmed entries, which a starting node does not see. */
  entries: LogEntry[] = []
  /** Where the log starts for the node. */
  boundary: LogPosition = LOG_START
  /** The state machine as of the last checkpoint. */
  checkpoint: Checkpoint = { applied: 0, values: new Map() }
  /** Received snapshots that have not taken effect, by directory. */
  readonly received = new Map<string, ModelSnapshot>()

  /** Makes a write durable. Its entries replace everything from the first one's index on. */
  store(write: Write): void {
    if (write.hardState !== undefined) this.hardState = write.hardState
    if (write.reset !== undefined) {
      this.checkpoint = this.received.get(write.reset.directory)!.checkpoint
      this.boundary = write.reset.boundary
    }
    this.entries = this.changed(this.entries, write)
  }

  /** A log after a write. */
  changed(log: readonly LogEntry[], { reset, entries }: Write): LogEntry[] {
    if (reset === undefined) return replaced(log, entries)
    const before = this.received.get(reset.directory)!.entries
    return [...before, ...(reset.keepSuffix ? log.slice(before.length) : [])]
  }

  /** The position of the entry at `index`; 0 is the start of the log. */
  positionAt(index: LogIndex): LogPosition {
    if (index === 0) return LOG_START
    const { term, checksum } = this.entries[index - 1]!
    return { index, term, checksum }
  }

  /** What a node finds here when it starts and loads the last `tail` entries into memory. */
  load(tail = Infinity): InitialState {
    const { boundary } = this
    const held = this.entries.slice(boundary.index)
    const kept = Math.min(tail, held.length)
    const termStarts = held
      .filter((entry, at) => entry.term !== held[at - 1]?.term)
      .map(({ term, index }) => ({ term, index }))
    return {
      hardState: this.hardState,
      log: {
        boundary,
        termStarts,
        tail: held.slice(held.length - kept),
        tailPrevious: this.positionAt(this.entries.length - kept),
        // The state machine knows the configuration at the trim point.
        configurations: configurationsIn(this.entries),
      },
      applied: this.checkpoint.applied,
    }
  }
}

/** The configurations of a log, in order. */
export function configurationsIn(log: readonly LogEntry[]): IndexedConfiguration[] {
  return log.flatMap((entry) => configurationIn(entry) ?? [])
}

/** A log with `entries` in place of whatever it held from the first one's index on. */
export function replaced(log: readonly LogEntry[], entries: readonly LogEntry[]): LogEntry[] {
  const first = entries[0]?.index ?? log.length + 1
  if (first > log.length + 1) throw new Error(`a write of entry ${first} leaves a gap after ${log.length}`)
  return [...log.slice(0, first - 1), ...entries]
}
