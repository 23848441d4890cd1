import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { describe, it } from 'node:test'
import { SpaceProbe } from '../../src/storage/disk-space.ts'
import { program, skipUnless } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const GIB = 1024 ** 3

describe('free disk space', () => {
  /** A 100 GiB disk with 10 GiB free, with 4 KiB blocks transferred 256 at a time, as on Docker Desktop mounts. */
  const mount = { bsize: 1024 ** 2, frsize: 4096, blocks: (100 * GIB) / 4096, bavail: (10 * GIB) / 4096 }

  function probeOf(inodes: { files: number; ffree: number }): SpaceProbe {
    return new SpaceProbe('/data', () => Promise.resolve({ ...mount, ...inodes }))
  }

  it('is counted by block size, not transfer size', async () => {
    const space = await probeOf({ files: 0, ffree: 0 }).space()
    assert.deepEqual(space, { freeBytes: 10 * GIB, totalBytes: 100 * GIB })
  })

  it('includes inodes only where the file system has a limit', async () => {
    const inodesOf = async (files: number, ...samples: number[]) => {
      const stats = { files, ffree: 0 }
      const probe = probeOf(stats)
      const found = []
      for (stats.ffree of samples) found.push((await probe.space()).freeInodes)
      return found
    }
    assert.deepEqual(await inodesOf(1000, 900, 0), [900, 0])
    assert.deepEqual(await inodesOf(0, 0), [undefined], 'Btrfs and Windows')
    assert.deepEqual(await inodesOf(1000, 0, 0), [undefined, undefined], 'counts only the used ones')
    assert.deepEqual(await inodesOf(1000, 2 ** 64), [undefined], 'CephFS')
  })

  it('matches what the system reports', async (t) => {
    const folder = temporaryDirectory()
    const { totalBytes, freeBytes } = await new SpaceProbe(folder).space()
    assert.ok(freeBytes > 0 && freeBytes <= totalBytes)
    if (skipUnless(t, 'posix', program('df'))) return
    const [, line = ''] = execFileSync('df', ['-Pk', folder], { encoding: 'utf8' }).split('\n')
    assert.equal(totalBytes, 1024 * Number(/\s(\d+)\s/.exec(line)?.[1]))
  })
})
