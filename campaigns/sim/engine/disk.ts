import { WrongDirectoryError } from '../../../src/errors.ts'
import { damaged, openFailure, writeFailure } from '../../../src/storage/disk-failure.ts'
import type { Database, DatabaseOptions, DiskSpace, SlotFile } from '../../../src/storage/disk.ts'
import type { DiskWithCopy } from '../../../src/storage/recovery/copy.ts'
import type { Rng } from './rng.ts'
import { DatabaseFiles, SimulatedDatabase } from './database.ts'
import type { Events } from './events.ts'
import type { Process } from './process.ts'
import type { Rows } from './rows.ts'
import { SlotFileContent } from './slot-file.ts'

/** The size of a disk, and its free space unless a fault reduces that, in bytes. */
export const AMPLE_SPACE = 2 ** 40

/** The maximum duration of an operation, however slow the disk is. */
const MAX_LATENCY_MS = 3000

/** The interval at which a write to a hung disk is rechecked. */
const HANG_POLL_MS = 20

/** How a disk behaves. Faults change this while the simulation runs. */
export interface DiskBehavior {
  /** The typical and the maximum duration of a synced write, in milliseconds. */
  syncMs: number
  maxSyncMs: number
  /** Multiplies the duration of every operation. */
  slowness: number
  /** No space is left. */
  full: boolean
  /** While true, no write completes. */
  hangs: boolean
  /** The free space that the disk reports, in bytes. */
  freeBytes: number
  /** Fails the next write or sync, and then every later write by that process. */
  failNext: 'write' | 'sync' | undefined
  /** If set, the process crashes after this many more I/O steps. */
  crashIn: number | undefined
  /** The process crashes while writing the next batch that matches this predicate. */
  crashAt: ((database: string, changes: readonly Change[]) => boolean) | undefined
}

/** The behavior of a disk without faults. */
export function healthyDisk(syncMs: number, maxSyncMs: number): DiskBehavior {
  return {
    syncMs,
    maxSyncMs,
    slowness: 1,
    full: false,
    hangs: false,
    freeBytes: AMPLE_SPACE,
    failNext: undefined,
    crashIn: undefined,
    crashAt: undefined,
  }
}

/** Receives a disk's events. */
export interface DiskWatcher {
  /**
   * A batch was written; if `durable`, it survives a power loss. An undefined value means that the key was deleted.
   */
  written(database: string, changes: readonly Change[], durable: boolean): void
  /** Describes any other operation, for the trace. */
  traced(what: string): void
  /** The process that uses the disk crashes at this step. */
  crashed(): void
}

