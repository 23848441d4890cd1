import { spawnSync } from 'node:child_process'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** A small in-memory file system, mounted until disposed. */
export class SmallDisk implements Disposable {
  readonly path = temporaryDirectory()

  constructor(megabytes: number) {
    mount(['-t', 'tmpfs', '-o', `size=${megabytes}m`, 'balsa-test', this.path])
  }

  grow(megabytes: number): void {
    mount(['-o', `remount,size=${megabytes}m`, this.path])
  }

  [Symbol.dispose](): void {
    spawnSync('umount', ['-l', this.path])
  }
}

function mount(args: readonly string[]): void {
  const { status, stderr, error } = spawnSync('mount', args)
  if (status !== 0) throw new Error(`mount ${args.join(' ')}: ${error?.message ?? String(stderr)}`)
}

/** Why this machine cannot mount a small disk, or undefined if it can. */
export function smallDiskObstacle(): string | undefined {
  try {
    using disk = new SmallDisk(1)
    return disk.path === '' ? 'no path' : undefined
  } catch (error) {
    return `no small file system can be mounted here: NOT TESTED (${(error as Error).message})`
  }
}
