import type { RaftNode } from '../../raft/node.ts'
import type { LogIndex, LogPosition, NodeId } from '../../raft/types.ts'
import type { LogStore } from '../../storage/log/log-store.ts'
import type { Checkpointer } from './checkpointer.ts'
import type { CurrentState } from './current-state.ts'
import type { SnapshotSender } from './snapshot-sender.ts'

/** The log is no longer retained for a follower that makes no progress for this many consecutive checkpoints. */
const MAX_IDLE_CHECKPOINTS = 3

/**
 * The extra log retained for followers that are catching up from a snapshot: this many bytes, or this share of the live
 * data if that is more. With a fixed limit, moderate writes would overtake every snapshot of a large store.
 */
const HELD_BYTES = 512 * 1024 * 1024
const HELD_SHARE = 0.5

export interface LogTrimmerDeps {
  readonly raft: RaftNode
  readonly log: LogStore
  readonly state: CurrentState
  readonly checkpointer: Checkpointer
  readonly snapshots: Pick<SnapshotSender, 'heldIndex'>
}

/**
 * Decides where to trim the log: at the last checkpoint on disk, or earlier if followers may still need the entries.
 */
export class LogTrimmer {
  readonly #deps: LogTrimmerDeps
  readonly #keepBytes: number
  #checkpointIndex: LogIndex = 0
  /**
   * Followers that have a snapshot but not the entries after it. If those were trimmed, they would need another
   * snapshot.
   */
  readonly #catchingUp = new Map<NodeId, { matchIndex: LogIndex; idle: number }>()

  /** @param keepBytes how much of the log before the checkpoint is always kept, in bytes */
  constructor(deps: LogTrimmerDeps, keepBytes: number) {
    this.#deps = deps
    this.#keepBytes = keepBytes
  }

  /** Call when a follower has received its snapshot. The entries after it are kept until the follower has them. */
  snapshotSent(follower: NodeId): void {
    this.#catchingUp.set(follower, { matchIndex: -1, idle: 0 })
  }

  /** Trims the part of the log that is covered by a checkpoint on disk. `compact` notifies the core. */
  trim(compact: (upTo: LogPosition) => void): void {
    const upTo = this.due()
    if (upTo === undefined) return
    compact(upTo)
    this.#deps.log.trim(upTo)
  }

  /** Returns the position to trim to after a new checkpoint, or undefined if there is nothing to trim now. */
  due(): LogPosition | undefined {
    const { checkpointer, log, raft, snapshots, state } = this.#deps
    const { index } = checkpointer
    if (index === this.#checkpointIndex) return undefined
    this.#checkpointIndex = index
    // Without this limit, a follower that never catches up would fill this node's disk.
    const maxHeldBytes = Math.max(HELD_BYTES, HELD_SHARE * state.machine.space.liveBytes)
    const mayHold = log.bytes < this.#keepBytes + maxHeldBytes
    if (!mayHold) this.#catchingUp.clear()
    const held = mayHold ? Math.min(snapshots.heldIndex, this.#minMatchIndex(index)) : Infinity
    const upTo = log.trimPoint(Math.min(index, held), this.#keepBytes)
    return upTo === undefined || upTo.index < raft.view().firstIndex ? undefined : upTo
  }

  /**
   * The last entry that all followers in `#catchingUp` have, or Infinity if trimming to `index` would not affect
   * them.
   */
  #minMatchIndex(index: LogIndex): LogIndex {
    const { log, raft } = this.#deps
    const trimIndex = log.trimPoint(index, this.#keepBytes)?.index
    let minMatchIndex = Infinity
    for (const [id, before] of this.#catchingUp) {
      const matchIndex = raft.view().followers.find((follower) => follower.id === id)?.matchIndex
      const idle = matchIndex === before.matchIndex ? before.idle + 1 : 0
      // The follower has all the entries that would be trimmed, or this node is no longer the leader.
      const isDone = matchIndex === undefined || (trimIndex !== undefined && matchIndex >= trimIndex)
      if (isDone || idle >= MAX_IDLE_CHECKPOINTS) this.#catchingUp.delete(id)
      else {
        this.#catchingUp.set(id, { matchIndex, idle })
        minMatchIndex = Math.min(minMatchIndex, matchIndex)
      }
    }
    return minMatchIndex
  }
}
