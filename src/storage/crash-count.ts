import type { Disk } from './disk.ts'

const CRASHES_FILE = 'crashes'

/** After this many crashes in a row, the next start verifies all values. */
export const MAX_CRASHES = 4

/**
 * Keeps a large store, which starts without verifying its values, from failing on the same damage over and over.
 *
 * A node that finds damage says so before it stops. But LevelDB may abort the process when it reads a damaged table,
 * which looks like `kill -9`. So each run counts as a crash until it has stopped cleanly or scrubbed all its data.
 *
 * All methods reject with DiskError or DiskFullError.
 */
export class CrashCount {
  readonly #disk: Disk
  #count: number

  private constructor(disk: Disk, count: number) {
    this.#disk = disk
    this.#count = count
  }

  static async open(disk: Disk): Promise<CrashCount> {
    const text = Buffer.from((await disk.readFile(CRASHES_FILE)) ?? '0\n').toString()
    // If this file is damaged, others may be too.
    return new CrashCount(disk, /^\d\n$/.test(text) ? Number(text) : MAX_CRASHES)
  }

  /** True if all values must be verified before the node starts. */
  get isSuspect(): boolean {
    return this.#count >= MAX_CRASHES
  }

  /** Call this before LevelDB opens unverified tables. */
  increment(): Promise<void> {
    return this.#write(this.#count + 1)
  }

  /** Call this after a clean stop, or once all values have been verified. */
  reset(): Promise<void> {
    return this.#write(0)
  }

  /** Makes the next start verify all values. */
  suspect(): Promise<void> {
    return this.#write(MAX_CRASHES)
  }

  async #write(count: number): Promise<void> {
    if (count === this.#count) return
    await this.#disk.replaceFile(CRASHES_FILE, Buffer.from(`${count}\n`))
    this.#count = count
  }
}
