import type { Clock } from '../../clock.ts'
import {
  damaged,
  decodeMeta,
  EMPTY,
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

/** For a database that is only read. */
export const READING = Object.freeze({
  createIfMissing: false,
  writeBufferSize: 1024 * 1024,
  cacheSize: 4 * 1024 * 1024,
})

/** Its rows come in any order. So the larger the write buffer, the less LevelDB has to merge. */
const SORTING = Object.freeze({
  createIfMissing: true,
  writeBufferSize: 64 * 1024 * 1024,
  cacheSize: 1024 * 1024,
})

/** The approximate size of a synced batch, in bytes. */
const BATCH_BYTES = 4 * 1024 * 1024

export interface Conversion {
  readonly disk: Disk
  readonly clock: Clock
  /** The state to read, open, and its size in bytes. Only a checkpoint that a crash interrupted is undone there. */
  readonly from: { readonly database: Database; readonly bytes: number }
  /** The name of the new state. An existing one is replaced. */
  readonly to: string
  /** The last entry that the state includes if it has no checkpoint yet. Absent if it must have one. */
  readonly start?: LogPosition | undefined
  /** Called often, with the bytes that are done and their approximate total. */
  readonly progress?: ((done: number, total: number) => void) | undefined
}

/** The name of the database that sorts the history of a new state while it is made. */
export function sortingFor(name: string): string {
  return `${name}-sorting`
}

/**
 * Makes a state of today's format from one of format 4, which stored the present of each key under the key, and the history
 * in packs. Everything stays: keys, their history with its revisions, sessions, cluster time. Checks the old state as it reads
 * it, and the new one at the end.
 *
 * After a crash, it has to begin again. Meanwhile it takes about three times the space of the state. Throws DamagedDataError,
 * DiskError and DiskFullError.
 */
export async function convertState(conversion: Conversion): Promise<void> {
  const { disk, clock, from, to } = conversion
  const sorting = sortingFor(to)
  for (const name of [to, sorting]) await disk.removeDatabase(name)
  await rollBackUnfinished(from.database)
  const opened: { close(): Promise<void> }[] = []
  try {
    const sorted = await disk.openDatabase(sorting, SORTING)
    opened.unshift(sorted)
    const store = new LevelStateStore({ disk, name: to, clock, createIfMissing: true })
    await store.open()
    opened.unshift(store)
    // The history is read twice, and to read and write a key counts as much.
    const total = 2 * from.bytes
    let done = 0
    const progress = (bytes: number): void => conversion.progress?.(Math.min((done += bytes), total), total)
    await new Converter(from.database, new SortedRecords(sorted), store, conversion.start, progress).run()
    // This reads and checks every row.
    await KvStateMachine.restore(store)
  } finally {
    for (const part of opened) await part.close()
  }
  await disk.syncDatabase(to)
  await disk.removeDatabase(sorting)
}

/**
 * A pack says of each change what it replaced. So what a change made of its key is found where the next change of the key is,
 * or in the present. Today's rows say it in the order of revisions. Hence the records are sorted on disk first. Then the
 * packs are read once more, for the order of changes within a revision, and to see that none is missing.
 */
class Converter {
  readonly #old: Database
  readonly #sorted: SortedRecords
  readonly #rows: RowWriter
  readonly #meta: Meta
  readonly #progress: (bytes: number) => void
  readonly #oldHash = new OldStateHasher()
  readonly #presentHash = new SetHash()
  readonly #sessionsHash = new SetHash()

  constructor(
    old: Database,
    sorted: SortedRecords,
    store: StateStore,
    start: LogPosition | undefined,
    progress: (bytes: number) => void,
  ) {
    const encoded = old.getSync(META_KEY)
    this.#old = old
    this.#sorted = sorted
    this.#rows = new RowWriter(store)
    if (encoded !== undefined) this.#meta = decodeMeta(encoded, FORMAT_WITH_PACKS)
    else if (start === undefined) throw damaged(META_KEY, 'it is missing')
    // In that format, an empty store was at revision 0.
    else this.#meta = { ...EMPTY, applied: start, revision: 0 }
    this.#progress = progress
  }

  async run(): Promise<void> {
    await this.#takePresent()
    await this.#takeReplaced()
    await this.#rows.endRow()
    await this.#writeHistory()
    await this.#rows.endRow()
    await this.#writeSessions()
    if (!this.#oldHash.matches(this.#meta))
      throw damaged(META_KEY, 'some keys or sessions are missing or unexpected')
    const { lastRow } = this.#rows
    const hashes = { keysHash: this.#presentHash.value, sessionsHash: this.#sessionsHash.value }
    const meta = { ...this.#meta, ...hashes, lastRow, rows: lastRow }
    await this.#rows.finish([META_KEY, encodeMeta(meta)])
  }

  async #takePresent(): Promise<void> {
    for await (const [storeKey, value] of rowsOf(this.#old, OldPrefix.Present)) {
      const record = readOldRecord(storeKey, value)
      this.#oldHash.addRecord(record)
      if (record.value !== undefined) {
        const { key, revision, version, createRevision } = record
        const checksum = pairChecksum(key, record.value)
        this.#presentHash.add(ElementKind.Key, checksum, revision, version, createRevision, 0)
      }
      await this.#take(record, storeKey, value)
      this.#progress(2 * value.length)
    }
  }

  async #takeReplaced(): Promise<void> {
    for await (const [storeKey, pack] of rowsOf(this.#old, OldPrefix.Pack)) {
      for (const { revision, replaced } of readPack(storeKey, pack)) {
        if (revision > this.#meta.compactedRevision && replaced !== undefined)
          await this.#take(readOldRecord(...replaced), ...replaced)
      }
      this.#progress(pack.length)
    }
  }

  /** Of changes up to the compaction, only the last one of each key comes here. Their order does not matter. */
  async #take(record: OldRecord, storeKey: Uint8Array, value: Uint8Array): Promise<void> {
    if (record.revision > this.#meta.compactedRevision)
      await this.#sorted.add(record.revision, storeKey, value)
    else if (record.value !== undefined) await this.#rows.add(record)
  }

  async #writeHistory(): Promise<void> {
    await this.#sorted.sort()
    for await (const [storeKey, pack] of rowsOf(this.#old, OldPrefix.Pack)) {
      for (const { revision, key } of readPack(storeKey, pack)) {
        if (revision <= this.#meta.compactedRevision) continue
        const record = await this.#sorted.take(revision, key)
        if (record === undefined)
          throw damaged(storeKey, `a change to a key at revision ${revision} is missing`)
        await this.#rows.add(record)
      }
      this.#progress(pack.length)
    }
    if (!(await this.#sorted.end())) throw damaged(META_KEY, 'some history packs are missing')
  }

  async #writeSessions(): Promise<void> {
    for await (const [storeKey, value] of rowsOf(this.#old, OldPrefix.Session)) {
      const session = this.#oldHash.addSession(storeKey, value)
      session.addTo(this.#sessionsHash)
      for (const answer of session.answers()) session.addAnswerTo(this.#sessionsHash, answer)
      await this.#rows.write(encodeSession(session))
    }
  }
}

/** Writes rows of changes, and everything else, in batches. */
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
    // Who reads a small value does not have to read a large one with it.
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

  /** Writes the meta record. Without it, the database does not count as a state. */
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

/** The length of the revision with its prefix, which comes before the key. */
const HEAD_BYTES = 9

/**
 * Brings records in the order of their revisions. They may take far more than fits in memory, so a database sorts them. Nothing
 * of it has to survive a crash.
 */
class SortedRecords {
  readonly #database: Database
  #batch
  #batchBytes = 0
  #iterator: DatabaseIterator | undefined
  #page: [Uint8Array, Uint8Array][] = []
  /** The position of the next record in `#page`. */
  #next = 0
  /** The records of one revision that were not taken yet, by their keys. */
  #group = new Map<string, Uint8Array>()
  #revision = 0

  /** @param database open and empty */
  constructor(database: Database) {
    this.#database = database
    this.#batch = database.batch()
  }

  /** Adds a record as it is stored under its store key. */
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

  /** Call it after the last `add`, and before the first `take`. */
  async sort(): Promise<void> {
    await this.#flush()
    this.#iterator = this.#database.iterator({})
  }

  /**
   * Takes the record that a key got at a revision, which may not be less than the last one. Undefined if there is none, or if
   * records before it were left. Throws DamagedDataError.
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

  /** Ends the taking. Returns true if no record was left. */
  async end(): Promise<boolean> {
    const nothingLeft = this.#group.size === 0 && (await this.#peek()) === undefined
    await this.#iterator?.close()
    return nothingLeft
  }

  async #load(revision: number): Promise<void> {
    this.#revision = revision
    for (;;) {
      const next = await this.#peek()
      if (next === undefined) return
      const [key, record] = next
      if (keyNumber(key.subarray(0, HEAD_BYTES)) !== revision) return
      this.#group.set(Buffer.from(key.subarray(HEAD_BYTES)).toString('latin1'), record)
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

/** The rows of a kind, in order; of numbered ones, those after a number. */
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
 * Rolls back a checkpoint that a crash interrupted, in a state of format 4. It wrote its packs of history first, then the keys,
 * and the rest in its last batch. So the first change of a key in the newer packs has what the key was.
 *
 * Writes one synced batch. If a crash interrupts this, too, it can be repeated.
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
