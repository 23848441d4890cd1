import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Claim, claimValue, findNeighbors } from '../../src/coordination/lock-queue.ts'

/** Searches keys with these create revisions, in this order. Negative numbers are keys that are not places. */
async function search(token: number, revisions: readonly number[], claim: Claim = { permits: 1 }) {
  const all = revisions.map((each) => ({
    createRevision: Math.abs(each),
    isPlace: each > 0,
    value: Buffer.from(claimValue(claim)),
  }))
  let fetched = 0
  const { own, ahead } = await findNeighbors(
    token,
    async ({ minCreateRevision: min, maxCreateRevision: max, limit }) => {
      const matching = all.filter(({ createRevision }) => createRevision >= min && createRevision <= max)
      const entries = matching.slice(0, limit || undefined)
      fetched += entries.length
      return { entries, revision: 1 }
    },
    ({ isPlace }) => isPlace,
    claim,
  )
  return { hasPlace: own.length > 0, before: ahead[0]?.createRevision, fetched }
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i + 1)

describe('a waiter in a lock queue', () => {
  it('fetches a few keys, however long the queue is', async () => {
    assert.deepEqual(await search(4000, upTo(5000)), { hasPlace: true, before: 3999, fetched: 17 })
    assert.deepEqual(await search(1, upTo(5000)), { hasPlace: true, before: undefined, fetched: 1 })
  })

  it('finds its predecessor across a long gap and among other keys', async () => {
    const others = upTo(20).map((each) => -each - 10)
    assert.equal((await search(1e9, [...others, 1e9, 2, 5])).before, 5)
    const alone = await search(1e9, [...others, 1e9])
    assert.deepEqual([alone.hasPlace, alone.before], [true, undefined])
  })

  it('fetches the readers ahead of a reader once, from a node that cannot omit them', async () => {
    const found = await search(900, upTo(900), { permits: 1, mode: 'shared' })
    assert.deepEqual(found, { hasPlace: true, before: undefined, fetched: 908 })
  })

  it('notices that its own place is gone', async () => {
    assert.equal((await search(50, upTo(49))).hasPlace, false)
  })
})
