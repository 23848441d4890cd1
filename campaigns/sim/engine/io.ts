import { writeFailure } from '../../../src/storage/disk-failure.ts'
import type { Events } from './events.ts'
import type { Process } from './process.ts'
import type { Queue } from './queue.ts'
import type { Rng } from './rng.ts'
import type { Change } from './rows.ts'

/** The interval at which a write to a hung disk is rechecked. */
const HANG_POLL_MS = 20

/** How a disk behaves. Faults change this while the simulation runs. */
export interface DiskBehavior {
  /** The typical and the maximum duration of a synced write, in milliseconds. */
  syncMs: number
  maxSyncMs: number
  /** Added to the duration of every synced write, in milliseconds. */
  addedSyncMs: number
  /** Multiplies the duration of every operation. */
  slowness: number
  /** No space is left. */
  full: boolean
  /** While set, no write completes, or none to that database. */
  hangs: boolean | 'log' | 'state'
  /** The free space that the disk reports, in bytes. */
  freeBytes: number
  /** Fails the next write or sync, and then every later write by that process. */
  failNext: 'write' | 'sync' | undefined
  /** If set, the process crashes after this many more I/O steps. */
  crashIn: number | undefined
  /** The process crashes while writing the next batch that matches this predicate. */
  crashAt: ((database: string, changes: readonly Change[]) => boolean) | undefined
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

/** What I/O needs from a disk. */
interface Device {
  readonly behavior: DiskBehavior
  readonly events: Events
  readonly queue: Queue
  readonly rng: Rng
  readonly watcher: DiskWatcher
  readonly inFlight: Set<(power: boolean) => void>
  latency(minMs: number): number
}

/** The I/O of one process, as steps at which it can fail or crash. */
export class Io {
  readonly #disk: Device
  readonly #process: Process
  /** Once a write has failed, every later write fails too, until the process exits. */
  #writeError: Error | undefined

  constructor(disk: Device, process: Process) {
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
  wait(minMs: number, bytes = 0): Promise<void> {
    return new Promise((resolve) => {
      const time = this.#durationMs(minMs, bytes)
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
        if (behavior.hangs === true || (behavior.hangs && work.database?.startsWith(behavior.hangs))) {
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
      const durationMs = this.#durationMs(minMs, work.bytes ?? 0)
      let event = events.after(durationMs + (work.sync ? behavior.addedSyncMs : 0), end)
      inFlight.add(onCrash)
    })
  }

  #durationMs(minMs: number, bytes: number): number {
    const disk = this.#disk
    return disk.queue.add(disk.events.now, bytes) + disk.latency(minMs)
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

interface PendingWrite {
  readonly sync: boolean
  readonly database?: string
  readonly bytes?: number
  /** Applies the write when it completes. If `durable`, a power loss cannot undo it. */
  done(durable: boolean): void
  what(): string
}

export function noSpace(): Error {
  return Object.assign(new Error('IO error: No space left on device'), { code: 'LEVEL_IO_ERROR' })
}
