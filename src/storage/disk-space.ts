import { execFile } from 'node:child_process'
import { statfs } from 'node:fs/promises'
import { promisify } from 'node:util'
import type { DiskSpace } from './disk.ts'

/** The result of `statfs`. Newer Node.js versions also report `frsize`, the block size. */
interface FileSystem {
  /** On Linux, the optimal transfer size. Elsewhere, and on most disks, this is also the block size. */
  readonly bsize: number
  readonly frsize?: number
  readonly blocks: number
  readonly bavail: number
}

/** Blocks are rarely smaller. */
const USUAL_BLOCK_BYTES = 4096

/** The timeout for the `stat` command that reports the block size. */
const ASKING_MS = 5000

export interface SpaceParts {
  readonly statfs: (path: string) => Promise<FileSystem>
  /** Returns the block size of the file system that contains `path`. Rejects if it cannot be determined. */
  readonly blockBytes: (path: string, system: Pick<FileSystem, 'bsize'>) => Promise<number>
}

const SYSTEM: SpaceParts = {
  statfs,
  async blockBytes(path, { bsize }) {
    if (process.platform !== 'linux') return bsize
    const told = await promisify(execFile)('stat', ['-f', '-c', '%S', path], { timeout: ASKING_MS })
    return Number(told.stdout)
  },
}

/** Measures the free space of the file system that contains a directory. */
export class SpaceFinder {
  readonly #path: string
  readonly #parts: SpaceParts
  #blockBytes: Promise<number> | undefined

  constructor(path: string, parts = SYSTEM) {
    this.#path = path
    this.#parts = parts
  }

  /** Rejects with the underlying system error. */
  async space(): Promise<DiskSpace> {
    const { bsize, frsize, blocks, bavail } = await this.#parts.statfs(this.#path)
    const blockBytes = frsize ?? (await (this.#blockBytes ??= this.#find(bsize)))
    // Some network file systems report sizes that a number cannot represent exactly.
    const bytes = (count: number): number => Math.min(count * blockBytes, Number.MAX_SAFE_INTEGER)
    return { freeBytes: bytes(bavail), totalBytes: bytes(blocks) }
  }

  /**
   * Determines the block size when Node.js does not report it. On Docker Desktop mounts, it is 1/256 of `bsize`.
   * Falls back to the default size, because underestimating free space only rejects writes, while overestimating it
   * fills the disk.
   */
  async #find(bsize: number): Promise<number> {
    if (bsize <= USUAL_BLOCK_BYTES) return bsize
    const found = await this.#parts.blockBytes(this.#path, { bsize }).catch(() => Number.NaN)
    return found > 0 ? Math.min(found, bsize) : USUAL_BLOCK_BYTES
  }
}
