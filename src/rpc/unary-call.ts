import type { Backlog } from './backlog.ts'
import type { ClientAccount } from './client-accounts.ts'
import { decompress } from './decompression.ts'
import { grpcError, internalStatus, notExecuted } from './grpc-errors.ts'
import { ErrorCode } from './http2/frames.ts'
import type { CallStream, StreamListener } from './http2/stream.ts'
import type { Caller } from './message-stream.ts'
import {
  MessageReader,
  type MessageReceiver,
  type MessageWriter,
  type OutgoingMessage,
  sizeOf,
} from './message-framing.ts'
import { status } from './status.ts'
import { startTimer } from './timeouts.ts'
import { RESPONSE_HEADERS, OK_TRAILERS, trailersOnly, trailers, type CallStatus } from './trailers.ts'
import { refusalFor } from '../wire/errors/error-detail.ts'
import type { TraceContext } from '../wire/exchange/trace-context.ts'
import { CountedCall } from './counted-call.ts'
import type { ErrorHandler } from '../common/error-handler.ts'
import { NO_BYTES } from '../wire/encoding/protobuf.ts'

type Bytes = Uint8Array

/** A client's unary call. Only the first response or failure takes effect. */
export interface UnaryCall extends Caller {
  /** `/service/method`. */
  readonly path: string
  /** A handler that holds the call for long may replace it, to free the memory. */
  request: Bytes
  readonly forwarded: boolean
  /** Infinity if it has none. */
  readonly deadline: number
  /** True if a read should be rejected: the client has disconnected, or has too many unread responses. */
  readonly congested: boolean
  /** @param trailers additional trailers, encoded with the status; default: none */
  respond(response: OutgoingMessage, trailers?: Buffer): void
  /**
   * Starts a response of `length` bytes, to be written as the client reads it. The call can still fail or be
   * canceled.
   */
  respondInSlices?(length: number): ResponseBody
  fail(failure: CallStatus): void
  onCancel(listener: () => void): void
}

/** The body of a response that has been started. */
export interface ResponseBody {
  /** Returns a promise if the next write must wait. It never settles if the call ends first. */
  write(bytes: Bytes): Promise<void> | undefined
  end(): void
}

/** Writes to a `ResponseBody` wait while more than this many bytes are unsent. */
const HIGH_WATER_BYTES = 256 * 1024

/** Handles the calls of one method. */
export type UnaryHandler = (call: UnaryCall) => void

/** Properties shared by calls with identical headers on one connection. */
export interface UnaryContext {
  readonly path: string
  readonly handler: (call: AcceptedCall) => void
  /** The call's `grpc-encoding`. */
  readonly encoding: string
  /** The call's timeout, in milliseconds; undefined if it has none. */
  readonly timeoutMs: number | undefined
  readonly forwarded: boolean
  readonly connection: number
  readonly address?: string | undefined
  readonly account?: ClientAccount | undefined
  readonly peerName: string | undefined
  readonly authorization: string | undefined
  readonly tag?: Caller['tag']
  readonly isNode: boolean
  readonly isLocal: boolean
  readonly needsLogin?: boolean
  readonly needsLeader: boolean
  readonly triesOtherNodes: boolean
  readonly trace: TraceContext | undefined
  readonly traceHeaders?: Caller['traceHeaders']
  /** Maximum size of the request message, in bytes. */
  readonly maxBytes: number
  readonly writer: MessageWriter
  readonly backlog: Backlog
  readonly onError?: ErrorHandler | undefined
  /** Closes the connection, because the client is not reading its responses. */
  drop(): void
}

/** A unary call on an HTTP/2 stream. */
export class AcceptedCall extends CountedCall implements UnaryCall, StreamListener, MessageReceiver {
  readonly deadline: number
  readonly address: string | undefined
  readonly account: ClientAccount | undefined
  readonly tag: Caller['tag']
  request: Bytes = NO_BYTES
  cancelled = false
  disconnected = false
  readonly #stream: CallStream
  readonly needsLogin: boolean | undefined
  readonly #context: UnaryContext
  readonly #reader: MessageReader
  readonly #timer: NodeJS.Timeout | undefined
  #messages = 0
  #isCompressed = false
  #isDone = false
  #headersSent = false
  #resume: (() => void) | undefined
  #cancelListener: (() => void) | undefined

  constructor(stream: CallStream, context: UnaryContext) {
    super(context.onError)
    this.#stream = stream
    this.#context = context
    this.needsLogin = context.needsLogin
    this.address = context.address
    this.tag = context.tag
    this.account = context.account
    if (this.account !== undefined) this.account.requests++
    this.#reader = new MessageReader(context.maxBytes, this)
    const { timeoutMs } = context
    if (timeoutMs === undefined) this.deadline = Infinity
    else {
      this.deadline = Date.now() + timeoutMs
      this.#timer = startTimer(timeoutMs, () => this.#expire())
    }
  }

  get path(): string {
    return this.#context.path
  }

  get forwarded(): boolean {
    return this.#context.forwarded
  }

  get connection(): number {
    return this.#context.connection
  }

  get peerName(): string | undefined {
    return this.#context.peerName
  }

  get authorization(): string | undefined {
    return this.#context.authorization
  }

  get isNode(): boolean {
    return this.#context.isNode
  }

  get isLocal(): boolean {
    return this.#context.isLocal
  }

  get trace(): TraceContext | undefined {
    return this.#context.trace
  }

  get traceHeaders(): Caller['traceHeaders'] {
    return this.#context.traceHeaders
  }

  get triesOtherNodes(): boolean {
    return this.#context.triesOtherNodes
  }

