import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DiskError } from '../../src/common/errors.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import type { Replica } from '../../src/replica/replica.ts'
import type { Database, DatabaseOptions } from '../../src/storage/disk.ts'
import type { TransportHandler } from '../../src/transport/transport.ts'
import { ManualClock } from '../support/manual-clock.ts'
import * as messages from '../raft/support/messages.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { decodeCommand } from '../../src/wire/log/command.ts'
import { RecordedWrite } from './support/driven.ts'
import { startLoneReplica } from './support/lone-replica.ts'

/** A disk that can be switched so that all writes fail, or one fails and the rest hang. */
class BreakableDisk extends MemoryDisk {
  state: 'works' | 'fails' | 'failsOnce' | 'hangs' = 'works'

  override async openDatabase(name: string, options: DatabaseOptions): Promise<Database> {
    const database = await super.openDatabase(name, options)
    return {
      getSync: (key) => database.getSync(key),
      getMany: (keys) => database.getMany(keys),
      get: (key) => database.get(key),
      iterator: (range) => database.iterator(range),
      snapshot: () => database.snapshot(),
      compactRange: (from, upTo) => database.compactRange(from, upTo),
      approximateSize: (from, to) => database.approximateSize(from, to),
      close: () => this.#perform(() => database.close()),
      batch: () => {
        const batch = database.batch()
        const write = batch.write.bind(batch)
        batch.write = (options) => this.#perform(() => write(options))
        return batch
      },
    }
  }

  override async replaceFile(name: string, content: Uint8Array): Promise<void> {
    await this.#perform(() => super.replaceFile(name, content))
  }

  async #perform(change: () => Promise<void>): Promise<void> {
    const { state } = this
    if (state === 'failsOnce') this.state = 'hangs'
    if (state === 'fails' || state === 'failsOnce') throw new DiskError('the disk has failed')
    if (state === 'hangs') await new Promise(() => {})
    await change()
  }
}

class Fixture {
  readonly clock = new ManualClock()
  readonly disk = new BreakableDisk()
  replica!: Replica
  handler!: TransportHandler

  static async start(peers: string): Promise<Fixture> {
    const fixture = new Fixture()
    return Object.assign(fixture, await startLoneReplica(peers, fixture.disk, fixture.clock))
  }

  /** A single node that is leader and has changes to checkpoint. */
  static async serving(): Promise<Fixture> {
    const fixture = await Fixture.start('n1=127.0.0.1:8001')
    await fixture.clock.advance(3000)
    const write = new RecordedWrite('k')
    fixture.replica.store.write(decodeCommand(write.data), write)
    await fixture.clock.settle()
    assert.ok(write.succeeded, JSON.stringify(write.responses))
    return fixture
  }
}

describe('a replica that stops', () => {
  it('writes a final checkpoint and reports no error', async () => {
    const { replica, clock } = await Fixture.serving()
    const { checkpointIndex, lastApplied } = replica.view()
    assert.ok(checkpointIndex > 0, "the cluster's identity is written without delay")
    assert.ok(checkpointIndex < lastApplied)
    await replica.stop()
    assert.equal(await replica.stopped, undefined)
    assert.equal(replica.view().checkpointIndex, lastApplied)
    assert.equal(clock.timerCount, 0)
  })

  it('reports a disk error if the final checkpoint cannot be written', async () => {
    const { replica, disk, clock } = await Fixture.serving()
    disk.state = 'fails'
    await replica.stop()
    assert.ok((await replica.stopped) instanceof DiskError)
    assert.equal(clock.timerCount, 0)
  })
})

describe('a replica whose disk fails', () => {
  it('stops by itself', async () => {
    const { replica, disk, clock } = await Fixture.serving()
    disk.state = 'fails'
    await clock.advance(20_000) // a timestamp is due
    assert.ok((await replica.stopped) instanceof DiskError)
  })

  it('stops promptly even if the disk then hangs', async () => {
    const { replica, disk, clock } = await Fixture.serving()
    disk.state = 'failsOnce'
    let reason: unknown
    void replica.stopped.then((error) => (reason = error))
    await clock.advance(20_000)
    assert.equal(disk.state, 'hangs')
    assert.ok(reason instanceof DiskError)
  })

  it('stops if it cannot persist a peer, whose messages must not count', async () => {
    const { replica, disk, handler, clock } = await Fixture.start('n1=127.0.0.1:8001,n2=127.0.0.1:8002')
    disk.state = 'fails'
    const peer = {
      id: 'n2',
      incarnation: 7,
      clientAddress: '',
      starts: [],
      inMajority: false,
      isNew: false,
      featureLevel: NEWEST_LEVEL,
    }
    await assert.rejects(handler.admit(peer), DiskError)
    await clock.settle()
    assert.ok((await replica.stopped) instanceof DiskError)
  })
})

describe('an implausibly high term', () => {
  const BOUND = 2 ** 40
  const TYPES = [
    ...(['vote', 'preVote', 'voteReply', 'preVoteReply'] as const),
    ...(['append', 'appendReply', 'heartbeat', 'heartbeatReply', 'timeoutNow'] as const),
    ...(['readIndex', 'readIndexReply'] as const),
  ]

  it('is rejected in every message and snapshot, and never stored', async () => {
    const { replica, handler, clock } = await Fixture.start('n1=127.0.0.1:8001,n2=127.0.0.1:8002')
    const term = BOUND + 1
    for (const type of TYPES) {
      const fault = handler.receive([messages.heartbeat(), messages[type]({ term })], 'n2', 1)
      assert.match(fault!, /^its term 1099511627777 is impossibly far ahead of \w+'s term 0/, type)
    }
    const answer = await handler.snapshots.offered('n2', { term, id: 1, meta: Buffer.alloc(0) })
    assert.equal(answer.type, 'refuse')
    await clock.settle()
    assert.deepEqual(replica.view().hardState, { currentTerm: 0, votedFor: undefined })
    await replica.stop()
  })

  it('is far beyond any term that a node could have missed', async () => {
    const { replica, handler, clock } = await Fixture.start('n1=127.0.0.1:8001,n2=127.0.0.1:8002')
    // From here on the node participates.
    handler.connected({
      ...{ id: 'n2', incarnation: 7, clientAddress: '', starts: [], inMajority: false, isNew: true },
      featureLevel: NEWEST_LEVEL,
    })
    assert.equal(handler.receive([messages.heartbeat({ term: BOUND })], 'n2', 1), undefined)
    await clock.settle()
    assert.equal(replica.view().term, BOUND)
    await replica.stop()
  })
})
