import type { IncomingStream } from '../../../rpc/message-stream.ts'
import { status } from '../../../rpc/status.ts'
import { undecodable, type ErrorDetail } from '../../../wire/errors/error-detail.ts'
import type { Holding } from '../../../wire/exchange/fast-writes.ts'
import {
  decodeClientFrame,
  encodeApplied,
  ServerFrameWriter,
  type ClientFrame,
  readFrameParts,
} from '../../../wire/exchange/frames.ts'
import { WireError } from '../../../wire/encoding/protobuf.ts'
import {
  RESPONSE_OVERHEAD_BYTES,
  type ReadResponse,
  readResultSize,
  EncodedEntries,
} from '../../../wire/keys/reads.ts'
import type { CommandResult } from '../../../wire/types.ts'
import type { Pacing, Request, Responder } from '../../../requests/request.ts'
import type { ExchangeHost } from './host.ts'
import { internalStatus } from '../../../rpc/grpc-errors.ts'
import { guarded, INTERNAL_MESSAGE } from '../../../common/error-handler.ts'
import { SHARED_BYTES } from '../../../wire/encoding/vector-writer.ts'
import { type OutgoingMessage, sendParts, sizeOf } from '../../../rpc/message-framing.ts'

/** A frame is flushed early once it reaches this many bytes. */
const FRAME_BYTES = 256 * 1024

/** From this size on, a read response gets its own frame if that saves copying it. */
const OWN_FRAME_BYTES = 2 * SHARED_BYTES

/**
 * The sending side of a stream of batched requests. All responses from one event loop turn (one commit, or one round of
 * reads) are sent in a single frame.
 */
export class FrameResponder implements Responder<CommandResult | ReadResponse> {
  readonly stream: 'client' | 'node'
  /** The number of requests awaiting a response. */
  pendingCount = 0
  /** True if the relaying node waits until it has applied the acknowledged writes. */
  wantsApplied = false
  isClosed = false
  readonly #host: ExchangeHost
  readonly #client: IncomingStream
  readonly #owner: ResponderOwner
  readonly #responses = new ServerFrameWriter()
  #flushing = false
  /** True if the buffered responses include writes. */
  #hasWritten = false
  #endsWhenDone = false
  /** The number of bytes flushed so far, and the large responses that count as sent once it reaches their `end`. */
  #flushedBytes = 0
  readonly #sending: { readonly end: number; readonly sent: () => void }[] = []
  readonly #goneListeners = new Set<() => void>()

  constructor(host: ExchangeHost, client: IncomingStream, stream: 'client' | 'node', owner: ResponderOwner) {
    this.stream = stream
    this.#host = host
    this.#client = client
    this.#owner = owner
  }

  /** Decodes a frame, and responds to its invalid requests. A malformed frame ends the stream, and has no requests. */
  receive(bytes: Uint8Array): ClientFrame | undefined {
    let frame: ClientFrame
    try {
      frame = decodeClientFrame(bytes)
    } catch (error) {
      return void this.refuseMalformed(error)
    }
    this.pendingCount += frame.requests.length + frame.refused.length
    for (const { id, error } of frame.refused) this.reject(id, error)
    return frame
  }

  reject(id: number, cause: WireError): void {
    const error = undecodable(cause)
    this.#host.router.observer.rejected(error)
    this.failed(error, id)
  }

  refuseMalformed(error: unknown): void {
    if (!(error instanceof WireError)) throw error
    this.refuse(`malformed frame: ${error.message}`)
  }

  /** Ends the stream because the client has violated the protocol. */
  refuse(details: string): void {
    this.#owner.closed()
    this.#client.fail({ code: status.INVALID_ARGUMENT, details })
  }

  /** Ends the stream because of an unexpected error, and reports that. */
  readonly abort = (error: unknown): void => {
    this.#client.fail(internalStatus(error))
    this.#owner.closed()
  }

  /** The whole stream ends, because the frame may hold half a response. Clients resend their requests. */
  aborted(): void {
    this.#client.fail({ code: status.INTERNAL, details: INTERNAL_MESSAGE })
    this.#owner.closed()
  }

