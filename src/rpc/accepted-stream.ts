import type { Metadata } from '@grpc/grpc-js'
import type { Backlog } from './backlog.ts'
import { Decompressor } from './decompression.ts'
import { ErrorCode } from './http2/frames.ts'
import type { Headers } from './http2/headers.ts'
import type { Http2Stream, StreamListener } from './http2/stream.ts'
import {
  BROKEN_OFF,
  type IncomingListener,
  type IncomingStream,
  type StreamStatus,
} from './message-stream.ts'
import { MessageReader, type MessageTaker, type MessageWriter, type Outgoing } from './message-framing.ts'
import { status } from './status.ts'
import { authorizationIn } from './caller-headers.ts'
import { startTimer } from './timeouts.ts'
import { ANSWER_HEADERS, answerHeaders, onlyTrailers, trailers, type CallStatus } from './trailers.ts'

const DONE: CallStatus = Object.freeze({ code: status.OK, details: '' })

/** The properties of an accepted stream. */
interface StreamContext {
  readonly path: string
  readonly headers: Headers
  readonly connection: number
  /** The client's address. */
  readonly peer: string
  /** See `IncomingStream`. */
  readonly peerName: string | undefined
  readonly certified: readonly string[] | undefined
  /** The client's deadline, in milliseconds since the epoch; Infinity if it has none. */
  readonly deadline: number
  /** Maximum size of a received message, in bytes. */
  readonly maxBytes: number
  readonly writer: MessageWriter
  readonly backlog: Backlog
}

/** The server side of a message stream. */
export class AcceptedStream implements IncomingStream, StreamListener, MessageTaker {
  readonly context: StreamContext
  readonly #stream: Http2Stream
  readonly #reader: MessageReader
  readonly #timer: NodeJS.Timeout | undefined
  #listener: IncomingListener | undefined
  #hasBegun = false
  /** The status with which this side ended the stream. */
  #last: CallStatus | undefined
  readonly #messages: Decompressor

  constructor(stream: Http2Stream, context: StreamContext) {
    this.#stream = stream
    this.context = context
    this.#reader = new MessageReader(context.maxBytes, this)
    this.#messages = new Decompressor(
      context.maxBytes,
      (message) => this.#listener?.message(message),
      (why) => this.fail(why),
    )
    this.#messages.encoding = context.headers.get('grpc-encoding') ?? 'identity'
    if (context.deadline === Infinity) return
    this.#timer = startTimer(context.deadline - Date.now(), () => {
      this.fail({ code: status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' })
    })
  }

  hear(listener: IncomingListener): void {
    this.#listener = listener
    if (listener.relieved !== undefined) this.context.backlog.streams.add(this)
  }

  get connection(): number {
    return this.context.connection
  }

  get peerName(): string | undefined {
    return this.context.peerName
  }

  get authorization(): string | undefined {
    return authorizationIn(this.context.headers)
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
  begin(metadata?: Metadata): void {
    if (this.#hasBegun || this.#last !== undefined) return
    this.#hasBegun = true
    this.#stream.headers(metadata === undefined ? ANSWER_HEADERS : answerHeaders(metadata), false)
  }

  send(message: Outgoing): void {
    if (this.#last !== undefined) return
    this.begin()
    this.context.writer.write(this.#stream, message)
  }

  flush(): void {
    this.#stream.flush()
  }

  end(): void {
    this.finish(DONE)
  }

  fail(why: StreamStatus): void {
    this.finish(why)
  }

  /** Ends the stream after all queued messages. */
  finish(last: CallStatus): void {
    if (this.#last !== undefined) return
    this.#last = last
    clearTimeout(this.#timer)
    if (last.code !== status.OK) this.#reader.stop()
    if (last.code === status.OK) this.begin()
    this.#stream.headers(this.#hasBegun ? trailers(last) : onlyTrailers(last), true)
    // A paused stream would never close.
    this.#stream.resume()
  }

  abort(): void {
    this.#listener = undefined
    this.context.backlog.streams.delete(this)
    clearTimeout(this.#timer)
    this.#stream.reset(ErrorCode.Cancel)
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
    if (this.#last === undefined) this.#listener?.arriving?.()
  }

  left(bytes: number): void {
    if (this.#last === undefined) this.#listener?.left?.(bytes)
  }

  relieved(): void {
    this.#listener?.relieved?.()
  }

  take(message: Buffer, isCompressed: boolean): void {
    this.#messages.add(message, isCompressed)
  }

  tooLarge(length: number): void {
    const details = `Received message larger than max (${length} vs ${this.context.maxBytes})`
    this.fail({ code: status.RESOURCE_EXHAUSTED, details })
  }

  ended(): void {
    this.#messages.inOrder(() => this.#tellEnd())
  }

  closed(code: number | undefined): void {
    clearTimeout(this.#timer)
    this.context.backlog.streams.delete(this)
    const listener = this.#listener
    this.#listener = undefined
    const last = this.#last
    if (last === undefined || (code !== undefined && last === DONE)) listener?.closed(BROKEN_OFF)
    else listener?.closed(last.code === status.OK ? undefined : last)
  }

  #tellEnd(): void {
    if (this.#last === undefined || this.#last === DONE) this.#listener?.ended()
  }
}
