import type { Clock } from '../../common/clock.ts'
import type { Heartbeat, HeartbeatReply, Message } from '../../raft/messages.ts'
import { EntryKind, type LogIndex, type NodeId, type Term } from '../../raft/types.ts'
import type { RaftNode } from '../../raft/node.ts'
import { ownEntry, type PendingWrite } from '../pending.ts'
import type { SpaceGuard } from '../health/disk-space.ts'
import type { CompactionSchedule } from '../state/compaction-schedule.ts'
import type { FastWrites } from '../writes/fast-writes.ts'
import type { PeerClocks } from './peer-clocks.ts'
import type { StalenessState } from './staleness.ts'

export interface HeartbeatNotesDeps {
  readonly spaceGuard: Pick<SpaceGuard, 'alert' | 'lowSpaceBytes' | 'peerReported'>
  readonly fastWrites: Pick<FastWrites, 'overdue'>
  readonly compaction: Pick<CompactionSchedule, 'hold'>
  readonly raft: Pick<RaftNode, 'commitIndex'>
  readonly lifecycle: LifecycleNotes
  readonly clocks: Pick<PeerClocks, 'addTo' | 'informed' | 'received'>
}

/**
 * What the code in `lifecycle/` sends and receives through heartbeats. It is plain data that is examined periodically,
 * because heartbeats also confirm reads and must stay cheap.
 */
export class LifecycleNotes {
  /** The highest commit index that a leader has reported. */
  leaderCommit: LogIndex = 0
  isBehind = false
  isLeaderBehind = false
  /** This node's `RecentWait`, and the one that the leader has reported. */
  recentWaitMs = 0
  leaderWaitMs = 0
  staleness: StalenessState = 'current'
  /** True if pings show that the other voters are near, so that a late reply means that its sender is busy. */
  isNetworkFast = false
  /** True while the leader refuses writes for lack of disk space. */
  isOutOfSpace = false
  departure: 'stopping' | 'leaving' | undefined
  /** The last heartbeat with a stop verdict for this node. */
  verdict: Heartbeat | undefined
  /** The last reply from each connected follower, possibly from an earlier term. */
  readonly replies = new Map<NodeId, HeartbeatReply>()
  /** The stop verdicts to send. */
  readonly verdicts = new Map<NodeId, string>()
  /** True during a leadership transfer that an operator has requested. TimeoutNow passes it on. */
  isTransferManual = false
  /** The last term for which an operator chose this node as the leader, and when. */
  manualLeader: { readonly term: Term; readonly at: number } | undefined
}

/**
 * Information outside Raft that a node piggybacks on its heartbeat replies: that its disk is nearly full, the held
 * fast writes that the leader is late in appending, and the revisions that its clients are paging through. The
 * `LifecycleNotes` and the times of `PeerClocks` travel in both directions.
 */
export class HeartbeatNotes {
  readonly lifecycle: LifecycleNotes
  /** Set by a heartbeat whose reply no read waits for, and which may therefore pay for maintenance. */
  hasQuietHeartbeat = false
  readonly #deps: HeartbeatNotesDeps
  #readContext = 0
  #scannedRevision: number | undefined

  constructor(deps: HeartbeatNotesDeps) {
    this.lifecycle = deps.lifecycle
    this.#deps = deps
  }

  /** A client is paging through this revision, so the leader should not compact it yet. */
  scanned(revision: number): void {
    this.#deps.compaction.hold(revision)
    this.#scannedRevision = Math.min(revision, this.#scannedRevision ?? Infinity)
  }

