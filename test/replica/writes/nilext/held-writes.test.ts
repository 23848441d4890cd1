import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { HeldWrites } from '../../../../src/replica/writes/nilext/held-writes.ts'
import type { HeldRecord } from '../../../../src/wire/exchange/fast-writes.ts'
import { entryOf, fastPut } from './support.ts'

const [a, b, c] = [fastPut(7, 1, 'a'), fastPut(7, 2, 'b'), fastPut(7, 3, 'c')]

/** The records that are on disk after these changes. */
class Disk {
  records: HeldRecord[] = []

  write(held: HeldWrites): void {
    const { added, removed } = held.changes() ?? { added: undefined, removed: [] }
    this.records = this.records.filter(({ id }) => !removed.includes(id))
    if (added !== undefined) this.records.push(added)
  }
}

describe("a follower's held writes", () => {
  it('share no key until the first one is applied', () => {
    const held = new HeldWrites()
    assert.equal(held.take(a, 1, 0), true)
    assert.equal(held.take(fastPut(8, 1, 'a'), 1, 0), false)
    assert.equal(held.take(b, 1, 0), true)
    held.applied(entryOf(a, 5, 1))
    assert.equal(held.take(fastPut(8, 1, 'a'), 1, 0), true)
    assert.equal(held.size, 2)
  })

  it('are dropped at the first entry of a later term, which recovers the completed ones', () => {
    const held = new HeldWrites()
    held.take(a, 1, 0)
    held.applied(entryOf(undefined, 5, 1))
    assert.equal(held.size, 1)
    held.take(b, 2, 0)
    held.applied(entryOf(undefined, 6, 2))
    assert.deepEqual(held.commands(), [b.data])
  })

  it('survive a restart, and are removed from disk once dropped', () => {
    const disk = new Disk()
    const held = new HeldWrites()
    held.take(a, 1, 0)
    held.take(b, 1, 0)
    assert.equal(held.due, true)
    disk.write(held)
    assert.equal(held.due, false)
    held.take(c, 1, 0)
    disk.write(held)
    assert.deepEqual(new HeldWrites(disk.records).commands(), [a.data, b.data, c.data])
    for (const [i, write] of [a, b, c].entries()) held.applied(entryOf(write, 5 + i, 1))
    disk.write(held)
    assert.deepEqual(disk.records, [])
  })

  it('are not restored after a restart if a later write to the same key shows that they were dropped', () => {
    const disk = new Disk()
    const held = new HeldWrites()
    held.take(a, 1, 0)
    held.take(b, 1, 0)
    disk.write(held)
    held.applied(entryOf(a, 5, 1))
    const later = fastPut(8, 1, 'a')
    held.take(later, 1, 0)
    disk.write(held)
    const restarted = new HeldWrites(disk.records)
    assert.deepEqual(restarted.commands(), [b.data, later.data])
    restarted.applied(entryOf(b, 6, 1))
    disk.write(restarted)
    assert.equal(disk.records.length, 1)
  })

  it('are resent to the leader periodically until it appends them', () => {
    const held = new HeldWrites()
    held.take(a, 1, 100)
    assert.deepEqual(held.overdue(1000, 1000), [])
    assert.deepEqual(held.overdue(1100, 1000), [a.data])
    assert.deepEqual(held.overdue(1101, 1000), [])
    assert.deepEqual(held.overdue(2100, 1000), [a.data])
  })

  it('are limited, because votes carry them', () => {
    const held = new HeldWrites()
    const large = 'x'.repeat(60_000)
    let count = 0
    while (held.take(fastPut(7, count + 1, `k${count}`, large), 1, 0)) count++
    assert.equal(count, 17)
  })
})
