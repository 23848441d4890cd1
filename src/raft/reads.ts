import type { ReadIndexReply } from './messages.ts'
import type { RaftState, ReadFlow } from './state.ts'
import type { LogIndex } from './types.ts'

/** The maximum number of rounds that a leader has in flight, and of requests that a follower has. */
export const MAX_READ_ROUNDS = 32

interface Round {
  /** Sent with each heartbeat, so a reply with this context must have been sent after the round started. */
  readonly context: number
  /** The commitIndex when the round started. The reads must see everything up to this index. */
  readonly index: LogIndex
  readonly ids: readonly number[]
}

/**
 * Linearizable reads without log entries (§6.4). A read may be served only by a node that was still the leader after
 * the read arrived, and only from a state that includes everything committed by then.
 *
 * 1. The leader records its commitIndex.
 * 2. It sends heartbeats, and waits for a majority to confirm that it is still the leader.
 * 3. It serves the reads once the state machine has applied that index.
 *
 * Reads that arrive during a round are batched into the next one. That starts once no round is in flight, or earlier
 * if the driver pipelines it. A reply confirms its own round and all earlier ones.
 */
export class ReadRounds {
  #context: number
  readonly #flow: ReadFlow
  /** Oldest first. */
  #inFlight: Round[] = []
  #waiting: number[] = []
  /** The reads that need only steps 1 and 2. */
  readonly #early = new Set<number>()
  #confirmed: Round[] = []

  /** @param lastContext the last context that this node used */
  constructor(lastContext: number, flow: ReadFlow) {
    this.#flow = flow
    this.#context = lastContext
  }

  /** True if reads are waiting for a round and fewer than `maxRounds` are in flight. */
  isDue(maxRounds: number): boolean {
    return this.#flow.hasWaiting && this.#inFlight.length < maxRounds
  }

  /** True while a round is waiting for a majority. */
  get isInProgress(): boolean {
    return this.#inFlight.length > 0
  }

  /** The newest context in use. */
  get context(): number {
    return this.#context
  }

  /** Takes a context without starting a round. A reply with it confirms the earlier rounds, like any other. */
  newContext(): number {
    return ++this.#context
  }

  add(id: number, isEarly = false): void {
    this.#waiting.push(id)
    this.#flow.hasWaiting = true
    if (isEarly) this.#early.add(id)
  }

  /** Requests a round on behalf of a follower. Returns a context that no heartbeat has had yet. */
  request(): number {
    this.#flow.hasWaiting = true
    return this.#context + 1
  }

  /** Adds a read that needs no round, because the leader's lease is valid (§6.4.1). */
  addConfirmed(id: number, commitIndex: LogIndex): void {
    this.#confirmed.push({ context: this.#context, index: commitIndex, ids: [id] })
  }

  /** Starts a round for the waiting reads. The caller must send heartbeats with the new context. */
  start(commitIndex: LogIndex): void {
    this.#flow.hasWaiting = false
    this.#flow.started++
    this.#context++
    this.#inFlight.push({ context: this.#context, index: commitIndex, ids: this.#waiting })
    this.#waiting = []
  }

  /** Records that a majority has confirmed the leader up to this context. Returns true if that completes a round. */
  confirm(context: number): boolean {
    const before = this.#inFlight.length
    while (this.#inFlight.length > 0 && this.#inFlight[0]!.context <= context) {
      const round = this.#inFlight.shift()!
      this.#flow.finished++
      const early = this.#early.size === 0 ? [] : round.ids.filter((id) => this.#early.delete(id))
      if (early.length === 0) this.#confirmed.push(round)
      else {
        this.#confirmed.unshift({ ...round, index: 0, ids: early })
        this.#confirmed.push({ ...round, ids: round.ids.filter((id) => !early.includes(id)) })
      }
    }
    return this.#inFlight.length < before
  }

