import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import { BalsaClient } from '../../../src/client/client.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { KvStateMachine } from '../../../src/kv/state-machine.ts'
import { writeBackup } from '../../../src/backup/content.ts'
import { FIRST_STATE } from '../../../src/storage/data-directory.ts'
import { MemoryStateStore } from '../../../src/storage/memory-stores.ts'
import { NodeDisk } from '../../../src/storage/node-disk.ts'
import { checkpoint } from '../../../src/storage/recovery/contents.ts'
import { LevelStateStore } from '../../../src/storage/state/level-state-store.ts'
import { EMPTY_RECORD, type RevisionRecord } from '../../../src/wire/recovery/revision-record.ts'
import { bytes, LogMaker, put } from '../../kv/support.ts'
import { allFeatures, LiveCluster, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa } from '../support/balsa.ts'

// In these archives, revision N sets the key `count` to N, at N minutes past ten.
const timeOf = (minute: number): number => Date.UTC(2020, 0, 1, 10) + minute * 60_000
const at = (minute: number): string => new Date(timeOf(minute)).toISOString()

function record(revision: number, rest: Partial<RevisionRecord> = {}): RevisionRecord {
  const changes = [
    { key: bytes('count'), value: bytes(`${revision}`), createRevision: 2, version: revision - 1, lease: 0n },
  ]
  return { ...EMPTY_RECORD, revision, timeMs: timeOf(revision), user: 'ada', changes, ...rest }
}

const counting = (...revisions: number[]): RevisionRecord[] => revisions.map((revision) => record(revision))
const deletion = (key: string) => ({
  key: bytes(key),
  value: undefined,
  createRevision: 0,
  version: 0,
  lease: 0n,
})

async function backupAt(revision: number): Promise<Uint8Array[]> {
  const store = new MemoryStateStore()
  await store.open()
  const machine = await KvStateMachine.restore(store)
  const log = new LogMaker()
  while (machine.revision < revision) machine.apply(log.command(put('count', `${machine.revision + 1}`)))
  await checkpoint(store, machine)
  const snapshot = (await store.snapshot(machine.liveRows()))!
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of snapshot.chunks()) yield chunk.bytes
  }
  const about = {
    clusterId: new Uint8Array(16),
    clusterName: 'old',
    nodeId: 'n1',
    version: '1.2.3',
    estimatedBytes: 0,
  }
  const pieces: Uint8Array[] = []
  await writeBackup({
    head: { ...about, meta: snapshot.meta.encoded },
    chunks: chunks(),
    createdAt: new Date(0),
    write: async (piece) => void pieces.push(piece),
  })
  return pieces
}

async function archiveOf(
  bases: number[],
  segments: RevisionRecord[][],
  place = temporaryDirectory(),
): Promise<Archive> {
  const archive = new Archive(await openStore(place), '')
  for (const revision of bases)
    await archive.writeBase({ revision, timeMs: timeOf(revision) }, await backupAt(revision))
  for (const records of segments) {
    const last = records.at(-1)!.revision
    await archive.writeSegment({ first: records[0]!.revision, last, timeMs: timeOf(last) }, records)
  }
  return archive
}

async function succeed(...args: string[]): Promise<string> {
  const { exitCode, errors, text } = await balsa(...args)
  assert.equal(exitCode, 0, errors)
  return text
}

/** Restores one node, and reads its state without starting it. */
async function restored(place: string, ...flags: string[]) {
  const data = temporaryDirectory()
  await succeed(
    'restore',
    place,
    '--node',
    'n1',
    '--members',
    'n1',
    '--cluster-name',
    'new',
    '--data',
    data,
    ...flags,
  )
  const store = new LevelStateStore({
    disk: await NodeDisk.open(data),
    name: FIRST_STATE,
    clock: systemClock({ keepAlive: true }),
    createIfMissing: false,
  })
  await store.open()
  try {
    const machine = await KvStateMachine.restore(store)
    const { modRevision, version } = machine.get(bytes('count'))!
    const leases = [...machine.leases.all()].map(({ id }) => id)
    return {
      modRevision,
      version,
      leases,
      isLocked: machine.get(bytes('lock')) !== undefined,
      hash: machine.stateHash(),
      applied: machine.applied,
    }
  } finally {
    await store.close()
  }
}

