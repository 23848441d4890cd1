/** A LevelDB file is not as LevelDB wrote it. The message describes the flaw, without the file's name. */
export class FormatError extends Error {
  override readonly name = 'FormatError'
}

/** Reads consecutive varints and length-prefixed bytes, as LevelDB encodes them. Throws FormatError at the end. */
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

  /** A varint of up to 53 bits. */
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

  /** The next `length` bytes, as a view. */
  take(length: number): Buffer {
    const end = this.#position + length
    if (end > this.#bytes.length) throw new FormatError('a string is truncated')
    const taken = this.#bytes.subarray(this.#position, end)
    this.#position = end
    return taken
  }

  /** Bytes preceded by their length, as a view. */
  bytes(): Buffer {
    return this.take(this.uint())
  }
}
