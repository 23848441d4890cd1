import { assert } from './assert.ts'
import { FollowerReads } from './reads.ts'
import type { RaftState } from './state.ts'
import type { RoleBehaviour, Transition } from './role.ts'
import type { AppendEntries, Heartbeat, Message } from './messages.ts'
import type { LogIndex, LogPosition, NodeId } from './types.ts'

/** A follower (§3.4). It accepts entries from the leader, and starts an election if it hears from none for too long. */
export class Follower implements RoleBehaviour {
  readonly role = 'follower'
  readonly reads: FollowerReads
  readonly #state: RaftState
  #ticksSinceLeader = 0
  #electionTimeout: number
  /** True if this node has voted for a candidate and has heard from no leader since. */
  #voted = false
  /** The last entry known to match the log of this term's leader. */
  #matchIndex: LogIndex = 0
  /** The highest commitIndex heard of in this term. It may be beyond `#matchIndex`. */
  #leaderCommit: LogIndex = 0

  /** @param firstTimeout ticks to wait for the first message of a leader; by default an election time-out */
  constructor(state: RaftState, firstTimeout = state.drawElectionTimeout()) {
    this.#state = state
    this.reads = new FollowerReads(state)
    this.#electionTimeout = firstTimeout
  }

  /** Until the leader has missed a heartbeat. */
  get quietTicks(): number {
    const { leader, options } = this.#state
    const missedAt = Math.min(2 * options.heartbeatTicks, options.electionTicks)
    return leader === undefined ? 1 : Math.max(1, missedAt - this.#ticksSinceLeader)
  }

  tick(): Transition {
    const { durability } = this.#state
    this.reads.tick()
    // The candidate cannot receive this vote, and so cannot win by it, before it is on disk.
    if (this.#voted && durability.busy) this.#ticksSinceLeader = 0
    else this.#ticksSinceLeader++
    // While its disk is busy, this node lets others campaign first. Its vote for itself would have to wait for the disk
    // as well.
    const due = this.#ticksSinceLeader >= this.#electionTimeout && !durability.busy
    if (due) this.#state.transferring = undefined
    return due && this.#state.mayLead ? 'preCandidate' : undefined
  }

  receive(message: Message): Transition {
    switch (message.type) {
      case 'append':
        this.#hearFrom(message.from)
        this.#append(message)
        return
      case 'heartbeat':
        this.#hearFrom(message.from)
        this.#heartbeat(message)
        return
      case 'readIndexReply':
        this.learnCommit(message.leaderCommit)
        this.reads.replied(message)
        return
      case 'vote':
        // Only granted votes get here. Give the chosen candidate time to win before campaigning against it.
        this.#voted = true
        this.resetElectionTimer()
        return
      case 'timeoutNow':
        return this.#state.quorum.isVoter(this.#state.id) ? 'successor' : undefined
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
    // A node that was elected by this vote would have been heard from within a heartbeat interval.
    const { durability, options } = this.#state
    return this.#voted && (durability.busy || this.#ticksSinceLeader < options.heartbeatTicks)
  }

  leave(): void {
    this.reads.refuseAll()
    this.#state.forgetLeader()
  }

  /**
   * Commit rule (Figure 3.1, step 5): follow the leader's commitIndex, but only as far as this log is known to match that
   * leader's. It may differ after that.
   */
  learnCommit(leaderCommit: LogIndex): void {
    if (leaderCommit > this.#leaderCommit) this.#leaderCommit = leaderCommit
    this.#state.commit(Math.min(this.#leaderCommit, this.#matchIndex))
  }

  /**
   * If the link to the leader breaks, the leader has probably died, and the other nodes notice it at the same time. So
   * this node does not wait for the rest of its election time-out. From now on it grants pre-votes, and it campaigns
   * when its turn comes. Turns are in the order of ids, one heartbeat interval apart, because two candidates at once
   * would split the vote. They begin when this node may vote, which the leader's lease can delay (§6.4.1). If the leader
   * is alive, its next message cancels this, and nodes that still hear it grant no pre-vote (§4.2.3, §9.6).
   */
  linkLost(peer: NodeId): void {
    if (peer !== this.#state.leader) return
    this.reads.refuseAll()
    if (!this.followsLiveLeader()) return
    const { electionTicks } = this.#state.options
    const wait = 1 + this.#state.abstention.ticksLeft + this.#state.campaignTurn()
    const left = this.#electionTimeout - this.#ticksSinceLeader
    this.#ticksSinceLeader = electionTicks
    this.#electionTimeout = electionTicks + Math.min(left, wait)
  }

  /**
   * Part of a message from the leader has arrived. That resets the election timer (§3.4), although its content must
   * wait.
   */
  peerLives(peer: NodeId): void {
    if (peer === this.#state.leader) this.resetElectionTimer()
  }

  resetElectionTimer(): void {
    this.#ticksSinceLeader = 0
    this.#electionTimeout = this.#state.drawElectionTimeout()
  }

  /** Gives other nodes time for an election before this one campaigns. */
  waitLonger(): void {
    this.#electionTimeout += 2 * this.#state.options.electionTicks
  }

  /** The current leader's snapshot has arrived or was not needed. Tells the leader how far the logs agree. */
  gotSnapshotFrom(leader: NodeId): void {
    this.#hearFrom(leader)
    this.#acknowledge(leader, this.#state.commitIndex)
  }

  #hearFrom(leader: NodeId): void {
    this.#state.followLeader(leader)
    this.#voted = false
    this.resetElectionTimer()
  }

  /**
   * Tells the leader that the log matches its own up to `matchIndex`. Sent only after these entries are on disk (§3.8).
   */
  #acknowledge(to: NodeId, matchIndex: LogIndex): void {
    const { id, currentTerm } = this.#state
    // Written out instead of using a spread. V8 needs a microsecond for each property that follows a spread.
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
   * AppendEntries, receiver implementation, steps 2 to 5 (Figure 3.1). Step 1, comparing the terms, has been done
   * already.
   */
  #append(message: AppendEntries): void {
    const { log, currentTerm, id } = this.#state
    const { from, prevLogIndex, prevLogTerm, entries } = message
    if (prevLogIndex < log.boundary.index) {
      // Everything before the log's first entry is committed, so it matches the leader's log (§3.6.3).
      this.#acknowledge(from, this.#state.commitIndex)
      return
    }
    // Consistency check (§3.5): reject the entries unless this log has the entry before them, with the same term.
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
    this.#checkChecksum(message)

    // Conflict rule (Figure 3.1, step 3): delete an existing entry, and all that follow it, only if its term differs
    // from the new entry's. Matching entries stay. The message may be an old one, and the entries after it may already
    // be acknowledged.
    const fresh = entries.findIndex((entry) => log.termAt(entry.index) !== entry.term)
    if (fresh !== -1) this.#state.replaceAfter(predecessor(message, fresh), entries.slice(fresh))

    const matchIndex = prevLogIndex + entries.length
    if (matchIndex > this.#matchIndex) this.#matchIndex = matchIndex
    this.learnCommit(message.leaderCommit)
    this.#acknowledge(from, matchIndex)
  }

  /**
   * Entries with the same index and term have identical logs before them (log matching, §3.5). Different bytes mean
   * that a disk returned wrong data.
   */
  #checkChecksum({ from, prevLogIndex, prevChecksum }: AppendEntries): void {
    const own = this.#state.log.positionAt(prevLogIndex)
    assert(
      own === undefined || own.checksum === prevChecksum,
      () =>
        `entry ${prevLogIndex} has the same index and term on ${from}, but a different checksum`,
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

/** The position before the entry at `position` in the message. */
function predecessor(message: AppendEntries, position: number): LogPosition {
  if (position > 0) return message.entries[position - 1]!
  return { index: message.prevLogIndex, term: message.prevLogTerm, checksum: message.prevChecksum }
}
