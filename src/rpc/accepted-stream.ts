import type { Backlog } from './backlog.ts'
import type { ClientAccount } from './client-accounts.ts'
import { Decompressor } from './decompression.ts'
import { ErrorCode } from './http2/frames.ts'
import type { Headers } from './http2/headers.ts'
import type { CallStream, StreamListener } from './http2/stream.ts'
import {
  CONNECTION_LOST,
  type IncomingListener,
  type IncomingStream,
  type StreamStatus,
} from './message-stream.ts'
import {
  MessageReader,
  type MessageReceiver,
  type MessageWriter,
  type OutgoingMessage,
  sizeOf,
} from './message-framing.ts'
import { status } from './status.ts'
import { NEEDS_LOGIN_HEADER, authorizationIn } from './caller-headers.ts'
import { startTimer } from './timeouts.ts'
import {
  RESPONSE_HEADERS,
  responseHeaders,
  trailersOnly,
  trailers,
  type CallStatus,
  type Metadata,
} from './trailers.ts'
import { CountedCall } from './counted-call.ts'
import type { ErrorHandler } from '../common/error-handler.ts'
import { GuardedListener } from './guarded-listener.ts'

const OK_STATUS: CallStatus = Object.freeze({ code: status.OK, details: '' })

/** The properties of an accepted stream. */
interface StreamContext {
  readonly path: string
  readonly headers: Headers
  readonly connection: number
  /** The address of the other end, which may be a node. */
  readonly peer: string
  /** See `IncomingStream`. */
  readonly address?: string | undefined
  readonly account?: ClientAccount | undefined
  readonly peerName: string | undefined
  readonly certified: readonly string[] | undefined
  /** The client's deadline, in milliseconds since the epoch; Infinity if it has none. */
  readonly deadline: number
  /** Maximum size of a received message, in bytes. */
  readonly maxBytes: number
  readonly writer: MessageWriter
  readonly backlog: Backlog
  readonly onError?: ErrorHandler | undefined
}

/** The server side of a message stream. */
export class AcceptedStream extends CountedCall implements IncomingStream, StreamListener, MessageReceiver {
  readonly context: StreamContext
  readonly #stream: CallStream
  readonly #reader: MessageReader
  readonly #timer: NodeJS.Timeout | undefined
  #listener: IncomingListener | undefined
  #headersSent = false
  /** The status with which this side ended the stream. */
  #finalStatus: CallStatus | undefined
  readonly #messages: Decompressor

