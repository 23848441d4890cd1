import { Writer } from './protobuf.ts'

/** From this many bytes on, passing a buffer along as a part of its own costs less than copying it. */
export const SHARED_BYTES = 8 * 1024

/** The room that bytes of this length take in the buffer of a `VectorWriter`. */
export function copiedSize(length: number): number {
  return length < SHARED_BYTES ? length : 0
}

/** Copies bytes. A copy that may be shared avoids Node's pool, so that it keeps no other memory alive. */
export function shareableCopy(bytes: Uint8Array): Buffer {
  const { length } = bytes
  const copy = length < SHARED_BYTES ? Buffer.allocUnsafe(length) : Buffer.allocUnsafeSlow(length)
  copy.set(bytes)
  return copy
}

/**
 * Writes a message for a vectored write. It refers to large byte strings instead of copying them, so they must never be
 * modified afterward. That rules out views of the value cache and of new rows, whose memory is reused.
 */
export class VectorWriter extends Writer {
  /** Each with the offset in the copied bytes at which it belongs. */
  readonly #shared: { offset: number; readonly bytes: Uint8Array }[] = []
  #sharedBytes = 0

  override get length(): number {
    return super.length + this.#sharedBytes
  }

  override raw(bytes: Uint8Array): void {
    if (bytes.length < SHARED_BYTES) return super.raw(bytes)
    this.#shared.push({ offset: super.length, bytes })
    this.#sharedBytes += bytes.length
  }

  override end(start: number): void {
    if (this.#sharedBytes === 0) return super.end(start)
    const nested = this.#shared.slice(this.#shared.findLastIndex(({ offset }) => offset < start) + 1)
    const sharedBytes = nested.reduce((sum, { bytes }) => sum + bytes.length, 0)
    const lengthBefore = super.length
    super.end(start, sharedBytes)
    for (const each of nested) each.offset += super.length - lengthBefore
  }

  /** Returns the message without copying it. No part is empty. */
  parts(): Uint8Array[] {
    const copied = super.finish()
    const parts: Uint8Array[] = []
    let from = 0
    for (const { offset, bytes } of this.#shared) {
      if (offset > from) parts.push(copied.subarray(from, offset))
      parts.push(bytes)
      from = offset
    }
    if (from < copied.length) parts.push(from === 0 ? copied : copied.subarray(from))
    return parts
  }

  /** Concatenates the parts. */
  override finish(start = 0): Buffer {
    return Buffer.concat(this.parts()).subarray(start)
  }
}

/** Returns views of the bytes from `start` to `end` of a message. */
export function sliceParts(parts: readonly Uint8Array[], start: number, end: number): Uint8Array[] {
  const slices: Uint8Array[] = []
  let offset = 0
  for (const part of parts) {
    const [from, to] = [Math.max(0, start - offset), Math.min(part.length, end - offset)]
    if (from < to) slices.push(part.subarray(from, to))
    offset += part.length
  }
  return slices
}