  get needsLeader(): boolean {
    return this.#context.needsLeader
  }

  get congested(): boolean {
    return this.#isDone || this.#context.backlog.isCongested
  }

  respond(response: OutgoingMessage, trailers = OK_TRAILERS): void {
    this.sentBytes += sizeOf(response)
    if (!this.#finish(status.OK)) return
    const stream = this.#stream
    stream.headers(RESPONSE_HEADERS, false)
    this.#context.writer.write(stream, response)
    stream.headers(trailers, true)
    stream.flushIfLast()
    if (stream.unsentBytes > 0) this.#context.backlog.hold(stream)
  }

  respondInSlices(length: number): ResponseBody {
    const stream = this.#stream
    if (!this.#isDone) {
      this.#headersSent = true
      stream.headers(RESPONSE_HEADERS, false)
      this.#context.writer.writePrefix(stream, length)
    }
    return {
      write: (bytes) => {
        this.sentBytes += bytes.length
        if (!this.#isDone) stream.data(NO_BYTES, bytes)
        if (stream.unsentBytes <= HIGH_WATER_BYTES) return undefined
        return new Promise((resolve) => (this.#resume = resolve))
      },
      end: () => {
        if (this.#finish(status.OK)) stream.headers(OK_TRAILERS, true)
      },
    }
  }

  fail(failure: CallStatus): void {
    this.reportIfUnexpected(failure)
    if (!this.#finish(failure.code)) return
    if (failure.shouldRepeat === true) this.#stream.reset(ErrorCode.RefusedStream)
    else if (!this.#headersSent) this.#stream.headers(trailersOnly(failure, this.path), true)
    // Reset the stream, because trailers would queue behind the data that the client is not reading.
    else if (failure.code === status.RESOURCE_EXHAUSTED) this.#stream.reset(ErrorCode.EnhanceYourCalm)
    else if (failure.code === status.DEADLINE_EXCEEDED) this.#stream.reset(ErrorCode.Cancel)
    else this.#stream.headers(trailers(failure, this.path), true)
  }

  onCancel(listener: () => void): void {
    this.#cancelListener = listener
  }

  // ---- stream events ----

  headers(): void {}

  left(): void {
    if (this.#stream.unsentBytes > HIGH_WATER_BYTES) return
    this.#resume?.()
    this.#resume = undefined
  }

  data(bytes: Buffer, from: number, to: number): void {
    this.#reader.read(bytes, from, to)
  }

  take(message: Buffer, isCompressed: boolean): void {
    this.#messages++
    this.request = message
    this.receivedBytes = message.length
    this.#isCompressed = isCompressed
    if (this.#messages > 1)
      this.#refuse(status.UNIMPLEMENTED, `Received a second request message for ${this.path}`)
  }

  tooLarge(length: number): void {
    const allowed = `at most ${this.#context.maxBytes} are allowed`
    const message = `the request message has ${length} bytes, ${allowed}: split it`
    this.fail(grpcError(refusalFor('REQUEST_TOO_LARGE', message)))
  }

  ended(): void {
    if (this.#isDone) return
    if (this.#reader.isPartial) {
      if (this.#messages > 0)
        this.#refuse(status.UNIMPLEMENTED, `Received a second request message for ${this.path}`)
      else if (this.#reader.hasPrefix)
        this.#refuse(status.INTERNAL, `Received a truncated request message for ${this.path}`)
    }
    if (this.#isDone) return
    if (this.#messages === 0)
      this.#refuse(status.UNIMPLEMENTED, `Received no request message for ${this.path}`)
    else if (this.#isCompressed) this.#decompress()
    else this.#run(this.#context.handler)
  }

  /** An error in a handler or a listener fails only this call. */
  #run(callback: ((call: this) => void) | undefined): void {
    try {
      callback?.(this)
    } catch (error) {
      this.fail(internalStatus(error))
    }
  }

  closed(): void {
    const cancelListener = this.#cancelListener
    if (!this.#isDone) {
      this.cancelled = true
      this.disconnected = this.#stream.isDisconnected
      this.#markDone(status.CANCELLED)
      this.#run(cancelListener)
    }
  }

  #decompress(): void {
    const { encoding, handler, maxBytes } = this.#context
    decompress(this.request, encoding, maxBytes, (decompressed, failure) => {
      if (this.#isDone) return
      if (decompressed === undefined) this.fail(notExecuted(failure!))
      else {
        this.request = decompressed
        this.receivedBytes = decompressed.length
        this.#run(handler)
      }
    })
  }

  #refuse(code: number, details: string): void {
    this.fail(notExecuted({ code, details }))
  }

  #expire(): void {
    const cancelListener = this.#cancelListener
    this.cancelled = true
    this.fail({ code: status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' })
    this.#run(cancelListener)
  }

  /**
   * Ends the call. Returns true if a response can be sent. A client with too many unread responses is disconnected. A
   * node is not, because it forwards calls for many clients; it only loses this call.
   */
  #finish(code: number): boolean {
    if (this.#isDone) return false
    this.#markDone(code)
    if (!this.#context.backlog.isFull) return true
    if (this.forwarded) this.#stream.reset(ErrorCode.EnhanceYourCalm)
    else this.#context.drop()
    return false
  }

  #markDone(code: number): void {
    this.#isDone = true
    this.#cancelListener = undefined
    this.#reader.stop()
    if (this.#timer !== undefined) clearTimeout(this.#timer)
    // The rest of the request is read and discarded.
    this.#stream.listen(undefined)
    this.reportEnd(code)
  }
}
