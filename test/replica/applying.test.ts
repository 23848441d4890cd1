import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EntryKind, LOG_START, type LogEntry } from '../../src/raft/types.ts'
import { Applier } from '../../src/replica/state/applier.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { endOf } from '../support/entries.ts'
import { DriverFixture, RecordedWrite } from './support/driven.ts'
import { Scheduler } from '../../src/common/scheduler.ts'

function entries(count: number): readonly LogEntry[] {
  const { data } = new RecordedWrite('k')
  return sealEntries(
    LOG_START,
    1,
    Array.from({ length: count }, () => ({ kind: EntryKind.Command, data })),
  )
}

/** Makes each entry take `milliseconds` to apply. `first` runs when the first entry is applied. */
function slow({ machine, clock }: DriverFixture, milliseconds: number, first = (): void => {}): void {
  const apply = machine.applyPart.bind(machine)
  let count = 0
  machine.applyPart = (entry) => {
    clock.spend(milliseconds)
    if (++count === 1) first()
    return apply(entry)
  }
}

describe('applying entries', () => {
  it('runs in time slices of at least one entry, in log order', async () => {
    const clock = new ManualClock()
    const applied: number[] = []
    let milliseconds = 3
    const applying = new Applier(new Scheduler(clock), ({ index }) => {
      clock.spend(milliseconds)
      applied.push(index)
      return true
    })
    assert.equal(applying.runTurn(), undefined)
    applying.enqueue(entries(6))
    assert.deepEqual([applying.runTurn()?.index, applying.waiting], [3, true])
    assert.throws(
      () => applying.enqueue(entries(1)),
      /previous entries must be applied before new ones are queued/,
    )
    milliseconds = 1000
    assert.equal(applying.runTurn()?.index, 4)
    await clock.settle()
    milliseconds = 0
    assert.deepEqual([applying.runTurn()?.index, applying.waiting], [6, false])
    assert.deepEqual(applied, [1, 2, 3, 4, 5, 6])
    applying.enqueue(entries(2))
    applying.drop()
    assert.deepEqual([applying.runTurn(), applying.waiting], [undefined, false])
  })

  it('yields to the driver between slow entries, and responds to each once it is applied', async () => {
    const driven = await DriverFixture.leading()
    // Only the first write needs a stamp.
    driven.driver.write(new RecordedWrite('first'))
    await driven.clock.settle()
    const writes = Array.from({ length: 5 }, (_, i) => new RecordedWrite(`k${i}`))
    const answered = (): number => writes.filter(({ responses }) => responses.length > 0).length
    const seen: number[] = []
    const look = (): void => {
      seen.push(answered())
      if (answered() < 5) driven.clock.soon(look)
    }
    slow(driven, 5, () => driven.clock.soon(look))
    for (const write of writes) driven.driver.write(write)
    await driven.clock.settle()
    assert.ok(writes.every(({ succeeded }) => succeeded))
    assert.deepEqual(seen, [2, 4, 5], 'two at a time, and something else in between')
    assert.deepEqual(driven.failures, [])
  })

  it('stops when a snapshot replaces the remaining entries', async () => {
    const driven = await DriverFixture.create(['n1', 'n2', 'n3'])
    const log = entries(12)
    const snapshot = {
      from: 'n2',
      term: 1,
      position: endOf(log),
      configuration: undefined,
      directory: 'snapshot',
    } as const
    let received: Promise<boolean> | undefined
    slow(driven, 30, () => {
      // At this point the first entry is applied and the others are still waiting.
      queueMicrotask(() => {
        received = driven.driver.receiveSnapshot(snapshot)
      })
    })
    const previous = { prevLogIndex: 0, prevLogTerm: 0, prevChecksum: 0 }
    const append = { type: 'append', from: 'n2', to: 'n1', term: 1, ...previous } as const
    await driven.receive({ ...append, entries: log.slice(0, 8), leaderCommit: 8 })
    assert.equal(await received, true)
    await driven.clock.settle()
    assert.ok(driven.machine.applied.index < 8, 'not all of them were applied')
    assert.deepEqual(driven.failures, [])
  })
})
