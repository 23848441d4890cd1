import { stat } from 'node:fs/promises'
import * as path from 'node:path'
import {
  CorruptFileError,
  corruptionError,
  readFully,
  readLiveFiles,
  readRecordLog,
  withFile,
  writeAheadPath,
  type LiveFiles,
  type Pace,
  type TableEntry,
} from './files.ts'
import { type ChangeListener, ChangeType, Cursor, FormatError } from './format.ts'
import { verifyTable } from './table.ts'

export interface VerifyOptions {
  /** Throttles reading. Default: full speed. */
  readonly pace?: Pace
  /** Called periodically with the number of bytes verified so far, and the total. */
  readonly progress?: (bytes: number, totalBytes: number) => void
  /** Checks only the size of the tables whose keys all start with this byte. */
  readonly skipPrefix?: number | undefined
  /** See `ReadOptions.onlyPrefix`. */
  readonly onlyPrefix?: number
  /** Receives the contents, in any order, and possibly more than once. */
  readonly onChange?: ChangeListener
}

/** The number of files and bytes that were verified. */
export interface VerifyResult {
  readonly files: number
  readonly bytes: number
}

/** A batch starts with its sequence number (8 bytes) and its change count (4). */
const BATCH_HEADER_BYTES = 12

/** At full speed, some tables are read while the checksums of another are computed. */
const CONCURRENT_TABLES = 4

/** The maximum number of attempts to read files that are being modified concurrently. */
const MAX_ATTEMPTS = 5

/**
 * Verifies every file of a LevelDB database: CURRENT, MANIFEST, every block of every table, and the write-ahead
 * files, which must be contiguous. It bypasses LevelDB, whose recovery silently drops whatever it cannot read. A torn
 * tail in the newest write-ahead file is not corruption, because a crash can cause it.
 *
 * LevelDB may have the database open concurrently, so a corrupt file only counts if it is still part of the database
 * afterward. Throws CorruptFileError, naming the file, and rethrows read errors.
 */
export async function verifyDatabase(directory: string, options: VerifyOptions = {}): Promise<VerifyResult> {
  const verifier = new DatabaseVerifier(directory, options)
  const live = await verifier.live()
  const { onlyPrefix: only, skipPrefix } = options
  const isSkipped = ({ smallest, largest }: TableEntry): boolean =>
    skipPrefix !== undefined && smallest[0] === skipPrefix && largest[0] === skipPrefix
  const tables: TableEntry[] = []
  await Promise.all(
    Array.from(live.tables.values(), async (table) => {
      if (only !== undefined && (table.smallest[0]! > only || table.largest[0]! < only)) return
      if (!isSkipped(table) || !(await verifier.hasSize(table))) tables.push(table)
    }),
  )
  // A slow pass over a large database may be cut short by a restart, so it does not always begin with the same tables.
  const first = options.pace === undefined ? 0 : Math.floor(Math.random() * tables.length)
  const concurrency = options.pace === undefined ? CONCURRENT_TABLES : 1
  await verifier.tables([...tables.slice(first), ...tables.slice(0, first)], concurrency)
  await verifier.writeAhead()
  return verifier.done
}

class DatabaseVerifier {
  readonly #directory: string
  readonly #progress: NonNullable<VerifyOptions['progress']>
  readonly #pace: Pace
  readonly #onChange: ChangeListener | undefined
  #files = 0
  #bytes = 0
  #totalBytes = 0

