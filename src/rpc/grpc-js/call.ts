import type { Readable, Writable } from 'node:stream'
import type { CallStream, StreamListener } from '../http2/stream.ts'
import { MessageReader, PREFIX_BYTES } from '../message-framing.ts'

/** The connection that a call belongs to. */
export interface CallOwner {
  readonly isClosed: boolean
  /** Runs a listener, and reports what it throws. */
  deliver(event: () => void): void
  forget(call: GrpcJsCall): void
}

/** Messages pass through grpc-js as bytes, because the handlers have their own codecs. */
export const asBytes = (message: Buffer): Buffer => message

/**
 * Either side of a grpc-js call, of any method type. It passes on one message at a time, so the others can be counted,
 * and dropped if the peer does not read them.
 */
export abstract class GrpcJsCall implements CallStream {
  backlog: CallStream['backlog']
  isOpenEnded = false
  unsentBytes = 0
  protected listener: StreamListener | undefined
  protected isClosed = false
  /** The size of the message that grpc-js is writing, including its prefix; 0 if there is none. */
  protected writingBytes = 0
  readonly #owner: CallOwner
  readonly #outgoing = new MessageReader(Infinity, {
    take: (message) => this.enqueue(message),
    tooLarge() {},
  })
  /** Messages, and the steps that must stay in order with them. */
  #queue: (Buffer | (() => void))[] = []
  #call: (Readable & Writable) | undefined
  #isPaused = false
  #deferredRead: (() => void) | undefined

  constructor(owner: CallOwner) {
    this.#owner = owner
  }

  abstract headers(block: Uint8Array, last: boolean): void
  abstract reset(code: number): void

  get isDisconnected(): boolean {
    return this.#owner.isClosed
  }

  listen(listener: StreamListener | undefined): void {
    this.listener = listener
  }

  data(...parts: Uint8Array[]): void {
    for (const { buffer, byteOffset, length } of parts)
      this.#outgoing.read(Buffer.from(buffer, byteOffset, length), 0, length)
  }

  end(): void {
    this.enqueue(() => this.#call!.end())
  }

  /** grpc-js decides when to write. */
  flush(): void {}
  flushIfLast(): void {}

  pause(): void {
    this.#isPaused = true
    this.#call?.pause()
  }

  resume(): void {
    this.#isPaused = false
    this.#call?.resume()
    const read = this.#deferredRead
    this.#deferredRead = undefined
    if (read !== undefined) process.nextTick(read)
  }

  arriving(): void {
    if (!this.#isPaused) this.listener?.arriving?.()
  }

  /** See `StreamListener.closed`. */
  close(code: number | undefined): void {
    if (this.isClosed) return
    this.isClosed = true
    this.discardQueued()
    this.#count(-this.unsentBytes)
    const { listener } = this
    this.listener = undefined
    listener?.closed(code)
    this.#owner.forget(this)
  }

  protected start(call: Readable & Writable): void {
    this.#call = call
    if (this.#isPaused) call.pause()
    // A paused stream of objects would read 16 more messages, whatever their size.
    const read = call._read.bind(call, 1)
    call._read = () => {
      if (this.#isPaused) this.#deferredRead = read
      else read()
    }
    // The status, or the `cancelled` event, reports it.
    call.on('error', () => {})
    this.on('data', (message: Buffer) => {
      const framed = Buffer.concat([Buffer.alloc(PREFIX_BYTES), message])
      framed.writeUInt32BE(message.length, 1)
      this.listener?.data(framed, 0, framed.length)
    })
    this.#sendQueued()
  }

  protected on<T>(event: string, handle: (value: T) => void): void {
    this.#call!.on(event, (value: T) => this.#owner.deliver(() => handle(value)))
  }

  protected enqueue(item: Buffer | (() => void)): void {
    if (this.isClosed) return
    if (typeof item !== 'function') this.#count(PREFIX_BYTES + item.length)
    this.#queue.push(item)
    this.#sendQueued()
  }

  /** Drops what grpc-js has not been given, and all later messages. */
  protected discardQueued(): void {
    this.#outgoing.stop()
    this.#queue = []
    if (this.unsentBytes > 0) this.#count(this.writingBytes - this.unsentBytes)
  }

  #sendQueued(): void {
    const call = this.#call
    while (call?.writableEnded === false && this.writingBytes === 0 && this.#queue.length > 0) {
      const item = this.#queue.shift()!
      if (typeof item === 'function') item()
      else {
        this.writingBytes = PREFIX_BYTES + item.length
        call.write(item, () => this.#owner.deliver(() => this.#written()))
      }
    }
  }

  #written(): void {
    if (this.isClosed) return
    const bytes = this.writingBytes
    this.writingBytes = 0
    this.#count(-bytes)
    this.#sendQueued()
    this.listener?.left?.(bytes)
  }

  #count(bytes: number): void {
    this.unsentBytes += bytes
    this.backlog?.add(bytes)
  }
}