  /** Releases the reads whose round is confirmed and whose index is applied. */
  serve(state: Pick<RaftState, 'lastApplied' | 'output'>): void {
    while (this.#confirmed.length > 0 && this.#confirmed[0]!.index <= state.lastApplied)
      state.output.serveReads(this.#confirmed.shift()!.ids)
  }

  /** Removes and returns all unserved reads, when the leader steps down. */
  takeAll(): number[] {
    const ids = [
      ...this.#confirmed.flatMap((round) => round.ids),
      ...this.#inFlight.flatMap((round) => round.ids),
      ...this.#waiting,
    ]
    this.#confirmed = []
    this.#early.clear()
    this.#inFlight = []
    this.#waiting = []
    endFlow(this.#flow)
    return ids
  }
}

/** Reads whose read index has been requested, and the tick at which it was. */
interface RequestedReads {
  readonly context: number
  readonly ids: readonly number[]
  readonly since: number
}

/** Reads that have received their read index, and the tick at which it arrived. */
interface IndexedReads {
  readonly index: LogIndex
  readonly ids: readonly number[]
  readonly since: number
}

/**
 * Linearizable reads on a follower or learner (§6.4).
 *
 * 1. It requests a read index from the leader. Reads that arrive in the meantime are batched into the next request,
 *    because an index only covers what was acknowledged before it was requested. That request is sent once none is in
 *    flight, or earlier if the driver pipelines it.
 * 2. It serves the reads once its own state machine has applied that index.
 *
 * Reads are refused if either step takes too long. Their callers can then fall back to the leader.
 */
export class FollowerReads {
  readonly #state: RaftState
  #ticks = 0
  #waiting: number[] = []
  /** Oldest first, with consecutive contexts. */
  #requested: RequestedReads[] = []
  #indexed: IndexedReads[] = []
  /** After falling behind, this node refuses reads immediately until it has applied this index. */
  #catchUpIndex: LogIndex = 0

  constructor(state: RaftState) {
    this.#state = state
  }

  add(id: number): void {
    const { leader, lastApplied, output } = this.#state
    if (leader === undefined || lastApplied < this.#catchUpIndex) return output.refuseReads([id])
    this.#waiting.push(id)
    this.#state.readFlow.hasWaiting = true
    this.request()
  }

  /** The index also serves all earlier requests, whose replies the leader may have left out. */
  onReply({ context, index }: ReadIndexReply): void {
    const count = context - (this.#requested[0]?.context ?? Infinity) + 1
    // Such a reply is late or a duplicate, or belongs to refused reads or to an earlier run of this node.
    if (count < 1 || count > this.#requested.length) return
    for (const { ids } of this.#requested.splice(0, count)) {
      this.#indexed.push({ index, ids, since: this.#ticks })
      this.#state.readFlow.finished++
    }
    this.request()
    this.serve()
  }

  /** Releases the reads whose index is applied. */
  serve(): void {
    while (this.#indexed.length > 0 && this.#indexed[0]!.index <= this.#state.lastApplied)
      this.#state.output.serveReads(this.#indexed.shift()!.ids)
  }

  tick(): void {
    const ticks = ++this.#ticks
    const [oldest] = this.#indexed
    if (oldest !== undefined && ticks - oldest.since > 2 * this.#state.options.heartbeatTicks) {
      this.#catchUpIndex = this.#indexed.at(-1)!.index
      this.refuseAll()
    } else if (
      this.#requested.length > 0 &&
      ticks - this.#requested[0]!.since > this.#state.options.electionTicks
    )
      this.refuseAll()
  }

  refuseAll(): void {
    const started = [...this.#indexed, ...this.#requested].flatMap(({ ids }) => ids)
    this.#state.output.refuseReads([...started, ...this.#waiting])
    this.#indexed = []
    this.#requested = []
    this.#waiting = []
    endFlow(this.#state.readFlow)
  }

  /** Requests an index for the waiting reads, if fewer than `maxRequests` are in flight. */
  request(maxRequests = 1): void {
    if (this.#requested.length >= maxRequests || this.#waiting.length === 0) return
    const { id, leader, currentTerm, output, readFlow } = this.#state
    const context = ++this.#state.lastReadRequest
    this.#requested.push({ context, ids: this.#waiting, since: this.#ticks })
    readFlow.started++
    readFlow.hasWaiting = false
    this.#waiting = []
    output.send({ type: 'readIndex', from: id, to: leader!, term: currentTerm, context })
  }
}

function endFlow(flow: ReadFlow): void {
  flow.finished = flow.started
  flow.hasWaiting = false
}
