import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { UndoLog } from '../../../src/kv/index/undo-log.ts'

/** The number of lines per chunk. */
const CHUNK = 2 ** 14

interface Line {
  readonly cell: number
  location: number
  readonly revision: number
  readonly number: number
}

/** The queue alongside a plain list. Each change affects one of a few keys. */
class Twin {
  readonly replaced: UndoLog
  readonly lines: Line[] = []
  /** The newest line of each key, as returned by `push`. */
  readonly newest = new Map<number, number>()
  revision = 1

  constructor(start?: number) {
    this.replaced = new UndoLog(start)
  }

  push(cell: number, location: number, isNext: boolean): void {
    if (isNext) this.revision++
    const { replaced, revision } = this
    const line = replaced.push(cell, location, revision, this.newest.get(cell) ?? 0)
    assert.ok(line > 0 && line < 2 ** 32)
    this.newest.set(cell, line)
    this.lines.push({ cell, location, revision, number: replaced.end - 1 })
  }

  shift(): void {
    // The queue may have an extra line, with no key, where the numbers wrap around.
    while (this.replaced.head < this.lines[0]!.number) this.replaced.shift()
    const { number, cell } = this.lines.shift()!
    if (this.replaced.hasRef(number, this.newest.get(cell)!)) this.newest.delete(cell)
    this.replaced.shift()
  }

  /** Moves the target of one of a key's lines. */
  move(cell: number, back: number, location: number): void {
    const line = this.chain(cell)[back]
    if (line === undefined) return
    this.replaced.setLocation(line, location)
    this.lines.filter((each) => each.cell === cell).at(-1 - back)!.location = location
  }

  /** A key's lines, newest first. */
  chain(cell: number): number[] {
    const found: number[] = []
    for (let line = this.newest.get(cell) ?? 0; line !== 0; line = this.replaced.older(line)) found.push(line)
    return found
  }

  check(): void {
    const { replaced } = this
    for (const { number, ...line } of this.lines) assert.deepEqual(replaced.record(number), line)
    for (const cell of new Set([...this.lines.map((line) => line.cell), ...this.newest.keys()])) {
      assert.deepEqual(
        this.chain(cell).map((line) => [replaced.revision(line), replaced.location(line)]),
        this.lines
          .filter((line) => line.cell === cell)
          .reverse()
          .map(({ revision, location }) => [revision, location]),
      )
    }
  }
}

const cell = fc.integer({ min: 1, max: 5 })
const location = fc.nat(2 ** 32 - 1)
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ type: fc.constant('push' as const), cell, place: location, isNext: fc.boolean() }),
  },
  { weight: 4, arbitrary: fc.constant({ type: 'shift' as const }) },
  {
    weight: 1,
    arbitrary: fc.record({ type: fc.constant('move' as const), cell, back: fc.nat(4), place: location }),
  },
)

describe('the queue of replaced changes', () => {
  // Start at the beginning, across a chunk boundary, and across the 32-bit boundary.
  for (const start of [undefined, CHUNK - 20, 2 ** 32 - 20, 2 ** 32, 3 * 2 ** 32 - 20]) {
    it(`links each key's lines from newest to oldest, from ${start ?? 'the first'} on`, async () => {
      await fc.assert(
        fc.property(fc.array(step, { maxLength: 120 }), (steps) => {
          const twin = new Twin(start)
          for (const each of steps) {
            if (each.type === 'push') twin.push(each.cell, each.place, each.isNext)
            else if (each.type === 'move') twin.move(each.cell, each.back, each.place)
            else if (twin.lines.length > 0) twin.shift()
          }
          twin.check()
        }),
        { seed: 1, numRuns: 150 },
      )
    })
  }

  it('frees chunks once it has passed them, and may become empty at a chunk boundary', () => {
    const twin = new Twin()
    for (let i = 1; i < 3 * CHUNK; i++) {
      twin.push(1 + (i % 500), i, i % 3 > 0)
      if (twin.lines.length > 700) twin.shift()
    }
    twin.check()
    while (twin.lines.length > 0) twin.shift()
    assert.equal(twin.replaced.head, 3 * CHUNK)
    assert.equal(twin.replaced.end, 3 * CHUNK)
    for (let i = 0; i < 100; i++) twin.push(1 + (i % 7), i, true)
    twin.check()
  })

  it('tracks revisions of any size', () => {
    const twin = new Twin()
    twin.revision = 2 ** 45
    for (let i = 0; i < 2 * CHUNK; i++) twin.push(1 + (i % 5000), i, true)
    const { number } = twin.lines.at(-1)!
    assert.equal(twin.replaced.record(number).revision, 2 ** 45 + 2 * CHUNK)
    assert.equal(
      twin.replaced.revision(twin.newest.get(1)!),
      twin.lines.findLast((line) => line.cell === 1)!.revision,
    )
  })
})