async function assertRefused(place: string, flags: string[], code: string, message: RegExp): Promise<void> {
  const dir = join(temporaryDirectory(), 'fresh')
  const { exitCode, errors } = await balsa('restore', place, '--dir', dir, '--json', ...flags)
  const { error } = JSON.parse(errors.trim().split('\n').at(-1)!) as {
    error: { code: string; message: string }
  }
  assert.match(error.message, message)
  assert.deepEqual([error.code, exitCode > 0, existsSync(dir)], [code, true, false])
}

describe('a restore from an archive', () => {
  it('applies each change once if the base and the first changes overlap by a revision', async () => {
    const { location } = await archiveOf([3], [counting(3, 4), counting(4, 5)])
    const { modRevision, version } = await restored(location)
    assert.deepEqual([modRevision, version], [5, 4])
    assert.equal((await restored(location, '--revision', '3')).version, 2)
  })

  it('expires leases only where the archive records it, and shifts no revisions', async () => {
    const lock = { key: bytes('lock'), value: bytes('me'), createRevision: 3, version: 1, lease: 7n }
    const { location } = await archiveOf(
      [2],
      [
        [
          record(3, { changes: [lock], leases: [7n, 8n].map((id) => ({ id, ttlMs: 1, isOwn: false })) }),
          record(4),
          record(4, { changes: [], endedLeases: [8n], timeMs: timeOf(4.5) }),
          record(5, { changes: [deletion('lock')], endedLeases: [7n] }),
          record(6),
        ],
      ],
    )
    const before = await restored(location, '--at', at(4))
    assert.deepEqual([before.modRevision, before.isLocked, before.leases.sort()], [4, true, [7n, 8n]])
    const after = await restored(location)
    assert.deepEqual([after.modRevision, after.isLocked, after.leases], [6, false, []])
  })

  it('rejects restore points that the archive does not cover', async () => {
    const { location } = await archiveOf(
      [3, 8],
      [counting(4, 5), [record(9, { timeMs: undefined }), record(10)]],
    )
    await assertRefused(
      location,
      ['--revision', '2'],
      'COMPACTED',
      /before the beginning.*3 to 5 and 8 to 10/,
    )
    await assertRefused(location, ['--at', at(2.9)], 'COMPACTED', /before the beginning/)
    await assertRefused(location, ['--revision', '6'], 'COMPACTED', /gap.*--revision 5 and --revision 8/)
    await assertRefused(location, ['--at', at(7)], 'COMPACTED', /gap/)
    await assertRefused(
      location,
      ['--at', at(9)],
      'INVALID_ARGUMENT',
      /Cannot determine whether revisions 9 to 9/,
    )
    await assertRefused(location, ['--revision', '11'], 'INVALID_ARGUMENT', /after the end/)
    await assertRefused(location, ['--at', '2999-01-01'], 'INVALID_ARGUMENT', /in the future/)
    await assertRefused(location, ['--first-revision', '9'], 'INVALID_ARGUMENT', /cannot start at revision 9/)
    const { exitCode, text } = await balsa('archive', 'verify', location)
    assert.equal(exitCode, 1)
    assert.match(text, /is missing revisions 6 to 7/)
  })

  it('reports corruption, and works around a damaged base', async () => {
    const archive = await archiveOf([2, 3], [counting(3), counting(4), counting(5)])
    const { location } = archive
    const { bases, segments } = await archive.catalog()
    await truncate(join(location, bases[1]!.name), 50)
    await assertRefused(location, [], 'DAMAGED', /base-0+3-/)
    assert.equal((await restored(location, '--base', '2')).modRevision, 5)
    await truncate(join(location, segments[0]!.name), 50)
    await assertRefused(location, ['--base', '2'], 'DAMAGED', /changes-0+3-/)
    const { exitCode, errors } = await balsa('archive', 'verify', location)
    assert.equal(exitCode, 4)
    assert.match(errors, /changes-0+3-.*\n.*base-0+3-/)
    await rm(join(location, segments[1]!.name))
    await assertRefused(location, [], 'DAMAGED', /lost changes after revision 3/)
  })

  it('does not choose among several clusters', async () => {
    const place = temporaryDirectory()
    await assertRefused(place, [], 'INVALID_ARGUMENT', /has no archive/)
    await archiveOf([2], [], join(place, 'older'))
    await archiveOf([3], [], join(place, 'newer'))
    await assertRefused(place, [], 'INVALID_ARGUMENT', /2 archives.*\n.*newer.*\n.*older/)
  })

  it('gives each machine the same state while the archive grows', async () => {
    const { location } = await archiveOf([2], [counting(3, 4)])
    const flags = ['--members', 'n1,n2', '--cluster-name', 'new']
    const { errors } = await balsa(
      'restore',
      location,
      '--node',
      'n1',
      '--data',
      temporaryDirectory(),
      ...flags,
    )
    flags.push('--restore-point', /--restore-point (\S+)/.exec(errors)![1]!)
    const first = await restored(location, ...flags)
    await archiveOf([4], [counting(5)], location)
    assert.deepEqual(await restored(location, ...flags, '--node', 'n2'), first)
  })
})

