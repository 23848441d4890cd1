import type { Clock } from '../../common/clock.ts'
import { UnavailableError } from '../../common/errors.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { ServerResponse } from '../../wire/exchange/frames.ts'
import { currentMoment, maxElapsedMs, type Moment, suspendedMs } from '../leases/moment.ts'
import type { NodeStream } from './node-stream.ts'
import type { Call, FrameSummary } from './calls.ts'

/** Nodes end a session after ten minutes without a write. The last minute is left for retries and clock drift. */
const MAX_IDLE_MS = 9 * 60_000

/** If the wall clock has gained more than this on the monotonic one, the machine may have been suspended. */
const MAX_CLOCK_STEP_MS = 1000

/** A request awaiting its response. */
interface PendingRequest {
  readonly id: number
  readonly stream: NodeStream
}

/**
 * Holds the session for a client's writes. It is opened before the first write, and replaced when it may have expired.
 *
 * New writes use a session only on the stream that opened it. After a reconnect, this process may be one of several copies
 * of a virtual machine, which would give different writes the same numbers. So the session then carries only the retries of
 * its open writes, and is replaced once those have ended.
 */
export class SessionHolder {
  readonly #clock: Clock
  #current: ClientSession | undefined
  /** The cluster saw activity in the current session no earlier than this. */
  #activeAt: Moment
  /** Becomes `#activeAt` when a write with at least this sequence number succeeds. */
  #unconfirmed: { readonly sequence: number; readonly at: Moment } | undefined
  /** A session to close, so that the client does not occupy two. */
  #retired: ClientSession | undefined
  /** The request that opens the next session, or that closes the retired one first. */
  #opening: PendingRequest | undefined
  #closing: (PendingRequest & { readonly done: () => void }) | undefined

  constructor(clock: Clock) {
    this.#clock = clock
    this.#activeAt = currentMoment(clock)
  }

  get current(): ClientSession | undefined {
    return this.#current
  }

