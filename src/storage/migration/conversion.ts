import type { Clock } from '../../common/clock.ts'
import {
  damaged,
  decodeMeta,
  EMPTY_META,
  encodeMeta,
  FORMAT_WITH_PACKS,
  META_KEY,
  numberedKey,
  Prefix,
  sealedRecord,
  type Meta,
  keyNumber,
} from '../../kv/layout.ts'
import { KV_TUNING } from '../../kv/limits.ts'
import { changeSize, writeChange, type Change } from '../../kv/rows/change.ts'
import { encodeSession } from '../../kv/sessions.ts'
import { ElementKind, SetHash } from '../../kv/set-hash.ts'
import { KvStateMachine } from '../../kv/state-machine.ts'
import type { StateChange } from '../../kv/types.ts'
import type { LogPosition } from '../../raft/types.ts'
import type { Database, Disk, DatabaseIterator } from '../disk.ts'
import { LevelStateStore } from '../state/level-state-store.ts'
import type { StateStore } from '../state/state-store.ts'
import {
  OldPrefix,
  OldStateHasher,
  pairChecksum,
  readOldRecord,
  readPack,
  type OldRecord,
} from './state-with-packs.ts'

/** Options for a database that is only read. */
export const READ_OPTIONS = Object.freeze({
  createIfMissing: false,
  writeBufferSize: 1024 * 1024,
  cacheSize: 4 * 1024 * 1024,
})

/** Rows arrive in random order, so a larger write buffer means less merging for LevelDB. */
const SORT_OPTIONS = Object.freeze({
  createIfMissing: true,
  writeBufferSize: 64 * 1024 * 1024,
  cacheSize: 1024 * 1024,
})

/** The approximate size of a synced batch, in bytes. */
const BATCH_BYTES = 4 * 1024 * 1024

export interface ConversionOptions {
  readonly disk: Disk
  readonly clock: Clock
  /**
   * The open state to convert, and its size in bytes. It is only modified to roll back a checkpoint that a crash
   * interrupted.
   */
  readonly from: { readonly database: Database; readonly bytes: number }
  /** The name of the new state. Any existing state with this name is replaced. */
  readonly to: string
  /** The last entry that the state includes if it has no checkpoint yet. If omitted, a checkpoint is required. */
  readonly start?: LogPosition | undefined
  /** Called frequently with the number of bytes processed and the approximate total. */
  readonly progress?: ((done: number, total: number) => void) | undefined
}

/** The name of the temporary database that sorts a new state's history during conversion. */
export function sortDatabaseName(name: string): string {
  return `${name}-sorting`
}

/**
 * Converts a state to the current format from format 4, which stored each key's current value under the key itself
 * and the history in packs. Everything is preserved: keys, their history and revisions, sessions and cluster time.
 * The old state is verified as it is read, and the new one at the end.
 *
 * After a crash, the conversion has to start over. While it runs, it uses about three times the state's disk space.
 * Throws DamagedDataError, DiskError and DiskFullError.
 */
export async function convertState(options: ConversionOptions): Promise<void> {
  const { disk, clock, from, to } = options
  const sortName = sortDatabaseName(to)
  for (const name of [to, sortName]) await disk.removeDatabase(name)
  await rollBackUnfinished(from.database)
  const opened: { close(): Promise<void> }[] = []
  try {
    const sorted = await disk.openDatabase(sortName, SORT_OPTIONS)
    opened.unshift(sorted)
    const store = new LevelStateStore({ disk, name: to, clock, createIfMissing: true })
    await store.open()
    opened.unshift(store)
    // The history is read twice, and a key also counts twice because it is both read and written.
    const total = 2 * from.bytes
    let done = 0
    const progress = (bytes: number): void => options.progress?.(Math.min((done += bytes), total), total)
    await new Converter(from.database, new RecordSorter(sorted), store, options.start, progress).run()
    // Restoring reads and verifies every row.
    await KvStateMachine.restore(store)
  } finally {
    for (const resource of opened) await resource.close()
  }
  await disk.syncDatabase(to)
  await disk.removeDatabase(sortName)
}

/**
 * A pack records what each change replaced, so the result of a change is found either with the key's next change or
 * in its current value. The new rows store these results in revision order, so the records are first sorted on disk.
 * The packs are then read again, to recover the order of changes within each revision and to check that none are
 * missing.
 */
class Converter {
  readonly #old: Database
  readonly #sorter: RecordSorter
  readonly #rows: RowWriter
  readonly #meta: Meta
  readonly #progress: (bytes: number) => void
  readonly #oldHash = new OldStateHasher()
  readonly #keysHash = new SetHash()
  readonly #sessionsHash = new SetHash()

  constructor(
    old: Database,
    sorter: RecordSorter,
    store: StateStore,
    start: LogPosition | undefined,
    progress: (bytes: number) => void,
  ) {
    const encoded = old.getSync(META_KEY)
    this.#old = old
    this.#sorter = sorter
    this.#rows = new RowWriter(store)
    if (encoded !== undefined) this.#meta = decodeMeta(encoded, FORMAT_WITH_PACKS)
    else if (start === undefined) throw damaged(META_KEY, 'it is missing')
    // In format 4, an empty store was at revision 0.
    else this.#meta = { ...EMPTY_META, applied: start, revision: 0 }
    this.#progress = progress
  }

