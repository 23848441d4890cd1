import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { ArchiveManager } from '../../src/backup/archive/writer/archive-manager.ts'
import type { JournalPage } from '../../src/backup/archive/writer/journal-file.ts'
import type { LogEntry } from '../../src/raft/types.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'
import type { Replica } from '../../src/replica/replica.ts'
import type { RetentionHold } from '../../src/replica/state/compaction-schedule.ts'
import { whileLeader } from '../../src/replica/while-leader.ts'
import { ManualClock } from '../support/manual-clock.ts'
import type { RoleStatus } from '../../src/raft/boundary.ts'
import type { ApplyResult } from '../../src/kv/types.ts'

/** A follower in term 1 without an archive. */
function fakeReplica() {
  const events = new ReplicaEvents()
  const machine = { applied: { index: 1, term: 1 }, archiveAndStandby: {}, revision: 1 }
  const holds = new Set<RetentionHold>()
  const retain = (hold: RetentionHold) => {
    holds.add(hold)
    return () => holds.delete(hold)
  }
  const fields = {
    events,
    machine,
    status: { role: 'follower', term: 1 },
    isStopping: false,
    compaction: { retain },
    view: () => ({ lastIndex: 1 }),
  }
  return {
    replica: fields as unknown as Replica,
    holds,
    become(role: string, term: number, isStopping = false): void {
      Object.assign(fields, { status: { role, term }, isStopping })
      if (isStopping) for (const listener of events.stopping.listeners) listener()
      else for (const listener of events.status.listeners) listener({ role, term } as RoleStatus)
    },
    apply(term: number): void {
      machine.applied = { index: machine.applied.index + 1, term }
      for (const listener of events.applied.listeners)
        listener(machine.applied as LogEntry, {} as ApplyResult)
    },
    setArchive(location: string | undefined): void {
      machine.archiveAndStandby = { archive: location && { location } }
      for (const listener of events.archiveAndStandby.listeners) listener()
    },
  }
}

describe('whileLeader', () => {
  function started() {
    const fake = fakeReplica()
    const log: string[] = []
    const end = whileLeader(
      fake.replica,
      ({ archive }) => archive?.location,
      (signal, location) => {
        log.push(`start ${location}`)
        signal.addEventListener('abort', () => log.push(`abort ${location}`))
      },
    )
    return {
      ...fake,
      end,
      taken: () => log.splice(0),
      onWritePath: () => fake.replica.events.applied.listeners,
    }
  }

  it('starts once the leader has applied an entry of its own term', () => {
    const node = started()
    node.setArchive('a')
    node.become('leader', 2)
    node.apply(1)
    assert.deepEqual(node.taken(), [])
    node.apply(2)
    node.apply(2)
    assert.deepEqual(node.taken(), ['start a'])
    assert.deepEqual(node.onWritePath(), [])
  })

  it('does not listen to entries while the setting is off, or after a short leadership', () => {
    const node = started()
    node.become('leader', 2)
    assert.deepEqual(node.onWritePath(), [])
    node.setArchive('a')
    node.become('follower', 2)
    assert.deepEqual(node.onWritePath(), [])
    assert.deepEqual(node.taken(), [])
  })

  it('aborts when the setting, the term or the role changes, or the node stops', () => {
    const node = started()
    node.become('leader', 1)
    for (const location of ['a', 'a', 'b', undefined, 'c']) node.setArchive(location)
    assert.deepEqual(node.taken(), ['start a', 'abort a', 'start b', 'abort b', 'start c'])
    node.become('leader', 2)
    assert.deepEqual(node.taken(), ['abort c'])
    node.apply(2)
    node.become('follower', 2)
    assert.deepEqual(node.taken(), ['start c', 'abort c'])
    node.become('leader', 3)
    node.apply(3)
    node.become('leader', 3, true)
    assert.deepEqual(node.taken(), ['start c', 'abort c'])
  })

  it('can be stopped permanently', () => {
    const node = started()
    node.become('leader', 1)
    node.setArchive('a')
    node.end()
    node.setArchive('b')
    assert.deepEqual(node.taken(), ['start a', 'abort a'])
  })
})

describe('the archive', () => {
  const manage = (replica: Replica, append: (page: JournalPage) => void = () => {}) =>
    new ArchiveManager({
      maxJournalBytes: Infinity,
      replica,
      dataDir: '',
      author: { clusterId: Buffer.from('id'), clusterName: 'c', nodeId: 'n1', version: '1' },
      clock: new ManualClock(),
      logger: pino({ level: 'silent' }),
      journal: { written: Promise.resolve(), read: async () => [], append, remove() {} },
    }).start()

  it('knows that its journal is incomplete if it was turned on within a snapshot', async () => {
    const lostUpTo: number[] = []
    for (const isSnapshot of [false, true]) {
      const node = fakeReplica()
      await manage(node.replica, (page) => lostUpTo.push(page.lostUpTo))
      const archiveAndStandby = { archive: { location: 'a' } }
      const installed = { applied: { index: 9, term: 1 }, revision: 7, archiveAndStandby }
      if (isSnapshot) Object.assign(node.replica, { machine: installed })
      node.setArchive('a')
      installed.archiveAndStandby = {} as typeof archiveAndStandby
      node.setArchive(undefined)
    }
    assert.deepEqual(lostUpTo, [-1, 7])
  })

  it('listens to entries and holds history only while it is on', async () => {
    const node = fakeReplica()
    const { replica, holds } = node
    await manage(replica)
    const state = () => [
      replica.events.applied.listeners.length,
      [...holds].map((hold) => hold.neededAfter()),
    ]
    assert.deepEqual(state(), [0, []])
    for (const location of ['a', 'b']) node.setArchive(location)
    assert.deepEqual(state(), [1, [0]], 'without an archiver, all history is needed')
    node.setArchive(undefined)
    assert.deepEqual(state(), [0, []])
  })
})
