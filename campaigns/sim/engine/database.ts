import { DiskError } from '../../../src/common/errors.ts'
import type {
  Database,
  DatabaseBatch,
  DatabaseIterator,
  DatabaseRange,
  DatabaseSnapshot,
} from '../../../src/storage/disk.ts'
import type { Io } from './io.ts'
import type { Rng } from './rng.ts'
import { Rows, textOf, type Change } from './rows.ts'

/** A LevelDB database on disk: what readers see, and which part of that a power loss can undo. */
export class DatabaseFiles {
  rows = new Rows()
  /** True if some of its files are missing, so that it cannot be opened. */
  isPartial = false
  /** The durable rows, if they differ from `rows`, and the unsynced batches. */
  #durable: Rows | undefined
  #unsynced: (readonly Change[])[] = []

  /** Returns a database with the current contents of this one. */
  clone(): DatabaseFiles {
    const copy = new DatabaseFiles()
    copy.rows = this.rows.clone()
    copy.isPartial = this.isPartial
    return copy
  }

  apply(changes: readonly Change[], durable: boolean): void {
    if (!durable) {
      this.#durable ??= this.rows.clone()
      this.#unsynced.push(changes)
    } else if (this.#durable !== undefined) {
      // Only the current write-ahead file is synced, so writes to an older one can still be lost.
      applyChanges(this.#durable, changes)
    }
    applyChanges(this.rows, changes)
  }

  /** Any subset of the unsynced batches may be lost, not just the most recent ones. */
  losePower(rng: Rng): void {
    if (this.#durable === undefined) return
    for (const changes of this.#unsynced) if (rng.chance(0.5)) applyChanges(this.#durable, changes)
    this.rows = this.#durable
    this.recover()
  }

  /** On reopening, LevelDB writes the contents of its logs to tables and syncs them. */
  recover(): void {
    this.#durable = undefined
    this.#unsynced = []
  }
}

function applyChanges(rows: Rows, changes: readonly Change[]): void {
  for (const [key, value] of changes) {
    if (value === undefined) rows.delete(key)
    else rows.set(key, value)
  }
}

function sizeOf(rows: readonly Change[]): number {
  return rows.reduce((bytes, [key, value]) => bytes + key.length + (value?.length ?? 0), 0)
}

/** A database opened by a process. */
export class SimulatedDatabase implements Database {
  readonly #name: string
  readonly #files: DatabaseFiles
  readonly #io: Io
  readonly #release: () => void
  #open = true

  constructor(name: string, files: DatabaseFiles, io: Io, release: () => void) {
    this.#name = name
    this.#files = files
    this.#io = io
    this.#release = release
  }

  getSync(key: Uint8Array): Uint8Array | undefined {
    this.#assertOpen()
    return this.#files.rows.get(textOf(key))
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    await this.#io.wait(0.02)
    return this.getSync(key)
  }

  async getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    await this.#io.wait(1)
    return keys.map((key) => this.getSync(key))
  }

  async compactRange(): Promise<void> {
    this.#assertOpen()
    await this.#io.wait(20)
  }

  /** Always 0: deleted data is freed immediately. */
  async approximateSize(): Promise<number> {
    return 0
  }

  batch(): DatabaseBatch {
    this.#assertOpen()
    const changes: Change[] = []
    const [files, io, name] = [this.#files, this.#io, this.#name]
    const batch: DatabaseBatch = {
      put(key, value) {
        changes.push([textOf(key), new Uint8Array(value)])
        return batch
      },
      del(key) {
        changes.push([textOf(key), undefined])
        return batch
      },
      write({ sync }) {
        io.beforeBatch(name, changes)
        return io.write(sync ? io.syncMs : 0.05, `${name} cannot be written`, {
          sync,
          database: name,
          bytes: sizeOf(changes),
          done: (durable) => {
            files.apply(changes, durable)
            io.watcher.written(name, changes, durable)
          },
          what: () => `writes ${changes.length} rows to ${name}${sync ? '' : ', unsynced'}`,
        })
      },
    }
    return batch
  }

  iterator(range: DatabaseRange): DatabaseIterator {
    this.#assertOpen()
    return this.#iteratorOver(this.#files.rows, range)
  }

  snapshot(): DatabaseSnapshot {
    this.#assertOpen()
    const rows = this.#files.rows.clone()
    return {
      get: async (key) => {
        await this.#io.wait(0.02)
        return rows.get(textOf(key))
      },
      iterator: (range) => this.#iteratorOver(rows, range),
      async close() {},
    }
  }

  #iteratorOver(rows: Rows, range: DatabaseRange): DatabaseIterator {
    let keys = rows.between(lowOf(range), highOf(range))
    if (range.reverse) keys.reverse()
    if (range.limit !== undefined) keys = keys.slice(0, range.limit)
    // Capture the current rows, because a LevelDB iterator reads from a snapshot.
    const found = keys.map((key) => [key, rows.get(key)!] as const)
    const io = this.#io
    let position = 0
    return {
      async nextv(count) {
        const page = found.slice(position, (position += count))
        await io.wait(0.03, sizeOf(page))
        return page.map(([key, value]) => [Buffer.from(key, 'latin1'), Buffer.from(value)])
      },
      async close() {},
    }
  }

  async close(): Promise<void> {
    if (this.#open) this.#release()
    this.#open = false
  }

  #assertOpen(): void {
    if (!this.#open) throw new DiskError(`${this.#name} is closed`)
  }
}

/** Appending a zero byte to a key gives its immediate successor. */
const NEXT = '\0'

function lowOf({ gt, gte }: DatabaseRange): string | undefined {
  if (gt !== undefined) return textOf(gt) + NEXT
  return gte === undefined ? undefined : textOf(gte)
}

function highOf({ lt, lte }: DatabaseRange): string | undefined {
  if (lte !== undefined) return textOf(lte) + NEXT
  return lt === undefined ? undefined : textOf(lt)
}