  async run(): Promise<void> {
    await this.#addCurrentRecords()
    await this.#addReplacedRecords()
    await this.#rows.endRow()
    await this.#writeHistory()
    await this.#rows.endRow()
    await this.#writeSessions()
    if (!this.#oldHash.matches(this.#meta))
      throw damaged(META_KEY, 'some keys or sessions are missing or unexpected')
    const { lastRow } = this.#rows
    const hashes = { keysHash: this.#keysHash.value, sessionsHash: this.#sessionsHash.value }
    const meta = { ...this.#meta, ...hashes, lastRow, rows: lastRow }
    await this.#rows.finish([META_KEY, encodeMeta(meta)])
  }

  async #addCurrentRecords(): Promise<void> {
    for await (const [storeKey, value] of rowsOf(this.#old, OldPrefix.Present)) {
      const record = readOldRecord(storeKey, value)
      this.#oldHash.addRecord(record)
      if (record.value !== undefined) {
        const { key, revision, version, createRevision } = record
        const checksum = pairChecksum(key, record.value)
        this.#keysHash.add(ElementKind.Key, checksum, revision, version, createRevision, 0)
      }
      await this.#addRecord(record, storeKey, value)
      this.#progress(2 * value.length)
    }
  }

  async #addReplacedRecords(): Promise<void> {
    for await (const [storeKey, pack] of rowsOf(this.#old, OldPrefix.Pack)) {
      for (const { revision, replaced } of readPack(storeKey, pack)) {
        if (revision > this.#meta.compactedRevision && replaced !== undefined)
          await this.#addRecord(readOldRecord(...replaced), ...replaced)
      }
      this.#progress(pack.length)
    }
  }

  /**
   * Up to the compacted revision, only the last change to each key gets here, so the order of those does not matter.
   */
  async #addRecord(record: OldRecord, storeKey: Uint8Array, value: Uint8Array): Promise<void> {
    if (record.revision > this.#meta.compactedRevision)
      await this.#sorter.add(record.revision, storeKey, value)
    else if (record.value !== undefined) await this.#rows.add(record)
  }

  async #writeHistory(): Promise<void> {
    await this.#sorter.sort()
    for await (const [storeKey, pack] of rowsOf(this.#old, OldPrefix.Pack)) {
      for (const { revision, key } of readPack(storeKey, pack)) {
        if (revision <= this.#meta.compactedRevision) continue
        const record = await this.#sorter.take(revision, key)
        if (record === undefined)
          throw damaged(storeKey, `a change to a key at revision ${revision} is missing`)
        await this.#rows.add(record)
      }
      this.#progress(pack.length)
    }
    if (!(await this.#sorter.end())) throw damaged(META_KEY, 'some history packs are missing')
  }

  async #writeSessions(): Promise<void> {
    for await (const [storeKey, value] of rowsOf(this.#old, OldPrefix.Session)) {
      const session = this.#oldHash.addSession(storeKey, value)
      session.addTo(this.#sessionsHash)
      for (const response of session.responses()) session.addResponseTo(this.#sessionsHash, response)
      await this.#rows.write(encodeSession(session))
    }
  }
}

/** Writes rows of changes, and all other records, in batches. */
class RowWriter {
  readonly #store: StateStore
  #row: Change[] = []
  #rowBytes = 0
  #batch: StateChange[] = []
  #batchBytes = 0
  lastRow = 0

  constructor(store: StateStore) {
    this.#store = store
  }

  async add(change: Change): Promise<void> {
    const size = changeSize(change.key, change.value, change)
    // Start a new row, so that reading a small value does not also read a large one.
    if (this.#rowBytes + size > KV_TUNING.rowBytes) await this.endRow()
    this.#row.push(change)
    this.#rowBytes += size
    if (this.#row.length === KV_TUNING.rowChanges) await this.endRow()
  }

  async endRow(): Promise<void> {
    if (this.#row.length === 0) return
    const storeKey = numberedKey(Prefix.Row, ++this.lastRow)
    const body = Buffer.allocUnsafe(this.#rowBytes)
    let end = 0
    for (const change of this.#row) end = writeChange(body, end, change.key, change.value, change)
    this.#row = []
    this.#rowBytes = 0
    await this.write([storeKey, sealedRecord(storeKey, body)])
  }

  async write(change: StateChange): Promise<void> {
    this.#batch.push(change)
    this.#batchBytes += change[0].length + (change[1]?.length ?? 0)
    if (this.#batchBytes >= BATCH_BYTES) await this.#flush()
  }

  /** Writes the meta record, without which the database is not a valid state. */
  async finish(meta: StateChange): Promise<void> {
    await this.#flush()
    await this.#store.write([meta])
  }

  async #flush(): Promise<void> {
    const batch = this.#batch
    this.#batch = []
    this.#batchBytes = 0
    await this.#store.write(batch)
  }
}

const SORTED_BATCH_BYTES = 1024 * 1024
const PAGE_ROWS = 100

/** The length of the prefix and revision that precede the key. */
const KEY_PREFIX_BYTES = 9

/**
 * Sorts records by revision. They may be far too large for memory, so a database does the sorting. None of it needs
 * to survive a crash.
 */
class RecordSorter {
  readonly #database: Database
  #batch
  #batchBytes = 0
  #iterator: DatabaseIterator | undefined
  #page: [Uint8Array, Uint8Array][] = []
  /** The position of the next record in `#page`. */
  #next = 0
  /** The records of the current revision that have not been taken yet, by key. */
  #group = new Map<string, Uint8Array>()
  #revision = 0

  /** @param database an open, empty database */
  constructor(database: Database) {
    this.#database = database
    this.#batch = database.batch()
  }

  /** Adds a record in its stored form, along with its store key. */
  async add(revision: number, storeKey: Uint8Array, record: Uint8Array): Promise<void> {
    const key = Buffer.concat([numberedKey(Prefix.Row, revision), storeKey.subarray(1)])
    this.#batch.put(key, record)
    this.#batchBytes += key.length + record.length
    if (this.#batchBytes >= SORTED_BATCH_BYTES) await this.#flush()
  }

  async #flush(): Promise<void> {
    const batch = this.#batch
    this.#batch = this.#database.batch()
    this.#batchBytes = 0
    await batch.write({ sync: false })
  }

  /** Call this after the last `add` and before the first `take`. */
  async sort(): Promise<void> {
    await this.#flush()
    this.#iterator = this.#database.iterator({})
  }

  /**
   * Takes the record that was written for a key at a revision, which must not be lower than in the previous call.
   * Returns undefined if there is no such record, or if earlier records were never taken. Throws DamagedDataError.
   */
  async take(revision: number, key: Buffer): Promise<OldRecord | undefined> {
    if (revision !== this.#revision) {
      if (this.#group.size > 0) return undefined
      await this.#load(revision)
    }
    const name = key.toString('latin1')
    const record = this.#group.get(name)
    this.#group.delete(name)
    return record && readOldRecord(Buffer.concat([Buffer.of(OldPrefix.Present), key]), record)
  }

  /** Finishes reading. Returns true if every record was taken. */
  async end(): Promise<boolean> {
    const isExhausted = this.#group.size === 0 && (await this.#peek()) === undefined
    await this.#iterator?.close()
    return isExhausted
  }

  async #load(revision: number): Promise<void> {
    this.#revision = revision
    for (;;) {
      const next = await this.#peek()
      if (next === undefined) return
      const [key, record] = next
      if (keyNumber(key.subarray(0, KEY_PREFIX_BYTES)) !== revision) return
      this.#group.set(Buffer.from(key.subarray(KEY_PREFIX_BYTES)).toString('latin1'), record)
      this.#next++
    }
  }

  async #peek(): Promise<[Uint8Array, Uint8Array] | undefined> {
    if (this.#next === this.#page.length) {
      this.#page = (await this.#iterator?.nextv(PAGE_ROWS)) ?? []
      this.#next = 0
    }
    return this.#page[this.#next]
  }
}

/**
 * Yields the rows with a given prefix, in order. For numbered rows, `after` skips those up to and including that
 * number.
 */
export async function* rowsOf(
  database: Database,
  prefix: number,
  after?: number,
): AsyncIterable<[Uint8Array, Uint8Array]> {
  const from = after === undefined ? { gte: Uint8Array.of(prefix) } : { gt: numberedKey(prefix, after) }
  const iterator = database.iterator({ ...from, lt: Uint8Array.of(prefix + 1) })
  try {
    for (;;) {
      const page = await iterator.nextv(PAGE_ROWS)
      if (page.length === 0) return
      yield* page
    }
  } finally {
    await iterator.close()
  }
}

/**
 * Rolls back a checkpoint that a crash interrupted, in a format 4 state. A checkpoint wrote its history packs first,
 * then the keys, and everything else in its final batch. The first change to a key in the newer packs therefore holds
 * the key's previous record.
 *
 * Writes one synced batch, and can safely be repeated after another crash.
 */
export async function rollBackUnfinished(database: Database): Promise<void> {
  const meta = database.getSync(META_KEY)
  const revision = meta === undefined ? 0 : decodeMeta(meta, FORMAT_WITH_PACKS).revision
  const batch = database.batch()
  const seen = new Set<string>()
  let found = false
  for await (const [storeKey, pack] of rowsOf(database, OldPrefix.Pack, revision)) {
    found = true
    batch.del(storeKey)
    for (const { key, replaced } of readPack(storeKey, pack)) {
      const name = key.toString('latin1')
      if (seen.has(name)) continue
      seen.add(name)
      if (replaced === undefined) batch.del(Buffer.concat([Buffer.of(OldPrefix.Present), key]))
      else batch.put(...replaced)
    }
  }
  for await (const [storeKey] of rowsOf(database, OldPrefix.PackLine, revision)) {
    found = true
    batch.del(storeKey)
  }
  if (found) await batch.write({ sync: true })
}
