import { maskedCrc32c } from './crc32c.ts'

/** LevelDB's log format (doc/log_format.md) has blocks of 32 KiB. A record consists of one or more fragments. */
export const BLOCK_SIZE = 32 * 1024

/** Masked CRC32C of type and content, length, type. */
const HEADER_SIZE = 7

const Fragment = { Zero: 0, Full: 1, First: 2, Middle: 3, Last: 4 } as const

/** A flaw in a file, and its offset. */
export interface Flaw {
  readonly offset: number
  readonly what: string
}

/** The contents of a file in the log format. */
export interface RecordLog {
  /** The records in order, each cut to the requested number of bytes. */
  readonly records: readonly Buffer[]
  /** The start of an unfinished write, as a crash leaves it at the end of a file. No complete record follows. */
  readonly torn: Flaw | undefined
  /** A flaw that no crash can have caused, because complete records follow it. */
  readonly damage: Flaw | undefined
}

/**
 * Reads a file in LevelDB's log format (write-ahead files, MANIFEST) block by block, and checks every fragment.
 *
 * LevelDB itself skips flaws and continues after them. This reader is stricter. If records are written one at a time,
 * each synced before the next, then a crash can only leave an unfinished end. So a flaw counts as an unfinished end
 * only if no record begins after it. Otherwise it is damage.
 */
export class RecordLogReader {
  readonly #keep: number
  readonly #records: Buffer[] = []
  #offset = 0
  #flaw: Flaw | undefined
  #damage: Flaw | undefined
  /** The fragments of the current record. */
  #parts: Buffer[] | undefined
  #partBytes = 0
  #recordOffset = 0

  /** @param keep the number of bytes to return from the beginning of each record */
  constructor(keep: number) {
    this.#keep = keep
  }

  /** Takes the next block. All blocks except the last have BLOCK_SIZE bytes. */
  block(bytes: Buffer): void {
    let position = 0
    while (position + HEADER_SIZE <= bytes.length) {
      const length = this.#fragment(bytes, position)
      // After a flaw, the rest of the block cannot be trusted: content could look like a fragment.
      if (length === undefined) break
      position += length
    }
    if (position + HEADER_SIZE > bytes.length) this.#trailer(bytes, position)
    this.#offset += bytes.length
  }

  /** Call this after the last block. */
  finish(): RecordLog {
    if (this.#parts !== undefined) this.#flawAt(this.#recordOffset, 'a record is missing its last fragment')
    return { records: this.#records, torn: this.#flaw, damage: this.#damage }
  }

  /** Takes the fragment at `position`. Returns its length including the header, or undefined if it is invalid. */
  #fragment(bytes: Buffer, position: number): number | undefined {
    const at = this.#offset + position
    const length = bytes.readUInt16LE(position + 4)
    const type = bytes[position + 6]!
    const start = position + HEADER_SIZE
    const end = start + length
    if (type === Fragment.Zero && length === 0) return this.#flawAt(at, 'zeros where a record should be')
    if (end > bytes.length) return this.#flawAt(at, 'a record is truncated')
    if (maskedCrc32c(bytes, position + 6, end) !== bytes.readUInt32LE(position)) {
      return this.#flawAt(at, 'a record has a checksum mismatch')
    }
    if (type === Fragment.Full || type === Fragment.First) {
      if (this.#parts !== undefined) this.#flawAt(this.#recordOffset, 'a record is missing its last fragment')
      if (this.#flaw !== undefined) this.#damage ??= this.#flaw
      this.#parts = []
      this.#partBytes = 0
      this.#recordOffset = at
    } else if (type !== Fragment.Middle && type !== Fragment.Last) {
      this.#damage ??= { offset: at, what: `a record has unknown type ${type}` }
      return end - position
    }
    if (this.#parts === undefined) {
      // After a flaw, this is the rest of a record in the unfinished end. Without one, its beginning is missing.
      if (this.#flaw === undefined) this.#damage ??= { offset: at, what: 'a record is missing its first fragment' }
    } else {
      this.#append(this.#parts, bytes.subarray(start, end))
      if (type === Fragment.Full || type === Fragment.Last) this.#complete(this.#parts)
    }
    return end - position
  }

  #append(parts: Buffer[], content: Buffer): void {
    const wanted = content.subarray(0, this.#keep - this.#partBytes)
    this.#partBytes += wanted.length
    // Copied, because the block's buffer is reused.
    parts.push(Buffer.from(wanted))
  }

  #complete(parts: Buffer[]): void {
    this.#records.push(Buffer.concat(parts))
    this.#parts = undefined
  }

  /** Checks a rest shorter than a header: zeros at the end of a full block, or a header that the file's end cuts off. */
  #trailer(bytes: Buffer, position: number): void {
    if (position === bytes.length) return
    const isZero = bytes.subarray(position).every((byte) => byte === 0)
    if (bytes.length < BLOCK_SIZE || !isZero) this.#flawAt(this.#offset + position, 'a record is truncated')
  }

  #flawAt(offset: number, what: string): undefined {
    this.#flaw ??= { offset, what }
    this.#parts = undefined
  }
}
