import { setImmediate } from 'node:timers/promises'
import { Reader, Writer } from '../../wire/encoding/protobuf.ts'
import type { Scratch, ScratchFile } from './scratch.ts'
import { partitionPoint } from '../../common/binary-search.ts'

export type Entry = readonly [key: Buffer, value: Uint8Array]

export interface SortLimits {
  /** The maximum number of entries and bytes to sort in memory. Sorting blocks the event loop, so it must be brief. */
  readonly runEntries: number
  readonly runBytes: number
  /** The maximum number of runs in one merge. One block of each is held in memory. */
  readonly fanIn: number
}

const LIMITS: SortLimits = Object.freeze({ runEntries: 8192, runBytes: 4 * 1024 * 1024, fanIn: 32 })

/**
 * Entries are written, read and yielded in blocks of about this many bytes. On disk, each block is prefixed with its
 * length.
 */
const BLOCK_BYTES = 128 * 1024
const LENGTH_BYTES = 4

/** A section of a file whose entries are sorted. */
interface Run {
  readonly start: number
  end: number
}

/** An external merge sort, which sorts entries by key when they do not all fit in memory. */
export class ExternalSort {
  readonly #scratch: Scratch
  readonly #limits: SortLimits
  #file: RunFile
  #entries: Entry[] = []
  #bytes = 0

  constructor(scratch: Scratch, limits = LIMITS) {
    this.#scratch = scratch
    this.#limits = limits
    this.#file = new RunFile(scratch.file())
  }

  async add(entry: Entry): Promise<void> {
    this.#entries.push(entry)
    this.#bytes += sizeOf(entry)
    const { runEntries, runBytes } = this.#limits
    if (this.#entries.length >= runEntries || this.#bytes >= runBytes) await this.#spill()
  }

  /** Yields all entries in order, one block at a time. Can only be called once. */
  async *sorted(): AsyncGenerator<readonly Entry[]> {
    await this.#spill()
    const { fanIn } = this.#limits
    while (this.#file.runs.length > fanIn) {
      const mergedFile = new RunFile(this.#scratch.file())
      const { runs } = this.#file
      for (let i = 0; i < runs.length; i += fanIn)
        for await (const block of this.#file.merged(runs.slice(i, i + fanIn))) await mergedFile.write(block)
      await this.#file.close()
      this.#file = mergedFile
    }
    yield* this.#file.merged(this.#file.runs)
    await this.#file.close()
  }

  async #spill(): Promise<void> {
    const entries = this.#entries.sort(([a], [b]) => Buffer.compare(a, b))
    this.#entries = []
    this.#bytes = 0
    await this.#file.write(entries)
  }
}

/** A merge's position in one run. */
interface Cursor {
  readonly blocks: AsyncIterator<Entry[], undefined>
  block: Entry[]
  at: number
}

class RunFile {
  readonly runs: Run[] = []
  readonly #file: ScratchFile
  #lastKey: Buffer | undefined

  constructor(file: ScratchFile) {
    this.#file = file
  }

  /** Appends sorted entries. They extend the last run if possible, so presorted input needs no merging. */
  async write(entries: readonly Entry[]): Promise<void> {
    for (let i = 0; i < entries.length;) {
      const extendsRun = this.#lastKey !== undefined && Buffer.compare(this.#lastKey, entries[i]![0]) <= 0
      const writer = new Writer(2 * BLOCK_BYTES)
      writer.raw(new Uint8Array(LENGTH_BYTES))
      for (let bytes = 0; i < entries.length && bytes < BLOCK_BYTES; i++) {
        const entry = entries[i]!
        for (const part of entry) {
          writer.varint(part.length)
          writer.raw(part)
        }
        bytes += sizeOf(entry)
        this.#lastKey = entry[0]
      }
      const block = writer.finish()
      block.writeUInt32LE(block.length - LENGTH_BYTES)
      const start = await this.#file.append(block)
      if (!extendsRun) this.runs.push({ start, end: start })
      this.runs.at(-1)!.end += block.length
    }
  }

  async *merged(runs: readonly Run[]): AsyncGenerator<Entry[]> {
    const cursors: Cursor[] = []
    for (const run of runs) {
      const blocks = this.#blocksOf(run)
      insert(cursors, { blocks, block: (await blocks.next()).value!, at: 0 })
    }
    let block: Entry[] = []
    let bytes = 0
    for (let smallest = cursors.pop(); smallest !== undefined; smallest = cursors.pop()) {
      const entry = smallest.block[smallest.at++]!
      block.push(entry)
      bytes += sizeOf(entry)
      if (smallest.at === smallest.block.length) {
        smallest.block = (await smallest.blocks.next()).value ?? []
        smallest.at = 0
      }
      if (smallest.block.length > 0) insert(cursors, smallest)
      if (bytes < BLOCK_BYTES && cursors.length > 0) continue
      yield block
      block = []
      bytes = 0
      // Yield to the event loop: when the runs advance evenly, many blocks can go by without a read.
      await setImmediate()
    }
  }

  close(): Promise<void> {
    return this.#file.close()
  }

  async *#blocksOf({ start, end }: Run): AsyncGenerator<Entry[], undefined> {
    for (let position = start; position < end;) {
      const length = (await this.#file.read(position, LENGTH_BYTES)).readUInt32LE()
      const reader = new Reader(await this.#file.read(position + LENGTH_BYTES, length))
      position += LENGTH_BYTES + length
      const block: Entry[] = []
      while (reader.position < reader.end) block.push([reader.bytes(), reader.bytes()])
      yield block
    }
  }
}

/** Inserts a cursor, keeping the cursors in descending order of their next key. */
function insert(cursors: Cursor[], cursor: Cursor): void {
  const [key] = cursor.block[cursor.at]!
  const low = partitionPoint(
    cursors.length,
    (i) => Buffer.compare(cursors[i]!.block[cursors[i]!.at]![0], key) > 0,
  )
  cursors.splice(low, 0, cursor)
}

function sizeOf([key, value]: Entry): number {
  return key.length + value.length
}
