import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../../src/kv/access/access-control.ts'
import type { PastRead, StateMachine } from '../../../src/kv/types.ts'
import type { PendingRead } from '../../../src/replica/pending.ts'
import { stateReplaced, tooBusy } from '../../../src/replica/refusals.ts'
import { WaitingReads } from '../../../src/replica/reads/waiting-reads.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { NO_ARCHIVE_OR_STANDBY } from '../../../src/wire/recovery/archive-and-standby.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'

const STOPPING = { ...tooBusy(), code: 'UNAVAILABLE' } as const

/** A state with no keys, whose historical reads never finish. */
class Machine {
  readonly archiveAndStandby = NO_ARCHIVE_OR_STANDBY
  readonly accessControl = AccessControl.NONE
  readonly revision = 7

  readonly applied = { index: 0 }

  get(): undefined {}

  readAt(): PastRead {
    return { advance: () => undefined }
  }
}

/** Serves reads on a manual clock, and records which were served in which turn. */
class Fixture {
  readonly clock = new ManualClock()
  readonly failures: unknown[] = []
  readonly log: string[] = []
  readonly reads = new WaitingReads({
    state: { machine: new Machine() as unknown as StateMachine },
    scheduler: new Scheduler(this.clock),
    maxResponseBytes: 1000,
    leases: { earlyRenewals: () => () => true, serveQuery: () => void this.log.push('renewal') },
    entryBefore: () => 0,
    scanned() {},
    unreadable: () => ({ ...STOPPING, message: 'unreadable' }),
    failed: (error) => this.failures.push(error),
  })

  /** A read that takes `milliseconds`, or fails with `error`. */
  call(name: string, milliseconds: number, error?: Error, revision = 0): PendingRead {
    const { clock, log } = this
    return {
      body: {
        consistency: 'linearizable',
        revision,
        get keys() {
          clock.spend(milliseconds)
          if (error !== undefined) throw error
          return [Buffer.from('k')]
        },
      },
      succeed(answer) {
        assert.deepEqual(answer, { revision: 7, entries: [undefined] })
        log.push(name)
      },
      fail: ({ message }) => void log.push(`${name}: ${message}`),
    }
  }

  /** A round that a majority has confirmed. */
  confirmed(...calls: PendingRead[]): void {
    for (const call of calls) this.reads.add(call)
    const log = { commitIndex: 0, unapplied: [] }
    for (const id of this.reads.startRounds()) if (id !== undefined) this.reads.confirmed(id, log)
  }

  /** Returns the events since the last call. */
  take(): string[] {
    return this.log.splice(0)
  }
}

describe('confirmed reads', () => {
  it('that are cheap are all served immediately', () => {
    const stage = new Fixture()
    stage.confirmed(...Array.from({ length: 1000 }, () => stage.call('read', 0)))
    assert.equal(stage.take().length, 1000)
    assert.equal(stage.reads.count, 0)
  })

  it('that are slow are served in order over several turns, each after all other work', async () => {
    const stage = new Fixture()
    const { clock, reads } = stage
    stage.confirmed(...['a', 'b', 'c', 'd', 'e', 'f', 'g'].map((name) => stage.call(name, 2)))
    assert.deepEqual(stage.take(), ['a', 'b', 'c'])
    assert.deepEqual([reads.count, reads.ready.size], [4, 4])
    // A read that arrives meanwhile waits its turn.
    reads.ready.push(stage.call('stale', 0))
    reads.ready.serve()
    stage.confirmed(stage.call('h', 1))
    assert.deepEqual([stage.take(), reads.ready.size], [[], 6])
    clock.soon(() => stage.log.push('something else'))
    await clock.settle()
    assert.deepEqual(stage.take(), ['d', 'e', 'f', 'something else', 'g', 'stale', 'h'])
    assert.equal(reads.count, 0)
  })

  it("from a light connection bypass a heavy one's backlog, and renewals do not wait at all", async () => {
    const stage = new Fixture()
    const from = (connection: number, name: string, ms: number) => ({ ...stage.call(name, ms), connection })
    stage.confirmed(...[1, 2, 3, 4, 5].map((n) => from(1, `h${n}`, 4)))
    const leases = { leases: [1n], keys: false, renew: true }
    const renewal = {
      ...from(1, '', 0),
      body: { keys: [], consistency: 'linearizable', revision: 0, leases },
    } as const
    const light = from(2, 'light', 0)
    assert.deepEqual(
      [from(1, '', 0), light, renewal].map((read) => stage.reads.ready.mayExceedLimit(read)),
      [false, true, true],
    )
    stage.confirmed(light, renewal)
    assert.deepEqual(stage.take(), ['h1', 'h2', 'renewal'])
    await stage.clock.settle()
    assert.deepEqual(stage.take(), ['h3', 'light', 'h4', 'h5'])
  })

  it('are served at least one per turn, however long each takes', async () => {
    const stage = new Fixture()
    stage.confirmed(stage.call('a', 100), stage.call('b', 100), stage.call('c', 0))
    assert.deepEqual(stage.take(), ['a'])
    await stage.clock.settle()
    assert.deepEqual(stage.take(), ['b', 'c'])
  })

  it('are each refused once if the node stops before their turn', async () => {
    const stage = new Fixture()
    stage.confirmed(stage.call('a', 9), stage.call('b', 9))
    stage.reads.add(stage.call('c', 9))
    stage.reads.stop(STOPPING)
    await stage.clock.settle()
    const refused = ['b', 'c'].map((name) => `${name}: ${STOPPING.message}`)
    assert.deepEqual([stage.take(), stage.reads.count], [['a', ...refused], 0])
  })

  it('are refused if historical and served if current when the state is replaced', async () => {
    const stage = new Fixture()
    stage.confirmed(stage.call('past', 0, undefined, 5), stage.call('present', 0))
    assert.deepEqual(stage.take(), ['present'])
    stage.reads.ready.stateReplaced()
    assert.deepEqual(stage.take(), [`past: ${stateReplaced().message}`])
  })

  it('are refused in any turn if the state is unreadable, and the node is notified', async () => {
    const stage = new Fixture()
    const error = new Error('damaged')
    stage.confirmed(stage.call('a', 9), stage.call('b', 0, error), stage.call('c', 0))
    await stage.clock.settle()
    assert.deepEqual(stage.take(), ['a', 'b: unreadable', 'c: unreadable'])
    assert.deepEqual([stage.failures, stage.reads.count], [[error], 0])
    assert.throws(() => stage.confirmed(stage.call('d', 0, error), stage.call('e', 0)), error)
    assert.deepEqual(stage.take(), ['d: unreadable', 'e: unreadable'])
  })
})
