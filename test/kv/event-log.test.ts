import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DamagedDataError } from '../../src/common/errors.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import type { KvLimits } from '../../src/kv/limits.ts'
import { leaseOf } from '../../src/kv/rows/change.ts'
import type { StateMachine } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import {
  type ArchiveOrStandbyChange,
  archiveOrStandbyChange,
} from '../../src/wire/recovery/archive-and-standby.ts'
import { bytes, Replica, restore, succeeded } from './support.ts'
import { assertKeepsNoPools } from '../support/garbage.ts'

const ARCHIVE = {
  type: 'setArchive',
  archive: { location: '/a', folder: 'b', lagMs: 1, keepMs: 2, recipients: [] },
} as const

const mirror = (replica: Replica, change: ArchiveOrStandbyChange) =>
  succeeded(replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(change)))
const grant = (replica: Replica, lease: bigint) =>
  succeeded(replica.run({ type: 'grantLease', lease, ttlMs: 5000 }))

async function archiving(limits: Partial<KvLimits> = {}, level?: number): Promise<Replica> {
  const replica = await Replica.create(limits)
  replica.raise(level)
  mirror(replica, ARCHIVE)
  return replica
}

function eventsOf({ events, archiveAndStandby }: StateMachine): string[] {
  const { trimmed, count } = archiveAndStandby.events
  return Array.from({ length: count - trimmed }, (_, i) => {
    const { revision, leases, endedLeases } = events.read(trimmed + 1 + i)
    return `${trimmed + 1 + i} at ${revision}: ${[...leases.map(({ id }) => `+${id}`), ...endedLeases.map((id) => `-${id}`)].join()}`
  })
}

describe('events waiting to be archived', () => {
  it("keep no views of Node's buffer pool until the next checkpoint", async () => {
    const replica = await archiving()
    await assertKeepsNoPools((i) => {
      grant(replica, BigInt(i + 1))
      // Unlike a node's, the entries of this log are views of the pool.
      replica.log.entries.fill(replica.log.entries[0]!)
    })
    assert.ok(eventsOf(replica.machine).length > 1)
  })

  it('are stored until they are confirmed', async () => {
    const replica = await archiving()
    grant(replica, 7n)
    succeeded(replica.run({ type: 'put', key: bytes('k'), value: bytes('v'), lease: 7n }))
    replica.checkpoint()
    succeeded(replica.run({ type: 'revokeLease', lease: 7n }))
    assert.deepEqual(eventsOf(replica.machine), ['1 at 1: +7', '2 at 3: -7'])
    mirror(replica, { type: 'archived', sequence: 1 })
    replica.checkpoint()
    const restarted = await restore(replica.store)
    assert.deepEqual(eventsOf(restarted), ['2 at 3: -7'])
    assert.equal(restarted.stateHash(), replica.machine.stateHash())
    assert.equal(replica.store.under('e').length, 1)
  })

  it('omit leases that belong to a single key, whose TTL is in the history', async () => {
    const replica = await archiving()
    const { lease: id } = succeeded(
      replica.run({ type: 'put', key: bytes('k'), value: bytes('v'), ttlMs: 3_600_000 }),
    )
    replica.delete('k')
    replica.checkpoint()
    const restarted = await restore(replica.store)
    assert.deepEqual(eventsOf(restarted), [])
    const leases: unknown[] = []
    restarted.changesFrom(2)!.advance(Infinity, (change) => leases.push(leaseOf(change)))
    assert.deepEqual(leases, [{ id, ttlMs: 3_600_000, isOwn: true }, undefined])
  })

  for (const limits of [{ maxUnarchivedEvents: 2 }, { maxUnarchivedBytes: 45 }]) {
    it(`drop the oldest beyond ${Object.keys(limits).join()}`, async () => {
      const replica = await archiving(limits)
      for (const lease of [1n, 2n, 3n, 4n]) {
        grant(replica, lease)
        if (lease % 2n === 1n) replica.checkpoint()
      }
      replica.checkpoint()
      assert.deepEqual(eventsOf(await restore(replica.store)), ['3 at 1: +3', '4 at 1: +4'])
    })
  }

  it('keep going to the newest keys, whatever was proposed concurrently, and after a restart', async () => {
    const replica = await archiving()
    const archive = { ...ARCHIVE.archive, recipients: ['age1'], keyChanges: 1 }
    mirror(replica, { type: 'setArchive', archive })
    assert.ok('code' in replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(ARCHIVE)))
    const rival = { type: 'setArchive', archive: { ...archive, recipients: [] } } as const
    assert.ok('code' in replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(rival)))
    replica.checkpoint()
    assert.deepEqual((await restore(replica.store)).archiveAndStandby.archive, archive)
  })

  it('are dropped when the archive stops, and are not kept while it is off', async () => {
    const replica = await archiving()
    grant(replica, 1n)
    replica.checkpoint()
    mirror(replica, { type: 'setArchive', archive: undefined })
    grant(replica, 2n)
    replica.checkpoint()
    assert.deepEqual(replica.store.under('e'), [])
    mirror(replica, ARCHIVE)
    grant(replica, 3n)
    assert.deepEqual(eventsOf(replica.machine), ['2 at 1: +3'])
  })

  it('start at their feature level, because older nodes would not store them', async () => {
    const replica = await archiving({}, OldLevel.EtcdRules)
    grant(replica, 1n)
    assert.equal(replica.machine.events.latest?.leases[0]?.id, 1n)
    replica.raise()
    grant(replica, 2n)
    assert.deepEqual(eventsOf(replica.machine), ['1 at 1: +2'])
    assert.equal(replica.machine.archiveAndStandby.events.hasOlder, true)
    mirror(replica, { type: 'archived', sequence: 0 })
    assert.equal(replica.machine.archiveAndStandby.events.hasOlder, false)
  })

  it('mark a store as damaged if one is missing', async () => {
    for (const lost of [0, 1]) {
      const replica = await archiving()
      for (const lease of [1n, 2n]) grant(replica, lease)
      replica.checkpoint()
      replica.store.write([[replica.store.under('e')[lost]![0], undefined]])
      await assert.rejects(restore(replica.store), DamagedDataError)
    }
  })
})
