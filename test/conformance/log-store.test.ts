import { join } from 'node:path'
import type { Disk } from '../../src/storage/disk.ts'
import { LevelLogStore } from '../../src/storage/log/level-log-store.ts'
import type { LogStore } from '../../src/storage/log/log-store.ts'
import { Mark } from '../../src/storage/log/mark.ts'
import { Segments } from '../../src/storage/log/segments.ts'
import { MemoryLogStore } from '../../src/storage/memory-stores.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { logTrimmingConformance } from './log-cutting.ts'
import { logStoreConformance, type LogStoreHost } from './log-store.ts'

conformance('in memory', async () => ({
  create: async () => new MemoryLogStore(),
  async reopen(store) {
    await store.close()
    return store
  },
}))

conformance('LevelDB', async () => {
  const directory = temporaryDirectory()
  let count = 0
  return levelHost(() => NodeDisk.open(join(directory, String(++count))))
})

conformance('LevelDB on a disk in memory', async () => levelHost(async () => new MemoryDisk()))

conformance('LevelDB in segments', async () => {
  const directory = temporaryDirectory()
  let count = 0
  return levelHost(() => NodeDisk.open(join(directory, String(++count))), 1)
})

conformance('segments on a disk in memory', async () => levelHost(async () => new MemoryDisk(), 1))

/** By default, only a trim makes the log leave its first segment. */
function levelHost(newDisk: () => Promise<Disk>, segmentBytes = 1 << 24): LogStoreHost {
  const disks = new Map<LogStore, Disk>()
  async function storeOn(disk: Disk): Promise<LevelLogStore> {
    const segments = await Segments.open(disk, { createIfMissing: true })
    await segments.startRotating(segmentBytes, 7)
    const store = new LevelLogStore({ segments, mark: await Mark.open(disk), path: disk.path })
    disks.set(store, disk)
    return store
  }
  return {
    async create() {
      const store = await storeOn(await newDisk())
      await store.create('state-1')
      return store
    },
    async reopen(store) {
      await store.close()
      return storeOn(disks.get(store)!)
    },
  }
}

function conformance(name: string, open: () => Promise<LogStoreHost>): void {
  logStoreConformance(name, open)
  logTrimmingConformance(name, open)
}
