import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import type { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { ApplyResult, ChangeRead, KeyEntry, Operation } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { encodeExpiry } from '../../src/wire/log/expiry.ts'
import { encodeRecovery } from '../../src/wire/exchange/fast-writes.ts'
import {
  type ArchiveOrStandbyChange,
  archiveOrStandbyChange,
  NO_ARCHIVE_OR_STANDBY,
} from '../../src/wire/recovery/archive-and-standby.ts'
import { EMPTY_RECORD, type RevisionRecord } from '../../src/wire/recovery/revision-record.ts'
import { accessTable } from '../../src/wire/access/access-control.ts'
import {
  bytes,
  changesOf,
  hashOf,
  inherit,
  MemoryReader,
  put,
  Replica,
  restore,
  succeeded,
} from './support.ts'

const FOLLOW = { type: 'follow', source: 'a:1', sourceId: bytes('id'), prefix: bytes('') } as const
const COPY = { type: 'copy', revision: 1, entries: [], leases: [], deleted: [], isLast: true } as const

const mirror = (replica: Replica, change: ArchiveOrStandbyChange): ApplyResult =>
  replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(change))
const replay = (replica: Replica, ...records: RevisionRecord[]): ApplyResult =>
  mirror(replica, { type: 'replay', records })
const reasonOf = (result: ApplyResult): string | undefined => ('code' in result ? result.reason : undefined)

function entryOf(key: string, modRevision: number, lease = 0n): KeyEntry {
  return {
    key: bytes(key),
    value: bytes(`${modRevision}`),
    createRevision: 2,
    modRevision,
    version: 1,
    lease,
  }
}

function recordOf(revision: number, key: string, lease = 0n): RevisionRecord {
  return { ...EMPTY_RECORD, revision, changes: [entryOf(key, revision, lease)] }
}

async function standby(): Promise<Replica> {
  const replica = await Replica.create()
  succeeded(mirror(replica, FOLLOW))
  succeeded(mirror(replica, COPY))
  return replica
}

function rest(cursor: ChangeRead): string[] {
  const found: string[] = []
  while (cursor.advance(1, ({ revision, key }) => found.push(`${revision} ${key.toString()}`)));
  return found
}

const historyOf = (machine: KvStateMachine): string[] =>
  rest(machine.changesFrom(machine.compactedRevision + 1)!)

