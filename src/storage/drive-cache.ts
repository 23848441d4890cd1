import type { FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { open } from '../workarounds/file-handles.ts'

/**
 * The write cache of the drive that holds a LevelDB database. On macOS, `fsync` only hands data to the drive, which
 * may lose it in a power failure, and that is all LevelDB does. Node.js uses F_FULLFSYNC, which flushes the entire
 * cache no matter which file it is called on.
 */
export class DriveCache {
  readonly #location: string
  #file: Promise<FileHandle> | undefined

  constructor(location: string) {
    this.#location = location
  }

  /** Resolves once the drive has persisted everything in its cache. Rejects with the underlying system error. */
  async flush(): Promise<void> {
    // LevelDB may replace this file later, but the old handle works just as well.
    this.#file ??= open(join(this.#location, 'CURRENT'), 'r')
    await (await this.#file).sync()
  }

  async close(): Promise<void> {
    await (await this.#file)?.close()
  }
}
