import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { continueSearch, rowsOf, startSearch } from '../../src/console/ui/keys/change-windows.ts'

/** Searches a history of `[revision, key]` until it has `limit` keys, as a node with pages of 100 would serve it. */
function search(history: readonly (readonly [number, string])[], until: number, limit: number) {
  let state = startSearch({ from: 2, until })
  let calls = 0
  for (; state.window !== undefined && rowsOf(state).length < limit; calls++) {
    const { next, until: end } = state.window
    const rest = history.filter(([revision]) => revision >= next.from && revision <= end).slice(next.skip)
    const rows = rest
      .slice(0, 100)
      .map(([revision, key]) => ({ key, firstRevision: revision, lastRevision: revision, count: 1 }))
    const position = rest.length > 100 ? { ...next, skip: 100 + next.skip } : undefined
    state = continueSearch(state, 2, { rows, next: position })
  }
  return { rows: rowsOf(state), calls }
}

describe('the search for changed keys', () => {
  const dense = Array.from({ length: 3000 }, (_, i) => [i + 2, `k${i}`] as const)

  it('finds the newest first, also behind a long stretch without any', () => {
    for (const until of [3001, 10_000_000]) {
      const { rows, calls } = search(dense, until, 200)
      assert.deepEqual(
        rows.map(({ key }) => key),
        dense
          .toReversed()
          .slice(0, rows.length)
          .map(([, key]) => key),
      )
      assert.ok(
        rows.length >= 200 && rows.length <= 400 && calls < 150,
        `${rows.length} rows, ${calls} calls`,
      )
    }
  })

  it('counts every change once, and pauses within a large revision', () => {
    const history = [[2, 'k1'] as const, ...dense.map(([, key]) => [500, key] as const)]
    assert.equal(search(history, 600, 200).rows.length, 200)
    const { rows } = search(history, 600, Infinity)
    assert.deepEqual([rows.length, rows.reduce((sum, { count }) => sum + count, 0)], [3000, 3001])
    assert.equal(rows.find(({ key }) => key === 'k1')?.firstRevision, 2)
  })
})
