import { assert } from './assert.ts'
import { FollowerReads } from './reads.ts'
import type { RaftState } from './state.ts'
import type { RoleBehavior, Transition } from './role.ts'
import type { AppendEntries, Heartbeat, Message } from './messages.ts'
import type { LogIndex, LogPosition, NodeId } from './types.ts'

/**
 * A follower (§3.4). It accepts entries from the leader, and starts an election if there is no leader contact for too
 * long.
 */
export class Follower implements RoleBehavior {
  readonly role = 'follower'
  readonly reads: FollowerReads
  readonly #state: RaftState
  #ticksSinceLeader = 0
  #electionTimeout: number
  /** True if this node has voted for a candidate and has had no contact with a leader since. */
  #voted = false
  /** The last entry known to match the log of this term's leader. */
  #matchIndex: LogIndex = 0
  /** The highest commitIndex received in this term. It may exceed `#matchIndex`. */
  #leaderCommit: LogIndex = 0

  /** @param firstTimeout ticks to wait for the first message from a leader. Default: an election timeout */
  constructor(state: RaftState, firstTimeout = state.randomElectionTimeout()) {
    this.#state = state
    this.reads = new FollowerReads(state)
    this.#electionTimeout = firstTimeout
  }

  /** The ticks until a heartbeat from the leader counts as missed. */
  get quietTicks(): number {
    const { leader, options } = this.#state
    const missedAt = Math.min(2 * options.heartbeatTicks, options.electionTicks)
    return leader === undefined ? 1 : Math.max(1, missedAt - this.#ticksSinceLeader)
  }

  tick(): Transition {
    const { durability } = this.#state
    this.reads.tick()
    // This vote is not sent until it is on disk, so the candidate cannot win with it before then.
    if (this.#voted && durability.busy) this.#ticksSinceLeader = 0
    else this.#ticksSinceLeader++
    // While its disk is busy, this node lets others campaign first, since its own vote would also have to wait for
    // the disk.
    const due = this.#ticksSinceLeader >= this.#electionTimeout && !durability.busy
    if (due) this.#state.transferring = undefined
    if (due && this.#state.mayLead) return 'preCandidate'
    // A node that cannot campaign must not go on naming a leader that may be long gone.
    if (this.#ticksSinceLeader >= this.#electionTimeout && this.#state.leader !== undefined) this.leave()
    return undefined
  }

  receive(message: Message): Transition {
    switch (message.type) {
      case 'append':
        this.#recordLeaderContact(message.from)
        this.#append(message)
        return
      case 'heartbeat':
        this.#recordLeaderContact(message.from)
        this.#heartbeat(message)
        return
      case 'readIndexReply':
        this.learnCommit(message.leaderCommit)
        this.reads.onReply(message)
        return
      case 'vote':
        // Only granted votes get here. Give the chosen candidate time to win before campaigning against it.
        this.#voted = true
        this.resetElectionTimer()
        return
      case 'timeoutNow':
        return this.#state.quorum.isVoter(this.#state.id) && this.#state.isAdmitted ? 'successor' : undefined
      default:
        return // a late reply to a request from an earlier role
    }
  }

  persisted(): Transition {
    return undefined
  }

  followsLiveLeader(): boolean {
    return this.#state.leader !== undefined && this.#ticksSinceLeader < this.#state.options.electionTicks
  }

  awaitsOwnVote(): boolean {
    // A node elected by this vote would have made contact within a heartbeat interval.
    const { durability, options } = this.#state
    return this.#voted && (durability.busy || this.#ticksSinceLeader < options.heartbeatTicks)
  }

  leave(): void {
    this.reads.refuseAll()
    this.#state.clearLeader()
  }

  /**
   * Commit rule (Figure 3.1, step 5): adopt the leader's commitIndex, but only as far as this log is known to match
   * the leader's. The logs may diverge after that.
   */
  learnCommit(leaderCommit: LogIndex): void {
    if (leaderCommit > this.#leaderCommit) this.#leaderCommit = leaderCommit
    this.#state.commit(Math.min(this.#leaderCommit, this.#matchIndex))
  }

  /**
   * If the connection to the leader is lost, the leader has probably died, and the other nodes notice at the same
   * time. So this node does not wait out its election timeout: it starts granting pre-votes, and campaigns when its
   * turn comes. Turns go in id order, one heartbeat interval apart, because two concurrent candidates would split the
   * vote. They start once this node may vote, which the leader's lease can delay (§6.4.1). If the leader is alive,
   * its next message cancels this, and nodes still in contact with it grant no pre-votes (§4.2.3, §9.6).
   */
  linkLost(peer: NodeId): void {
    if (peer !== this.#state.leader) return
    this.reads.refuseAll()
    if (!this.followsLiveLeader()) return
    const { electionTicks } = this.#state.options
    const wait = 1 + this.#state.abstention.ticksLeft + this.#state.campaignDelay()
    const remaining = this.#electionTimeout - this.#ticksSinceLeader
    this.#ticksSinceLeader = electionTicks
    this.#electionTimeout = electionTicks + Math.min(remaining, wait)
  }

  /**
   * Part of a message from the leader has arrived. This resets the election timer (§3.4), even though the message
   * cannot be processed yet.
   */
  peerAlive(peer: NodeId): void {
    if (peer === this.#state.leader) this.resetElectionTimer()
  }

  resetElectionTimer(): void {
    this.#ticksSinceLeader = 0
    this.#electionTimeout = this.#state.randomElectionTimeout()
  }

  /** Gives other nodes time to hold an election before this one campaigns. */
  extendElectionTimeout(): void {
    this.#electionTimeout += 2 * this.#state.options.electionTicks
  }

  /**
   * Called when the current leader's snapshot has arrived or was not needed. Reports to the leader how far the logs
   * match.
   */
  acknowledgeSnapshot(leader: NodeId): void {
    this.#recordLeaderContact(leader)
    this.#acknowledge(leader, this.#state.commitIndex)
  }

  #recordLeaderContact(leader: NodeId): void {
    this.#state.followLeader(leader)
    this.#voted = false
    this.resetElectionTimer()
  }

  /** Reports to the leader that the logs match up to `matchIndex`. Sent only after those entries are on disk (§3.8). */
  #acknowledge(to: NodeId, matchIndex: LogIndex): void {
    const { id, currentTerm } = this.#state
    // Spelled out instead of using a spread: V8 takes a microsecond for each property that follows one.
    this.#state.output.sendAfterWrite({
      type: 'appendReply',
      from: id,
      to,
      term: currentTerm,
      success: true,
      matchIndex,
      conflictIndex: 0,
      conflictTerm: 0,
    })
  }

  /**
   * AppendEntries, receiver implementation, steps 2 to 5 (Figure 3.1). Step 1, the term check, has already been done.
   */
  #append(message: AppendEntries): void {
    const { log, currentTerm, id } = this.#state
    const { from, prevLogIndex, prevLogTerm, entries } = message
    if (prevLogIndex < log.boundary.index) {
      // Everything before the log's first entry is committed, so it matches the leader's log (§3.6.3).
      this.#acknowledge(from, this.#state.commitIndex)
      return
    }
    // Consistency check (§3.5): reject the entries unless this log contains the preceding entry with the same term.
    if (log.termAt(prevLogIndex) !== prevLogTerm) {
      const conflictIndex = log.lastIndexOfTermAtMost(prevLogTerm, prevLogIndex)
      const conflictTerm = log.termAt(conflictIndex) ?? 0
      const reply = { type: 'appendReply', from: id, to: from, term: currentTerm } as const
      this.#state.output.send({
        ...reply,
        success: false,
        matchIndex: prevLogIndex,
        conflictIndex,
        conflictTerm,
      })
      return
    }
    this.#verifyChecksum(message)

    // Conflict rule (Figure 3.1, step 3): delete an existing entry, and all that follow it, only if its term differs
    // from the new entry's. Matching entries are kept, because the message may be stale and later entries may already
    // be acknowledged.
    const firstNew = entries.findIndex((entry) => log.termAt(entry.index) !== entry.term)
    if (firstNew !== -1) this.#state.replaceAfter(predecessor(message, firstNew), entries.slice(firstNew))

    const matchIndex = prevLogIndex + entries.length
    if (matchIndex > this.#matchIndex) this.#matchIndex = matchIndex
    this.learnCommit(message.leaderCommit)
    if (!message.isNews) this.#acknowledge(from, matchIndex)
  }

  /**
   * Entries with the same index and term are preceded by identical logs (log matching, §3.5). A checksum mismatch
   * means that a disk returned corrupt data.
   */
  #verifyChecksum({ from, prevLogIndex, prevChecksum }: AppendEntries): void {
    const local = this.#state.log.positionAt(prevLogIndex)
    assert(
      local === undefined || local.checksum === prevChecksum,
      () => `entry ${prevLogIndex} has the same index and term on ${from}, but a different checksum`,
    )
  }

  #heartbeat({ from, leaderCommit, readContext, leaseFrom, isNews }: Heartbeat): void {
    const { id, currentTerm, options, output } = this.#state
    this.#state.commit(leaderCommit)
    if (isNews) return
    const reply = { type: 'heartbeatReply', from: id, to: from, term: currentTerm, readContext } as const
    if (leaseFrom === undefined || !this.#state.abstain()) output.send(reply)
    else output.send({ ...reply, leaseUntil: leaseFrom + options.leaseMs })
  }
}

/** The log position preceding the message's entry at `offset`. */
function predecessor(message: AppendEntries, offset: number): LogPosition {
  if (offset > 0) return message.entries[offset - 1]!
  return { index: message.prevLogIndex, term: message.prevLogTerm, checksum: message.prevChecksum }
}
