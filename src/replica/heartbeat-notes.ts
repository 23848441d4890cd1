import type { HeartbeatReply, Message } from '../raft/messages.ts'
import { EntryKind } from '../raft/types.ts'
import { ownEntry, type PendingWrite } from './pending.ts'
import type { SpaceGuard } from './health/disk-space.ts'
import type { CompactionSchedule } from './state/compaction-schedule.ts'
import type { FastWrites } from './writes/fast-writes.ts'

interface HeartbeatNotesDeps {
  readonly spaceGuard: Pick<SpaceGuard, 'alert' | 'lowSpaceBytes' | 'peerReported'>
  readonly fastWrites: Pick<FastWrites, 'overdue'>
  readonly compaction: Pick<CompactionSchedule, 'hold'>
}

/**
 * Information outside Raft that a node piggybacks on its heartbeat replies: that its disk is nearly full, the held
 * fast writes that the leader is late in appending, and the revisions that its clients are paging through.
 */
export class HeartbeatNotes {
  readonly #deps: HeartbeatNotesDeps
  #scannedRevision: number | undefined

  constructor(deps: HeartbeatNotesDeps) {
    this.#deps = deps
  }

  /** A client is paging through this revision, so the leader should not compact it yet. */
  scanned(revision: number): void {
    this.#deps.compaction.hold(revision)
    this.#scannedRevision = Math.min(revision, this.#scannedRevision ?? Infinity)
  }

  /** Attaches this node's notes to the heartbeat replies in `messages`. */
  addTo(messages: Message[]): void {
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!
      if (message.type !== 'heartbeatReply') continue
      const { lowSpaceBytes } = this.#deps.spaceGuard
      // From here on, the overdue writes count as returned to the leader.
      const held = this.#deps.fastWrites.overdue()
      const scannedRevision = this.#scannedRevision
      if (lowSpaceBytes === undefined && held.length === 0 && scannedRevision === undefined) continue
      this.#scannedRevision = undefined
      messages[i] = {
        ...message,
        ...(lowSpaceBytes !== undefined && { lowSpaceBytes }),
        ...(held.length > 0 && { held }),
        ...(scannedRevision !== undefined && { scannedRevision }),
      }
    }
  }

  /**
   * Processes a follower's notes and returns the writes to append. If space is low, the follower keeps them for
   * later.
   */
  take({ from, lowSpaceBytes, held, scannedRevision }: HeartbeatReply): readonly PendingWrite[] {
    const { compaction, spaceGuard } = this.#deps
    spaceGuard.peerReported(from, lowSpaceBytes)
    if (scannedRevision !== undefined) compaction.hold(scannedRevision)
    if (held === undefined || spaceGuard.alert) return []
    // Some may already be in the log. Their sessions detect the duplicates.
    return held.map((data) => ownEntry(EntryKind.Command, data))
  }
}
