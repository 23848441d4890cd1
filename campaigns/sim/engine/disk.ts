import { WrongDirectoryError } from '../../../src/common/errors.ts'
import { damaged, openFailure, writeFailure } from '../../../src/storage/disk-failure.ts'
import {
  asideName,
  type Database,
  type DatabaseKind,
  type DatabaseOptions,
  type DiskSpace,
  type ReadOptions,
  type Row,
  type SlotFile,
} from '../../../src/storage/disk.ts'
import type { DiskWithCopy } from '../../../src/storage/recovery/contents.ts'
import { type DiskBehavior, type DiskWatcher, Io, noSpace } from './io.ts'
import { Queue } from './queue.ts'
import type { Rng } from './rng.ts'
import { DatabaseFiles, SimulatedDatabase } from './database.ts'
import { DatabaseNames } from './database-names.ts'
import type { Events } from './events.ts'
import type { Process } from './process.ts'
import type { Rows } from './rows.ts'
import { SlotFileContent } from './slot-file.ts'

/** The size of a disk, and its free space unless a fault reduces that, in bytes. */
export const AMPLE_SPACE = 2 ** 40

/** The maximum duration of an operation, however slow the disk is. */
const MAX_LATENCY_MS = 3000

/** The behavior of a disk without faults. */
export function healthyDisk(syncMs: number, maxSyncMs: number): DiskBehavior {
  return {
    syncMs,
    maxSyncMs,
    addedSyncMs: 0,
    slowness: 1,
    full: false,
    hangs: false,
    freeBytes: AMPLE_SPACE,
    failNext: undefined,
    crashIn: undefined,
    crashAt: undefined,
  }
}

/**
 * One machine's disk: LevelDB databases and plain files. It models process crashes (which preserve the page cache)
 * and machine crashes (which do not). It outlives processes, each of which accesses it through a mount.
 *
 * The LevelDB model is based on measurements of the real one: any subset of unsynced batches can be lost, a synced
 * batch in progress is either fully present or absent, a batch whose sync failed may be present after a reopen, and
 * everything that a reopen finds in the logs becomes durable.
 */
export class SimulatedDisk {
  readonly behavior: DiskBehavior
  readonly events: Events
  readonly rng: Rng
  readonly watcher: DiskWatcher
  /** Writes and scans share it. */
  readonly queue = new Queue()
  readonly #databases = new DatabaseNames()
  readonly #files = new Map<string, Uint8Array>()
  readonly #slotFiles = new Map<string, SlotFileContent>()
  /** Writes in progress. Each callback decides the fate of its write when the process or the machine crashes. */
  readonly inFlight = new Set<(power: boolean) => void>()

  constructor(events: Events, rng: Rng, behavior: DiskBehavior, watcher: DiskWatcher) {
    this.events = events
    this.rng = rng
    this.behavior = behavior
    this.watcher = watcher
  }

