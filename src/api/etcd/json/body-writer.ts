import type { PlainResponse } from '../../../rpc/plain-request.ts'
import { Priority, type Scheduler } from '../../../common/scheduler.ts'
import { cutOff } from './client-quirks.ts'
import type { Chunk } from './responses.ts'
import type { ErrorHandler } from '../../../common/error-handler.ts'

/** Small chunks are coalesced into writes of up to this many bytes. */
const WRITE_BYTES = 64 * 1024
/** Maximum number of chunks produced per step. Empty chunks take time too. */
const CHUNKS_PER_STEP = 8
/** An HTTP chunk starts with its length. A longer one is produced twice, instead of being kept for a slow client. */
const MAX_KEPT_BYTES = 128 * 1024

/** A body that has queued no more than this many bytes is never congested. */
const SMALL_BACKLOG_BYTES = 16 * 1024

/** State shared by all response bodies on a node. */
export interface BodyPool {
  readonly scheduler: Scheduler
  readonly onError?: ErrorHandler
  /** Above this total, bodies are congested. */
  readonly maxBytes: number
  /** Total size of all queued messages, in bytes. */
  waitingBytes: number
}

interface Message {
  readonly chunks: Iterator<Chunk, void>
  readonly bytes: number
}

/** Writes a response body during its connection's turns, producing it only as fast as the client reads. */
export class BodyWriter {
  /** Total size of the messages not yet fully written, in bytes. */
  waitingBytes = 0
  /** The number of steps so far. It stops growing when the client stops reading. */
  steps = 0
  readonly #response: PlainResponse
  readonly #pool: BodyPool
  readonly #connection: unknown
  readonly #onProgress: () => void
  readonly #queue = new Set<Message>()
  #isWriting = false
  #isEnding = false
  #isComplete = true
  #isClosed: boolean
  #isManuallyFramed = false
  #onDrain: (() => void) | undefined

  /** @param onProgress called after the client has consumed data, never synchronously from a method */
  constructor(response: PlainResponse, pool: BodyPool, connection: unknown, onProgress: () => void) {
    this.#response = response
    this.#pool = pool
    this.#connection = connection
    this.#onProgress = onProgress
    this.#isClosed = response.destroyed
    response.on('drain', () => this.#onDrain?.())
    response.on('close', () => {
      this.#isClosed = true
      for (const message of this.#queue) this.#remove(message)
      this.#onDrain?.()
    })
  }

  get congested(): boolean {
    return this.waitingBytes > SMALL_BACKLOG_BYTES && this.#pool.waitingBytes > this.#pool.maxBytes
  }

  /** @param bytes the memory that the message occupies until it is written */
  add(chunks: Iterator<Chunk, void>, bytes: number): void {
    if (this.#isClosed || this.#isEnding) return
    this.#queue.add({ chunks, bytes })
    this.waitingBytes += bytes
    this.#pool.waitingBytes += bytes
    this.#start()
  }

  /**
   * Like `add`, but sends the message as exactly one HTTP/1.1 chunk, because clients such as etcd3gw parse each chunk
   * as JSON. Node would emit one chunk per write, or one for all corked writes. Do not mix with `add`.
   */
  addAsSingleChunk(produce: () => IterableIterator<Chunk>, bytes: number): void {
    this.#isManuallyFramed ||= this.#response.chunkedEncoding === true
    if (!this.#isManuallyFramed) return this.add(produce(), bytes)
    if (!this.#isEnding) this.#response.chunkedEncoding = false
    this.add(asHttpChunk(produce), bytes)
  }

  /**
   * Ends the response after all queued messages.
   *
   * @param isComplete false to break it off
   */
  end(isComplete = true): void {
    if (this.#isEnding) return
    this.#isComplete = isComplete
    this.#isEnding = true
    this.#start()
  }

  #start(): void {
    if (this.#isWriting) return
    this.#writeAll().catch((error: unknown) => {
      this.#pool.onError?.(error)
      // The status has already been sent, so the only way to signal an error is to drop the connection.
      this.#response.destroy()
    })
  }

  async #writeAll(): Promise<void> {
    this.#isWriting = true
    while (this.#queue.size > 0) {
      const { drained } = await this.#pool.scheduler.result(Priority.Output, this.#connection, () =>
        this.#writeSome(),
      )
      await drained
      if (!this.#isClosed) this.#onProgress()
    }
    this.#isWriting = false
    if (!this.#isEnding || this.#isClosed) return
    if (!this.#isComplete) return cutOff(this.#response)
    // Let Node write the terminating chunk.
    if (this.#isManuallyFramed) this.#response.chunkedEncoding = true
    this.#response.end()
  }

  #writeSome(): { readonly drained?: Promise<void> } {
    const response = this.#response
    let hasRoom = true
    let [bytes, count] = [0, 0]
    // Otherwise Node would make the system call after this turn, where its time is not accounted for.
    response.cork()
    for (const message of this.#queue) {
      while (bytes < WRITE_BYTES && count < CHUNKS_PER_STEP) {
        const { done, value } = message.chunks.next()
        if (done === true) {
          this.#remove(message)
          break
        }
        count++
        bytes += value.length
        if (value.length > 0) hasRoom = response.write(value)
      }
      if (this.#queue.has(message)) break
    }
    this.steps++
    const drained = hasRoom ? undefined : new Promise<void>((resolve) => (this.#onDrain = resolve))
    response.uncork()
    return drained === undefined || this.#isClosed ? {} : { drained }
  }

  #remove(message: Message): void {
    if (!this.#queue.delete(message)) return
    this.waitingBytes -= message.bytes
    this.#pool.waitingBytes -= message.bytes
  }
}

/** Frames one HTTP/1.1 chunk (RFC 9112, section 7.1). The parts are not copied, because watches share them. */
function* asHttpChunk(produce: () => IterableIterator<Chunk>): Generator<Chunk, void, void> {
  const parts: Chunk[] = []
  let length = 0
  for (const part of produce()) {
    // Give the writer a chance to end its step.
    if (parts.length > 0) yield ''
    length += Buffer.byteLength(part)
    if (length <= MAX_KEPT_BYTES) parts.push(part)
  }
  const [head, [first]] = [`${length.toString(16)}\r\n`, parts]
  if (length > MAX_KEPT_BYTES) {
    yield head
    yield* produce()
    yield '\r\n'
  } else if (parts.length === 1 && typeof first === 'string') yield `${head}${first}\r\n`
  else yield* [head, ...parts, '\r\n']
}
