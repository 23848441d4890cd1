import { status } from './status.ts'
import type { TraceContext } from '../wire/trace-context.ts'

/**
 * One end of a bidirectional gRPC stream. No method throws, even if the stream is closed. No event occurs during a call of a
 * method.
 */
export interface MessageStream {
  /** The number of bytes that were sent and are still in this process. */
  readonly unsentBytes: number
  /** The names in the certificate of the other side; undefined if it has shown none. */
  readonly certified?: readonly string[] | undefined
  /** @param message must not change afterwards */
  send(message: Uint8Array): void
  /** Hands what was sent to the network now, and not when the running code has finished. */
  flush?(): void
  /** Ends this side's half of the stream, after all messages that were sent. */
  end(): void
  /** Closes the stream immediately, and drops all unsent messages. No event follows. */
  abort(): void
  /** Stops receiving, so that the other side has to wait. */
  pause(): void
  resume(): void
}

/** Receives the events of a stream. */
export interface MessageListener {
  /** The other side has taken the call. It may take long until there is a message. Only clients are told. */
  begun?(): void
  /** A message has arrived. The listener may keep the bytes. */
  message(bytes: Uint8Array): void
  /**
   * A part of a message has arrived. On a slow link, this may be the only sign of life for a long time.
   */
  arriving?(): void
  /** `bytes` have left this process. `unsentBytes` has decreased by them. */
  left?(bytes: number): void
  /** The stream is closed. Called at most once, as the last event. `status` is undefined if it ended normally. */
  closed(status: StreamStatus | undefined): void
}

/** Receives the events of an accepted stream. */
export interface IncomingListener extends MessageListener {
  /** The client has ended its half of the stream. It may still read. */
  ended(): void
  /** Much has left that waited for the client, on whichever of its streams. `congested` may have become false. */
  relieved?(): void
}

/** The status of a gRPC stream that has ended. */
export interface StreamStatus {
  readonly code: number
  readonly details: string
  /** True if this process or machine lacked a resource, so that no connection was attempted. */
  readonly local?: boolean
  /** True if the server has certainly not processed anything that was sent on the stream. */
  readonly unprocessed?: boolean
  /** True if the other side has reset the stream instead of sending a status. */
  readonly isReset?: boolean
}

/** The status of an accepted stream whose connection was lost. */
export const BROKEN_OFF: StreamStatus = Object.freeze({
  code: status.CANCELLED,
  details: 'the connection was lost',
})

/** The sender of a request: its unverified credentials, and what else it has said about the call. */
export interface Caller {
  /** The common name of the client's certificate, also if another node forwards the request. Undefined if it has shown none. */
  readonly peerName?: string | undefined
  /** True if a node asks for itself, and not for a client. */
  readonly isNode?: boolean
  /** True if a unary call comes from a program on this machine. */
  readonly isLocal?: boolean
  /** The header of that name (RFC 9110, section 11.6.2), which nobody has checked. */
  readonly authorization?: string | undefined
  /** The caller's span, from the headers of a unary call. */
  readonly trace?: TraceContext | undefined
  /** Tells the connections apart between which a node shares its time. Undefined: all such callers count as one. */
  readonly connection?: number | string | undefined
  /** True if another node has forwarded the request. It must not be forwarded again. */
  readonly forwarded?: boolean
  /** In milliseconds since 1970. Default: none. */
  readonly deadline?: number
  /** True if the client wants to hear soon if there is no leader, as clients of etcd do. */
  readonly needsLeader?: boolean
  /** True if nobody waits for the response any more, so that a read can stop. Default: not known. */
  readonly cancelled?: boolean
  /** Calls `run` if the client cancels the call, disconnects, or reaches its deadline. */
  whenCancelled?(run: () => void): void
}

/** The server's end of a stream. */
export interface IncomingStream extends MessageStream, Caller {
  /** True if reads should be refused, because the client has many unread answers. */
  readonly congested: boolean
  /** True if nothing more may be sent, because the client does not read its answers. */
  readonly full: boolean
  /** Sets the listener. Must be called once, synchronously in the handler. */
  hear(listener: IncomingListener): void
  /** Ends the stream with an error, after all messages that were sent. The only event that follows is `closed`. */
  fail(status: StreamStatus): void
}

/** Handles a stream. */
export type StreamHandler = (stream: IncomingStream) => void

/**
 * Opens a stream, which can be used immediately.
 *
 * @param address `host:port`, or `[host]:port` for IPv6
 * @param path `/service/method`
 */
export type Dial = (address: string, path: string, listener: MessageListener) => MessageStream
