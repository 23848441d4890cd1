import assert from 'node:assert/strict'
import { it } from 'node:test'
import { pino } from 'pino'
import { ArchiveManager } from '../../../src/backup/archive/writer/archive-manager.ts'
import * as runtime from '../../../src/backup/archive/writer/runtime.ts'
import { startLoneReplica } from '../../replica/support/lone-replica.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { KEYS } from './support.ts'

it('a change of the settings keeps the keys, even if a stop overtakes it', async () => {
  const clock = new ManualClock()
  const { replica } = await startLoneReplica('n1=127.0.0.1:8001', new MemoryDisk(), clock)
  const recipients = [KEYS.old.recipient]
  const archive = { location: 'memory', folder: 'a', lagMs: 5000, keepMs: 3_600_000, recipients }
  await clock.advance(3000)
  await Promise.all([
    replica.store.changeArchiveOrStandby({ type: 'setArchive', archive }),
    clock.advance(100),
  ])

  const tryTarget = async () => {
    await replica.store.changeArchiveOrStandby({ type: 'setArchive', archive: undefined })
    return { ...archive, credentials: '', endpoint: '' }
  }
  const manager = new ArchiveManager({
    author: { clusterId: new Uint8Array(16), clusterName: 'test', nodeId: 'n1', version: '1.2.3' },
    clock,
    dataDir: temporaryDirectory(),
    load: async () => ({ ...runtime, tryTarget }),
    logger: pino({ level: 'silent' }),
    maxJournalBytes: 1e6,
    replica,
  })
  await Promise.all([manager.set({ location: 'memory', lagMs: 100, keepMs: 0 }), clock.advance(1000)])
  assert.deepEqual([manager.status?.lagMs, manager.status?.recipients], [100, recipients])
  await Promise.all([replica.stop(), clock.advance(1000)])
})
