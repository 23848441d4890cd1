import { createHash } from 'node:crypto'
import { DamagedDataError, WrongDirectoryError } from '../common/errors.ts'
import { decodeChecked, encodeChecked } from '../storage/checked-file.ts'

/**
 * A backup's human-readable header. A restore only uses `meta`; the other fields are informational, but must match
 * it.
 */
export interface BackupFileHead {
  readonly clusterName: string
  /** Hexadecimal. */
  readonly clusterId: string
  /** The node that produced the backup, and its Balsa version. */
  readonly nodeId: string
  readonly version: string
  /** ISO 8601, according to the clock of the machine that wrote the file. */
  readonly createdAt: string
  readonly revision: number
  readonly index: number
  readonly term: number
  /** `SnapshotMeta.encoded`, in base64. */
  readonly meta: string
  /** Set if the writer was older than the cluster. The trailer then counts no keys or sessions. */
  readonly uncounted?: true
}

/** The counts that a backup records in its trailer. */
export interface BackupTally {
  readonly chunks: number
  readonly rows: number
  readonly keys: number
  readonly sessions: number
}

interface Trailer extends BackupTally {
  /** The hash of all bytes before the trailer, in hexadecimal. */
  readonly sha256: string
}

/** The format version of new backups. */
const FORMAT = 2

/** The format version from before current values and history shared the same rows. It can still be read. */
export const BACKUP_WITH_PACKS = 1

const FIRST_LINE = /^balsa backup (\d+)\n/
/** An upper bound on the length of the first line. */
const MAX_FIRST_LINE_BYTES = 32

/** Each part consists of its type, the content length (four bytes, big-endian) and the content. */
const PartType = { Head: 0x48, Chunk: 0x43, Trailer: 0x54 } as const
const PART_HEADER_BYTES = 5
/** Chunks are at most about 512 KiB. A part above this limit indicates corruption and is not read into memory. */
const MAX_PART_BYTES = 4 * 1024 * 1024

/** Encodes a backup file: the line `balsa backup 2`, the head, a snapshot's chunks (unmodified) and the trailer. */
export class BackupEncoder {
  readonly #hash = createHash('sha256')

  begin(head: BackupFileHead): Uint8Array {
    const line = Buffer.from(`balsa backup ${FORMAT}\n`)
    return this.#hashed(Buffer.concat([line, encodePart(PartType.Head, encodeChecked(head))]))
  }