  constructor(directory: string, options: VerifyOptions) {
    this.#directory = directory
    this.#onChange = options.onChange
    this.#progress = options.progress ?? (() => {})
    this.#pace = async (bytes) => {
      await options.pace?.(bytes)
      this.#bytes += bytes
      this.#progress(Math.min(this.#bytes, this.#totalBytes), this.#totalBytes)
    }
  }

  get done(): VerifyResult {
    return { files: this.#files, bytes: this.#bytes }
  }

  /** The files in use. */
  async live(): Promise<LiveFiles> {
    return this.#retryUntilStable(() => readLiveFiles(this.#directory, this.#pace))
  }

  async tables(tables: readonly TableEntry[], concurrency: number): Promise<void> {
    this.#files += 2 // CURRENT and MANIFEST
    this.#totalBytes = tables.reduce((sum, { size }) => sum + size, this.#bytes)
    const queue = tables.toReversed()
    // A failure ends the others too, and is reported once they have closed their files.
    const work = (): Promise<void> => this.#verifyQueued(queue).finally(() => (queue.length = 0))
    const workers = Array.from({ length: concurrency }, work)
    await Promise.allSettled(workers)
    await Promise.all(workers)
  }

  async #verifyQueued(queue: TableEntry[]): Promise<void> {
    let buffer = Buffer.allocUnsafe(0)
    let current: LiveFiles | undefined
    while (queue.length > 0) {
      const entry = queue.pop()!
      if (current?.tables.has(entry.number) === false) continue
      try {
        await withFile(this.#tablePath(entry), (file, size) =>
          verifyTable(
            async (offset, length) => {
              if (buffer.length < length) buffer = Buffer.allocUnsafe(length)
              const part = buffer.subarray(0, length)
              await this.#pace(length)
              await readFully(file, part, offset)
              return part
            },
            size,
            entry,
            this.#onChange,
          ),
        )
        this.#files++
      } catch (error) {
        if (!(error instanceof CorruptFileError)) throw error
        current = await this.live()
        if (current.tables.has(entry.number)) throw error
        // A compaction has replaced this table. The next check reads the new ones.
      }
    }
  }

  /** False also if the table cannot be found. Verifying it then says why. */
  async hasSize(entry: TableEntry): Promise<boolean> {
    const found = await stat(this.#tablePath(entry)).catch(() => undefined)
    return found?.size === entry.size
  }

  async writeAhead(): Promise<void> {
    const onChange = this.#onChange
    await this.#retryUntilStable(async () => {
      const { writeAhead, lastSequence } = await this.live()
      // The first batch may start before the end of the tables, but not after it. The remaining batches must be
      // contiguous.
      let next: number | undefined
      let torn: CorruptFileError | undefined
      for (const number of writeAhead) {
        const location = writeAheadPath(this.#directory, number)
        const keep = onChange ? Infinity : BATCH_HEADER_BYTES
        const log = await readRecordLog(location, keep, this.#pace, (batch) => {
          if (torn !== undefined) throw torn
          if (batch.length < BATCH_HEADER_BYTES) throw new FormatError('a batch is too short')
          const sequence = batch.readUInt32LE(0) + batch.readUInt32LE(4) * 2 ** 32
          if (next === undefined ? sequence > lastSequence + 1 : sequence !== next)
            throw new FormatError(
              `expected sequence number ${next ?? lastSequence + 1}, but found ${sequence}`,
            )
          next = sequence + batch.readUInt32LE(8)
          if (onChange !== undefined) reportChanges(batch, sequence, onChange)
        })
        if (log.damage !== undefined) throw corruptionError(location, log.damage)
        if (log.torn !== undefined) torn = corruptionError(location, log.torn)
        this.#files++
      }
    })
  }

  #tablePath({ number }: TableEntry): string {
    return path.join(this.#directory, `${String(number).padStart(6, '0')}.ldb`)
  }

  /** Retries `read` while it finds corruption, until it fails the same way twice in a row or reaches `MAX_ATTEMPTS`. */
  async #retryUntilStable<T>(read: () => Promise<T>): Promise<T> {
    let previousMessage: string | undefined
    for (let attempt = 1; ; attempt++) {
      try {
        return await read()
      } catch (error) {
        if (!(error instanceof CorruptFileError)) throw error
        if (error.message === previousMessage || attempt === MAX_ATTEMPTS) throw error
        previousMessage = error.message
      }
    }
  }
}

/** Reports the changes in a batch (db/write_batch.cc), which are numbered consecutively. */
function reportChanges(batch: Buffer, sequence: number, onChange: ChangeListener): void {
  for (const cursor = new Cursor(batch, BATCH_HEADER_BYTES); !cursor.done; sequence++) {
    const type = cursor.uint()
    if (type > ChangeType.Put) throw new FormatError(`a change has unknown type ${type}`)
    onChange(cursor.bytes(), type === ChangeType.Put ? cursor.bytes() : undefined, sequence)
  }
}
