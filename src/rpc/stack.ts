// The seam below which grpc-js can replace our HTTP/2. Sockets, TLS, limits and the handling of calls are above it.
import type { Duplex } from 'node:stream'
import type { OpenSocket } from './hosts.ts'
import type { Connection, ConnectionListener, ConnectionOptions } from './http2/connection.ts'
import type { CallStream, StreamListener } from './http2/stream.ts'

export interface StackOptions extends ConnectionOptions {
  /** Default: no limit. */
  readonly maxMessageBytes?: number | undefined
}

type AnyConnection = Pick<
  Connection,
  'closeReason' | 'destroy' | 'isClosed' | 'isOpen' | 'sendPing' | 'socketError'
>

/** See `Connection`. */
export interface OutgoingConnection extends AnyConnection, Pick<Connection, 'isFull'> {
  /** Set if the stack has to open the socket itself. */
  readonly openSocket?: OpenSocket
  attach(socket: Duplex): void
  request(block: Uint8Array, last: false, listener: StreamListener): CallStream
}

/** See `Connection`. */
export interface IncomingConnection extends AnyConnection, Pick<Connection, 'dismiss' | 'drain'> {
  readonly streams: readonly CallStream[]
  /** Absent if the window is fixed. */
  readonly window?: Connection['window']
}

export type ClientStack = (
  listener: ConnectionListener,
  options: StackOptions & { readonly authority: string; readonly isSecure: boolean },
) => OutgoingConnection

export type ServerStack = (
  socket: Duplex,
  listener: ConnectionListener,
  options: StackOptions & { readonly paths: readonly string[] },
) => IncomingConnection