  /**
   * Returns the session for a batch of writes, or undefined if one must be opened. A session that may have expired is
   * given up beforehand: if the connection has died too, a write in it would end with an unknown outcome. It stays while
   * a write is unresolved, because only that session can recognize the retry.
   */
  beginBatch(stream: NodeStream): ClientSession | undefined {
    const session = this.#current
    if (session === undefined || (this.#unconfirmed !== undefined && !session.settled)) return session
    const now = currentMoment(this.#clock)
    this.#unconfirmed = { sequence: session.next, at: now }
    // A resumed copy does not know yet that its connection is dead.
    const mayBeCopy = session.stream !== stream || suspendedMs(this.#activeAt, now) > MAX_CLOCK_STEP_MS
    if (session.settled && (mayBeCopy || maxElapsedMs(this.#activeAt, now) >= MAX_IDLE_MS)) {
      this.#retired = session
      this.#current = undefined
    }
    return this.#current
  }

  /** Records that the cluster has accepted a write. */
  confirm({ session, sequence }: Call): void {
    const unconfirmed = this.#unconfirmed
    if (unconfirmed === undefined || session !== this.#current?.id || sequence < unconfirmed.sequence) return
    this.#activeAt = unconfirmed.at
    this.#unconfirmed = undefined
  }

  /** Sends the next requests that lead to a session, unless they are already in flight. */
  open(nextId: () => number, stream: NodeStream): void {
    if (this.#opening !== undefined) return
    this.#activeAt = currentMoment(this.#clock)
    this.#unconfirmed = undefined
    const retired = this.#retired
    if (retired !== undefined) {
      const id = nextId()
      stream.add({ id, body: { type: 'closeSession', session: retired.id } }, 0)
      // Until the session is closed, an abandoned write could be applied after those of the next one.
      if (retired.hasAbandonedWrite) return void (this.#opening = { id, stream })
    }
    this.#opening = { id: nextId(), stream }
    stream.add({ id: this.#opening.id, body: { type: 'openSession', ttlMs: 0 } }, 0)
  }

  /** Forgets a session that the cluster no longer knows. */
  expired(): void {
    this.#current = undefined
  }

  /** Closes the session, on a best-effort basis since it would expire anyway. Returns false if there is none. */
  close(id: number, stream: NodeStream, done: () => void): boolean {
    const session = this.#current ?? this.#retired
    if (session === undefined) return false
    this.#closing = { id, stream, done }
    stream.add({ id, body: { type: 'closeSession', session: session.id } }, 0)
    stream.flush()
    return true
  }

  /** Drops all state, because the client has switched to a restored cluster. */
  reset(): void {
    this.#current = undefined
    this.#retired = undefined
    this.#opening = undefined
    this.#closing?.done()
  }

  /** Called when requests sent on this stream will get no response. */
  lost(stream: NodeStream): void {
    if (this.#opening?.stream === stream) this.#opening = undefined
    if (this.#closing?.stream === stream) this.#closing.done()
  }

  /**
   * Handles a response if it is to a session request. Returns the error if the cluster refuses to open a session and
   * retrying would not help.
   */
  handleResponse({ id, body }: ServerResponse, summary: FrameSummary): ErrorDetail | undefined {
    if (id === this.#closing?.id) this.#closing.done()
    if (id !== this.#opening?.id) return undefined
    const { stream } = this.#opening
    this.#opening = undefined
    if (this.#retired?.hasAbandonedWrite) {
      const shouldRetry = body.type === 'error' && summary.recordError(body.error, false)
      if (!shouldRetry) this.#retired = undefined
    } else if (body.type === 'result' && body.result.session > 0) {
      this.#retired = undefined
      this.#current = new ClientSession(body.result.session, stream)
    } else if (body.type !== 'error') {
      summary.unusable = new UnavailableError('a node opened a session but did not return its id')
    } else if (!summary.recordError(body.error, false)) {
      return body.error
    }
    return undefined
  }
}

/**
 * The client side of a session (dissertation §6.3). Numbers the writes and tracks the lowest unacknowledged sequence
 * number. At most `WINDOW` sequence numbers lie between that one and the newest, which bounds the number of responses
 * that the cluster must keep for the session.
 */
export class ClientSession {
  /** Half the number of responses that nodes keep by default. A power of two. */
  static readonly WINDOW = 2048

  readonly id: number
  /** The stream that opened it. */
  readonly stream: NodeStream
  /** True once a write in this session has succeeded. */
  used = false
  /** True once a write has ended without a known outcome, and so may still be applied. */
  hasAbandonedWrite = false
  #next = 1
  #firstUnacked = 1
  /** 1 for each sequence number in the window that is awaiting its response. */
  readonly #awaited = new Uint8Array(ClientSession.WINDOW)

  constructor(id: number, stream: NodeStream) {
    this.id = id
    this.stream = stream
  }

  /** The lowest sequence number awaiting its response or, if there is none, the next one to be assigned. */
  get firstUnacked(): number {
    return this.#firstUnacked
  }

  /** The sequence number of the next write. */
  get next(): number {
    return this.#next
  }

  /** True if no write is awaiting its response. */
  get settled(): boolean {
    return this.#firstUnacked === this.#next
  }

  /** True while the window has no room for another write. */
  get full(): boolean {
    return this.#next - this.#firstUnacked >= ClientSession.WINDOW
  }

  /** Assigns the sequence number for the next write. Must not be called while the session is full. */
  take(): number {
    const sequence = this.#next++
    this.#awaited[sequence % ClientSession.WINDOW] = 1
    return sequence
  }

  /** Records that a write has received its response or was abandoned. */
  settle(sequence: number): void {
    this.#awaited[sequence % ClientSession.WINDOW] = 0
    while (
      this.#firstUnacked < this.#next &&
      this.#awaited[this.#firstUnacked % ClientSession.WINDOW] === 0
    ) {
      this.#firstUnacked++
    }
  }
}
