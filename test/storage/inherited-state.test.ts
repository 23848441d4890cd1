import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { restoreBackup } from '../../src/backup/restore.ts'
import { writeBackup } from '../../src/backup/content.ts'
import { openDataDirectory } from '../../src/storage/data-directory.ts'
import { inspectIdentity } from '../../src/storage/identity.ts'
import { revisionOfNow } from '../../src/kv/succession.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { copyDirectory } from '../../src/storage/recovery/copy.ts'
import { examine } from '../../src/storage/recovery/examination.ts'
import { makeNewCluster } from '../../src/storage/recovery/new-cluster.ts'
import { readAt } from '../kv/support.ts'
import { recorded, unpackDirectory } from '../recorded/recording.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const clock = systemClock({ keepAlive: true })
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

/** Restores a backup as a cluster with only n1. Resolves to its starting revision. */
async function restore(file: Uint8Array, directory: string, clusterName: string): Promise<number> {
  const nodes = [{ id: 'n1', directory }]
  async function* source(): AsyncGenerator<Uint8Array> {
    yield file
  }
  const options = {
    source: source(),
    name: 'backup',
    clock,
    nameOf: () => clusterName,
    members: ['n1'],
    nodes,
  }
  return (await restoreBackup(options)).revision
}

async function backupOf(directory: string): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  await copyDirectory(await NodeDisk.open(directory), clock, '1.2.3', async (copy) => {
    await writeBackup({ ...copy, createdAt: new Date(0), write: async (piece) => void pieces.push(piece) })
  })
  return Buffer.concat(pieces)
}

/** Returns a state's ancestor clusters, and a key's value at the given revisions. */
async function inspectState(directory: string, revisions: readonly number[] = []) {
  const disk = await NodeDisk.open(directory)
  const { clusterName } = await inspectIdentity(disk)
  const opened = await openDataDirectory(disk, { nodeId: 'n1', clusterName, members: ['n1'], clock })
  const machine = await KvStateMachine.restore(opened.stateStore)
  const cities = revisions.map((at) => {
    const found = readAt(machine, ['city'], at)
    return 'code' in found ? found.code : found[0]?.value.toString()
  })
  const { revision, lineage } = machine
  await opened.close()
  return { revision, lineage, cities, clusterId: hex(opened.identity.clusterId) }
}

describe('a state inherited through several restores', () => {
  it('lists all ancestor clusters and has their history, back to a backup from the first release', async () => {
    const parent = temporaryDirectory()
    const [first, second, third] = ['first', 'second', 'third'].map((name) => join(parent, name)) as [
      ...[string, string, string],
    ]
    const begun = await restore(recorded(3, 'backup'), first, 'first')
    const one = await inspectState(first)
    assert.equal(one.revision, begun)
    const [origin] = one.lineage.ancestors
    assert.equal(origin!.firstRevision, begun)

    const again = await restore(await backupOf(first), second, 'second')
    assert.ok(again > begun)
    const disk = await NodeDisk.open(second)
    const found = await examine(disk, clock)
    const { revision: forced } = await makeNewCluster(disk, clock, {
      identity: found.identity!,
      log: found.log!,
    })
    await found.close()
    assert.ok(forced > again)

    const { lastRevision } = origin!
    const last = await restore(await backupOf(second), third, 'third')
    const past = [2, 3, 4, lastRevision, lastRevision + 1]
    const { lineage, cities } = await inspectState(third, [
      ...past,
      ...[begun, begun + 1, again, again + 1, forced, forced + 1, last],
    ])
    assert.deepEqual(cities, [
      ...['London', 'Paris', 'Rome', 'Oslo', 'COMPACTED'],
      ...['Oslo', 'COMPACTED', 'Oslo', 'COMPACTED', 'Oslo', 'COMPACTED', 'Oslo'],
    ])
    assert.equal(lineage.ancestors.length, 4)
    assert.deepEqual(
      lineage.reportedAncestors.slice(2).map(({ clusterId }) => hex(clusterId)),
      [one.clusterId, hex(origin!.clusterId)],
    )
    assert.deepEqual(
      lineage.ancestors.map(({ lastRevision }) => lastRevision),
      [lastRevision, begun, again, forced],
    )
  })

  it('starts from the current time, unless the clock was never set', () => {
    assert.equal(revisionOfNow(Date.UTC(2026, 6)), Date.UTC(2026, 6) * 1000)
    assert.equal(revisionOfNow(5000), 0)
  })

  it('can come from a data directory of the first release', async () => {
    const parent = temporaryDirectory()
    const directory = join(parent, 'n1')
    unpackDirectory(3, directory)
    const disk = await NodeDisk.open(directory)
    const old = hex((await inspectIdentity(disk)).clusterId)
    const found = await examine(disk, clock)
    const { revision } = await makeNewCluster(disk, clock, { identity: found.identity!, log: found.log! })
    await found.close()
    const state = await inspectState(directory, [2])
    assert.deepEqual(
      [state.revision, state.lineage.ancestors.map(({ clusterId }) => hex(clusterId))],
      [revision, [old]],
    )
    assert.notEqual(state.clusterId, old)
    assert.deepEqual(state.cities, ['London'])
  })
})
