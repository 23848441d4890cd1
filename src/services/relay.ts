import type { LogIndex } from '../raft/types.ts'
import type { AppliedLog } from '../replica/applied-log.ts'
import type { IncomingStream, MessageListener, MessageStream, StreamStatus } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import { decodeApplied } from '../wire/frames.ts'
import { WireError } from '../wire/protobuf.ts'

type Applied = Pick<AppliedLog, 'index' | 'whenReached'>

/** While one side has this much to take, in bytes, the other side has to wait. */
const MAX_RELAYED_BYTES = 256 * 1024

/**
 * Passes a client's stream on to the leader, frame by frame, each side no faster than the other one takes it.
 *
 * The answer to a write waits until this node has applied the write, too, so that the client finds it here however it asks.
 */
export class Relay implements MessageListener {
  readonly #client: IncomingStream
  readonly #leader: MessageStream
  readonly #applied: Applied
  /** The frames that wait until this node has applied what they answer, and all that came after them. */
  #held: Uint8Array[] = []
  #cancelWait: (() => void) | undefined
  /** The end of the leader's stream, if it came while frames wait. */
  #ending: { readonly why: StreamStatus | undefined } | undefined
  readonly #toClient: (bytes: Uint8Array) => void

  /**
   * @param toClient sends a message to the client, or drops the client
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

  // ---- what the client does ----

  toLeader(bytes: Uint8Array): void {
    this.#leader.send(bytes)
    if (this.#leader.unsentBytes > MAX_RELAYED_BYTES) this.#client.pause()
  }

  /** The client has taken a part of what the leader said. */
  clientTook(): void {
    if (this.#client.unsentBytes <= MAX_RELAYED_BYTES) this.#leader.resume()
  }

  /** The client has ended its side. The leader ends the stream once it has answered everything. */
  endOfRequests(): void {
    this.#leader.end()
  }

  /** The client is gone. */
  close(): void {
    this.#cancelWait?.()
    this.#leader.abort()
  }

  // ---- what the leader does ----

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
      this.#cancelWait = this.#applied.whenReached(upTo, () => this.#goOn())
    }
  }

  #goOn(): void {
    this.#cancelWait = undefined
    const held = this.#held
    this.#held = []
    for (const bytes of held) this.message(bytes)
    if (this.#cancelWait !== undefined) return
    this.clientTook()
    if (this.#ending !== undefined) this.closed(this.#ending.why)
  }

  left(): void {
    if (this.#leader.unsentBytes <= MAX_RELAYED_BYTES) this.#client.resume()
  }

  closed(why: StreamStatus | undefined): void {
    if (this.#cancelWait !== undefined) this.#ending = { why }
    else if (why === undefined) this.#client.end()
    else {
      const details = `the stream to the leader broke: ${why.details}`
      this.#client.fail({ code: status.UNAVAILABLE, details })
    }
  }
}
