import * as path from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { readdir, readFile, type FileHandle } from 'node:fs/promises'
import { FormatError, Cursor } from './format.ts'
import { BLOCK_SIZE, RecordLogReader, type RecordLog } from './record-log.ts'
import { open } from '../../workarounds/file-handles.ts'

/** Called with the number of bytes about to be read. Resolves when they may be read. */
export type Pace = (bytes: number) => Promise<void> | void

/** A database file is missing or corrupt. The message includes its path. */
export class CorruptFileError extends Error {
  override readonly name = 'CorruptFileError'
}

/** The files that make up the database at one point in time. */
export interface LiveFiles {
  readonly manifest: string
  readonly tables: ReadonlyMap<number, TableEntry>
  /** Write-ahead files, oldest first. */
  readonly writeAhead: readonly number[]
  readonly lastSequence: number
}

/** A multiple of the block size. */
const READ_BYTES = 32 * BLOCK_SIZE

/** One read may have thousands of records. This many take less than a millisecond. */
const TURN_RECORDS = 1000

/**
 * Finds the database's files: CURRENT names the MANIFEST, which names the rest. Throws CorruptFileError if either of
 * them, or the oldest write-ahead file in use, is missing or corrupt.
 */
export async function readLiveFiles(directory: string, pace: Pace): Promise<LiveFiles> {
  const manifest = await readCurrent(directory)
  const location = path.join(directory, manifest)
  const records: Buffer[] = []
  const log = await readRecordLog(location, Infinity, pace, (record) => records.push(Buffer.from(record)))
  if (log.damage !== undefined) throw corruptionError(location, log.damage)
  const { tables, logNumber, lastSequence } = withFileName(location, () => replayManifest(records))
  const files = await readdir(directory)
  const writeAhead = files
    .flatMap((file) => /^(\d+)\.log$/.exec(file)?.[1] ?? [])
    .map(Number)
    .filter((number) => number >= logNumber)
    .sort((a, b) => a - b)
  if (logNumber > 0 && writeAhead[0] !== logNumber) {
    throw new CorruptFileError(
      `${writeAheadPath(directory, logNumber)} is missing: ${manifest} lists it as the current write-ahead file`,
    )
  }
  return { manifest, tables, writeAhead, lastSequence }
}

export function writeAheadPath(directory: string, number: number): string {
  return path.join(directory, `${String(number).padStart(6, '0')}.log`)
}

/**
 * Reads and verifies a file in the log format, as `RecordLogReader` does. Throws CorruptFileError if the
 * file is missing.
 */
export async function readRecordLog(
  location: string,
  keep: number,
  pace: Pace,
  onRecord: (record: Buffer) => void,
): Promise<RecordLog> {
  return withFile(location, async (file, size) => {
    let records = 0
    const reader = new RecordLogReader(keep, (record) => {
      records++
      onRecord(record)
    })
    const buffer = Buffer.allocUnsafe(Math.min(READ_BYTES, size))
    for (let offset = 0; offset < size; offset += buffer.length) {
      const bytes = buffer.subarray(0, Math.min(buffer.length, size - offset))
      await pace(bytes.length)
      await readFully(file, bytes, offset)
      for (let block = 0; block < bytes.length; block += BLOCK_SIZE) {
        reader.block(bytes.subarray(block, block + BLOCK_SIZE))
        if (records < TURN_RECORDS) continue
        records = 0
        await nextTurn()
      }
    }
    return reader.finish()
  })
}

/** Opens a file and passes it to `use`. Throws CorruptFileError if the file is missing or `use` throws FormatError. */
export async function withFile<T>(
  location: string,
  use: (file: FileHandle, size: number) => Promise<T>,
): Promise<T> {
  let file
  try {
    file = await open(location, 'r')
  } catch (error) {
    throw isMissing(error) ? new CorruptFileError(`${location} is missing`, { cause: error }) : error
  }
  try {
    return await use(file, (await file.stat()).size)
  } catch (error) {
    throw error instanceof FormatError
      ? new CorruptFileError(`${location}: ${error.message}`, { cause: error })
      : error
  } finally {
    await file.close()
  }
}