describe('a replay', () => {
  it('skips what the store already has, joins parts, and refuses a batch with a gap', async () => {
    const replica = await Replica.create()
    const parts = [
      { ...recordOf(3, 'b'), more: true },
      { ...recordOf(3, 'c'), offset: 1 },
    ]
    for (const wrong of [...parts, recordOf(4, 'd')])
      assert.equal(reasonOf(replay(replica, recordOf(2, 'a'), wrong)), 'INVALID_REQUEST')
    assert.equal(replica.value('a'), undefined)
    succeeded(replay(replica, recordOf(2, 'a'), ...parts))
    succeeded(replay(replica, ...parts, recordOf(4, 'd')))
    assert.deepEqual(historyOf(replica.machine), ['2 a', '3 b', '3 c', '4 d'])
    assert.equal(reasonOf(mirror(replica, FOLLOW)), 'INVALID_REQUEST')
  })

  it("keeps permissions that are newer than a record's", async () => {
    const replica = await Replica.create()
    const withRole = (name: string, changes: number): RevisionRecord => ({
      ...{ ...EMPTY_RECORD, revision: 1 },
      rights: accessTable.encode({ enabled: false, users: [], roles: [{ name, permissions: [] }], changes }),
    })
    succeeded(replay(replica, withRole('new', 2)))
    succeeded(replay(replica, withRole('old', 1)))
    assert.equal(replica.machine.accessControl.table.roles[0]?.name, 'new')
  })

  it('yields the same state however its records are split into entries', async () => {
    const leases = [{ id: 7n, ttlMs: 1000, isOwn: false }]
    const records = [{ ...recordOf(2, 'a', 7n), leases }, recordOf(3, 'b', 8n)]
    const hashes = new Set<string>()
    for (const cut of [0, 1, 2]) {
      const replica = await Replica.create()
      succeeded(replay(replica, ...records.slice(0, cut)))
      succeeded(replay(replica, ...records.slice(cut)))
      hashes.add(replica.machine.stateHash())
    }
    assert.equal(hashes.size, 1)
  })

  it("is the only way to change a standby's keys until it is promoted", async () => {
    const replica = await standby()
    succeeded(replay(replica, recordOf(5, 'a', 7n)))
    const writes: Operation[] = [
      put('b', ''),
      { type: 'revokeLease', lease: 7n },
      { type: 'grantLease', lease: 0n, ttlMs: 1 },
    ]
    for (const write of writes) assert.equal(reasonOf(replica.run(write)), 'READ_ONLY')
    const expire = () => replica.apply(EntryKind.Expiry, encodeExpiry({ decidedAt: 99, leases: [7n] }))
    expire()
    const fast = encodeCommand({
      session: replica.open(),
      sequence: 1,
      firstUnacked: 1,
      operation: put('b', ''),
      fast: true,
    })
    replica.apply(EntryKind.Recovery, encodeRecovery([fast]))
    succeeded(mirror(replica, { type: 'promote', firstRevision: 1000, force: false }))
    expire()
    assert.deepEqual(historyOf(replica.machine), ['5 a', '1001 a'])
  })

  it('gives a restored cluster the history, but no archive or source', async () => {
    const replica = await standby()
    succeeded(
      mirror(replica, {
        type: 'setArchive',
        archive: { location: '/a', folder: 'b', lagMs: 1, keepMs: 2, recipients: [] },
      }),
    )
    succeeded(replay(replica, recordOf(5, 'a'), { ...EMPTY_RECORD, revision: 9 }))
    replica.checkpoint()
    inherit(replica.store, 100)
    const restored = await restore(replica.store)
    assert.deepEqual(restored.archiveAndStandby, { ...NO_ARCHIVE_OR_STANDBY, sparseUpTo: 9 })
    assert.deepEqual(historyOf(restored), ['5 a'])
  })

  it('of arbitrary entries, valid or not, yields the same state across checkpoints, cleaning and restarts', async () => {
    const id = fc.constantFrom(0n, 0n, 7n, 8n)
    const change = fc.record({
      key: fc.constantFrom(...'abcd'),
      age: fc.nat(3),
      lease: id,
      isGone: fc.constantFrom(false, false, true),
    })
    const step = fc.record({
      kind: fc.nat(39),
      jump: fc.constantFrom(-1, 0, 1, 1, 2, 5, 70_000),
      changes: fc.array(change, { maxLength: 3 }),
      leases: fc.array(fc.record({ id: fc.constantFrom(7n, 8n), ttlMs: fc.nat(9), isOwn: fc.boolean() }), {
        maxLength: 1,
      }),
      ended: id,
      isLast: fc.constantFrom(true, true, false),
      upkeep: fc.constantFrom('none', 'checkpoint', 'checkpoint', 'restart'),
    })
    const tuning = { rowChanges: 3, maxTombstones: 0, workPerTurn: 2 }
    const accepted = new Set<number>()
    const property = fc.property(fc.array(step, { minLength: 40, maxLength: 60 }), async (steps) => {
      const steady = await standby()
      const { machine, log } = steady
      const live = machine.changesFrom(2)!
      const seen: string[] = []
      const store = new MemoryReader()
      let other = await restore(store, {}, tuning)
      for (const { kind, jump, changes, leases, ended, isLast, upkeep } of steps) {
        const revision = machine.revision + jump
        const entries = changes.map(({ key, age, lease, isGone }) => ({
          ...entryOf(key, Math.max(0, revision - age), lease),
          isGone,
        }))
        const act = (): ApplyResult => {
          if (kind === 20) return mirror(steady, { type: 'promote', firstRevision: revision, force: isLast })
          if (kind === 21) return steady.put('a', 'own')
          if (kind === 22) return steady.run({ type: 'compact', revision: machine.revision - 1 })
          const deleted = entries.filter(({ isGone }) => isGone).map(({ key }) => key)
          if (kind > 28)
            return mirror(steady, {
              ...COPY,
              revision,
              entries: entries.filter(({ isGone }) => !isGone),
              deleted,
              leases,
              isLast,
            })
          const recorded = entries.map((entry) => (entry.isGone ? { ...entry, value: undefined } : entry))
          return replay(steady, {
            ...EMPTY_RECORD,
            revision,
            changes: recorded,
            leases,
            endedLeases: [ended],
          })
        }
        const before = machine.stateHash()
        if ('code' in act()) assert.equal(machine.stateHash(), before)
        else accepted.add(kind)
        seen.push(...rest(live))
        assert.equal(live.next, machine.revision + 1)
        if (upkeep === 'restart') other = await restore(store, {}, tuning)
        for (const entry of log.entries.slice(other.applied.index)) other.apply(entry)
        while (other.tidy());
        if (upkeep === 'checkpoint') {
          store.write(changesOf(other.freeze()!))
          other.checkpointWritten()
          // This is how a snapshot is verified.
          assert.equal(await hashOf(store, other), machine.stateHash())
        }
        assert.equal(other.stateHash(), machine.stateHash())
        assert.deepEqual(
          historyOf(other),
          seen.filter((line) => parseInt(line) > machine.compactedRevision),
        )
      }
    })
    await fc.assert(property, { seed: 41, numRuns: 40 })
    assert.equal(accepted.size, 40)
  })
})
