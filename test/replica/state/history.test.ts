import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { RetentionPolicy, CompactionPolicy } from '../../../src/kv/history/retention.ts'
import type { PastRead, StateMachine } from '../../../src/kv/types.ts'
import {
  COMPACTION_INTERVAL_MS,
  HOLD_MS,
  CompactionSchedule,
} from '../../../src/replica/state/compaction-schedule.ts'
import { LongReads } from '../../../src/replica/reads/long-reads.ts'
import type { PendingRead } from '../../../src/replica/pending.ts'
import { tooBusy } from '../../../src/replica/refusals.ts'
import { type ErrorDetail, refusal } from '../../../src/wire/errors/error-detail.ts'
import type { ReadResponse } from '../../../src/wire/keys/reads.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { DriverFixture, RecordedWrite } from '../support/driven.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'

const STOPPING = { ...tooBusy(), code: 'UNAVAILABLE' } as const

/** A historical read that takes a given number of slices. */
class SlowRead implements PastRead {
  readonly #outcome: readonly [] | ErrorDetail | Error
  pieces = 0
  readonly #wanted: number

  constructor(wanted: number, outcome: readonly [] | ErrorDetail | Error = []) {
    this.#wanted = wanted
    this.#outcome = outcome
  }

  advance(maxBytes: number): readonly [] | ErrorDetail | undefined {
    if (maxBytes > 0) this.pieces++
    if (this.pieces < this.#wanted) return undefined
    if (this.#outcome instanceof Error) throw this.#outcome
    return this.#outcome
  }
}

/** A read at revision 7, and its outcome. */
class Call implements PendingRead {
  readonly body = { keys: [], revision: 7, consistency: 'linearizable' } as const
  readonly responses: (number | ErrorDetail)[] = []

  succeed({ revision, entries }: ReadResponse): void {
    assert.deepEqual(entries, [])
    this.responses.push(revision)
  }

  fail(error: ErrorDetail): void {
    this.responses.push(error)
  }
}

function queue() {
  const clock = new ManualClock()
  const failures: unknown[] = []
  return {
    clock,
    failures,
    reads: new LongReads({
      scheduler: new Scheduler(clock),
      state: { machine: { isBusy: false } as StateMachine },
      scanned() {},
      failed: (error) => failures.push(error),
    }),
  }
}

const COMPACTED: ErrorDetail = { ...refusal('COMPACTED', 'in words'), oldestRevision: 5 }

describe('historical reads', () => {
  it('complete immediately if they cost nothing, and refusals include the oldest revision', () => {
    const { reads } = queue()
    const [one, other] = [new Call(), new Call()]
    reads.submit(new SlowRead(0), one)
    reads.submit(new SlowRead(0, COMPACTED), other)
    assert.deepEqual(one.responses, [7])
    const detail = { code: 'COMPACTED', message: 'in words', notExecuted: true, leader: undefined }
    assert.deepEqual(other.responses, [{ ...detail, oldestRevision: 5 }])
  })

  it('take turns, so a long one does not block the others', async () => {
    const { clock, reads } = queue()
    const order: string[] = []
    const begin = (name: string, pieces: number): void => {
      const reply = new Call()
      reply.succeed = () => void order.push(name)
      reads.submit(new SlowRead(pieces), reply)
    }
    begin('long', 40)
    begin('short', 3)
    begin('middling', 10)
    begin('shorter', 2)
    await clock.settle()
    assert.deepEqual(order, ['shorter', 'short', 'middling', 'long'])
  })

  it('are refused when too many are waiting or the node stops', async () => {
    const { clock, reads } = queue()
    const waiting = Array.from({ length: 1000 }, () => new Call())
    for (const reply of waiting) reads.submit(new SlowRead(2, COMPACTED), reply)
    const late = new Call()
    reads.submit(new SlowRead(2), late)
    assert.equal((late.responses[0] as ErrorDetail).code, 'RESOURCE_EXHAUSTED')
    reads.stop(STOPPING)
    reads.submit(new SlowRead(0), late)
    await clock.settle()
    assert.equal((late.responses[1] as ErrorDetail).code, 'UNAVAILABLE')
    for (const { responses } of waiting) assert.deepEqual(responses, [STOPPING])
  })

  it("take turns by connection, and are not refused because of another connection's reads", async () => {
    const { clock, reads } = queue()
    const flood = Array.from({ length: 1001 }, () => Object.assign(new Call(), { connection: 1 }))
    for (const call of flood) reads.submit(new SlowRead(5), call)
    let before = -1
    const other = Object.assign(new Call(), { connection: 2 })
    other.succeed = () => void (before = flood.filter(({ responses }) => responses[0] === 7).length)
    reads.submit(new SlowRead(5), other)
    await clock.settle()
    assert.equal(before, 0)
  })

  it('stop when their client disconnects', async () => {
    const { clock, failures, reads } = queue()
    const call = Object.assign(new Call(), { congested: false })
    reads.submit(new SlowRead(2, new Error('it was read to its end')), call)
    call.congested = true
    await clock.settle()
    assert.deepEqual([failures, call.responses.length], [[], 1])
  })

  it('stop the node if history is unreadable, and get a response when it stops', async () => {
    const { clock, failures, reads } = queue()
    const error = new Error('damaged')
    const [one, other] = [new Call(), new Call()]
    reads.submit(new SlowRead(2, error), one)
    reads.submit(new SlowRead(2), other)
    await clock.settle()
    assert.deepEqual(failures, [error])
    assert.deepEqual([one.responses, other.responses], [[], []])
    reads.stop(STOPPING)
    assert.deepEqual([one.responses, other.responses], [[STOPPING], [STOPPING]])
  })
})

describe('compaction by the leader', () => {
  const settings = { autoCompaction: true, historyRevisions: 1, historyMs: 1, maxHistoryBytes: 1 }

  function schedule(overrides: object = {}) {
    const clock = new ManualClock()
    const machine = {
      target: 7 as number | undefined,
      revision: 8,
      accessControl: { limits: { rateLimits: [] as object[] } },
      compactedRevision: 0,
      compactionTarget: (policy: RetentionPolicy) =>
        policy.historyMs === Infinity ? undefined : machine.target,
    }
    const limit = {
      policy: { ...settings, maxIndexBytes: Infinity, ...overrides },
      isLow: false,
      isPressed: false,
      check() {},
    }
    const state = { machine: machine as unknown as StateMachine }
    return {
      clock,
      machine,
      limit,
      schedule: new CompactionSchedule(state, clock, limit, { ...settings, ...overrides }),
    }
  }

  it('runs periodically if there is something to compact', async () => {
    const { clock, machine, schedule: compaction } = schedule()
    assert.equal(compaction.due(), undefined)
    await clock.advance(COMPACTION_INTERVAL_MS)
    machine.target = undefined
    assert.equal(compaction.due(), undefined)
    machine.target = 7
    assert.equal(compaction.due(), 7)
    assert.equal(compaction.due(), undefined)
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.due(), 7)
  })

  it('runs sooner if history far exceeds its space limit', async () => {
    const { clock, machine, schedule: compaction } = schedule({ maxHistoryBytes: 100 })
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.due(), 7)
    let historyBytes = 125
    machine.compactionTarget = ({ maxHistoryBytes }: RetentionPolicy) =>
      historyBytes > maxHistoryBytes ? 9 : undefined
    assert.equal(compaction.due(), undefined)
    historyBytes = 126
    assert.equal(compaction.due(), 9)
  })

  it('keeps a revision that a client is paging through, for a limited time and within bounds', async () => {
    const { clock, machine, schedule: compaction } = schedule({ maxHistoryBytes: 100 })
    const asked: RetentionPolicy[] = []
    let forced: number | undefined
    machine.target = 7
    machine.compactionTarget = (policy: RetentionPolicy) => {
      asked.push(policy)
      return policy.historyMs === Infinity ? forced : 7
    }
    await clock.advance(COMPACTION_INTERVAL_MS)
    compaction.hold(5)
    compaction.hold(6)
    assert.equal(compaction.due(), 5)
    assert.equal(asked.at(-1)!.maxHistoryBytes, 200)
    await clock.advance(COMPACTION_INTERVAL_MS)
    forced = 6
    assert.equal(compaction.due(), 6, 'it may hold on to twice the space')
    forced = undefined
    await clock.advance(HOLD_MS - COMPACTION_INTERVAL_MS)
    compaction.hold(6)
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.due(), 6, '5 was asked for too long ago')
    await clock.advance(HOLD_MS + 1)
    assert.equal(compaction.due(), 7)
  })

