import assert from 'node:assert/strict'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { LevelDatabase } from '../../src/storage/level-database.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { needs } from '../support/needs.ts'

const OPTIONS = { createIfMissing: true, writeBufferSize: 1024 ** 2, cacheSize: 1024 ** 2 }

describe('the drive cache', needs('posix'), () => {
  it('is flushed after each synced write on macOS, where LevelDB does not flush it', async (t) => {
    const any = await open(process.execPath)
    const sync = t.mock.method(Object.getPrototypeOf(any) as typeof any, 'sync')
    await any.close()
    for (const [platform, times] of [
      ['linux', 0],
      ['darwin', 2],
    ] as const) {
      const location = join(temporaryDirectory(), 'db')
      const database = await LevelDatabase.open(location, OPTIONS, platform)
      for (const isSynced of [true, false, true])
        await database.batch().put(Buffer.from('a'), Buffer.from('b')).write({ sync: isSynced })
      await database.close()
      assert.equal(sync.mock.callCount(), times, platform)
    }
  })
})