/** Fills the buffer from the file. Throws FormatError if the file is too short. */
export async function readFully(file: FileHandle, bytes: Buffer, offset: number): Promise<void> {
  for (let done = 0; done < bytes.length;) {
    const { bytesRead } = await file.read(bytes, done, bytes.length - done, offset + done)
    if (bytesRead === 0) throw new FormatError(`unexpected end of file at byte ${offset + done}`)
    done += bytesRead
  }
}

/** Creates the error for a defect that a crash cannot explain. */
export function corruptionError(
  location: string,
  defect: { readonly offset: number; readonly what: string },
): CorruptFileError {
  return new CorruptFileError(`${location}: ${defect.what}, at byte ${defect.offset}`)
}

async function readCurrent(directory: string): Promise<string> {
  const location = path.join(directory, 'CURRENT')
  let text
  try {
    text = await readFile(location, 'latin1')
  } catch (error) {
    throw isMissing(error) ? new CorruptFileError(`${location} is missing`, { cause: error }) : error
  }
  const name = /^(MANIFEST-\d{6,})\n$/.exec(text)?.[1]
  if (name === undefined) throw new CorruptFileError(`${location} does not name a MANIFEST file`)
  return name
}

export function withFileName<T>(location: string, run: () => T): T {
  try {
    return run()
  } catch (error) {
    throw error instanceof FormatError
      ? new CorruptFileError(`${location}: ${error.message}`, { cause: error })
      : error
  }
}

function isMissing(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'ENOENT'
}

/** Tags of a version edit (version_edit.cc). */
const Tag = {
  Comparator: 1,
  LogNumber: 2,
  NextFileNumber: 3,
  LastSequence: 4,
  CompactPointer: 5,
  DeletedFile: 6,
  NewFile: 7,
  PreviousLogNumber: 9,
} as const

const COMPARATOR = 'leveldb.BytewiseComparator'

/** A table as described in the MANIFEST. The keys are internal keys, which include a sequence number and type. */
export interface TableEntry {
  readonly number: number
  readonly size: number
  readonly smallest: Buffer
  readonly largest: Buffer
}

/** The files that make up the database, according to MANIFEST. */
export interface Manifest {
  /** Keyed by file number. */
  readonly tables: ReadonlyMap<number, TableEntry>
  /** Write-ahead files with this number or higher are part of the database. 0 if there are none yet. */
  readonly logNumber: number
  readonly lastSequence: number
}

/** Replays the version edits in a MANIFEST. Throws FormatError wherever LevelDB fails, or ought to. */
export function replayManifest(edits: readonly Buffer[]): Manifest {
  const tables = new Map<number, TableEntry>()
  let logNumber: number | undefined
  let lastSequence: number | undefined
  let nextFile: number | undefined
  for (const edit of edits) {
    const cursor = new Cursor(edit)
    // When a table moves to another level, the same edit deletes and adds it.
    const deleted: number[] = []
    const added: TableEntry[] = []
    while (!cursor.done) {
      const tag = cursor.uint()
      if (tag === Tag.Comparator) {
        const name = cursor.bytes().toString('latin1')
        if (name !== COMPARATOR) throw new FormatError(`it uses the unsupported comparator ${name}`)
      } else if (tag === Tag.LogNumber) logNumber = cursor.uint()
      else if (tag === Tag.PreviousLogNumber) cursor.uint()
      else if (tag === Tag.NextFileNumber) nextFile = cursor.uint()
      else if (tag === Tag.LastSequence) lastSequence = cursor.uint()
      else if (tag === Tag.CompactPointer) {
        cursor.uint()
        cursor.bytes()
      } else if (tag === Tag.DeletedFile) {
        cursor.uint()
        deleted.push(cursor.uint())
      } else if (tag === Tag.NewFile) {
        cursor.uint()
        added.push({
          number: cursor.uint(),
          size: cursor.uint(),
          smallest: cursor.bytes(),
          largest: cursor.bytes(),
        })
      } else throw new FormatError(`it has an edit with unknown tag ${tag}`)
    }
    for (const number of deleted) tables.delete(number)
    for (const table of added) tables.set(table.number, table)
  }
  if (logNumber === undefined || lastSequence === undefined || nextFile === undefined) {
    throw new FormatError('it does not describe a complete version of the database')
  }
  return { tables, logNumber, lastSequence }
}
