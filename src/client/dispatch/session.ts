import { UnavailableError } from '../../errors.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { ServerResponse } from '../../wire/frames.ts'
import type { NodeStream } from './node-stream.ts'
import type { FrameSummary } from './calls.ts'

/** A request awaiting its response. */
interface PendingRequest {
  readonly id: number
  readonly stream: NodeStream
}

/**
 * Holds the session for a client's writes. It is opened before the first write and reopened after it expires. It
 * survives reconnects and leader changes.
 */
export class SessionHolder {
  #current: ClientSession | undefined
  #opening: PendingRequest | undefined
  #closing: (PendingRequest & { readonly done: () => void }) | undefined

  get current(): ClientSession | undefined {
    return this.#current
  }

  /** Requests a session, unless a request is already in flight. */
  open(id: number, stream: NodeStream): void {
    if (this.#opening !== undefined) return
    this.#opening = { id, stream }
    stream.add({ id, body: { type: 'openSession', ttlMs: 0 } }, 0)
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
    if (body.type === 'result' && body.result.session > 0) {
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
