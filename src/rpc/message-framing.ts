import { NO_BYTES } from '../wire/protobuf.ts'
import type { Http2Stream } from './http2/stream.ts'

/** Every message begins with a compression flag and its length in four bytes (gRPC over HTTP/2, "Requests"). */
export const PREFIX_BYTES = 5

/** The first buffer for a message, in bytes. It grows as data arrives, because a sender can announce any length for free. */
const FIRST_BYTES = 16 * 1024

/** A message to be sent: whole, or in parts, which saves copying them together. */
export type Outgoing = Uint8Array | readonly Uint8Array[]

/** Tells parts from bytes, and from an object that is not encoded yet. */
export function isInParts(message: unknown): message is readonly Uint8Array[] {
  return Array.isArray(message)
}

/** The message in one piece. */
export function whole(message: Outgoing): Uint8Array {
  return isInParts(message) ? Buffer.concat(message) : message
}

/** Sends messages on any number of streams. */
export class MessageWriter {
  readonly #prefix = Buffer.alloc(PREFIX_BYTES)

  /** Announces a message whose bytes the caller sends itself. */
  begin(stream: Http2Stream, length: number): void {
    this.#prefix.writeUInt32BE(length, 1)
    stream.data(this.#prefix, NO_BYTES)
  }

  /** @param message must not change afterwards */
  write(stream: Http2Stream, message: Outgoing): void {
    if (!isInParts(message)) {
      this.#prefix.writeUInt32BE(message.length, 1)
      stream.data(this.#prefix, message)
      return
    }
    let length = 0
    for (const part of message) length += part.length
    this.#prefix.writeUInt32BE(length, 1)
    stream.data(this.#prefix, message[0] ?? NO_BYTES)
    for (let i = 1; i < message.length; i++) stream.data(NO_BYTES, message[i]!)
  }
}

/** Receives complete messages. */
export interface MessageTaker {
  /** The receiver may keep the bytes. */
  take(message: Buffer, isCompressed: boolean): void
  /** A message of `length` bytes is too large. No more messages follow. */
  tooLarge(length: number): void
}

/** Assembles messages from pieces of data. */
export class MessageReader {
  readonly #maxBytes: number
  readonly #taker: MessageTaker
  readonly #prefix = Buffer.alloc(PREFIX_BYTES)
  #prefixBytes = 0
  /** The incomplete message, its full length, and the number of its bytes that have arrived. */
  #message: Buffer | undefined
  #length = 0
  #bytes = 0
  #stopped = false

  /** @param maxBytes the size of the largest message that is accepted */
  constructor(maxBytes: number, taker: MessageTaker) {
    this.#maxBytes = maxBytes
    this.#taker = taker
  }

  /** True if there is an incomplete message. */
  get isPartial(): boolean {
    return this.#prefixBytes > 0
  }

  /** True if the prefix of that message is complete. */
  get hasBegun(): boolean {
    return this.#prefixBytes === PREFIX_BYTES
  }

  /** Ignores everything from now on. */
  stop(): void {
    this.#stopped = true
    this.#message = undefined
  }

  /** Reads `bytes` from `from` up to `to`, and copies them. */
  read(bytes: Buffer, from: number, to: number): void {
    for (let at = from; at < to && !this.#stopped;) {
      if (this.#message === undefined) {
        while (this.#prefixBytes < PREFIX_BYTES && at < to) this.#prefix[this.#prefixBytes++] = bytes[at++]!
        if (this.#prefixBytes < PREFIX_BYTES || !this.#begin()) return
      }
      const message = this.#roomy()
      const taken = bytes.copy(message, this.#bytes, at, to)
      this.#bytes += taken
      at += taken
      if (this.#bytes < this.#length) continue
      this.#message = undefined
      this.#prefixBytes = 0
      this.#taker.take(message, this.#prefix[0] !== 0)
    }
  }

  #begin(): boolean {
    const length = this.#prefix.readUInt32BE(1)
    if (length > this.#maxBytes) {
      this.stop()
      this.#taker.tooLarge(length)
      return false
    }
    // Each message has its own memory, so that keeping it does not keep the whole received piece.
    this.#message = Buffer.allocUnsafe(Math.min(length, FIRST_BYTES))
    this.#length = length
    this.#bytes = 0
    return true
  }

  /** Enlarges the buffer of the message if it is full. */
  #roomy(): Buffer {
    const message = this.#message!
    if (this.#bytes < message.length || message.length === this.#length) return message
    const larger = Buffer.allocUnsafe(Math.min(4 * message.length, this.#length))
    message.copy(larger)
    this.#message = larger
    return larger
  }
}
