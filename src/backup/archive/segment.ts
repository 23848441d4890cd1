import { createHash } from 'node:crypto'
import { BrokenInvariantError, DamagedDataError, WrongDirectoryError } from '../../common/errors.ts'
import { MAX_MESSAGE_BYTES } from '../../wire/message-size.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { revisionRecord, type RevisionRecord } from '../../wire/recovery/revision-record.ts'
import type { Span } from './catalog.ts'
import { compressBlocks, isDecompressionError, ZLIB } from './compression.ts'
import type { Content } from './stores/object-store.ts'

export type Records = Iterable<RevisionRecord> | AsyncIterable<RevisionRecord>

/** Format 1 holds records. Format 2 holds pieces, and is written only once an archive has been encrypted. */
export const Format = Object.freeze({ Records: 1, Pieces: 2 })

const HASH_BYTES = 32

/**
 * The approximate size of a compressed block of records, before compression. The encoder yields to the event loop
 * between blocks.
 */
const BLOCK_BYTES = 128 * 1024

/** A block exceeds `BLOCK_BYTES` by one record, whose largest change or event fit in a message. The rest is margin. */
const MAX_BLOCK_BYTES = 4 * MAX_MESSAGE_BYTES

/**
 * Encodes a segment: the lines `balsa changes 1` and `FIRST LAST`, deflated blocks of records, and a SHA-256 of
 * everything before it. Blocks and records are length-prefixed. The records must be in order, and every revision must
 * be complete.
 */
export function encodeSegment(span: Span, records: Records, compression = ZLIB): AsyncGenerator<Uint8Array> {
  async function* frames(): AsyncGenerator<Buffer> {
    const blocks = compressBlocks(blocksOf(span, records), (block, level) =>
      compression.deflate(block, level),
    )
    for await (const block of blocks) yield toFrame(block)
  }
  return wrapSegment(Format.Records, span, frames())
}

/** Adds the header and the checksum, which all formats have. */
export async function* wrapSegment(format: number, span: Span, body: Content): AsyncGenerator<Uint8Array> {
  const header = headerOf(format, span)
  const hash = createHash('sha256').update(header)
  yield header
  for await (const bytes of body) {
    hash.update(bytes)
    yield bytes
  }
  yield hash.digest()
}

async function* blocksOf({ first, last }: Span, records: Records): AsyncGenerator<Buffer> {
  const frames: Buffer[] = []
  let bytes = 0
  let previous = { revision: first - 1, more: false }
  for await (const record of records) {
    if (record.revision < previous.revision || record.revision > (previous.more ? previous.revision : last))
      throw new BrokenInvariantError(
        `Revision ${record.revision} is out of order in the segment from ${first} to ${last}.`,
      )
    previous = record
    const frame = toFrame(revisionRecord.encode(record))
    frames.push(frame)
    bytes += frame.length
    if (bytes < BLOCK_BYTES) continue
    yield Buffer.concat(frames.splice(0))
    bytes = 0
  }
  if (previous.more)
    throw new BrokenInvariantError(`A segment ends in the middle of revision ${previous.revision}.`)
  if (bytes > 0) yield Buffer.concat(frames)
}

/** Verifies a whole segment in format 1, then decodes it. Throws like `unwrapSegment`. */
export async function* decodeSegment(
  bytes: Buffer,
  span: Span,
  name: string,
  compression = ZLIB,
): AsyncGenerator<RevisionRecord, undefined> {
  const { format, body } = unwrapSegment(bytes, span, name)
  if (format !== Format.Records) throw damagedSegment(name, span, 'it does not contain records')
  try {
    for (const block of framesOf(body)) {
      const records = await compression.inflate(block, MAX_BLOCK_BYTES)
      for (const frame of framesOf(records)) yield revisionRecord.decode(frame)
    }
  } catch (error) {
    if (error instanceof WireError || isDecompressionError(error))
      throw damagedSegment(name, span, `a block is malformed (${error.message})`)
    throw error
  }
}

/**
 * Verifies the header and the checksum, and returns what is between them. Throws DamagedDataError, or
 * WrongDirectoryError if a newer version wrote the segment in an unknown format.
 *
 * @param name the object name, for messages
 */
export function unwrapSegment(bytes: Buffer, span: Span, name: string): { format: number; body: Buffer } {
  const format = formatOf(bytes)
  if (format > Format.Pieces) {
    throw new WrongDirectoryError(
      `${name} is in format ${format}; this version of Balsa reads formats up to ${Format.Pieces}. ` +
        'Use the version of Balsa that wrote it, or a newer one.',
    )
  }
  const content = bytes.subarray(0, -HASH_BYTES)
  if (!createHash('sha256').update(content).digest().equals(bytes.subarray(-HASH_BYTES)))
    throw damagedSegment(name, span, 'SHA-256 mismatch')
  const header = headerOf(format, span)
  if (!header.equals(content.subarray(0, header.length)))
    throw damagedSegment(name, span, 'its revisions do not match its name')
  return { format, body: content.subarray(header.length) }
}

/** The format that a segment claims to have, or NaN. */
export function formatOf(bytes: Buffer): number {
  return Number(/^balsa changes (\d+)\n/.exec(bytes.toString('latin1', 0, 32))?.[1])
}

export function damagedSegment(name: string, { first }: Span, reason: string): DamagedDataError {
  return new DamagedDataError(
    `${name} is damaged: ${reason}. Choose a revision before ${first - 1}, or one at or after a later base.`,
  )
}

function headerOf(format: number, { first, last }: Span): Buffer {
  return Buffer.from(`balsa changes ${format}\n${first} ${last}\n`)
}

export function toFrame(content: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(4 + content.length)
  frame.set(content, frame.writeUInt32BE(content.length))
  return frame
}

/** Throws WireError if the last frame is truncated. */
export function* framesOf(bytes: Buffer): Generator<Buffer> {
  for (let offset = 0; offset < bytes.length;) {
    const start = offset + 4
    offset = start > bytes.length ? Infinity : start + bytes.readUInt32BE(offset)
    if (offset > bytes.length) throw new WireError('a frame is truncated')
    yield bytes.subarray(start, offset)
  }
}
