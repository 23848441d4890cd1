import type { ClientAccount } from './client-accounts.ts'
import type { LookupProblem } from '../common/resolver.ts'
import { status } from './status.ts'
import type { Span, TracedCaller } from './tracer.ts'
import type { Diagnosis } from '../common/errors.ts'
import type { WriteTag } from '../wire/log/write-tag.ts'

/**
 * One end of a bidirectional gRPC stream. Methods never throw, even if the stream is closed, and never deliver events
 * synchronously.
 */
export interface MessageStream {
  /** The number of sent bytes that are still buffered in this process. */
  readonly unsentBytes: number
  /** The names in the peer's certificate; undefined if it presented none. */
  readonly certified?: readonly string[] | undefined
  /** The IP address of the other end; undefined until connected, and on simulated networks. */
  readonly remoteIp?: string | undefined
  /** @internal Set while a dialed stream waits for DNS. Read it before `abort`. */
  readonly lookupProblem?: LookupProblem | undefined
  /** @param message must not be modified afterward */
  send(message: Uint8Array): void
  /** @internal Like `send`, without concatenating the parts of the message. */
  sendParts?(parts: readonly Uint8Array[]): void
  /** Writes sent messages to the network now, instead of after the current task. */
  flush?(): void
  /** Ends this side's half of the stream, after all queued messages. */
  end(): void
  /** Closes the stream immediately and drops all unsent messages. No further events are delivered. */
  abort(): void
  /** Stops receiving, which applies backpressure to the peer. */
  pause(): void
  resume(): void
}

/** Receives the events of a stream. */
export interface MessageListener {
  /** The server has accepted the call. The first message may come much later. Only called on clients. */
  begun?(): void
  /** A message has arrived. The listener may keep the bytes. */
  message(bytes: Uint8Array): void
  /** Part of a message has arrived. On a slow link, this may be the only sign of life for a long time. */
  arriving?(): void
  /** `bytes` have been written out, and `unsentBytes` has decreased by that amount. */
  left?(bytes: number): void
  /** The stream is closed. Called at most once, as the last event. `status` is undefined if it ended normally. */
  closed(status: StreamStatus | undefined): void
}

/** Receives the events of an accepted stream. */
export interface IncomingListener extends MessageListener {
  /** True if the listener counts the requests in each message. By default, a message is one request. */
  readonly countsRequests?: boolean
  /** The client has ended its half of the stream. It may still read. */
  ended(): void
  /** The client's backlog, across all of its streams, has drained. `congested` may now be false. */
  backlogDrained?(): void
}

/** The status of a gRPC stream that has ended. */
export interface StreamStatus {
  readonly code: number
  readonly details: string
  /** True if this process or machine lacked a resource, so that no connection was attempted. */
  readonly local?: boolean
  /** True if the server definitely did not process anything sent on the stream. */
  readonly unprocessed?: boolean
  /** True if the peer reset the stream instead of sending a status. */
  readonly isReset?: boolean
  /** @internal */
  readonly diagnosis?: Diagnosis | undefined
  /** @internal Set by `internalStatus`. It never leaves this process. */
  readonly unexpected?: { readonly error: unknown }
}

/** The status of an accepted stream whose connection was lost. */
export const CONNECTION_LOST: StreamStatus = Object.freeze({
  code: status.CANCELLED,
  details: 'the connection was lost',
})

/** The sender of a request: its unverified credentials, and other call metadata. */
export interface Caller extends TracedCaller {
  /** The common name in the client's certificate, even for a forwarded request. Undefined if it presented none. */
  readonly peerName?: string | undefined
  /** True if a node is calling on its own behalf, not a client's. */
  readonly isNode?: boolean
  /** True if a unary call comes from a program on this machine. */
  readonly isLocal?: boolean
  /**
   * True if the client is on another machine and has no certificate, so it may be served only under access control. Set
   * for a forwarded request. Otherwise its account knows: use `needsLogin()`.
   */
  readonly needsLogin?: boolean | undefined
  /** The unverified Authorization header (RFC 9110, section 11.6.2). */
  readonly authorization?: string | undefined
  /** The span of the etcd or console call that makes the request. Without one, the request gets its own. */
  readonly span?: Span | undefined
  /**
   * Identifies the connection, so that the node can share its time fairly. All callers without one count as a single
   * connection.
   */
  readonly connection?: number | string | undefined
  /** The client's `ip:port`, or `[ip]:port` for IPv6. Undefined for a node's own requests. */
  readonly address?: string | undefined
  /** Only on the node that the client is connected to, so that a forwarded request is charged once. */
  readonly account?: ClientAccount | undefined
  /** True if another node forwarded the request. It must not be forwarded again. */
  readonly forwarded?: boolean
  /** Set for a forwarded write that the other node may resend. */
  readonly tag?: WriteTag | undefined
  /** In milliseconds since the epoch. Default: none. */
  readonly deadline?: number
  /** True if the client wants to fail fast when there is no leader, as etcd clients can request. */
  readonly needsLeader?: boolean
  /** True if the client repeats a refused request at another node by itself. */
  readonly triesOtherNodes?: boolean
  /** True if a node that is behind its leader must forward even the client's serializable reads. */
  readonly needsCurrentReads?: boolean
  /** True if the client does not repeat a waiting call, which a node without a leader should therefore keep for long. */
  readonly outlastsOutage?: boolean
  /** True if the client is no longer waiting for the response, so a read can stop. Default: unknown. */
  readonly cancelled?: boolean
  /** True if the call was canceled only because its connection ended, so the client may repeat it. */
  readonly disconnected?: boolean
  /** True if a write's outcome matters even after a cancellation, because the write must then be undone. */
  readonly needsOutcome?: boolean
  /** Calls `listener` if the client cancels the call or disconnects, or its deadline passes. */
  onCancel?(listener: () => void): void
}

/** The server side of a stream. */
export interface IncomingStream extends MessageStream, Caller {
  /** True if reads should be rejected, because the client has too many unread responses. */
  readonly congested: boolean
  /** True if nothing more may be sent, because the client is not reading its responses. */
  readonly full: boolean
  /** Sets the listener. Must be called once, synchronously in the handler. */
  listen(listener: IncomingListener): void
  /** Ends the stream with an error, after all queued messages. The only event that follows is `closed`. */
  fail(status: StreamStatus): void
}

export type StreamHandler = (stream: IncomingStream) => void

/**
 * Opens a stream, which can be used immediately.
 *
 * @param address `host:port`, or `[host]:port` for IPv6
 * @param path `/service/method`
 */
export type Dial = (address: string, path: string, listener: MessageListener) => MessageStream