  /** Attaches this node's notes to the heartbeats and their replies in `messages`. */
  addTo(messages: Message[]): void {
    const { clocks } = this.#deps
    for (let i = 0; i < messages.length; i++) {
      let message = messages[i]!
      if (message.type === 'heartbeat' && message.isNews !== true) {
        const fullCommit = this.#deps.raft.commitIndex
        const stopVerdict = this.#deps.lifecycle.verdicts.get(message.to)
        if (fullCommit > message.leaderCommit) messages[i] = { ...message, fullCommit }
        if (this.lifecycle.isOutOfSpace) messages[i] = { ...(messages[i] as Heartbeat), isOutOfSpace: true }
        if (this.lifecycle.isBehind) messages[i] = { ...(messages[i] as Heartbeat), isBehind: true }
        const { recentWaitMs } = this.lifecycle
        if (recentWaitMs > 0) messages[i] = { ...(messages[i] as Heartbeat), recentWaitMs }
        if (stopVerdict !== undefined) messages[i] = { ...(messages[i] as Heartbeat), stopVerdict }
        if (!clocks.informed.has(message.to)) messages[i] = clocks.addTo(messages[i] as Heartbeat)
      }
      if (message.type === 'timeoutNow' && this.lifecycle.isTransferManual)
        messages[i] = { ...message, isManual: true }
      if (message.type !== 'heartbeatReply') continue
      if (!clocks.informed.has(message.to)) messages[i] = message = clocks.addTo(message)
      const { departure, isBehind } = this.#deps.lifecycle
      const condition = departure ?? (isBehind ? 'behind' : undefined)
      const { lowSpaceBytes } = this.#deps.spaceGuard
      // From here on, the overdue writes count as returned to the leader.
      const held = this.#deps.fastWrites.overdue()
      const scannedRevision = this.#scannedRevision
      if (held.length === 0 && (lowSpaceBytes ?? scannedRevision ?? condition) === undefined) continue
      this.#scannedRevision = undefined
      messages[i] = {
        ...message,
        ...(lowSpaceBytes !== undefined && { lowSpaceBytes }),
        ...(held.length > 0 && { held }),
        ...(scannedRevision !== undefined && { scannedRevision }),
        ...(condition !== undefined && { condition }),
      }
    }
  }

  /** Processes the notes in a message from the leader. */
  read(message: Message, clock: Pick<Clock, 'now'>): void {
    const { lifecycle } = this
    if (message.type === 'append') {
      if (message.leaderCommit > lifecycle.leaderCommit) lifecycle.leaderCommit = message.leaderCommit
    } else if (message.type === 'heartbeat') {
      if (message.isNews !== true) {
        this.hasQuietHeartbeat ||= message.readContext === this.#readContext
        this.#readContext = message.readContext
        lifecycle.isOutOfSpace = message.isOutOfSpace === true
        lifecycle.isLeaderBehind = message.isBehind === true
        lifecycle.leaderWaitMs = message.recentWaitMs ?? 0
        if (message.timeOfDayMs !== undefined) this.#deps.clocks.received(message, message.timeOfDayMs)
      }
      const commit = message.fullCommit ?? message.leaderCommit
      if (commit > lifecycle.leaderCommit) lifecycle.leaderCommit = commit
      if (message.stopVerdict !== undefined) lifecycle.verdict = message
    } else if (message.type === 'timeoutNow' && message.isManual)
      lifecycle.manualLeader = { term: message.term + 1, at: clock.now() }
  }

  /**
   * Processes a follower's notes and returns the writes to append. If space is low, the follower keeps them for
   * later.
   */
  take(reply: HeartbeatReply): readonly PendingWrite[] {
    const { from, lowSpaceBytes, held, scannedRevision, timeOfDayMs } = reply
    const { clocks, compaction, lifecycle, spaceGuard } = this.#deps
    lifecycle.replies.set(from, reply)
    if (timeOfDayMs !== undefined) clocks.received(reply, timeOfDayMs)
    spaceGuard.peerReported(from, lowSpaceBytes)
    if (scannedRevision !== undefined) compaction.hold(scannedRevision)
    if (held === undefined || spaceGuard.alert) return []
    // Some may already be in the log. Their sessions detect the duplicates.
    return held.map((data) => ownEntry(EntryKind.Command, data))
  }
}