export type Change = readonly [key: string, value: Uint8Array | undefined]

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
  readonly #databases = new Map<string, DatabaseFiles>()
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
      databases: cloned(this.#databases),
      files: new Map(this.#files),
      slotFiles: cloned(this.#slotFiles),
    }
  }

  /** Replaces all contents with an image. No process may be using the disk. */
  restore(image: DiskImage): void {
    replace(this.#databases, cloned(image.databases))
    replace(this.#files, image.files)
    replace(this.#slotFiles, cloned(image.slotFiles))
  }

  /** The process has crashed. With `power`, so has the machine, and unsynced data may be lost. */
  crash(power: boolean): void {
    for (const onCrash of this.inFlight) onCrash(power)
    this.inFlight.clear()
    if (!power) return
    for (const database of this.#databases.values()) database.losePower(this.rng)
    for (const file of this.#slotFiles.values()) file.losePower(this.rng)
  }

  /** The current rows of a database. */
  rows(database: string): Rows {
    return this.#databases.get(database)!.rows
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

class Mount implements DiskWithCopy {
  readonly path: string
  readonly #disk: SimulatedDisk
  readonly #process: Process
  readonly #databases: Map<string, DatabaseFiles>
  readonly #files: Map<string, Uint8Array>
  readonly #slotFiles: Map<string, SlotFileContent>
  readonly #io: Io
  readonly #locks = new Set<string>()

  constructor(
    disk: SimulatedDisk,
    process: Process,
    databases: Map<string, DatabaseFiles>,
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
    let files = this.#databases.get(name)
    if (files === undefined) {
      if (!options.createIfMissing) throw damaged(`${this.path}/${name} is missing`)
      files = new DatabaseFiles()
    }
    if (this.#disk.behavior.full) throw openFailure(noSpace(), `${this.path}/${name}`)
    if (!this.#process.alive) return new Promise(() => {})
    this.#databases.set(name, files)
    files.recover()
    this.#locks.add(name)
    return new SimulatedDatabase(name, files, this.#io, () => this.#locks.delete(name))
  }

  async list(): Promise<string[]> {
    return [...this.#databases.keys(), ...this.#files.keys(), ...this.#slotFiles.keys()]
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
        if (durable) this.#databases.get(name)?.recover()
      },
      what: () => `syncs the database ${name}`,
    })
  }

  async copyDatabase(name: string, copy: string): Promise<void> {
    await this.#io.write(this.#disk.behavior.syncMs, `${this.path}/${name} cannot be copied`, {
      sync: false,
      done: () => this.#databases.set(copy, this.#databases.get(name)!.clone()),
      what: () => `copies the database ${name} to ${copy}`,
    })
  }

  async removeDatabase(name: string): Promise<void> {
    await this.#io.wait(1)
    if (this.#process.alive) this.#databases.delete(name)
  }

  async space(): Promise<DiskSpace> {
    const { full, freeBytes } = this.#disk.behavior
    return { freeBytes: full ? 0 : freeBytes, totalBytes: AMPLE_SPACE }
  }

  async databaseBytes(name: string): Promise<number> {
    return this.#databases.get(name)?.rows.bytes ?? 0
  }
}

interface PendingWrite {
  readonly sync: boolean
  /** Applies the write when it completes. If `durable`, a power loss cannot undo it. */
  done(durable: boolean): void
  what(): string
}

/** The I/O of one process, as steps at which it can fail or crash. */
export class Io {
  readonly #disk: SimulatedDisk
  readonly #process: Process
  /** Once a write has failed, every later write fails too, until the process exits. */
  #writeError: Error | undefined

  constructor(disk: SimulatedDisk, process: Process) {
    this.#disk = disk
    this.#process = process
  }

  get watcher(): DiskWatcher {
    return this.#disk.watcher
  }

  get syncMs(): number {
    return this.#disk.behavior.syncMs
  }

  /** Takes one I/O step. Returns false if the process is dead, possibly because of this step. */
  step(): boolean {
    if (!this.#process.alive) return false
    const { behavior, watcher } = this.#disk
    if (behavior.crashIn === undefined || --behavior.crashIn > 0) return true
    behavior.crashIn = undefined
    watcher.crashed()
    return false
  }

  /** Called before a batch is written. If it matches `crashAt`, the process crashes during the write. */
  beforeBatch(database: string, changes: readonly Change[]): void {
    const { behavior, events, watcher } = this.#disk
    if (!this.#process.alive || behavior.crashAt?.(database, changes) !== true) return
    behavior.crashAt = undefined
    events.after(0, () => this.#process.alive && watcher.crashed())
  }

  /** Simulates the latency of a read. */
  wait(minMs: number): Promise<void> {
    return new Promise((resolve) => {
      const time = this.#disk.latency(minMs)
      this.#disk.events.after(time, () => this.#process.deliver(resolve))
    })
  }

  /** A write or a sync. It takes time and may fail. If a crash interrupts it, it may or may not take effect. */
  write(minMs: number, failure: string, work: PendingWrite): Promise<void> {
    const { events, inFlight, rng, behavior } = this.#disk
    return new Promise((resolve, reject) => {
      if (!this.step()) return
      const onCrash = (power: boolean): void => {
        event.cancelled = true
        // A write that reached the page cache survives a process crash, but not necessarily a power loss.
        if (rng.chance(0.5)) work.done(power && work.sync)
      }
      const end = (): void => {
        if (behavior.hangs) {
          event = events.after(HANG_POLL_MS, end)
          return
        }
        inFlight.delete(onCrash)
        const error = this.#failureNow(work, behavior)
        if (error === undefined) {
          work.done(work.sync)
          this.#disk.watcher.traced(work.what())
        }
        if (this.step()) {
          this.#process.deliver(() => {
            if (error === undefined) resolve()
            else reject(writeFailure(error, failure))
          })
        }
      }
      let event = events.after(this.#disk.latency(minMs), end)
      inFlight.add(onCrash)
    })
  }

  #failureNow(work: PendingWrite, behavior: DiskBehavior): Error | undefined {
    if (this.#writeError !== undefined) return this.#writeError
    if (behavior.full) {
      this.#disk.watcher.traced(`fails because the disk is full: ${work.what()}`)
      this.#writeError = noSpace()
    } else if (behavior.failNext !== undefined) {
      // After a failed sync, the bytes are in the page cache, marked clean, and may never reach the disk.
      if (behavior.failNext === 'sync' && this.#disk.rng.chance(0.6)) work.done(false)
      this.#disk.watcher.traced(`gets a ${behavior.failNext} error: ${work.what()}`)
      behavior.failNext = undefined
      this.#writeError = Object.assign(new Error('IO error: Input/output error'), { code: 'LEVEL_IO_ERROR' })
    }
    return this.#writeError
  }
}

function noSpace(): Error {
  return Object.assign(new Error('IO error: No space left on device'), { code: 'LEVEL_IO_ERROR' })
}
