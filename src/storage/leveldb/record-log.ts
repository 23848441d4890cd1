import { maskedCrc32c } from './crc32c.ts'

/** LevelDB's log format (doc/log_format.md) uses 32 KiB blocks. A record consists of one or more fragments. */
export const BLOCK_SIZE = 32 * 1024

/** A fragment header: the masked CRC32C of the type and content, the length, and the type. */
const HEADER_SIZE = 7

const Fragment = { Zero: 0, Full: 1, First: 2, Middle: 3, Last: 4 } as const

/** A defect in a file, and its offset. */
export interface Defect {
  readonly offset: number
  readonly what: string
}

/** The defects of a file in the log format. */
export interface RecordLog {
  /** The start of a torn write, which a crash can leave at the end of a file. No complete record follows it. */
  readonly torn: Defect | undefined
  /** A defect that a crash cannot explain, because complete records follow it. */
  readonly damage: Defect | undefined
}

/**
 * Reads a file in LevelDB's log format (write-ahead files, MANIFEST) block by block, verifying every fragment.
 *
 * LevelDB itself skips over defects and carries on; this reader is stricter. If records are written one at a time,
 * each synced before the next, a crash can only leave a torn tail. A defect is therefore treated as a torn write only
 * if no record starts after it. Anything else is corruption.
 */
export class RecordLogReader {
  readonly #keep: number
  readonly #onRecord: (record: Buffer) => void
  #offset = 0
  #defect: Defect | undefined
  #damage: Defect | undefined
  /** The fragments of the current record. */
  #fragments: Buffer[] | undefined
  #fragmentBytes = 0
  #recordOffset = 0

  /**
   * @param keep the number of bytes to keep from the start of each record
   * @param onRecord receives each record before the first defect. Its buffer is valid only during the call.
   */
  constructor(keep: number, onRecord: (record: Buffer) => void) {
    this.#keep = keep
    this.#onRecord = onRecord
  }

  /** Processes the next block. Every block except the last must be BLOCK_SIZE bytes long. */
  block(bytes: Buffer): void {
    let position = 0
    while (position + HEADER_SIZE <= bytes.length) {
      const length = this.#readFragment(bytes, position)
      // After a defect, the rest of the block cannot be trusted, because record content could look like a fragment.
      if (length === undefined) break
      position += length
    }
    if (position + HEADER_SIZE > bytes.length) this.#checkTrailer(bytes, position)
    this.#offset += bytes.length
  }

  /** Call this after the last block. */
  finish(): RecordLog {
    if (this.#fragments !== undefined)
      this.#noteDefect(this.#recordOffset, 'a record is missing its last fragment')
    return { torn: this.#defect, damage: this.#damage }
  }

  /** Processes the fragment at `position`. Returns its length including the header, or undefined if it is invalid. */
  #readFragment(bytes: Buffer, position: number): number | undefined {
    const at = this.#offset + position
    const length = bytes.readUInt16LE(position + 4)
    const type = bytes[position + 6]!
    const start = position + HEADER_SIZE
    const end = start + length
    if (type === Fragment.Zero && length === 0) return this.#noteDefect(at, 'zeros where a record should be')
    if (end > bytes.length) return this.#noteDefect(at, 'a record is truncated')
    if (maskedCrc32c(bytes, position + 6, end) !== bytes.readUInt32LE(position)) {
      return this.#noteDefect(at, 'a record has a checksum mismatch')
    }
    if (type === Fragment.Full || type === Fragment.First) {
      if (this.#fragments !== undefined)
        this.#noteDefect(this.#recordOffset, 'a record is missing its last fragment')
      if (this.#defect !== undefined) this.#damage ??= this.#defect
      this.#fragments = []
      this.#fragmentBytes = 0
      this.#recordOffset = at
    } else if (type !== Fragment.Middle && type !== Fragment.Last) {
      this.#damage ??= { offset: at, what: `a record has unknown type ${type}` }
      return end - position
    }
    if (this.#fragments === undefined) {
      // After a defect, this is the remainder of a record in the torn tail. Otherwise, its first fragment is missing.
      if (this.#defect === undefined)
        this.#damage ??= { offset: at, what: 'a record is missing its first fragment' }
    } else if (type === Fragment.Full)
      this.#complete(bytes.subarray(start, Math.min(end, start + this.#keep)))
    else {
      this.#append(this.#fragments, bytes.subarray(start, end))
      if (type === Fragment.Last) this.#complete(Buffer.concat(this.#fragments))
    }
    return end - position
  }

  #append(fragments: Buffer[], content: Buffer): void {
    const kept = content.subarray(0, this.#keep - this.#fragmentBytes)
    this.#fragmentBytes += kept.length
    // Copy the bytes, because the block's buffer is reused.
    fragments.push(Buffer.from(kept))
  }

  #complete(record: Buffer): void {
    this.#fragments = undefined
    if (this.#damage === undefined) this.#onRecord(record)
  }

  /**
   * Checks a remainder shorter than a header: either zero padding at the end of a full block, or a header truncated
   * by the end of the file.
   */
  #checkTrailer(bytes: Buffer, position: number): void {
    if (position === bytes.length) return
    const isZero = bytes.subarray(position).every((byte) => byte === 0)
    if (bytes.length < BLOCK_SIZE || !isZero)
      this.#noteDefect(this.#offset + position, 'a record is truncated')
  }

  #noteDefect(offset: number, what: string): undefined {
    this.#defect ??= { offset, what }
    this.#fragments = undefined
  }
}
