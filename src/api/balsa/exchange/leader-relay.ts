import type { LogIndex, NodeId } from '../../../raft/types.ts'
import type {
  IncomingStream,
  MessageListener,
  MessageStream,
  StreamStatus,
  Caller,
} from '../../../rpc/message-stream.ts'
import { status } from '../../../rpc/status.ts'
import {
  decodeApplied,
  type ClientHello,
  decodeClientFrame,
  decodeServerFrame,
  encodeClientFrame,
  encodeClientHello,
  encodeServerHello,
  isPing,
} from '../../../wire/exchange/frames.ts'
import { WireError } from '../../../wire/encoding/protobuf.ts'
import { exchangeMethod } from '../../../wire/services.ts'
import { callerHeaders } from '../../../rpc/caller-headers.ts'
import type { ClientAccount } from '../../../rpc/client-accounts.ts'
import type { StreamGate } from '../../../requests/rate-limits/stream-gate.ts'
import type { FrameResponder } from './frame-responder.ts'
import type { ExchangeHost } from './host.ts'
import { REQUESTS_PER_SLICE, SHORT_FRAME_BYTES, splitFrame } from './slices.ts'
import { guarded } from '../../../common/error-handler.ts'
import { GuardedListener } from '../../../rpc/guarded-listener.ts'

/** The client's side of a relay. */
interface RelayedClient {
  readonly stream: IncomingStream
  readonly caller: Caller
  readonly responder: FrameResponder
  readonly gate: StreamGate
}

/** While more than this many bytes are buffered for one side, the other side is paused. */
const MAX_RELAYED_BYTES = 256 * 1024

/**
 * Relays a client's stream to the leader frame by frame, with backpressure in both directions.
 *
 * The response to a write is held until this node has applied the write too, so that the client sees it here through
 * any API.
 */
export class LeaderRelay implements MessageListener {
  readonly #host: ExchangeHost
  readonly #relayed: RelayedClient
  readonly #client: IncomingStream
  readonly #leader: MessageStream
  /** Frames held until this node has applied the writes they acknowledge, and all frames after them. */
  #held: Uint8Array[] = []
  #cancelWait: (() => void) | undefined
  /** The end of the leader's stream, if it arrived while frames were held. */
  #ending: { readonly why: StreamStatus | undefined } | undefined
  /** True until the leader's hello has told the client that this node would hold its responses. */
  #mustWarn: boolean

  constructor(host: ExchangeHost, client: RelayedClient, leader: NodeId, hello: ClientHello) {
    this.#host = host
    this.#relayed = client
    this.#client = client.stream
    this.#mustWarn = host.replica.isLagging
    const listener = new GuardedListener(this, client.stream)
    this.#leader = host.channels
      .to(leader)
      .stream(exchangeMethod.path, listener, callerHeaders(client.caller))
    this.#toLeader(encodeClientHello({ ...hello, forward: false, wantsApplied: true }))
  }

  // ---- client events ----

  /** A frame is decoded only while rate limits apply, because this node must refuse the requests that exceed them. */
  fromClient(bytes: Uint8Array): void {
    const { caller, gate, responder } = this.#relayed
    if (caller.account !== undefined) this.#count(bytes, caller.account)
    if (!gate.isActive) return this.#toLeader(bytes)
    const admitted = gate.filter(responder.receive(bytes)?.requests ?? [], bytes.length)
    // The leader responds to these.
    responder.pendingCount -= admitted.length
    if (admitted.length > 0) this.#toLeader(encodeClientFrame(admitted))
  }

  /** The leader executes these requests, but the client is charged here. */
  #count(bytes: Uint8Array, account: ClientAccount): void {
    const count = (slice: Uint8Array): void => {
      const requests = decodeClientFrame(slice).requests.filter(({ body }) => !isPing(body))
      account.requests += requests.length
      this.#host.router.observer.relayed(requests, account)
    }
    try {
      const slices = bytes.length > SHORT_FRAME_BYTES ? splitFrame(bytes) : [bytes]
      // Decoding all of a long frame would block the node. The slices in between are full.
      account.requests += Math.max(0, slices.length - 2) * REQUESTS_PER_SLICE
      count(slices[0]!)
      if (slices.length > 1) count(slices.at(-1)!)
    } catch (error) {
      // The leader reports malformed requests.
      if (!(error instanceof WireError)) throw error
    }
  }

  #toLeader(bytes: Uint8Array): void {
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
      if (this.#mustWarn) bytes = this.#withWarning(bytes)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      this.#leader.abort()
      this.closed({ code: status.INTERNAL, details: error.message })
      return
    }
    if (upTo === undefined) {
      this.#relayed.responder.send(bytes)
      if (this.#client.unsentBytes > MAX_RELAYED_BYTES) this.#leader.pause()
    } else if (upTo > this.#host.replica.applied.index) {
      this.#leader.pause()
      const release = guarded(() => this.#releaseHeld(), this.#relayed.responder.abort)
      this.#cancelWait = this.#host.replica.applied.whenReached(upTo, release)
    }
  }

  /** Behind a load balancer, the client then tries another node. Without a choice, it can still read here. */
  #withWarning(frame: Uint8Array): Uint8Array {
    const { hello } = decodeServerFrame(frame)
    if (hello === undefined) return frame
    this.#mustWarn = false
    return encodeServerHello({ ...hello, isStale: true })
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