  mount(process: Process): DiskWithCopy {
    return new Mount(this, process, this.#databases, this.#files, this.#slotFiles)
  }

  /** The current contents, as a VM snapshot or a disk backup would capture them. */
  image(): DiskImage {
    return {
      databases: cloned(this.#databases.present),
      files: new Map(this.#files),
      slotFiles: cloned(this.#slotFiles),
    }
  }

  /** Replaces all contents with an image. No process may be using the disk. */
  restore(image: DiskImage): void {
    this.#databases.reset(cloned(image.databases))
    replace(this.#files, image.files)
    replace(this.#slotFiles, cloned(image.slotFiles))
  }

  /** The process has crashed. With `power`, so has the machine, and unsynced data may be lost. */
  crash(power: boolean): void {
    for (const onCrash of this.inFlight) onCrash(power)
    this.inFlight.clear()
    if (!power) return
    this.#databases.losePower(this.rng)
    for (const database of this.#databases.present.values()) database.losePower(this.rng)
    for (const file of this.#slotFiles.values()) file.losePower(this.rng)
  }

  get databaseNames(): string[] {
    return [...this.#databases.present.keys()]
  }

  /** Something else deletes a database, or some of its files. A process that has it open does not notice. */
  lose(name: string, isPartly: boolean): void {
    if (isPartly) this.#databases.present.get(name)!.isPartial = true
    else this.#databases.remove(name, true)
  }

  /** The current rows of a database. */
  rows(database: string): Rows {
    return this.#databases.present.get(database)!.rows
  }

  /** How long an operation takes, in milliseconds. */
  latency(minMs: number): number {
    const { maxSyncMs, slowness } = this.behavior
    return Math.min(this.rng.heavyTailed(minMs, 1.8, maxSyncMs) * slowness, MAX_LATENCY_MS)
  }
}

/** The contents of a disk at one point in time. */
export interface DiskImage {
  readonly databases: ReadonlyMap<string, DatabaseFiles>
  readonly files: ReadonlyMap<string, Uint8Array>
  readonly slotFiles: ReadonlyMap<string, SlotFileContent>
}

function cloned<T extends { clone(): T }>(files: ReadonlyMap<string, T>): Map<string, T> {
  return new Map(Array.from(files, ([name, file]) => [name, file.clone()]))
}

function replace<T>(files: Map<string, T>, others: ReadonlyMap<string, T>): void {
  files.clear()
  for (const [name, file] of others) files.set(name, file)
}

/** The names of other databases are synced with the small files that follow them, which is not modeled. */
function isSegment(name: string): boolean {
  return name.startsWith('log-')
}

class Mount implements DiskWithCopy {
  readonly path: string
  readonly #disk: SimulatedDisk
  readonly #process: Process
  readonly #databases: DatabaseNames
  readonly #files: Map<string, Uint8Array>
  readonly #slotFiles: Map<string, SlotFileContent>
  readonly #io: Io
  readonly #locks = new Set<string>()

  constructor(
    disk: SimulatedDisk,
    process: Process,
    databases: DatabaseNames,
    files: Map<string, Uint8Array>,
    slotFiles: Map<string, SlotFileContent>,
  ) {
    this.path = `disk of ${process.name}`
    this.#disk = disk
    this.#process = process
    this.#databases = databases
    this.#files = files
    this.#slotFiles = slotFiles
    this.#io = new Io(disk, process)
  }

  async openDatabase(name: string, options: DatabaseOptions): Promise<Database> {
    if (this.#locks.has(name))
      throw new WrongDirectoryError(`${name}: another process is using this directory`)
    await this.#io.wait(0.5)
    const files = this.#find(name, options.createIfMissing) ?? new DatabaseFiles()
    if (this.#disk.behavior.full) throw openFailure(noSpace(), `${this.path}/${name}`)
    if (!this.#process.alive) return new Promise(() => {})
    if (!this.#databases.present.has(name)) this.#databases.add(name, files, !isSegment(name))
    files.recover()
    this.#locks.add(name)
    return new SimulatedDatabase(name, files, this.#io, () => this.#locks.delete(name))
  }

  async readDatabase(name: string, { key: only }: ReadOptions = {}): Promise<Row[]> {
    await this.#io.wait(0.2, await this.databaseBytes(name))
    const { rows } = this.#find(name, false)!
    return rows
      .between(undefined, undefined)
      .filter((key) => only === undefined || key === Buffer.from(only).toString('latin1'))
      .map((key) => [Buffer.from(key, 'latin1'), Buffer.from(rows.get(key)!)])
  }

  async kindOf(name: string): Promise<DatabaseKind> {
    await this.#io.wait(0.05)
    const files = this.#databases.present.get(name)
    if (files === undefined) return (await this.list()).includes(name) ? 'foreign' : 'absent'
    return files.rows.bytes > 0 ? 'used' : files.isPartial ? 'remains' : 'empty'
  }

  async setAside(name: string): Promise<string | undefined> {
    const names = await this.list()
    if (!names.includes(name)) return undefined
    const aside = asideName(name, names)
    await this.#io.write(this.#disk.behavior.syncMs, `${this.path}/${name} cannot be renamed`, {
      sync: true,
      done: () => {
        const files = this.#databases.present.get(name)
        if (files !== undefined) this.#databases.add(aside, files, true)
        this.#databases.remove(name, true)
        for (const plain of [this.#files, this.#slotFiles]) plain.delete(name)
      },
      what: () => `sets ${name} aside`,
    })
    return aside
  }

  #find(name: string, mayBeMissing: boolean): DatabaseFiles | undefined {
    const files = this.#databases.present.get(name)
    if (files?.isPartial) throw damaged(`${this.path}/${name} lacks some of its files`)
    if (files === undefined && !mayBeMissing) throw damaged(`${this.path}/${name} is missing`)
    return files
  }

  async list(): Promise<string[]> {
    return [...this.#databases.present.keys(), ...this.#files.keys(), ...this.#slotFiles.keys()]
  }

  async readFile(name: string): Promise<Uint8Array | undefined> {
    await this.#io.wait(0.05)
    const content = this.#files.get(name) ?? this.#slotFiles.get(name)?.cached
    return content === undefined ? undefined : new Uint8Array(content)
  }

  async replaceFile(name: string, content: Uint8Array): Promise<void> {
    const copy = new Uint8Array(content)
    await this.#io.write(this.#disk.behavior.syncMs * 3, `${this.path}/${name} cannot be written`, {
      sync: true,
      done: () => this.#files.set(name, copy),
      what: () => `replaces the file ${name}`,
    })
  }

  async openSlotFile(name: string, size: number): Promise<SlotFile> {
    await this.#io.wait(0.2)
    let file = this.#slotFiles.get(name)
    if (file === undefined) {
      if (this.#disk.behavior.full) throw writeFailure(noSpace(), `${this.path}/${name} cannot be written`)
      file = new SlotFileContent(size)
      if (this.#process.alive) this.#slotFiles.set(name, file)
    }
    const [content, io, behavior] = [file, this.#io, this.#disk.behavior]
    return {
      write(offset, bytes) {
        if (io.step()) content.write(offset, bytes)
      },
      async sync() {
        const version = content.version
        await io.write(behavior.syncMs, `${name} cannot be synced`, {
          sync: true,
          done: () => content.synced(version),
          what: () => `syncs ${name}`,
        })
      },
      async close() {},
    }
  }

  async syncDatabase(name: string): Promise<void> {
    await this.#io.write(this.#disk.behavior.syncMs * 3, `${this.path}/${name} cannot be synced`, {
      sync: true,
      done: (durable) => {
        if (durable) this.#databases.present.get(name)?.recover()
      },
      what: () => `syncs the database ${name}`,
    })
  }

  async syncNames(name: string): Promise<void> {
    await this.#io.write(this.#disk.behavior.syncMs * 2, `${this.path}/${name} cannot be synced`, {
      sync: true,
      done: (durable) => {
        if (durable) this.#databases.synced(name)
      },
      what: () => `syncs the name of ${name}`,
    })
  }

  async copyDatabase(name: string, copy: string): Promise<void> {
    await this.#io.write(this.#disk.behavior.syncMs, `${this.path}/${name} cannot be copied`, {
      sync: false,
      done: () => this.#databases.add(copy, this.#databases.present.get(name)!.clone(), true),
      what: () => `copies the database ${name} to ${copy}`,
    })
  }

  async removeDatabase(name: string): Promise<void> {
    const files = this.#databases.present.get(name)
    if (files !== undefined && this.#io.step()) files.isPartial = true
    await this.#io.wait(1)
    if (this.#process.alive) this.#databases.remove(name, !isSegment(name))
  }

  async space(): Promise<DiskSpace> {
    const { full, freeBytes } = this.#disk.behavior
    return { freeBytes: full ? 0 : freeBytes, totalBytes: AMPLE_SPACE }
  }

  async databaseBytes(name: string): Promise<number> {
    return this.#databases.present.get(name)?.rows.bytes ?? 0
  }
}
