import assert from 'node:assert/strict'
import { raftOptions, type InitialDisk } from './cluster.ts'
import { entriesOfTerms } from './entries.ts'
import { preVoteReply, voteReply } from './messages.ts'
import { ModelServer } from './server.ts'
import type { NodeView } from '../../../src/raft/node.ts'
import type { RaftOptions } from '../../../src/raft/state.ts'
import type { Message } from '../../../src/raft/messages.ts'
import type { NodeId, Term } from '../../../src/raft/types.ts'

export interface LoneOptions extends InitialDisk {
  /** All servers of the cluster; the first is the one under test. */
  readonly voters?: readonly NodeId[]
  readonly raft?: Partial<RaftOptions>
  /** How much of the log it has in memory. */
  readonly tail?: number
}

/** A single server, n1 by default, that talks only to the test. Used to test single-server rules. */
export class Lone {
  readonly server: ModelServer
  #sent: Message[] = []

  constructor({ voters = ['n1', 'n2', 'n3'], raft, log = [], term, votedFor, tail }: LoneOptions = {}) {
    const send = (message: Message) => void this.#sent.push(message)
    this.server = new ModelServer(raftOptions(voters[0]!, voters, raft), { send })
    this.server.disk.hardState = { currentTerm: term ?? log.at(-1) ?? 0, votedFor }
    this.server.disk.entries = entriesOfTerms(log)
    this.server.start(tail)
  }

  get view(): NodeView {
    return this.server.view
  }

  /** The terms of its log entries. */
  get terms(): Term[] {
    return this.server.log.map(({ term }) => term)
  }

  /** The messages sent since the last call. */
  sent(): Message[] {
    const sent = this.#sent
    this.#sent = []
    return sent
  }

  /** Delivers messages to it. Returns the messages sent since they were last collected. */
  receive(...messages: Message[]): Message[] {
    for (const message of messages) this.server.receive(message)
    return this.sent()
  }

  tick(times = 1): Message[] {
    this.server.tick(times)
    return this.sent()
  }

  /** Ticks until it campaigns. Returns the number of ticks. */
  ticksToCampaign(): number {
    for (let ticks = 1; ticks <= 2 * this.server.options.electionTicks; ticks++) {
      this.tick()
      if (this.view.role !== 'follower') return ticks
    }
    return assert.fail('it does not campaign')
  }

  /** Ticks until it requests pre-votes. Returns the messages sent. */
  timeout(): Message[] {
    for (let i = 0; i < 2 * this.server.options.electionTicks; i++) {
      const sent = this.tick()
      if (sent.some(({ type }) => type === 'preVote')) return sent
    }
    return assert.fail('it does not campaign')
  }

  /** Times out and wins the pre-vote, becoming a candidate in the next term. Returns the messages sent. */
  campaign(): Message[] {
    this.timeout()
    const term = this.view.term + 1
    const voters = this.server.options.initialConfiguration.voters.slice(1)
    const sent = voters.flatMap((from) =>
      this.view.role === 'preCandidate' ? this.receive(preVoteReply({ from, term })) : [],
    )
    assert.equal(this.view.role, 'candidate')
    return sent
  }

  /** Campaigns and wins. Returns the messages sent as leader. */
  lead(): Message[] {
    this.campaign()
    const { term } = this.view
    const voters = this.server.options.initialConfiguration.voters.slice(1)
    const sent = voters.flatMap((from) =>
      this.view.role === 'candidate' ? this.receive(voteReply({ from, term })) : [],
    )
    assert.equal(this.view.role, 'leader')
    return sent
  }
}
