import type { HeartbeatReply, Message } from '../raft/messages.ts'
import { EntryKind } from '../raft/types.ts'
import { ownEntry, type PendingWrite } from './pending.ts'
import type { SpaceGuard } from './health/disk-space.ts'
import type { CompactionSchedule } from './state/compaction-schedule.ts'
import type { FastWrites } from './writes/fast-writes.ts'

interface NoteParts {
  readonly spaceGuard: Pick<SpaceGuard, 'alert' | 'lowSpaceBytes' | 'peerReported'>
  readonly fastWrites: Pick<FastWrites, 'overdue'>
  readonly compaction: Pick<CompactionSchedule, 'hold'>
}

/**
 * What a node tells its leader with heartbeat replies, beside the algorithm: that its disk is nearly full, the fast writes that
 * it holds and that the leader has not appended for a while, and the revisions that its clients read page by page.
 */
export class HeartbeatNotes {
  readonly #parts: NoteParts
  #scannedRevision: number | undefined

  constructor(parts: NoteParts) {
    this.#parts = parts
  }

  /** A client reads page by page at this revision, so the leader should not compact it yet. */
  scanned(revision: number): void {
    this.#parts.compaction.hold(revision)
    this.#scannedRevision = Math.min(revision, this.#scannedRevision ?? Infinity)
  }

  /** Adds this node's notes to the heartbeat replies among these messages. */
  addTo(messages: Message[]): void {
    for (let i = 0; i < messages.length; i++) {
      const message = messages[i]!
      if (message.type !== 'heartbeatReply') continue
      const { lowSpaceBytes } = this.#parts.spaceGuard
      // What is overdue counts as returned from here on.
      const held = this.#parts.fastWrites.overdue()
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

  /** Takes the notes of a follower. Returns the writes to append. Without space, the follower keeps them for later. */
  take({ from, lowSpaceBytes, held, scannedRevision }: HeartbeatReply): readonly PendingWrite[] {
    const { compaction, spaceGuard } = this.#parts
    spaceGuard.peerReported(from, lowSpaceBytes)
    if (scannedRevision !== undefined) compaction.hold(scannedRevision)
    if (held === undefined || spaceGuard.alert) return []
    // Some may be in the log already. Their sessions recognize the repetition.
    return held.map((data) => ownEntry(EntryKind.Command, data))
  }
}
