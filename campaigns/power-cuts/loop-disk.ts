import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'

/** How to create each file system, and the mount options that keep it from writing what nobody has synced. */
export const FILE_SYSTEMS = Object.freeze({
  ext4: { mkfs: ['-q', '-E', 'lazy_itable_init=1,lazy_journal_init=1'], options: 'commit=600,noinit_itable' },
  xfs: { mkfs: ['-q'], options: 'nouuid' },
})

export type FileSystem = keyof typeof FILE_SYSTEMS

const IMAGE_BYTES = 2 ** 30

/**
 * A file system in an image file. The image has only what the file system has written to its device, so a copy of it is
 * what a disk would hold after a power cut.
 */
export class LoopDisk implements Disposable {
  readonly #directory = temporaryDirectory()
  readonly #image = join(this.#directory, 'image')
  readonly #type: FileSystem
  /** The mount point. */
  readonly path = join(this.#directory, 'mount')
  readonly #unmount = (): void => void spawnSync('umount', ['--lazy', this.path])

  constructor(type: FileSystem) {
    this.#type = type
    mkdirSync(this.path)
    writeFileSync(this.#image, '')
    truncateSync(this.#image, IMAGE_BYTES)
    execFileSync(`mkfs.${type}`, [...FILE_SYSTEMS[type].mkfs, this.#image], { stdio: 'pipe' })
    this.#mount()
    // Before the temporary directory is removed.
    process.prependOnceListener('exit', this.#unmount)
  }

  /** Makes everything durable, as the time between preparing a disk and using it would. */
  sync(): void {
    execFileSync('sync', ['--file-system', this.path])
  }

  /** Loses everything that was not written to the device. No process may be using the file system. */
  async cutPower(): Promise<void> {
    const copy = `${this.#image}.copy`
    const device = (await run('findmnt', ['--noheadings', '--output', 'SOURCE', this.path])).trim()
    // Writeback goes on without a process. A copy that overlaps it would mix two moments, which no disk does.
    for (let before, after = activityOf(device); before !== after || !after.endsWith(' 0');) {
      before = after
      await run('cp', ['--sparse=always', this.#image, copy])
      after = activityOf(device)
    }
    await run('umount', [this.path])
    renameSync(copy, this.#image)
    this.#mount()
  }

  [Symbol.dispose](): void {
    process.off('exit', this.#unmount)
    this.#unmount()
    rmSync(this.#directory, { recursive: true, force: true })
  }

  #mount(): void {
    const options = `loop,${FILE_SYSTEMS[this.#type].options}`
    execFileSync('mount', ['-t', this.#type, '-o', options, this.#image, this.path], { stdio: 'pipe' })
  }
}

/** The numbers of sectors written and of requests in progress; see Linux's Documentation/block/stat.rst. */
function activityOf(device: string): string {
  const fields = readFileSync(`/sys/block/${basename(device)}/stat`, 'utf8')
    .trim()
    .split(/\s+/)
  return `${fields[6]} ${fields[8]}`
}

/** Why this machine cannot mount such a file system, or undefined if it can. */
export function loopDiskObstacle(type: FileSystem): string | undefined {
  try {
    new LoopDisk(type)[Symbol.dispose]()
    return undefined
  } catch (error) {
    return `cannot mount an image of ${type}: ${(error as Error).message.trim().split('\n').at(-1)}`
  }
}
