import type { ReadIndexReply } from './messages.ts'
import type { RaftState } from './state.ts'
import type { LogIndex } from './types.ts'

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
 * Reads that arrive during a round are batched into the next one.
 */
export class ReadRounds {
  #context: number
  #current: Round | undefined
  #waiting: number[] = []
  /** True if a follower's request is waiting for the next round. */
  #isRequested = false
  /** The reads that need only steps 1 and 2. */
  readonly #early = new Set<number>()
  #confirmed: Round[] = []

  /** @param lastContext the last context that this node used */
  constructor(lastContext: number) {
    this.#context = lastContext
  }

  /** True if reads are waiting for a round and none is in progress. */
  get isDue(): boolean {
    return this.#current === undefined && (this.#waiting.length > 0 || this.#isRequested)
  }

  /** True while a round is waiting for a majority. */
  get isInProgress(): boolean {
    return this.#current !== undefined
  }

  /** The newest context in use. */
  get context(): number {
    return this.#context
  }

  add(id: number, isEarly = false): void {
    this.#waiting.push(id)
    if (isEarly) this.#early.add(id)
  }

  /** Requests a round on behalf of a follower. Returns the context that the round will have. */
  request(): number {
    this.#isRequested = true
    return this.#context + 1
  }

  /** Adds a read that needs no round, because the leader's lease is valid (§6.4.1). */
  addConfirmed(id: number, commitIndex: LogIndex): void {
    this.#confirmed.push({ context: this.#context, index: commitIndex, ids: [id] })
  }

  /** Starts a round for the waiting reads. The caller must send heartbeats with the new context. */
  start(commitIndex: LogIndex): void {
    this.#isRequested = false
    this.#context++
    this.#current = { context: this.#context, index: commitIndex, ids: this.#waiting }
    this.#waiting = []
  }

  /**
   * Records that a majority has confirmed the leader up to this context. Returns true if that completes the current
   * round.
   */
  confirm(context: number): boolean {
    if (this.#current === undefined || context < this.#current.context) return false
    const round = this.#current
    const early = this.#early.size === 0 ? [] : round.ids.filter((id) => this.#early.delete(id))
    if (early.length === 0) this.#confirmed.push(round)
    else {
      this.#confirmed.unshift({ ...round, index: 0, ids: early })
      this.#confirmed.push({ ...round, ids: round.ids.filter((id) => !early.includes(id)) })
    }
    this.#current = undefined
    return true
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
      ...(this.#current?.ids ?? []),
      ...this.#waiting,
    ]
    this.#confirmed = []
    this.#early.clear()
    this.#current = undefined
    this.#waiting = []
    return ids
  }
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
 * 1. It requests a read index from the leader. Only one request is in flight at a time. Reads that arrive in the
 *    meantime are batched into the next one, because an index only covers what was acknowledged before it was
 *    requested.
 * 2. It serves the reads once its own state machine has applied that index.
 *
 * Reads are refused if either step takes too long. Their callers can then fall back to the leader.
 */
export class FollowerReads {
  readonly #state: RaftState
  #ticks = 0
  #waiting: number[] = []
  #requested:
    { readonly context: number; readonly ids: readonly number[]; readonly since: number } | undefined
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
    this.#request()
  }

  onReply({ context, index }: ReadIndexReply): void {
    // Any other reply is a duplicate, or belongs to refused reads or to an earlier run of this node.
    if (context !== this.#requested?.context) return
    this.#indexed.push({ index, ids: this.#requested.ids, since: this.#ticks })
    this.#requested = undefined
    this.#request()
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
      this.#requested !== undefined &&
      ticks - this.#requested.since > this.#state.options.electionTicks
    )
      this.refuseAll()
  }

  refuseAll(): void {
    const indexed = this.#indexed.flatMap(({ ids }) => ids)
    this.#state.output.refuseReads([...indexed, ...(this.#requested?.ids ?? []), ...this.#waiting])
    this.#indexed = []
    this.#requested = undefined
    this.#waiting = []
  }

  #request(): void {
    if (this.#requested !== undefined || this.#waiting.length === 0) return
    const { id, leader, currentTerm, output } = this.#state
    const context = ++this.#state.lastReadRequest
    this.#requested = { context, ids: this.#waiting, since: this.#ticks }
    this.#waiting = []
    output.send({ type: 'readIndex', from: id, to: leader!, term: currentTerm, context })
  }
}
