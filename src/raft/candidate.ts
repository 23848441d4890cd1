import type { RaftState } from './state.ts'
import type { RoleBehavior, Transition } from './role.ts'
import type { Message, RequestVoteReply } from './messages.ts'
import type { NodeId } from './types.ts'

/**
 * A candidate (§3.4). An election has two rounds:
 *
 * 1. As `preCandidate`, the node checks whether it would win, without entering a new term. This keeps a partitioned
 *    node from disrupting the cluster when it returns (§9.6).
 * 2. As `candidate`, it enters the new term and votes for itself. Its requests are sent only after that vote is on
 *    disk.
 *
 * A leadership transfer skips the first round, and flags the requests of the second accordingly (§3.10).
 */
export class Candidate implements RoleBehavior {
  readonly role: 'preCandidate' | 'candidate'
  readonly #state: RaftState
  readonly #isTransfer: boolean
  readonly #preVotes = new Map<NodeId, boolean>()
  readonly #mayGiveWay: boolean
  #electionTimeout: number
  #ticks = 0
  /** The id of the write containing this node's vote for itself; 0 until it votes. */
  #ownVoteWriteId = 0

  /** @param role a `successor` is a candidate that is the target of a leadership transfer */
  constructor(state: RaftState, role: 'preCandidate' | 'candidate' | 'successor') {
    this.#state = state
    this.#isTransfer = role === 'successor'
    this.role = role === 'preCandidate' ? role : 'candidate'
    this.#mayGiveWay = role === 'preCandidate' && state.gaveWayInTerm !== state.currentTerm
    this.#electionTimeout = state.randomElectionTimeout()
  }

  get quietTicks(): number {
    return 1
  }

  /** Requests votes from all peers. Returns the next role if this node's own vote decides the result. */
  start(): Transition {
    const { id, currentTerm, durability } = this.#state
    if (this.role === 'candidate') {
      this.#state.enterTerm(currentTerm + 1, id)
      this.#ownVoteWriteId = durability.lastWriteId + 1
      if (this.#isTransfer) this.#state.transferring = true
    }
    this.#requestVotes()
    return this.role === 'preCandidate' ? this.#count(this.#preVotes, id, true) : undefined
  }

  tick(): Transition {
    // The requests have not been sent yet, and the other nodes' disks may take just as long to store their votes.
    if (this.awaitsOwnVote()) {
      this.#electionTimeout++
      return
    }
    this.#ticks++
    if (this.#ticks >= this.#electionTimeout) return 'preCandidate'
    if (this.#ticks % this.#state.options.heartbeatTicks === 0) this.#requestVotes()
    return
  }

  receive(message: Message): Transition {
    switch (message.type) {
      case 'append':
      case 'heartbeat':
      case 'timeoutNow':
        return 'follower' // another node is the leader of this term
      case 'preVote':
        this.#giveWayTo(message.from)
        return
      case 'preVoteReply': {
        // A granted pre-vote carries the requested term. If that is not the next term, the reply is from an earlier
        // round.
        const isCurrentRound = !message.granted || message.term === this.#state.currentTerm + 1
        return this.role === 'preCandidate' && isCurrentRound
          ? this.#count(this.#preVotes, message.from, message.granted)
          : undefined
      }
      case 'voteReply':
        return this.#receiveVote(message)
      default:
        return
    }
  }

  /** A vote counts only once it is on disk (§3.8). That includes the node's vote for itself. */
  persisted(writeId: number): Transition {
    const isVoteDurable = this.role === 'candidate' && writeId >= this.#ownVoteWriteId
    return isVoteDurable ? this.#count(this.#state.votes, this.#state.id, true) : undefined
  }

  followsLiveLeader(): boolean {
    return false
  }

  awaitsOwnVote(): boolean {
    return this.role === 'candidate' && !this.#state.votes.has(this.#state.id)
  }

  leave(): void {
    this.#state.transferring = undefined
  }

  /**
   * Sends a request to every voter that has not replied. This is repeated every heartbeat interval (§5.5): a request
   * may have been lost, or ignored by a node that still had a live leader and has since lost it.
   */
  #requestVotes(): void {
    const { id, log, currentTerm, peers, quorum } = this.#state
    const last = { lastLogIndex: log.lastIndex, lastLogTerm: log.lastTerm }
    const request = { from: id, ...last, ...(this.#isTransfer && { transfer: true as const }) }
    const replied = this.role === 'preCandidate' ? this.#preVotes : this.#state.votes
    for (const to of peers) {
      if (replied.has(to) || !quorum.isVoter(to)) continue
      if (this.role === 'preCandidate')
        this.#state.output.send({ ...request, type: 'preVote', to, term: currentTerm + 1 })
      else this.#state.output.sendAfterWrite({ ...request, type: 'vote', to, term: currentTerm })
    }
  }

  /**
   * Called when this node has granted a pre-vote. Two nodes that became candidates with each other's pre-votes would split
   * the vote, so the one with the larger id does without the other's. It does so in only one round per term, because the
   * other node may be unable to win.
   */
  #giveWayTo(rival: NodeId): void {
    if (!this.#mayGiveWay || rival > this.#state.id) return
    this.#preVotes.set(rival, false)
    this.#state.gaveWayInTerm = this.#state.currentTerm
  }

  /**
   * A vote is valid until its term ends (§3.4). So it still counts if the election timed out because of a slow disk
   * and this node is already requesting pre-votes for the next term.
   */
  #receiveVote({ from, granted, held }: RequestVoteReply): Transition {
    const { id, votes } = this.#state
    if (held !== undefined && !votes.has(from)) votes.held.set(from, held)
    if (this.role === 'candidate') return this.#count(votes, from, granted)
    // If `votes` lacks its own vote, this node has either not been a candidate in this term since it started, or has
    // already been the term's leader.
    return votes.has(id) && this.#count(votes, from, granted) === 'leader' ? 'leader' : undefined
  }

  /** Counts only the first vote from each voter, ignoring duplicates. */
  #count(votes: Map<NodeId, boolean>, voter: NodeId, granted: boolean): Transition {
    if (!votes.has(voter)) votes.set(voter, granted)
    switch (this.#state.quorum.vote(votes)) {
      case 'won':
        return votes === this.#preVotes ? 'candidate' : 'leader'
      case 'lost':
        return 'follower'
      case 'pending':
        return
    }
  }
}
