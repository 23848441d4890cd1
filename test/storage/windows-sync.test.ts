import assert from 'node:assert/strict'
import files from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { DirectoryStore } from '../../src/backup/archive/stores/directory-store.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** Imitates a platform, and returns the paths that get synced. Windows refuses handles that are open only for reading. */
function imitate(t: TestContext, platform: NodeJS.Platform): string[] {
  const synced: string[] = []
  const { open } = files
  const real = process.platform
  t.mock.method(files, 'open', async (path: string, flags = 'r', mode?: number) => {
    const file = await open(path, flags, mode)
    file.sync = () => {
      if (platform === 'win32' && flags === 'r')
        return Promise.reject(Object.assign(new Error('EPERM: fsync'), { code: 'EPERM' }))
      synced.push(path)
      return Promise.resolve()
    }
    return file
  })
  syncBuiltinESMExports()
  Object.defineProperty(process, 'platform', { value: platform })
  t.after(() => {
    Object.defineProperty(process, 'platform', { value: real })
    t.mock.restoreAll()
    syncBuiltinESMExports()
  })
  return synced
}

for (const platform of ['win32', 'linux'] as const) {
  it(`syncs files on ${platform}, and directories where that is possible`, async (t) => {
    const data = join(temporaryDirectory(), 'new', 'data')
    const synced = imitate(t, platform)
    const disk = await NodeDisk.open(data)
    await disk.replaceFile('identity', new Uint8Array(1))
    await (await disk.openSlotFile('mark', 8)).close()
    await files.mkdir(join(data, 'state'))
    await files.writeFile(join(data, 'state', 'CURRENT'), '')
    await disk.syncDatabase('state')
    await new DirectoryStore(join(data, 'archive')).put('segment', [new Uint8Array(1)])

    assert.ok(synced.includes(join(data, 'state', 'CURRENT')))
    for (const directory of [data, join(data, 'state'), join(data, 'archive')])
      assert.equal(synced.includes(directory), platform !== 'win32', directory)
  })
}
