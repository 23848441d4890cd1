import { pipeline, Readable } from 'node:stream'
import { promisify } from 'node:util'
import { constants, createGunzip, deflateRaw, gzip, inflateRaw } from 'node:zlib'
import type { Content } from './stores/object-store.ts'

/** Compresses segment blocks and bases. Simulations replace it, because zlib runs on other threads. */
export interface Compression {
  deflate(block: Buffer, level: number): Promise<Buffer>
  /** Rejects if the result would exceed `maxBytes`. */
  inflate(block: Buffer, maxBytes: number): Promise<Buffer>
  gzip(content: Content): AsyncIterable<Uint8Array>
  gunzip(content: Content): AsyncIterable<Uint8Array>
}

const OPTIONS = Object.freeze({ chunkSize: 256 * 1024 })

/** The approximate size of a gzip member, before compression. */
const MEMBER_BYTES = 512 * 1024
/** A block that keeps more than this share of its size was not worth compressing. */
const MAX_RATIO = 0.9
const MAX_STORED_BLOCKS = 15

/** The compression used by the stored formats. */
export const ZLIB: Compression = Object.freeze({
  deflate: (block: Buffer, level: number) => promisify(deflateRaw)(block, optionsFor(block, level)),
  inflate: (block: Buffer, maxBytes: number) =>
    promisify(inflateRaw)(block, { ...OPTIONS, maxOutputLength: maxBytes }),
  gzip: gzipMembers,
  gunzip,
})

/**
 * Compresses each block while the next one is produced. Random or encrypted values are zlib's slowest input, so after
 * blocks that do not shrink, a growing number is stored at level 0 before the next attempt.
 */
export async function* compressBlocks(
  blocks: AsyncIterable<Buffer>,
  compress: Compression['deflate'],
): AsyncGenerator<Buffer> {
  let backoff = 0
  let toStore = 0
  async function encode(block: Buffer): Promise<Buffer> {
    if (toStore-- > 0) return compress(block, constants.Z_NO_COMPRESSION)
    const result = await compress(block, constants.Z_BEST_SPEED)
    const hasShrunk = result.length <= MAX_RATIO * block.length
    toStore = hasShrunk ? 0 : backoff
    backoff = hasShrunk ? 0 : Math.min(2 * backoff + 1, MAX_STORED_BLOCKS)
    return result
  }
  let pending: Promise<Buffer> | undefined
  for await (const block of blocks) {
    const previous = await pending
    pending = encode(block)
    // A failure is thrown where the result is awaited.
    pending.catch(() => {})
    if (previous !== undefined) yield previous
  }
  if (pending !== undefined) yield await pending
}

/**
 * A sequence of members is a gzip file (RFC 1952, section 2.2). It stays valid if it is truncated between two of them,
 * which only the backup's own trailer reveals.
 */
function gzipMembers(content: Content): AsyncIterable<Uint8Array> {
  return compressBlocks(blocksOf(content), async (block, level) => {
    const member = await promisify(gzip)(block, optionsFor(block, level))
    // An upload holds many members, and each would retain an output buffer of the block's size.
    return level === constants.Z_NO_COMPRESSION ? member : Buffer.from(member)
  })
}

async function* blocksOf(content: Content): AsyncGenerator<Buffer> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of content) {
    if (bytes >= MEMBER_BYTES) {
      yield Buffer.concat(chunks.splice(0))
      bytes = 0
    }
    chunks.push(chunk)
    bytes += chunk.length
  }
  yield Buffer.concat(chunks)
}

/** With room for the whole result, a block takes one trip to the thread pool. */
function optionsFor(block: Buffer, level: number): { level: number; chunkSize: number } {
  return { level, chunkSize: block.length + 1024 }
}

/** True if zlib has rejected its input, as invalid or as too large. */
export function isDecompressionError(error: unknown): error is Error {
  return /^(Z_|ERR_BUFFER_TOO_LARGE$)/.test(String((error as NodeJS.ErrnoException).code))
}

/** Errors propagate to the consumer of the result, so the pipeline callback is empty. */
async function* gunzip(content: Content): AsyncGenerator<Uint8Array> {
  yield* pipeline(Readable.from(content, { objectMode: false }), createGunzip(OPTIONS), () => {})
}
