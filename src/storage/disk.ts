/**
 * The storage layer's view of the disk: one directory containing ordered key-value databases and small plain files. A
 * simulation can substitute its own implementation.
 */
export interface Disk {
  /** The directory's path, for error messages. */
  readonly path: string
  /**
   * Throws if the database does not exist and `createIfMissing` is false. LevelDB itself would leave an empty
   * directory behind.
   */
  openDatabase(name: string, options: DatabaseOptions): Promise<Database>
  /**
   * Returns all records of a small, closed database, in order. Unlike opening it, this writes nothing. Rejects like
   * `verifyDatabase`, also if the database is missing.
   */
  readDatabase(name: string, options?: ReadOptions): Promise<Rows>
  /**
   * Verifies every file of a database, which may be open. Rejects with DamagedDataError, naming the file, or
   * DiskError. Absent if the disk has no files.
   */
  verifyDatabase?(name: string, options: { readonly pace: Pace }): Promise<unknown>
  /** Lists the databases and files in the directory. */
  list(): Promise<string[]>
  /** Looks at the files behind a name, without reading them. Rejects with DiskError. */
  kindOf(name: string): Promise<DatabaseKind>
  /** Reads an entire file. Returns undefined if it does not exist. */
  readFile(name: string): Promise<Uint8Array | undefined>
  /**
   * Replaces a file atomically, so a crash leaves either the old or the new version: writes a temporary file, syncs
   * it, renames it, and syncs the directory.
   *
   * @param mode the file's permissions. Default: those of any new file
   */
  replaceFile(name: string, content: Uint8Array, mode?: number): Promise<void>
  /** Opens a file of fixed-size slots for writing in place. If it is missing, creates it with `size` zero bytes. */
  openSlotFile(name: string, size: number): Promise<SlotFile>
  /**
   * Makes a closed database fully durable, including its directory entries. A synced write alone does not persist the
   * name of a file that LevelDB created after it last synced the directory.
   */
  syncDatabase(name: string): Promise<void>
  /** Makes the names of a new database and of its files durable. It may be open. */
  syncNames(name: string): Promise<void>
  /** Removes a database and all its files. After a crash, any of them may still be there. */
  removeDatabase(name: string): Promise<void>
  /**
   * Renames a database to keep it for inspection. Returns its new name, or undefined if it does not exist. Rejects
   * with DiskError or DiskFullError.
   */
  setAside(name: string): Promise<string | undefined>
  /** Returns the file system's free space. Rejects with DiskError if it cannot be determined. */
  space(): Promise<DiskSpace>
  /** The total size of a database's files in bytes; 0 if it does not exist. */
  databaseBytes(name: string): Promise<number>
}

/**
 * - `used`: a database's files, some of which have records.
 * - `empty`: a database without records.
 * - `remains`: part of a database's files, without records.
 * - `foreign`: anything else, such as a plain file, a link, or a directory with other files.
 */
export type DatabaseKind = 'absent' | 'used' | 'empty' | 'remains' | 'foreign'

export interface ReadOptions {
  /** Returns only this record, so the database may be large. */
  readonly key?: Uint8Array
  /** Reads only the tables that may have keys that start with this byte. */
  readonly onlyPrefix?: number
  readonly pace?: Pace
}

/** How often to look for a record in the files of an open database, where it may be moving. */
export const MAX_READ_ATTEMPTS = 3

/** Called with the number of bytes about to be read. Resolves when they may be read. */
export type Pace = (bytes: number) => Promise<void>

/** Returns an unused name for a database that is kept for inspection. */
export function asideName(name: string, names: readonly string[]): string {
  for (let number = 1; ; number++) {
    const aside = `damaged-${number}-${name}`
    if (!names.includes(aside)) return aside
  }
}

export type Row = [key: Uint8Array, value: Uint8Array]

/** Rows in the order of their keys, such as an array. */
export interface Rows {
  readonly length: number
  at(index: number): Row | undefined
  slice(start?: number, end?: number): Row[]
}

/** The space available to this process on a file system, and the file system's total size, in bytes. */
export interface DiskSpace {
  readonly freeBytes: number
  readonly totalBytes: number
  /** How many more files can be created. Absent if the file system has no such limit. */
  readonly freeInodes?: number | undefined
}

export interface DatabaseOptions {
  /** The number of open tables, of which up to 1,000 are memory-mapped. Default: 1,000. */
  readonly maxOpenFiles?: number | undefined
  readonly createIfMissing: boolean
  readonly writeBufferSize: number
  readonly cacheSize: number
  /** The tables whose keys all start with this byte are not verified on opening. */
  readonly unverifiedPrefix?: number | undefined
}

/** A file written in place. */
export interface SlotFile {
  /** Writes to the page cache, so the data survives a process crash but not necessarily a power loss. */
  write(offset: number, bytes: Uint8Array): void
  /** Makes all previous writes durable (fdatasync). */
  sync(): Promise<void>
  close(): Promise<void>
}

/**
 * The subset of the abstract-level interface that storage uses, with binary keys and values. A write is only durable
 * if `sync` is set, and it does not make earlier writes durable.
 */
export interface Database {
  getSync(key: Uint8Array): Uint8Array | undefined
  get(key: Uint8Array): Promise<Uint8Array | undefined>
  getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]>
  batch(): DatabaseBatch
  iterator(range: DatabaseRange): DatabaseIterator
  /** A view of the current contents. */
  snapshot(): DatabaseSnapshot
  /**
   * Reclaims the space of deleted data between two keys. Left to itself, LevelDB may keep it for a long time if that
   * range is no longer written to. Other operations continue in the meantime.
   */
  compactRange(from: Uint8Array, upTo: Uint8Array): Promise<void>
  /**
   * The approximate size in bytes of the table data between two keys, including deleted data that has not been
   * reclaimed.
   */
  approximateSize(from: Uint8Array, to: Uint8Array): Promise<number>
  close(): Promise<void>
}

/** A point-in-time view of a database, unaffected by later writes. */
export interface DatabaseSnapshot {
  get(key: Uint8Array): Promise<Uint8Array | undefined>
  iterator(range: DatabaseRange): DatabaseIterator
  /** Close its iterators first. */
  close(): Promise<void>
}

export interface DatabaseBatch {
  put(key: Uint8Array, value: Uint8Array): this
  del(key: Uint8Array): this
  /** Writes the batch atomically. */
  write(options: { sync: boolean }): Promise<void>
}

export interface DatabaseRange {
  readonly gt?: Uint8Array
  readonly gte?: Uint8Array
  readonly lt?: Uint8Array
  readonly lte?: Uint8Array
  readonly reverse?: boolean
  readonly limit?: number
  /** Reads only keys. Values may be omitted, and large ones are not read. */
  readonly keysOnly?: boolean
}

export interface DatabaseIterator {
  /** Returns up to `count` entries, or an empty array at the end. */
  nextv(count: number): Promise<[Uint8Array, Uint8Array][]>
  close(): Promise<void>
}
