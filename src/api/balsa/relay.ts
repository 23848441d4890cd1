import type { LogIndex } from '../../raft/types.ts'
import type { AppliedLog } from '../../replica/applied-log.ts'
import type {
  IncomingStream,
  MessageListener,
  MessageStream,
  StreamStatus,
} from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import { decodeApplied } from '../../wire/frames.ts'
import { WireError } from '../../wire/protobuf.ts'

type Applied = Pick<AppliedLog, 'index' | 'whenReached'>

/** While more than this many bytes are buffered for one side, the other side is paused. */
const MAX_RELAYED_BYTES = 256 * 1024

/**
 * Relays a client's stream to the leader frame by frame, with backpressure in both directions.
 *
 * The response to a write is held until this node has applied the write too, so that the client sees it here through
 * any API.
 */
export class Relay implements MessageListener {
  readonly #client: IncomingStream
  readonly #leader: MessageStream
  readonly #applied: Applied
  /** Frames held until this node has applied the writes they acknowledge, and all frames after them. */
  #held: Uint8Array[] = []
  #cancelWait: (() => void) | undefined
  /** The end of the leader's stream, if it arrived while frames were held. */
  #ending: { readonly why: StreamStatus | undefined } | undefined
  readonly #toClient: (bytes: Uint8Array) => void

  /**
   * @param toClient sends a message to the client, or disconnects the client
   * @param dial opens the stream to the leader
   */
  constructor(
    client: IncomingStream,
    toClient: (bytes: Uint8Array) => void,
    dial: (listener: MessageListener) => MessageStream,
    applied: Applied,
  ) {
    this.#applied = applied
    this.#client = client
    this.#toClient = toClient
    this.#leader = dial(this)
  }

  // ---- client events ----

  toLeader(bytes: Uint8Array): void {
    this.#leader.send(bytes)
    if (this.#leader.unsentBytes > MAX_RELAYED_BYTES) this.#client.pause()
  }

  /** Call when the client has consumed some of the leader's frames. */
  clientDrained(): void {
    if (this.#client.unsentBytes <= MAX_RELAYED_BYTES) this.#leader.resume()
  }

  /** Call when the client half-closes. The leader ends the stream once it has responded to everything. */
  endOfRequests(): void {
    this.#leader.end()
  }

  /** Call when the client is gone. */
  close(): void {
    this.#cancelWait?.()
    this.#leader.abort()
  }

  // ---- leader events ----

  message(bytes: Uint8Array): void {
    if (this.#cancelWait !== undefined) {
      this.#held.push(bytes)
      return
    }
    let upTo: LogIndex | undefined
    try {
      upTo = decodeApplied(bytes)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#leader.abort()
      this.closed({ code: status.INTERNAL, details: error.message })
      return
    }
    if (upTo === undefined) {
      this.#toClient(bytes)
      if (this.#client.unsentBytes > MAX_RELAYED_BYTES) this.#leader.pause()
    } else if (upTo > this.#applied.index) {
      this.#leader.pause()
      this.#cancelWait = this.#applied.whenReached(upTo, () => this.#releaseHeld())
    }
  }

  #releaseHeld(): void {
    this.#cancelWait = undefined
    const held = this.#held
    this.#held = []
    for (const bytes of held) this.message(bytes)
    if (this.#cancelWait !== undefined) return
    this.clientDrained()
    if (this.#ending !== undefined) this.closed(this.#ending.why)
  }

  left(): void {
    if (this.#leader.unsentBytes <= MAX_RELAYED_BYTES) this.#client.resume()
  }

  closed(cause: StreamStatus | undefined): void {
    if (this.#cancelWait !== undefined) this.#ending = { why: cause }
    else if (cause === undefined) this.#client.end()
    else {
      const details = `the stream to the leader broke: ${cause.details}`
      this.#client.fail({ code: status.UNAVAILABLE, details })
    }
  }
}