  /** Returns the part's header and the chunk itself. */
  chunk(bytes: Uint8Array): Uint8Array[] {
    return [this.#hashed(partHeader(PartType.Chunk, bytes)), this.#hashed(bytes)]
  }

  end(tally: BackupTally): Uint8Array {
    const trailer: Trailer = { ...tally, sha256: this.#hash.digest('hex') }
    return encodePart(PartType.Trailer, encodeChecked(trailer))
  }

  #hashed(bytes: Uint8Array): Uint8Array {
    this.#hash.update(bytes)
    return bytes
  }
}

function encodePart(type: number, content: Uint8Array): Buffer {
  return Buffer.concat([partHeader(type, content), content])
}

function partHeader(type: number, content: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(PART_HEADER_BYTES)
  bytes[0] = type
  bytes.writeUInt32BE(content.length, 1)
  return bytes
}

/**
 * A part of a backup file. Parts come in this order: one head, the chunks, and one trailer, whose hash has been
 * verified.
 */
export type BackupPart =
  | { readonly type: 'head'; readonly head: BackupFileHead; readonly format: number }
  | { readonly type: 'chunk'; readonly chunk: Uint8Array }
  | { readonly type: 'trailer'; readonly tally: BackupTally }

/**
 * Splits a backup file into its parts, verifying its structure and hash. A caller that builds a state from the chunks
 * must verify their contents. Throws DamagedDataError if the file is not a complete backup, and WrongDirectoryError
 * if its format is unsupported.
 *
 * @param name the file name, for error messages
 */
export async function* readParts(
  source: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<BackupPart> {
  const bytes = new ByteQueue(source)
  const hash = createHash('sha256')
  const { line, format } = await readFirstLine(bytes, name)
  hash.update(line)
  let expected: 'head' | 'more' = 'head'
  for (;;) {
    const start = await bytes.take(PART_HEADER_BYTES)
    if (start === undefined) throw damagedBackup(name, 'it is truncated')
    const length = start.readUInt32BE(1)
    const content = length <= MAX_PART_BYTES ? await bytes.take(length) : undefined
    if (content === undefined) throw damagedBackup(name, 'one of its parts is truncated')
    if (start[0] === PartType.Trailer && expected === 'more') {
      yield { type: 'trailer', tally: verifyTrailer(content, hash.digest('hex'), name) }
      if ((await bytes.take(1)) !== undefined)
        throw damagedBackup(name, 'it has extra data after its trailer')
      return
    }
    hash.update(start).update(content)
    if (start[0] === PartType.Head && expected === 'head')
      yield { type: 'head', head: headOf(content, name), format }
    else if (start[0] === PartType.Chunk && expected === 'more') yield { type: 'chunk', chunk: content }
    else throw damagedBackup(name, 'it has an unexpected part')
    expected = 'more'
  }
}

/** Creates the error for a damaged backup. */
export function damagedBackup(name: string, problem: string, cause?: unknown): DamagedDataError {
  return new DamagedDataError(`${name} is not a valid backup: ${problem}. Use another backup.`, { cause })
}

async function readFirstLine(bytes: ByteQueue, name: string): Promise<{ line: Uint8Array; format: number }> {
  const start = await bytes.peek(MAX_FIRST_LINE_BYTES)
  const match = FIRST_LINE.exec(start.toString('latin1'))
  if (match === null) throw damagedBackup(name, 'it does not start with a backup header')
  const format = Number(match[1])
  if (format !== FORMAT && format !== BACKUP_WITH_PACKS) {
    throw new WrongDirectoryError(
      `${name} is a backup in format ${format}; this version of Balsa reads formats up to ${FORMAT}. ` +
        'Use the version of Balsa that wrote it, or a newer one.',
    )
  }
  return { line: (await bytes.take(match[0].length))!, format }
}

function headOf(content: Uint8Array, name: string): BackupFileHead {
  const head = (decodeChecked(content) ?? {}) as Partial<BackupFileHead>
  if (typeof head.meta !== 'string') throw damagedBackup(name, 'its header is damaged')
  return head as BackupFileHead
}

function verifyTrailer(content: Uint8Array, sha256: string, name: string): BackupTally {
  const trailer = decodeChecked(content)
  if (typeof trailer !== 'object' || trailer === null) throw damagedBackup(name, 'its trailer is damaged')
  const { sha256: expected, ...tally } = trailer as Trailer
  if (sha256 !== expected) throw damagedBackup(name, 'its SHA-256 does not match')
  return tally
}

/** Buffers a byte stream so that it can be read in slices of any length. */
class ByteQueue {
  readonly #source: AsyncIterator<Uint8Array>
  readonly #chunks: Uint8Array[] = []
  #length = 0

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]()
  }

  /** Consumes the next `count` bytes. Returns undefined if fewer remain. */
  async take(count: number): Promise<Buffer | undefined> {
    const bytes = await this.peek(count)
    if (bytes.length < count) return undefined
    this.#length -= count
    let [used, rest] = [0, count]
    while (rest > 0 && this.#chunks[used]!.length <= rest) rest -= this.#chunks[used++]!.length
    this.#chunks.splice(0, used)
    if (rest > 0) this.#chunks[0] = this.#chunks[0]!.subarray(rest)
    return bytes
  }

  /** Returns the next `count` bytes (fewer at the end of the stream) without consuming them. */
  async peek(count: number): Promise<Buffer> {
    await this.#fill(count)
    const [first] = this.#chunks
    if (first !== undefined && first.length >= count)
      return Buffer.from(first.buffer, first.byteOffset, count)
    return Buffer.concat(this.#chunks, Math.min(count, this.#length))
  }

  async #fill(count: number): Promise<void> {
    while (this.#length < count) {
      const next = await this.#source.next()
      if (next.done === true) return
      this.#chunks.push(next.value)
      this.#length += next.value.length
    }
  }
}
