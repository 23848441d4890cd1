import { UnavailableError } from '../../errors.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { ServerResponse } from '../../wire/frames.ts'
import type { NodeStream } from './node-stream.ts'
import type { Verdict } from './calls.ts'

/** A request that has not been answered. */
interface Request {
  readonly id: number
  readonly stream: NodeStream
}

/**
 * The session of a client's writes. It is opened before the first one, and again after it has expired. It survives reconnects and
 * changes of leader.
 */
export class SessionHolder {
  #current: ClientSession | undefined
  #opening: Request | undefined
  #closing: (Request & { readonly done: () => void }) | undefined

  get current(): ClientSession | undefined {
    return this.#current
  }

  /** Asks for a session, unless that is under way. */
  open(id: number, stream: NodeStream): void {
    if (this.#opening !== undefined) return
    this.#opening = { id, stream }
    stream.add({ id, body: { type: 'openSession', ttlMs: 0 } }, 0)
  }

  /** The cluster does not know the session any more. */
  expired(): void {
    this.#current = undefined
  }

  /** Ends the session. Best effort, because one that is not closed expires by itself. Returns false if there is none. */
  close(id: number, stream: NodeStream, done: () => void): boolean {
    if (this.#current === undefined) return false
    this.#closing = { id, stream, done }
    stream.add({ id, body: { type: 'closeSession', session: this.#current.id } }, 0)
    stream.flush()
    return true
  }

  /** Drops everything, because the client has moved on to another cluster. */
  startAnew(): void {
    this.#current = undefined
    this.#opening = undefined
    this.#closing?.done()
  }

  /** Requests sent on this stream will not be answered. */
  lost(stream: NodeStream): void {
    if (this.#opening?.stream === stream) this.#opening = undefined
    if (this.#closing?.stream === stream) this.#closing.done()
  }

  /** Takes an answer, if it is to a request of its own. Returns the reason why the cluster opens no session, if that will not change. */
  handleResponse({ id, body }: ServerResponse, verdict: Verdict): ErrorDetail | undefined {
    if (id === this.#closing?.id) this.#closing.done()
    if (id !== this.#opening?.id) return undefined
    this.#opening = undefined
    if (body.type === 'result' && body.result.session > 0) {
      this.#current = new ClientSession(body.result.session)
    } else if (body.type !== 'error') {
      verdict.useless = new UnavailableError('a node opened a session but did not return its id')
    } else if (!verdict.recordError(body.error, false)) {
      return body.error
    }
    return undefined
  }
}

/**
 * The client's side of a session (dissertation §6.3). Numbers the writes and tracks the lowest sequence that still
 * awaits its answer. At most `WINDOW` sequences lie between that one and the newest, which bounds the answers that the
 * store must keep for the session.
 */
export class ClientSession {
  /** Half the number of answers that nodes keep by default. A power of two. */
  static readonly WINDOW = 2048

  readonly id: number
  /** True once a write of this session has succeeded. */
  used = false
  #next = 1
  #firstUnacked = 1
  /** 1 for each sequence in the window that awaits its answer. */
  readonly #awaited = new Uint8Array(ClientSession.WINDOW)

  constructor(id: number) {
    this.id = id
  }

  /** The lowest sequence that awaits its answer. If there is none, the next one to be assigned. */
  get firstUnacked(): number {
    return this.#firstUnacked
  }

  /** True while no further write can be numbered. */
  get full(): boolean {
    return this.#next - this.#firstUnacked >= ClientSession.WINDOW
  }

  /** Returns the sequence for the next write. Must not be called while the session is full. */
  take(): number {
    const sequence = this.#next++
    this.#awaited[sequence % ClientSession.WINDOW] = 1
    return sequence
  }

  /** Records that a sequence was answered, or that nobody waits for it any more. */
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
