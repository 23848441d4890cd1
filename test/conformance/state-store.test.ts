import { systemClock } from '../../src/common/clock.ts'
import { LevelStateStore, type LevelStateStoreOptions } from '../../src/storage/state/level-state-store.ts'
import { MemoryStateStore } from '../../src/storage/memory-stores.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import type { StateStore } from '../../src/storage/state/state-store.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { stateStoreConformance, type StateStoreHost } from './state-store.ts'

stateStoreConformance('in memory', async () => ({
  create: async () => new MemoryStateStore(),
  async reopen(store) {
    await store.close()
    return store
  },
}))

stateStoreConformance('LevelDB', async () => {
  return levelHost(await NodeDisk.open(temporaryDirectory()))
})

stateStoreConformance('LevelDB on a disk in memory', async () => levelHost(new MemoryDisk()))

function levelHost(disk: NodeDisk | MemoryDisk): StateStoreHost {
  const made = new Map<StateStore, LevelStateStoreOptions>()
  const clock = systemClock()
  function storeWith(options: LevelStateStoreOptions): LevelStateStore {
    const store = new LevelStateStore(options)
    made.set(store, options)
    return store
  }
  return {
    create: async () => storeWith({ disk, name: `state-${made.size}`, clock, createIfMissing: true }),
    async reopen(store) {
      await store.close()
      return storeWith({ ...made.get(store)!, createIfMissing: false })
    },
  }
}