describe('balsa archive log and get', () => {
  it('use the time of each change, and need no cluster', async () => {
    const { location } = await archiveOf(
      [2],
      [counting(3, 4), [record(5, { changes: [deletion('count')], user: 'bob\n' })]],
    )
    const read = (...args: string[]) => succeed('archive', ...args, '--from', location)
    assert.deepEqual(JSON.parse(await read('log', 'co', '--since', at(4), '--until', at(4), '--json')), {
      revision: 4,
      time: at(4),
      user: 'ada',
      type: 'put',
      key: 'count',
      encoding: 'utf8',
    })
    assert.match(await read('log', '--deleted'), /^[^\t]+\t5\tbob\\n\tdelete\tcount\n$/)
    assert.equal(await read('log', 'other/'), '')
    assert.match(await read('get', '', '--at', at(3.99)), /"value":"3"/)
  })

  it('help undo a deletion in a running cluster, or restore a new cluster from before it', async () => {
    const [place, dir] = [temporaryDirectory(), temporaryDirectory()]
    await using node = await startLiveNode()
    await allFeatures([node])
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
    const run = (...args: string[]) => succeed(...args, '--endpoints', node.clientAddress, '--timeout', '30s')
    await run('archive', 'start', place, '--archive-lag', '100ms')
    await until('the base', async () => Boolean((await client.status()).nodes[0]!.archive?.baseAtMs))
    // Too large for one page of entries.
    const value = 'v'.repeat(200_000)
    await client.putMany(['config/a', 'config/b', 'other'].map((key) => [key, value]))
    await client.delete('config/b')

    const { revision } = JSON.parse(
      await run('archive', 'log', 'config/', '--since', '2h', '--deleted', '--json'),
    ) as { revision: number }
    const before = ['--revision', `${revision - 1}`]
    const entries = await run('archive', 'get', 'config/', ...before)
    assert.deepEqual(entries.match(/(?<="key":")[^"]+/g), ['config/a', 'config/b'])
    assert.match(await run('archive', 'verify'), /is intact/)
    const file = join(temporaryDirectory(), 'entries')
    await writeFile(file, entries)
    await run('import', file)
    assert.equal((await client.get('config/b'))?.text(), value)

    await succeed('restore', place, '--dir', dir, '--nodes', '1', '--cluster-name', 'new', ...before)
    await using cluster = await LiveCluster.start(dir, 1, 'new')
    assert.equal((await cluster.client.get('config/b'))?.text(), value)
    assert.equal((await cluster.client.status()).nodes[0]!.archive, undefined)
  })
})
