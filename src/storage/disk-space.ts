import { execFile } from 'node:child_process'
import { statfs } from 'node:fs/promises'
import { promisify } from 'node:util'
import type { DiskSpace } from './disk.ts'

/** The result of `statfs`. Newer Node.js versions also report `frsize`, the block size. */
interface FileSystemStats {
  /** On Linux, the optimal transfer size. Elsewhere, and on most disks, this is also the block size. */
  readonly bsize: number
  readonly frsize?: number
  readonly blocks: number
  readonly bavail: number
  /** The total and the free number of inodes. */
  readonly files?: number
  readonly ffree?: number
}

/** Blocks are rarely smaller. */
const DEFAULT_BLOCK_BYTES = 4096

/** The timeout for the `stat` command that reports the block size. */
const STAT_TIMEOUT_MS = 5000

export interface SpaceProbeDeps {
  readonly statfs: (path: string) => Promise<FileSystemStats>
  /** Returns the block size of the file system that contains `path`. Rejects if it cannot be determined. */
  readonly blockBytes: (path: string, stats: Pick<FileSystemStats, 'bsize'>) => Promise<number>
}

const SYSTEM_DEPS: SpaceProbeDeps = {
  statfs,
  async blockBytes(path, { bsize }) {
    if (process.platform !== 'linux') return bsize
    const output = await promisify(execFile)('stat', ['-f', '-c', '%S', path], { timeout: STAT_TIMEOUT_MS })
    return Number(output.stdout)
  },
}

/** Measures the free space of the file system that contains a directory. */
export class SpaceProbe {
  readonly #path: string
  readonly #deps: SpaceProbeDeps
  #blockBytes: Promise<number> | undefined
  /** Some file systems without a limit always report no free inodes. */
  #countsInodes = false

  constructor(path: string, deps = SYSTEM_DEPS) {
    this.#path = path
    this.#deps = deps
  }

  /** Rejects with the underlying system error. */
  async space(): Promise<DiskSpace> {
    const { bsize, frsize, blocks, bavail, files = 0, ffree = 0 } = await this.#deps.statfs(this.#path)
    const blockBytes = frsize ?? (await (this.#blockBytes ??= this.#detectBlockBytes(bsize)))
    // Some network file systems report sizes that a number cannot represent exactly.
    const bytes = (count: number): number => Math.min(count * blockBytes, Number.MAX_SAFE_INTEGER)
    const space = { freeBytes: bytes(bavail), totalBytes: bytes(blocks) }
    this.#countsInodes ||= ffree > 0
    const hasLimit = this.#countsInodes && ffree <= files && files <= Number.MAX_SAFE_INTEGER
    return hasLimit ? { ...space, freeInodes: ffree } : space
  }

  /**
   * Determines the block size when Node.js does not report it. On Docker Desktop mounts, it is 1/256 of `bsize`.
   * Falls back to the default size, because underestimating free space only rejects writes, while overestimating it
   * fills the disk.
   */
  async #detectBlockBytes(bsize: number): Promise<number> {
    if (bsize <= DEFAULT_BLOCK_BYTES) return bsize
    const detected = await this.#deps.blockBytes(this.#path, { bsize }).catch(() => Number.NaN)
    return detected > 0 ? Math.min(detected, bsize) : DEFAULT_BLOCK_BYTES
  }
}