  /** Call once no more requests can arrive. */
  endWhenDone(): void {
    this.#endsWhenDone = true
    if (this.pendingCount === 0) queueMicrotask(this.#flushOrAbort)
  }

  /** Call when bytes have left this process. */
  left(bytes: number): void {
    this.#flushedBytes += bytes
    while (this.#sending.length > 0 && this.#sending[0]!.end <= this.#flushedBytes)
      this.#sending.shift()!.sent()
  }

  close(): void {
    this.isClosed = true
    // Newest first: the newer reads are still queued, and must not be admitted as the older ones are released.
    for (const run of [...this.#goneListeners].reverse()) run()
  }

  get congested(): boolean {
    return this.isClosed || this.#client.congested
  }

  readonly pacing: Pacing<CommandResult | ReadResponse> = {
    send: (result, request, sent) => {
      this.succeeded(result, request)
      this.#flush()
      const { unsentBytes } = this.#client
      if (unsentBytes === 0 || this.isClosed) sent()
      else this.#sending.push({ end: this.#flushedBytes + unsentBytes, sent })
    },
    drop: () => this.#disconnect(),
    whenGone: (run) => {
      this.#goneListeners.add(run)
      return () => void this.#goneListeners.delete(run)
    },
  }

  succeeded(result: CommandResult | ReadResponse, { id }: Request): void {
    if ('entries' in result) {
      const { revision, entries, rest } = result
      // Flush the buffered responses before a large one. Clients have their own message size limit, and no single
      // response exceeds the default.
      const size = readResultSize(revision, entries, rest)
      if (
        size >= OWN_FRAME_BYTES &&
        (entries instanceof EncodedEntries || size >= entries.length * SHARED_BYTES)
      )
        return this.#sendAlone(readFrameParts(id, result, size))
      if (this.#responses.size + size + RESPONSE_OVERHEAD_BYTES > FRAME_BYTES) this.#flush()
      this.#responses.read(id, revision, entries, rest, size)
    } else {
      this.#hasWritten = true
      this.#responses.result(id, result)
    }
    this.#flushSoon()
  }

  #sendAlone(frame: readonly Uint8Array[]): void {
    this.#flush()
    this.pendingCount--
    if (!this.isClosed) this.send(frame)
    // This ends the stream after its last response.
    this.#flush()
  }

  failed(error: ErrorDetail, id: number): void {
    this.#responses.error(id, error)
    this.#flushSoon()
  }

  held(holding: Holding | undefined, id: number): void {
    if (holding === undefined) this.#responses.notHeld(id)
    else if (this.stream === 'client') this.#responses.held(id, holding)
    this.#flushSoon()
  }

  pinged(id: number): void {
    this.#responses.pinged(id, this.#host.replica.waitsOnlyForDisks)
    this.#flushSoon()
  }

  /** A microtask runs after the driver's cycle has finished, when all of its responses are buffered. */
  #flushSoon(): void {
    if (this.#responses.size >= FRAME_BYTES) this.#flush()
    if (this.#flushing || this.#responses.empty) return
    this.#flushing = true
    queueMicrotask(this.#flushOrAbort)
  }

  readonly #flush = (): void => {
    this.#flushing = false
    if (!this.#responses.empty) {
      this.pendingCount -= this.#responses.count
      const { applied, status } = this.#host.replica
      const includesCommit = this.stream === 'node' && this.#hasWritten
      const frame = includesCommit ? this.#responses.take(applied.index, status.term) : this.#responses.take()
      if (!this.isClosed) {
        if (this.wantsApplied && this.#hasWritten) this.send(encodeApplied(applied.index))
        this.send(frame)
        this.#client.flush?.()
      }
      this.#hasWritten = false
    }
    if (this.#endsWhenDone && this.pendingCount === 0 && !this.isClosed) this.#client.end()
  }

  readonly #flushOrAbort = guarded(this.#flush, this.abort)

  /** Disconnects a client that has too much unread data. */
  send(frame: OutgoingMessage): void {
    const isWhole = frame instanceof Uint8Array
    this.#owner.sent?.(isWhole ? frame.length : sizeOf(frame))
    if (this.#client.full) this.#disconnect()
    else if (isWhole) this.#client.send(frame)
    else sendParts(this.#client, frame)
  }

  #disconnect(): void {
    this.#client.abort()
    this.#owner.closed()
  }
}

interface ResponderOwner {
  sent?(bytes: number): void
  /** The responder has ended the stream. */
  closed(): void
}
