import type { Clock } from '../../common/clock.ts'
import { UnavailableError } from '../../common/errors.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { ServerResponse } from '../../wire/exchange/frames.ts'
import { currentMoment, maxElapsedMs, type Moment } from '../leases/moment.ts'
import type { NodeStream } from './node-stream.ts'
import type { Call, FrameSummary } from './calls.ts'

/** Nodes end a session after ten minutes without a write. The last minute is left for retries and clock drift. */
const MAX_IDLE_MS = 9 * 60_000

/** A request awaiting its response. */
interface PendingRequest {
  readonly id: number
  readonly stream: NodeStream
}

/**
 * Holds the session for a client's writes. It is opened before the first write and replaced when it may have
 * expired. It survives reconnects and leader changes.
 */
export class SessionHolder {
  readonly #clock: Clock
  #current: ClientSession | undefined
  /** The cluster saw activity in the current session no earlier than this. */
  #activeAt: Moment
  /** Becomes `#activeAt` when a write with at least this sequence number succeeds. */
  #unconfirmed: { readonly sequence: number; readonly at: Moment } | undefined
  /**
   * A session to close before the next one is opened. Otherwise the client would occupy two, and an abandoned write could
   * be applied after later ones.
   */
  #retired: ClientSession | undefined
  /** The request that closes the retired session, or else opens the next one. */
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
  beginBatch(): ClientSession | undefined {
    const session = this.#current
    if (session === undefined || (this.#unconfirmed !== undefined && !session.settled)) return session
    const now = currentMoment(this.#clock)
    this.#unconfirmed = { sequence: session.next, at: now }
    if (session.settled && maxElapsedMs(this.#activeAt, now) >= MAX_IDLE_MS) {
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

  /** Sends the next request that leads to a session, unless one is already in flight. */
  open(id: number, stream: NodeStream): void {
    if (this.#opening !== undefined) return
    this.#opening = { id, stream }
    this.#activeAt = currentMoment(this.#clock)
    this.#unconfirmed = undefined
    if (this.#retired === undefined) stream.add({ id, body: { type: 'openSession', ttlMs: 0 } }, 0)
    else stream.add({ id, body: { type: 'closeSession', session: this.#retired.id } }, 0)
  }

  /** Forgets a session that the cluster no longer knows. */
  expired(): void {
    this.#current = undefined
  }

  /** Closes the session, on a best-effort basis since it would expire anyway. Returns false if there is none. */
  close(id: number, stream: NodeStream, done: () => void): boolean {
    if (this.#current === undefined) return false
    this.#closing = { id, stream, done }
    stream.add({ id, body: { type: 'closeSession', session: this.#current.id } }, 0)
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
    this.#opening = undefined
    if (this.#retired !== undefined) {
      const shouldRetry = body.type === 'error' && summary.recordError(body.error, false)
      if (!shouldRetry) this.#retired = undefined
    } else if (body.type === 'result' && body.result.session > 0) {
      this.#current = new ClientSession(body.result.session)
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
  /** True once a write in this session has succeeded. */
  used = false
  #next = 1
  #firstUnacked = 1
  /** 1 for each sequence number in the window that is awaiting its response. */
  readonly #awaited = new Uint8Array(ClientSession.WINDOW)

  constructor(id: number) {
    this.id = id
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
