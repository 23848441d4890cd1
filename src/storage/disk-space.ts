import type { StatsFs } from 'node:fs'
import { statfs } from 'node:fs/promises'
import type { DiskSpace } from './disk.ts'

export type ReadStats = (
  path: string,
) => Promise<Pick<StatsFs, 'frsize' | 'blocks' | 'bavail' | 'files' | 'ffree'>>

/** Measures the free space of the file system that contains a directory. */
export class SpaceProbe {
  readonly #path: string
  readonly #readStats: ReadStats
  /** Some file systems without a limit always report no free inodes. */
  #countsInodes = false

  constructor(path: string, readStats: ReadStats = statfs) {
    this.#path = path
    this.#readStats = readStats
  }

  /** Rejects with the underlying system error. */
  async space(): Promise<DiskSpace> {
    // `bsize` is the transfer size, which on Docker Desktop's mounts is 256 blocks.
    const { frsize: blockBytes, blocks, bavail, files, ffree } = await this.#readStats(this.#path)
    // Some network file systems report sizes that a number cannot represent exactly.
    const bytes = (count: number): number => Math.min(count * blockBytes, Number.MAX_SAFE_INTEGER)
    const space = { freeBytes: bytes(bavail), totalBytes: bytes(blocks) }
    this.#countsInodes ||= ffree > 0
    const hasLimit = this.#countsInodes && ffree <= files && files <= Number.MAX_SAFE_INTEGER
    return hasLimit ? { ...space, freeInodes: ffree } : space
  }
}
