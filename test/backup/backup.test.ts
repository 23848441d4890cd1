import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { before, describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { DamagedDataError, WrongDirectoryError } from '../../src/common/errors.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { BackupEncoder } from '../../src/backup/format.ts'
import { readBackup, type BackupSummary, writeBackup } from '../../src/backup/content.ts'
import { type RestoreOptions, restoreBackup } from '../../src/backup/restore.ts'
import { nullDestination } from '../../src/storage/snapshot/builder.ts'
import { checkAnchor, openDataDirectory } from '../../src/storage/data-directory.ts'
import { clusterIdOf } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { bytes } from '../kv/support.ts'
import { smallCopy } from '../support/small-backup.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const clock = systemClock({ keepAlive: true })

/** A small backup file, with a session. */
async function smallBackup(): Promise<Buffer> {
  const chunksOf: Uint8Array[] = []
  const { head, chunks } = await smallCopy()
  const write = async (piece: Uint8Array) => void chunksOf.push(piece)
  await writeBackup({ head, chunks: Readable.from(chunks), createdAt: new Date(0), write })
  return Buffer.concat(chunksOf)
}

async function* chunksOf(file: Uint8Array, size = 100): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < file.length; at += size) yield file.subarray(at, at + size)
}

function verify(file: Uint8Array, size?: number): Promise<BackupSummary> {
  return readBackup(chunksOf(file, size), { name: 'backup', destination: nullDestination() })
}

function isRefusal(error: unknown): boolean {
  return error instanceof DamagedDataError || error instanceof WrongDirectoryError
}

describe('a backup file', () => {
  let file: Buffer
  before(async () => (file = await smallBackup()))

  it('reports its contents, whatever the chunk size', async () => {
    for (const size of [1, 7, 100, 1_000_000]) {
      const { head, meta, tally } = await verify(file, size)
      assert.equal(head.clusterName, 'old')
      assert.equal(head.createdAt, '1970-01-01T00:00:00.000Z')
      assert.deepEqual([meta.revision, meta.position.index, meta.clusterTimeMs], [4, 6, 99])
      assert.deepEqual([tally.keys, tally.sessions, tally.chunks], [1, 1, 1])
    }
  })

  it('is rejected if any byte is flipped', async () => {
    for (let at = 0; at < file.length; at++) {
      const flipped = Buffer.from(file)
      flipped[at]! ^= 1 << (at % 8)
      await assert.rejects(verify(flipped), isRefusal, `byte ${at} of ${file.length}`)
    }
  })

  it('is rejected if truncated anywhere or followed by extra data', async () => {
    for (let length = 0; length < file.length; length++) {
      await assert.rejects(verify(file.subarray(0, length)), isRefusal, `${length} of ${file.length} bytes`)
    }
    await assert.rejects(verify(Buffer.concat([file, Buffer.alloc(1)])), isRefusal)
    await assert.rejects(verify(Buffer.concat([file, file])), isRefusal)
  })

  it('is rejected if parts are missing, even with a correct hash', async () => {
    const { head, tally } = await verify(file)
    const encoder = new BackupEncoder()
    const empty = Buffer.concat([encoder.begin(head), encoder.end({ ...tally, chunks: 0 })])
    await assert.rejects(verify(empty), isRefusal)
  })

  it('in another format is distinguished from a damaged one', async () => {
    const newer = Buffer.concat([Buffer.from('balsa backup 3\n'), file.subarray(15)])
    await assert.rejects(verify(newer), (error) => {
      assert.ok(error instanceof WrongDirectoryError, String(error))
      return /format 3/.test(error.message)
    })
  })
})

describe('restoring', () => {
  let file: Buffer
  let dir: string
  before(async () => {
    file = await smallBackup()
    dir = temporaryDirectory()
  })

  const members = ['n1', 'n2']
  const restore = (
    name: string,
    source: AsyncIterable<Uint8Array>,
    options: Partial<RestoreOptions> = {},
  ) => {
    const nodes = members.map((id) => ({ id, directory: join(dir, name, id) }))
    return restoreBackup({ source, name: 'backup', clock, nameOf: () => 'new', members, nodes, ...options })
  }
  const open = async (name: string, id: string) => {
    const disk = await NodeDisk.open(join(dir, name, id))
    return openDataDirectory(disk, { nodeId: id, clusterName: 'new', members, clock })
  }

  it('creates directories that open with the same state, no sessions, and a log that follows it', async () => {
    const since = Date.now()
    const { revision } = await restore('whole', chunksOf(file))
    assert.ok(revision >= since * 1000 && revision <= Date.now() * 1000, 'it is the time')
    const incarnations = new Set<number>()
    const hashes = new Set<string>()
    for (const id of members) {
      const directory = await open('whole', id)
      const machine = await KvStateMachine.restore(directory.stateStore)
      const log = await directory.logStore.open({ tailBytes: 1000, anchorIndex: machine.applied.index })
      checkAnchor(machine.applied, log, directory.path)
      assert.equal(machine.revision, revision)
      const [ancestor] = machine.lineage.ancestors
      assert.deepEqual(ancestor, {
        clusterId: Uint8Array.from(clusterIdOf('old', ['n1'])),
        lastRevision: 4,
        firstRevision: revision,
      })
      assert.equal(machine.featureLevel, OldLevel.Lineage, 'as when 0.7.0 restores it')
      assert.equal(machine.sessionCount, 0)
      assert.equal(machine.get(bytes('a')), undefined)
      assert.deepEqual(machine.get(bytes('b'))?.value, bytes('2'))
      assert.deepEqual(machine.keysOf(machine.leases.find(7n)!), [bytes('b')], 'leases come along')
      assert.deepEqual(log.boundary, machine.applied)
      assert.ok(log.boundary.index > 2 ** 40, 'ids of old sessions are not given again')
      assert.deepEqual(log.hardState, { currentTerm: 1, votedFor: undefined })
      incarnations.add(directory.identity.incarnation)
      hashes.add(machine.stateHash())
      await directory.close()
    }
    assert.deepEqual([incarnations.size, hashes.size], [2, 1])
  })

  it('starts at the same revision on each machine if the nodes are restored one by one', async () => {
    const revisions: number[] = []
    for (const id of members) {
      const nodes = [{ id, directory: join(dir, 'alone', id) }]
      revisions.push((await restore('', chunksOf(file), { nodes })).revision)
    }
    assert.deepEqual(revisions, [4 + 2 ** 40, 4 + 2 ** 40])
    const nodes = [{ id: 'n1', directory: join(dir, 'chosen') }]
    const { revision } = await restore('', chunksOf(file), { nodes, firstRevision: 5 })
    assert.equal(revision, 5)
    for (const firstRevision of [4, Number.MAX_SAFE_INTEGER]) {
      const refused = restore(`at ${firstRevision}`, chunksOf(file), { firstRevision })
      await assert.rejects(refused, /cannot start at revision \d+: the backup is at revision 4/)
    }
  })

  it('leaves nothing startable if it is interrupted', async () => {
    async function* breaking(): AsyncGenerator<Uint8Array> {
      yield file.subarray(0, -20)
      throw new Error('the process ends here')
    }
    await assert.rejects(restore('half', breaking()), /the process ends here/)
    for (const id of members) {
      await assert.rejects(open('half', id), (error) => {
        assert.ok(error instanceof WrongDirectoryError, String(error))
        return /contains an unfinished restore/.test(error.message)
      })
    }
    await assert.rejects(restore('half', chunksOf(file)), /is not empty/)
  })
})