  it('keeps that revision while a byte limit may delay the next page, unless space is short', async () => {
    const { clock, limit, machine, schedule: compaction } = schedule()
    machine.accessControl.limits.rateLimits.push({ bytesPerSecond: 1024, mode: 'enforce' })
    compaction.hold(5)
    await clock.advance(5 * HOLD_MS)
    compaction.hold(6)
    assert.equal(compaction.due(), 5)
    await clock.advance(2 * HOLD_MS)
    assert.equal(compaction.due(), 6)
    limit.isPressed = true
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.due(), 7)
  })

  it('waits for the archive as long as space allows', async () => {
    const { clock, machine, schedule: compaction } = schedule()
    let forced = 0
    machine.compactionTarget = ({ historyMs }: RetentionPolicy) => (historyMs === Infinity ? forced : 7)
    compaction.retain({ neededAfter: () => 4, release: () => undefined, hurry: () => false })
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.due(), 4)
    forced = 6
    assert.equal(compaction.due(), 6)
  })

  it('does not wait for the archive while a disk is nearly full', async () => {
    const { clock, limit, schedule: compaction } = schedule()
    compaction.retain({ neededAfter: () => 4, release: () => undefined, hurry: () => false })
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.canWait, true)
    limit.isLow = true
    assert.equal(compaction.canWait, false)
    assert.equal(compaction.due(), 7)
  })

  it('waits for an archive that is catching up, however little room there is', async () => {
    const { clock, limit, machine, schedule: compaction } = schedule()
    let hurried = 0
    machine.compactionTarget = () => 7
    limit.isLow = true
    compaction.retain({ neededAfter: () => 4, release: () => undefined, hurry: () => ++hurried > 0 })
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.deepEqual([compaction.due(), hurried], [4, 1])
  })

  it('includes the latest revision only if writes may be refused, and not immediately', async () => {
    const { clock, limit, machine, schedule: compaction } = schedule()
    machine.compactionTarget = ({ includesLatest }: CompactionPolicy) =>
      includesLatest ? machine.revision : undefined
    const dueLater = () => clock.advance(COMPACTION_INTERVAL_MS).then(() => compaction.due())
    assert.deepEqual([await dueLater(), await dueLater()], [undefined, undefined])
    limit.isPressed = true
    machine.revision = 9
    assert.deepEqual([await dueLater(), await dueLater()], [undefined, 9])
  })

  it('waits on time only for history that will expire by age', () => {
    const isWaiting = (overrides: object): boolean => {
      const { machine, schedule: compaction } = schedule(overrides)
      machine.compactionTarget = ({ historyMs }) => (historyMs === 0 ? 7 : undefined)
      return compaction.isWaiting
    }
    const cases = [
      { historyMs: 60_000 },
      { historyMs: Infinity },
      { historyMs: 60_000, autoCompaction: false },
    ]
    assert.deepEqual(cases.map(isWaiting), [true, false, false])
  })

  it('can be turned off', async () => {
    const { clock, schedule: compaction } = schedule({ autoCompaction: false })
    await clock.advance(COMPACTION_INTERVAL_MS)
    assert.equal(compaction.due(), undefined)
  })

  it('goes through the log, with a timestamp', async () => {
    const driven = await DriverFixture.leading()
    for (let i = 0; i < 5; i++) driven.driver.write(new RecordedWrite('k', `${i}`))
    driven.compactTo = 3
    await driven.clock.advance(500)
    assert.equal(driven.machine.compactedRevision, 0)
    await driven.clock.advance(1000)
    assert.equal(driven.machine.compactedRevision, 3)
    assert.equal(driven.machine.revision, 6)
  })
})
