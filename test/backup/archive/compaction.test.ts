import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import {
  ArchiveManager,
  type ArchiveManagerDeps,
} from '../../../src/backup/archive/writer/archive-manager.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'
import { decodeCommand } from '../../../src/wire/log/command.ts'
import { RecordedWrite } from '../../replica/support/driven.ts'
import { startLoneReplica } from '../../replica/support/lone-replica.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'

const SETTINGS = { location: 'memory', folder: '', lagMs: 5000, keepMs: 3_600_000, recipients: [] }

/** Compacts on a leader that has no archiver. Returns the refusal, and the error in the archive's status. */
async function compactWithoutArchiver(load: NonNullable<ArchiveManagerDeps['load']>) {
  const clock = new ManualClock()
  const { replica } = await startLoneReplica('n1=127.0.0.1:8001', new MemoryDisk(), clock)
  const dataDir = await mkdtemp(join(tmpdir(), 'balsa-compaction-'))
  const author = { clusterId: new Uint8Array(16), clusterName: 'test', nodeId: 'n1', version: '1.2.3' }
  const logger = pino({ level: 'silent' })
  const manager = new ArchiveManager({ author, clock, dataDir, load, logger, maxJournalBytes: 1e6, replica })
  await manager.start()
  await clock.advance(3000)
  await Promise.all([
    replica.store.changeArchiveOrStandby({ type: 'setArchive', archive: SETTINGS }),
    clock.advance(100),
  ])

  const [put, compaction] = [new RecordedWrite('k'), new RecordedWrite('unused')]
  const command = decodeCommand(put.data)
  replica.store.write(command, put)
  await clock.advance(100)
  const { revision } = replica.machine
  replica.store.write({ ...command, operation: { type: 'compact', revision } }, compaction)
  await clock.advance(5000)
  assert.ok(replica.machine.compactedRevision < revision)

  const { error } = manager.status!
  await Promise.all([replica.stop(), clock.advance(1000)])
  await manager.stop()
  await rm(dataDir, { recursive: true })
  return { refusal: compaction.responses[0] as ErrorDetail, error }
}

describe('a compaction of history that is not archived', () => {
  it('can be retried while a new leader has yet to start archiving', async () => {
    const { refusal } = await compactWithoutArchiver(() => new Promise(() => {}))
    assert.deepEqual([refusal.code, refusal.notExecuted, refusal.lasting], ['UNAVAILABLE', true, undefined])
  })

  it('is refused if archiving cannot start, and the status says why', async () => {
    const { refusal, error } = await compactWithoutArchiver(() => Promise.reject(new Error('missing module')))
    assert.deepEqual([refusal.reason, error], ['NOT_ARCHIVED', 'Error: missing module'])
  })
})
