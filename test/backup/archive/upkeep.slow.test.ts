import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import type { Archive } from '../../../src/backup/archive/archive.ts'
import { spansOf } from '../../../src/backup/archive/catalog.ts'
import { isBaseDue, mergeSegments } from '../../../src/backup/archive/maintenance.ts'
import { DamagedDataError } from '../../../src/common/errors.ts'
import { EMPTY_RECORD, type RevisionRecord } from '../../../src/wire/recovery/revision-record.ts'
import { archiveIn, assertReads, history, HOUR_MS, pruneAt, timeOf, write, writeBase } from './support.ts'

describe('archive objects', () => {
  it('keep the newest permissions last, even if a crash lost their timestamp', async () => {
    const archive = archiveIn()
    const granted = { ...EMPTY_RECORD, revision: 1, timeMs: timeOf(1), rights: Buffer.from('granted') }
    const revoked = { ...EMPTY_RECORD, revision: 1, rights: Buffer.from('revoked') }
    await write(archive, 1, 1, [...history(1, 1), granted])
    await write(archive, 2, 1, [granted, revoked])
    await assertReads(archive, 1, 1, [granted, revoked])
  })

  it('may overlap, without losing data that only one writer had', async () => {
    const archive = archiveIn()
    const ended = (revision: number): RevisionRecord => ({ ...EMPTY_RECORD, revision, endedLeases: [7n] })
    await write(
      archive,
      1,
      4,
      history(1, 4).map((record) => ({ ...record, timeMs: undefined })),
    )
    await write(archive, 2, 5, [...history(2, 3), ended(3), ...history(4, 5), ended(5)])
    await write(archive, 6, 5, [ended(5)])
    const expected = [...history(3, 3), ended(3), ...history(4, 5), ended(5)]
    await assertReads(archive, 2, 5, expected)
    await mergeSegments(archive, HOUR_MS)
    await assertReads(archive, 2, 5, expected)
  })

  it('are merged by minutes, then by hours, but never across a gap', async () => {
    const archive = archiveIn()
    const spans = async (): Promise<string> =>
      (await archive.catalog()).segments.map(({ first, last }) => `${first}-${last}`).join(' ')
    for (const revision of [4, 5, 6, 7, 12, 13]) await write(archive, revision, revision)
    for (const revision of [3, 5, 11]) await writeBase(archive, revision)
    await mergeSegments(archive, timeOf(13))
    assert.equal(await spans(), '4-5 6-7 12-12 13-13')
    await mergeSegments(archive, HOUR_MS)
    assert.equal(await spans(), '4-7 12-13')
    assert.deepEqual(spansOf(await archive.catalog()), [
      { first: 3, last: 7 },
      { first: 11, last: 13 },
    ])
    await assert.rejects(assertReads(archive, 3, 12), /is missing the changes after revision 7/)
  })

  it('can be merged while being read', async () => {
    for (let moment = 1; moment <= 5; moment++) {
      const objects = new Map<string, Buffer>()
      const writer = archiveIn(objects)
      for (let revision = 1; revision <= 5; revision++) await write(writer, revision, revision)
      let steps = 0
      await assertReads(
        archiveIn(objects, () => steps++ === moment && mergeSegments(writer, HOUR_MS)),
        0,
        5,
      )
      assert.equal(objects.size, 1)
    }
  })

  it('are deleted when old, but only if there is an intact base', async () => {
    const objects = new Map<string, Buffer>([['notes.txt', Buffer.from('mine')]])
    const archive = archiveIn(objects)
    for (const revision of [0, 3]) await writeBase(archive, revision)
    await write(archive, 1, 2)
    await write(archive, 3, 4)
    const { bases, segments } = await archive.catalog()
    const { name } = bases[1]!
    const intact = await buffer(archive.store.get(name))
    objects.set(name, intact.subarray(0, -9))
    await assert.rejects(pruneAt(archive, HOUR_MS, 1), DamagedDataError)
    assert.equal(objects.size, 5)
    objects.set(name, intact)
    await pruneAt(archive, HOUR_MS, 1)
    assert.deepEqual([...objects.keys()], ['notes.txt', name, segments[1]!.name])
  })

  it("keep each event that follows a base's snapshot exactly once, regardless of its timestamp", async () => {
    const archive = archiveIn()
    const event = (sequence: number): RevisionRecord => ({
      ...EMPTY_RECORD,
      revision: 5,
      endedLeases: [7n],
      sequence,
    })
    const writeEarly = (...sequences: number[]) =>
      archive.writeSegment({ first: 6, last: 5, timeMs: sequences[0]! }, sequences.map(event))
    await writeBase(archive, 5, 1)
    await writeEarly(1)
    await writeEarly(3, 4)
    await writeEarly(2, 3)
    await pruneAt(archive, HOUR_MS, 1)
    await assertReads(archive, 5, 5, [2, 3, 4].map(event))
  })

  it('get a new base after a day with changes, or once the changes are larger than the last base', () => {
    const bases = [{ name: '', bytes: 1e8, revision: 1, timeMs: 0 }]
    const isDue = (hours: number, ...sizes: number[]): boolean => {
      const segments = sizes.map((bytes) => ({ name: '', bytes, first: 2, last: 2, timeMs: 1 }))
      return isBaseDue({ bases, segments }, hours * HOUR_MS, Infinity)
    }
    assert.deepEqual(
      [isDue(99), isDue(23, 6e7), isDue(24, 1), isDue(1, 6e7, 6e7)],
      [false, false, true, true],
    )
  })

  it('keep every recent restore point, however two writers interleave and crash', async () => {
    const move = fc.record({
      writer: fc.nat(1),
      job: fc.constantFrom('write', 'write', 'write', 'base', 'merge', 'prune'),
      steps: fc.integer({ min: 1, max: 6 }),
      back: fc.nat(3),
      crashes: fc.nat(5).map((n) => n === 5),
    })
    const property = fc.property(
      fc.array(move, { minLength: 60, maxLength: 60 }),
      fc.nat(15),
      async (moves, keep) => {
        const objects = new Map<string, Buffer>()
        const reader = archiveIn(objects)
        const writers = [new SteppedWriter(objects), new SteppedWriter(objects)]
        let stored = 0
        await writeBase(reader, 0)
        for (const [i, { writer, job, steps, back, crashes }] of moves.entries()) {
          const [behind, last] = [Math.max(0, stored - back), stored + 2]
          const jobs = {
            write: (archive: Archive) =>
              write(archive, behind + 1, last).then(() => (stored = Math.max(stored, last))),
            base: (archive: Archive) => writeBase(archive, behind),
            merge: (archive: Archive) => mergeSegments(archive, timeOf(stored) + back * (HOUR_MS / 2)),
            prune: (archive: Archive) => pruneAt(archive, timeOf(stored), timeOf(keep)),
          }
          await writers[writer]!.advance(jobs[job], steps)
          if (crashes) writers[writer] = new SteppedWriter(objects)
          const span = spansOf(await reader.catalog()).at(-1)!
          assert.ok(span.first <= Math.max(0, stored - keep) && span.last === stored)
          if (i % 20 === 19) await assertReads(reader, span.first, stored)
        }
      },
    )
    await fc.assert(property, { seed: 1, numRuns: 25 })
  })
})

/** A writer that pauses before each store access. Never advancing it again simulates a crash. */
class SteppedWriter {
  readonly #archive: Archive
  readonly #paused: (() => void)[] = []
  #halted = (): void => {}
  #job: Promise<unknown> | undefined

  constructor(objects: Map<string, Buffer>) {
    this.#archive = archiveIn(
      objects,
      () =>
        new Promise<void>((resolve) => {
          this.#paused.push(resolve)
          this.#halted()
        }),
    )
  }

  /** Continues the current job, or starts the given one. */
  async advance(job: (archive: Archive) => Promise<unknown>, steps: number): Promise<void> {
    do {
      const halted = new Promise<void>((resolve) => (this.#halted = resolve))
      // Newest first, so that concurrent accesses complete out of order.
      this.#paused.pop()?.()
      this.#job ??= job(this.#archive).finally(() => (this.#job = undefined))
      await Promise.race([this.#paused.length > 0 ? setImmediate() : halted, this.#job])
    } while (--steps > 0 && this.#job !== undefined)
  }
}
