import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { KeyIndex } from '../../../src/kv/index/key-index.ts'
import { HistorySearch, UndoLog } from '../../../src/kv/index/undo-log.ts'

/** One change per revision, to the key that `cellAt` names. A change's location is its revision. */
function historyOf(revisions: number, cellAt: (revision: number) => number, firstRecord?: number) {
  const undoLog = new UndoLog(firstRecord)
  const [newest, refs] = [new Map<number, number>(), new Map<number, number>()]
  for (let revision = 1; revision <= revisions; revision++) {
    const cell = cellAt(revision)
    refs.set(cell, undoLog.push(cell, newest.get(cell) ?? 0, revision, refs.get(cell) ?? 0))
    newest.set(cell, revision)
  }
  const revisionOf = (cell: number) => newest.get(cell)!
  const cells = { revision: revisionOf, location: revisionOf, undoRef: (cell: number) => refs.get(cell)! }
  const index = { cells } as unknown as KeyIndex
  return {
    search: (cell: number, revision: number) => new HistorySearch({ index, undoLog }, cell, revision),
    expected: (cell: number, revision: number) => {
      while (revision > 0 && cellAt(revision) !== cell) revision--
      return revision
    },
  }
}

function finish(search: HistorySearch) {
  for (let steps = 1; ; steps++) {
    const location = search.step()
    if (location !== undefined) return { location, steps }
  }
}

describe("the search for a key's state at a revision", () => {
  const LIVES = {
    'one hot key': () => 1,
    'three keys in turn': (revision: number) => 1 + (revision % 3),
    'a hot key that rests in between': (revision: number) => (revision > 5000 && revision < 50_000 ? 2 : 1),
    'a key that becomes hot': (revision: number) => (revision < 40_000 ? 2 : 1),
  }
  for (const [name, cellAt] of Object.entries(LIVES))
    for (const firstRecord of [1, 2 ** 32 - 30_000])
      it(`takes a few steps with ${name}, from record ${firstRecord}`, () => {
        const { search, expected } = historyOf(200_000, cellAt, firstRecord)
        for (const revision of [
          0, 1, 2, 4999, 5001, 16_383, 16_384, 29_999, 30_000, 30_001, 39_999, 199_000,
        ]) {
          const { location, steps } = finish(search(1, revision))
          assert.equal(location, expected(1, revision))
          assert.ok(steps <= 4, `${steps} steps to revision ${revision}`)
        }
      })

  it('continues to older revisions, near and far', () => {
    const { search, expected } = historyOf(200_000, (revision) => 1 + (revision % 3))
    const running = search(1, 200_000)
    for (const revision of [150_000, 149_999, 149_990, 60_000, 59_997, 4, 0]) {
      running.retarget(revision)
      const { location, steps } = finish(running)
      assert.deepEqual([location, steps], [expected(1, revision), 1])
    }
  })
})