  constructor(stream: CallStream, context: StreamContext) {
    super(context.onError)
    this.#stream = stream
    this.context = context
    this.#reader = new MessageReader(context.maxBytes, this)
    this.#messages = new Decompressor(
      context.maxBytes,
      (message) => {
        this.receivedBytes += message.length
        this.#listener?.message(message)
      },
      (failure) => this.fail(failure),
    )
    this.#messages.encoding = context.headers.get('grpc-encoding') ?? 'identity'
    if (context.deadline === Infinity) return
    this.#timer = startTimer(context.deadline - Date.now(), () => {
      this.fail({ code: status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' })
    })
  }

  listen(listener: IncomingListener): void {
    this.#listener = new GuardedListener(listener, this)
    if (listener.backlogDrained !== undefined) this.context.backlog.streams.add(this)
  }

  get connection(): number {
    return this.context.connection
  }

  get address(): string | undefined {
    return this.context.address
  }

  get account(): ClientAccount | undefined {
    return this.context.account
  }

  get peerName(): string | undefined {
    return this.context.peerName
  }

  get authorization(): string | undefined {
    return authorizationIn(this.context.headers)
  }

  get needsLogin(): boolean {
    return this.context.headers.get(NEEDS_LOGIN_HEADER) !== undefined
  }

  get traceHeaders(): Headers {
    return this.context.headers
  }

  get remoteIp(): string {
    // A dual-stack listener reports IPv4 addresses as IPv6.
    return this.context.peer.replace(/^::ffff:(?=\d+\.)|:\d+$/g, '')
  }

  get certified(): readonly string[] | undefined {
    return this.context.certified
  }

  get unsentBytes(): number {
    return this.#stream.unsentBytes
  }

  get congested(): boolean {
    return this.context.backlog.isCongested
  }

  get full(): boolean {
    return this.context.backlog.isFull
  }

  /** Sends the response headers now instead of with the first message. */
  sendHeaders(metadata?: Metadata): void {
    if (this.#headersSent || this.#finalStatus !== undefined) return
    this.#headersSent = true
    this.#stream.headers(metadata === undefined ? RESPONSE_HEADERS : responseHeaders(metadata), false)
  }

  send(message: OutgoingMessage): void {
    if (this.#finalStatus !== undefined) return
    this.sendHeaders()
    this.context.account?.touch()
    this.sentBytes += sizeOf(message)
    this.context.writer.write(this.#stream, message)
  }

  sendParts(parts: readonly Uint8Array[]): void {
    this.send(parts)
  }

  flush(): void {
    this.#stream.flush()
  }

  end(): void {
    this.finish(OK_STATUS)
  }

  fail(failure: StreamStatus): void {
    this.finish(failure)
  }

  /** Ends the stream after all queued messages. */
  finish(finalStatus: CallStatus): void {
    this.reportIfUnexpected(finalStatus)
    if (this.#finalStatus !== undefined) return
    this.#finalStatus = finalStatus
    clearTimeout(this.#timer)
    if (finalStatus.code !== status.OK) this.#reader.stop()
    if (finalStatus.code === status.OK) this.sendHeaders()
    const encode = this.#headersSent ? trailers : trailersOnly
    this.#stream.headers(encode(finalStatus, this.context.path), true)
    // A paused stream would never close.
    this.#stream.resume()
  }

  abort(code: number = ErrorCode.Cancel): void {
    this.#listener = undefined
    this.context.backlog.streams.delete(this)
    clearTimeout(this.#timer)
    this.#stream.reset(code)
    this.reportEnd(status.CANCELLED)
  }

  pause(): void {
    this.#stream.pause()
  }

  resume(): void {
    this.#stream.resume()
  }

  // ---- stream events ----

  headers(): void {}

  data(bytes: Buffer, from: number, to: number): void {
    this.#reader.read(bytes, from, to)
    if (this.#reader.isPartial) this.arriving()
  }

  arriving(): void {
    if (this.#finalStatus === undefined) this.#listener?.arriving?.()
  }

  left(bytes: number): void {
    if (this.#finalStatus === undefined) this.#listener?.left?.(bytes)
  }

  backlogDrained(): void {
    this.#listener?.backlogDrained?.()
  }

  take(message: Buffer, isCompressed: boolean): void {
    const { account } = this.context
    if (account !== undefined && this.#listener?.countsRequests !== true) account.requests++
    this.#messages.add(message, isCompressed)
  }

  tooLarge(length: number): void {
    const details = `Received message larger than max (${length} vs ${this.context.maxBytes})`
    this.fail({ code: status.RESOURCE_EXHAUSTED, details })
  }

  ended(): void {
    this.#messages.inOrder(() => this.#notifyEnded())
  }

  closed(code: number | undefined): void {
    clearTimeout(this.#timer)
    this.context.backlog.streams.delete(this)
    const listener = this.#listener
    this.#listener = undefined
    const finalStatus = this.#finalStatus
    const isLost = finalStatus === undefined || (code !== undefined && finalStatus === OK_STATUS)
    const outcome = isLost ? CONNECTION_LOST : finalStatus
    this.reportEnd(outcome.code)
    listener?.closed(outcome.code === status.OK ? undefined : outcome)
  }

  #notifyEnded(): void {
    if (this.#finalStatus === undefined || this.#finalStatus === OK_STATUS) this.#listener?.ended()
  }
}
