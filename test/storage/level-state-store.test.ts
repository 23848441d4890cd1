import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { DamagedDataError } from '../../src/common/errors.ts'
import { META_KEY } from '../../src/kv/layout.ts'
import { LevelStateStore } from '../../src/storage/state/level-state-store.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('a state store that cannot be opened', () => {
  it('is not left open: the next attempt reports the damage again, not a lock', async () => {
    const directory = temporaryDirectory()
    const disk = await NodeDisk.open(directory)
    const options = { disk, name: 'state-1', clock: systemClock(), createIfMissing: true }
    const store = new LevelStateStore(options)
    await store.open()
    await store.write([[META_KEY, Buffer.from('what no checkpoint wrote')]])
    await store.close()
    for (let attempt = 0; attempt < 2; attempt++)
      await assert.rejects(new LevelStateStore(options).open(), DamagedDataError)
  })
})
