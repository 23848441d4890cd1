import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import {
  CHUNK_SLOTS,
  countBits,
  MAX_ROW_CHANGES,
  ROW_BYTES,
  RowDirectory,
} from '../../../src/kv/rows/row-directory.ts'

interface Row {
  readonly number: number
  isLeaving: boolean
  readonly changes: {
    readonly revision: number
    readonly bytes: number
    isNeeded: boolean
    isPresent: boolean
    isGuard: boolean
  }[]
}

describe('the row directory', () => {
  it("retains each change's metadata while rows are added and removed", async () => {
    const step = fc.record({
      type: fc
        .constantFrom('add', 'change', 'change', 'change', 'need', 'release', 'present', 'absent')
        .chain((type) => fc.constantFrom(type, type, type, 'guard', 'leave', 'remove', 'dismiss')),
      row: fc.nat(30),
      change: fc.nat(15),
      revision: fc.integer({ min: 2, max: 2 ** 50 }),
    })
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 300 }), fc.constantFrom(0, 0xfff0, 2 ** 47), (steps, first) => {
        const directory = new RowDirectory()
        const rows = new Map<number, Row>()
        let number = first
        const add = (revision: number): void => {
          const slot = directory.add(++number)
          assert.ok(slot > 0 && !rows.has(slot))
          rows.set(slot, { number, isLeaving: false, changes: [] })
          change(slot, revision)
        }
        const change = (slot: number, revision: number): void => {
          const { changes } = rows.get(slot)!
          // Whole KiB above 32 KiB, so that the recorded sizes are exact.
          const bytes = revision % 5 === 0 ? 1024 * (32 + (revision % 5000)) : revision % 30_000
          assert.equal(directory.addChange(slot, revision, bytes), slot * MAX_ROW_CHANGES + changes.length)
          changes.push({ revision, bytes, isNeeded: false, isPresent: false, isGuard: false })
        }
        for (const { type, row, change: position, revision } of steps) {
          const [slot, known] = [...rows][row] ?? []
          if (type === 'add' || slot === undefined || known === undefined) {
            add(revision)
            continue
          }
          const place = slot * MAX_ROW_CHANGES + position
          const found = known.changes[position]
          if (type === 'remove' && known.isLeaving) {
            directory.remove(slot)
            rows.delete(slot)
          }
          if (known.isLeaving) continue
          if (type === 'change' && known.changes.length < MAX_ROW_CHANGES) change(slot, revision)
          else if (type === 'leave') {
            directory.retire(slot)
            known.isLeaving = true
            for (const each of known.changes) each.isNeeded = each.isGuard = false
          } else if (type === 'dismiss') {
            directory.dropTombstones(slot)
            for (const each of known.changes) if (each.isGuard) each.isNeeded = each.isGuard = false
          } else if (found !== undefined) {
            if (type === 'need') directory.need(place)
            else if (type === 'release' && !found.isGuard) directory.release(place)
            else if (type === 'present' || type === 'absent') directory.setLive(place, type === 'present')
            else if (type === 'guard' && found.isNeeded && !found.isGuard) directory.markTombstone(place)
            else continue
            if (type === 'need' || type === 'release') found.isNeeded = type === 'need'
            else if (type === 'guard') found.isGuard = true
            else found.isPresent = type === 'present'
          }
        }
        const marks = directory.liveRows()
        let guards = 0
        for (const [slot, { number, changes, isLeaving }] of rows) {
          assert.equal(directory.number(slot), number)
          assert.equal(directory.changesIn(slot), changes.length)
          assert.equal(directory.neededIn(slot), changes.filter((each) => each.isNeeded).length)
          const newest = Math.max(...changes.map((each) => each.revision))
          assert.equal(directory.isUpTo(slot, newest), !isLeaving)
          assert.equal(directory.isUpTo(slot, newest - 1), false)
          let bits = 0
          for (const [i, each] of changes.entries()) {
            const place = slot * MAX_ROW_CHANGES + i
            const { isNeeded, isPresent, isGuard } = each
            assert.deepEqual(
              [directory.isNeeded(place), directory.isLive(place), directory.isTombstone(place)],
              [isNeeded, isPresent, isGuard],
            )
            if (isPresent) bits |= 1 << i
            if (isGuard) guards++
          }
          assert.equal(marks.of(number), bits)
        }
        assert.equal(directory.tombstoneCount, guards)
        const all = [...rows.values()]
        const bytesOf = (changes: Row['changes']): number =>
          changes.reduce((sum, { bytes }) => sum + bytes, 0)
        const needed = all.flatMap(({ changes }) => changes.filter(({ isNeeded }) => isNeeded))
        const liveBytes = bytesOf(needed.filter(({ isPresent }) => isPresent))
        const rowBytes = bytesOf(all.flatMap(({ changes }) => changes)) + ROW_BYTES * all.length
        assert.deepEqual(directory.space, { liveBytes, historyBytes: bytesOf(needed) - liveBytes, rowBytes })
        const ranges = directory.ranges()
        assert.equal(ranges.between(0, ranges.end), rowBytes)
        const start = first - (first % 32)
        const middle = ranges.middle(start, ranges.end) ?? start
        const before = all.filter((row) => row.number < middle)
        const beforeBytes = bytesOf(before.flatMap(({ changes }) => changes)) + ROW_BYTES * before.length
        assert.equal(ranges.between(0, middle), beforeBytes)
        assert.equal(directory.size, rows.size)
        const present = new Set([...rows.values()].map((row) => row.number))
        for (let gone = first; gone <= number + 1; gone++)
          if (!present.has(gone)) assert.equal(marks.of(gone), 0)
      }),
      { seed: 1, numRuns: 300 },
    )
  })

  it('returns marks that stay unchanged, whatever happens to the rows', () => {
    const directory = new RowDirectory()
    const places = Array.from({ length: 100 }, (_, i) =>
      directory.addChange(directory.add(i + 1), i + 2, 100),
    )
    for (const place of places.slice(0, 50)) directory.setLive(place, true)
    const marks = directory.liveRows()
    for (const place of places) {
      directory.setLive(place, false)
      directory.retire(place >>> 4)
      directory.remove(place >>> 4)
    }
    for (let i = 0; i < 100; i++)
      directory.setLive(directory.addChange(directory.add(i + 500), 1000, 100), true)
    for (let i = 0; i < 100; i++) assert.equal(marks.of(i + 1), i < 50 ? 1 : 0)
    assert.equal(marks.of(500), 0)
    assert.equal(directory.end, 101, 'slots are used again')
  })

  it('keeps the rows of many chunks apart, and indexes a snapshot of them in steps while slots are reused', () => {
    const directory = new RowDirectory()
    const count = 20 * CHUNK_SLOTS
    const maskOf = (number: number): number => number % 7
    const add = (number: number): number => {
      const slot = directory.add(number)
      for (let i = 0; i < 3; i++) {
        const location = directory.addChange(slot, number, (number + i) % 1001, number % 3 === i)
        directory.setLive(location, (maskOf(number) & (1 << i)) !== 0)
        if (number % 5 === i) directory.need(location)
        if (number % 11 === i) directory.markTombstone(location)
      }
      return slot
    }
    const slots = Array.from({ length: count }, (_, i) => add(i + 1))
    for (const [i, slot] of slots.entries()) {
      const [number, second] = [i + 1, slot * MAX_ROW_CHANGES + 1]
      assert.equal(directory.number(slot), number)
      assert.ok(directory.isUpTo(slot, number) && !directory.isUpTo(slot, number - 1))
      assert.equal(directory.sizeOf(second), (number + 1) % 1001)
      assert.equal(directory.isDeletion(second), number % 3 === 1)
      assert.equal(directory.isNeeded(second), number % 5 === 1)
      assert.equal(directory.isTombstone(second), number % 11 === 1)
    }

    const before = directory.liveRows()
    assert.equal(before.prepare(), false)
    for (const slot of slots) {
      directory.retire(slot)
      directory.remove(slot)
    }
    assert.deepEqual(directory.space, { liveBytes: 0, historyBytes: 0, rowBytes: 0 })
    for (let number = count + 1; number <= 1.5 * count; number++) add(number)
    const after = directory.liveRows()
    for (let number = 1; number <= 1.5 * count; number++) {
      assert.equal(before.of(number), number <= count ? maskOf(number) : 0)
      assert.equal(after.of(number), number <= count ? 0 : maskOf(number))
    }
  })

  it('counts bits', () => {
    for (let bits = 0; bits < 2 ** 16; bits++) {
      const ones = bits.toString(2).replaceAll('0', '').length
      if (countBits(bits) !== ones) assert.equal(countBits(bits), ones, `${bits}`)
    }
  })
})
