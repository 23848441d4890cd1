import { NO_BYTES } from '../wire/encoding/protobuf.ts'
import type { CallStream } from './http2/stream.ts'
import { SHARED_BYTES } from '../wire/encoding/vector-writer.ts'
import type { MessageStream } from './message-stream.ts'

/** Every message starts with a compression flag and a four-byte length (gRPC over HTTP/2, "Requests"). */
export const PREFIX_BYTES = 5

/**
 * Announcing a huge length costs the sender nothing, so a message's buffer starts with at most this many bytes, and
 * grows to at most `GROWTH_FACTOR` times what has arrived.
 */
const INITIAL_BUFFER_BYTES = 16 * 1024
const GROWTH_FACTOR = 8

/** An outgoing message: a single buffer, or several parts, which avoids concatenating them. */
export type OutgoingMessage = Uint8Array | readonly Uint8Array[]

/** Distinguishes an array of parts from a single buffer or an unencoded object. */
export function isMultipart(message: unknown): message is readonly Uint8Array[] {
  return Array.isArray(message)
}

/** Returns the message as a single buffer. */
export function concatParts(message: OutgoingMessage): Uint8Array {
  return isMultipart(message) ? Buffer.concat(message) : message
}

/** Sends messages on any number of streams. */
export class MessageWriter {
  readonly #prefix = Buffer.alloc(PREFIX_BYTES)

  /** Writes the prefix of a message whose bytes the caller sends itself. */
  writePrefix(stream: CallStream, length: number): void {
    this.#prefix.writeUInt32BE(length, 1)
    stream.data(this.#prefix, NO_BYTES)
  }

  /** @param message must not be modified afterward */
  write(stream: CallStream, message: OutgoingMessage): void {
    if (!isMultipart(message)) {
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
export interface MessageReceiver {
  /** The receiver may keep the bytes. */
  take(message: Buffer, isCompressed: boolean): void
  /** A message of `length` bytes is too large. No more messages follow. */
  tooLarge(length: number): void
}

/** Assembles messages from chunks of data. */
export class MessageReader {
  readonly #maxBytes: number
  readonly #receiver: MessageReceiver
  readonly #prefix = Buffer.alloc(PREFIX_BYTES)
  #prefixBytes = 0
  /** The incomplete message, its full length, and the number of bytes received so far. */
  #message: Buffer | undefined
  #length = 0
  #bytes = 0
  #stopped = false

  /** @param maxBytes maximum size of a received message */
  constructor(maxBytes: number, receiver: MessageReceiver) {
    this.#maxBytes = maxBytes
    this.#receiver = receiver
  }

  /** True if there is an incomplete message. */
  get isPartial(): boolean {
    return this.#prefixBytes > 0
  }

  /** True if the incomplete message's prefix has been fully received. */
  get hasPrefix(): boolean {
    return this.#prefixBytes === PREFIX_BYTES
  }

  /** Ignores all further input. */
  stop(): void {
    this.#stopped = true
    this.#message = undefined
  }

  /** Reads and copies `bytes` between `from` and `to`. */
  read(bytes: Buffer, from: number, to: number): void {
    for (let at = from; at < to && !this.#stopped;) {
      if (this.#message === undefined) {
        while (this.#prefixBytes < PREFIX_BYTES && at < to) this.#prefix[this.#prefixBytes++] = bytes[at++]!
        if (this.#prefixBytes < PREFIX_BYTES || !this.#startMessage()) return
      }
      const arrived = Math.min(this.#length, this.#bytes + to - at)
      const message = arrived > this.#message!.length ? this.#grow(arrived) : this.#message!
      const copied = bytes.copy(message, this.#bytes, at, to)
      this.#bytes += copied
      at += copied
      if (this.#bytes < this.#length) continue
      this.#message = undefined
      this.#prefixBytes = 0
      this.#receiver.take(message, this.#prefix[0] !== 0)
    }
  }

  #startMessage(): boolean {
    const length = this.#prefix.readUInt32BE(1)
    if (length > this.#maxBytes) {
      this.stop()
      this.#receiver.tooLarge(length)
      return false
    }
    this.#message = NO_BYTES
    this.#length = length
    this.#bytes = 0
    return true
  }

  /** Counting down from the final size keeps the earlier buffers to a seventh of it. */
  #grow(arrivedBytes: number): Buffer {
    const maxBytes = Math.max(INITIAL_BUFFER_BYTES, GROWTH_FACTOR * arrivedBytes)
    let size = this.#length
    while (size > maxBytes) size = Math.ceil(size / GROWTH_FACTOR)
    // A large message avoids Node's pool, so that a view of it keeps no other memory alive.
    const larger = size < SHARED_BYTES ? Buffer.allocUnsafe(size) : Buffer.allocUnsafeSlow(size)
    if (this.#bytes > 0) this.#message!.copy(larger, 0, 0, this.#bytes)
    this.#message = larger
    return larger
  }
}

/** The size of a message, in bytes. */
export function sizeOf(message: OutgoingMessage): number {
  return isMultipart(message) ? message.reduce((sum, { length }) => sum + length, 0) : message.length
}

/** Sends a message on any stream, and concatenates its parts only if the stream requires that. */
export function sendParts(
  stream: Pick<MessageStream, 'send' | 'sendParts'>,
  parts: readonly Uint8Array[],
): void {
  if (parts.length === 1) stream.send(parts[0]!)
  else if (stream.sendParts === undefined) stream.send(Buffer.concat(parts))
  else stream.sendParts(parts)
}
