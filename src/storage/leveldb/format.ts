/** A LevelDB file is malformed. The message describes the defect, but does not include the file name. */
export class FormatError extends Error {
  override readonly name = 'FormatError'
}

/**
 * Reads consecutive varints and length-prefixed byte strings in LevelDB's encoding. Throws FormatError on reading
 * past the end.
 */
export class Cursor {
  readonly #bytes: Buffer
  #position: number

  constructor(bytes: Buffer, position = 0) {
    this.#bytes = bytes
    this.#position = position
  }

  get done(): boolean {
    return this.#position >= this.#bytes.length
  }

  /** Reads a varint of up to 53 bits. */
  uint(): number {
    let value = 0
    for (let scale = 1; scale < 2 ** 56; scale *= 128) {
      const byte = this.#bytes[this.#position++]
      if (byte === undefined) throw new FormatError('a varint is truncated')
      value += (byte & 0x7f) * scale
      if (byte < 0x80) {
        if (!Number.isSafeInteger(value)) break
        // LevelDB always uses the shortest encoding of a number.
        if (byte === 0 && scale > 1) throw new FormatError('a varint is longer than necessary')
        return value
      }
    }
    throw new FormatError('a varint is too large')
  }

  /** Returns a view of the next `length` bytes. */
  take(length: number): Buffer {
    const end = this.#position + length
    if (end > this.#bytes.length) throw new FormatError('a string is truncated')
    const view = this.#bytes.subarray(this.#position, end)
    this.#position = end
    return view
  }

  /** Returns a view of the next length-prefixed byte string. */
  bytes(): Buffer {
    return this.take(this.uint())
  }
}

/**
 * Receives a put, or a deletion if `value` is undefined. The change with the highest sequence number counts. The buffers
 * are valid only during the call.
 */
export type ChangeListener = (key: Buffer, value: Buffer | undefined, sequence: number) => void

/** The types of changes (db/dbformat.h). */
export const ChangeType = { Deletion: 0, Put: 1 } as const
