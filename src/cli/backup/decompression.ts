import { pipeline, Readable } from 'node:stream'
import { crc32, createGunzip } from 'node:zlib'
import type { Entry, ZipFile } from 'yauzl'
import { DamagedDataError } from '../../common/errors.ts'
import { type BackupSource, openSeekable, peek } from './backup-file.ts'
import { UsageError } from '../failure.ts'

const GZIP_MAGIC = '1f8b'
/** The header of the first file, or the end record of an empty zip file. */
const ZIP_MAGICS = Object.freeze(['504b0304', '504b0506'])

/** Directories, and the metadata that macOS adds. */
const NOT_A_FILE = /\/$|^__MACOSX\//

// Loaded lazily, so that other commands start quickly.
const loadZipLibrary = () => import('yauzl')

/**
 * Decompresses a gzip file, or the only file in a zip file, as it is read. Passes other content through. Reading
 * throws DamagedDataError, or UsageError for a zip file that must be unpacked manually.
 */
export async function decompressed(input: BackupSource, signal?: AbortSignal): Promise<BackupSource> {
  const { start, source } = await peek(input, 4)
  const magic = start.toString('hex', 0, 4)
  const decompress = magic.startsWith(GZIP_MAGIC) ? gunzip : ZIP_MAGICS.includes(magic) ? unzip : undefined
  if (decompress === undefined) return source
  async function* bytes(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      signal?.throwIfAborted()
      yield chunk
    }
  }
  return { name: source.name, size: 0, bytes: bytes(decompress(source)) }
}

async function* gunzip({ name, bytes }: BackupSource): AsyncGenerator<Uint8Array> {
  try {
    // Errors reach the reader, so the callback has nothing to do.
    yield* pipeline(Readable.from(bytes, { objectMode: false }), createGunzip(), () => {})
  } catch (error) {
    throw String((error as NodeJS.ErrnoException).code).startsWith('Z_')
      ? damagedError(name, 'gzip', error)
      : error
  }
}

async function* unzip(source: BackupSource & AsyncDisposable): AsyncGenerator<Uint8Array> {
  const { fromFdPromise } = await loadZipLibrary()
  await using input = source
  // A zip file's index is at its end.
  await using file = await openSeekable(input)
  try {
    const zip = await fromFdPromise(file.fd)
    const entry = await onlyFile(zip, source.name)
    let checksum = 0
    for await (const chunk of (await zip.openReadStreamPromise(entry)) as AsyncIterable<Buffer>) {
      checksum = crc32(chunk, checksum)
      yield chunk
    }
    // The library does not check this, and etcd's database file has no checksum of its own.
    if (checksum !== entry.crc32) throw new Error('CRC-32 mismatch')
  } catch (error) {
    throw error instanceof UsageError ? error : damagedError(source.name, 'zip', error)
  }
}

async function onlyFile(zip: ZipFile, name: string): Promise<Entry> {
  const unsupportedError = (reason: string) =>
    new UsageError(`${name} ${reason}: unzip it, and specify the backup or snapshot file`)
  let found: Entry | undefined
  for await (const entry of zip.eachEntry()) {
    if (NOT_A_FILE.test(entry.fileName)) continue
    if (found !== undefined) throw unsupportedError('contains more than one file')
    found = entry
  }
  if (found === undefined) throw new UsageError(`${name} is an empty zip file`)
  if (!found.canDecodeFileData())
    throw unsupportedError('is encrypted, or uses an unsupported compression method')
  return found
}

function damagedError(name: string, format: string, cause: unknown): DamagedDataError {
  return new DamagedDataError(
    `${name} is a damaged or incomplete ${format} file (${(cause as Error).message}). Use another copy.`,
    { cause },
  )
}
