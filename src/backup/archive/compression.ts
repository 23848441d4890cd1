import { pipeline, Readable, type Transform } from 'node:stream'
import { promisify } from 'node:util'
import { constants, createGunzip, createGzip, deflateRaw, inflateRaw } from 'node:zlib'
import type { Content } from './stores/object-store.ts'

/** Compresses segment blocks and bases. Simulations replace it, because zlib runs on other threads. */
export interface Compression {
  deflate(block: Buffer): Promise<Buffer>
  /** Rejects if the result would exceed `maxBytes`. */
  inflate(block: Buffer, maxBytes: number): Promise<Buffer>
  gzip(content: Content): AsyncIterable<Uint8Array>
  gunzip(content: Content): AsyncIterable<Uint8Array>
}

const OPTIONS = Object.freeze({ level: constants.Z_BEST_SPEED, chunkSize: 256 * 1024 })

/** The compression used by the stored formats. */
export const ZLIB: Compression = Object.freeze({
  deflate: (block: Buffer) => promisify(deflateRaw)(block, OPTIONS),
  inflate: (block: Buffer, maxBytes: number) =>
    promisify(inflateRaw)(block, { ...OPTIONS, maxOutputLength: maxBytes }),
  gzip: (content: Content) => pipeThrough(content, createGzip),
  gunzip: (content: Content) => pipeThrough(content, createGunzip),
})

/** True if zlib has rejected its input, as invalid or as too large. */
export function isDecompressionError(error: unknown): error is Error {
  return /^(Z_|ERR_BUFFER_TOO_LARGE$)/.test(String((error as NodeJS.ErrnoException).code))
}

/** Errors propagate to the consumer of the result, so the pipeline callback is empty. */
async function* pipeThrough(
  content: Content,
  create: (options: object) => Transform,
): AsyncGenerator<Uint8Array> {
  yield* pipeline(Readable.from(content, { objectMode: false }), create(OPTIONS), () => {})
}
