import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { firstEntry } from '../../../../src/replica/writes/nilext/recovery.ts'
import { EntryKind } from '../../../../src/raft/types.ts'
import { decodeRecovery } from '../../../../src/wire/exchange/fast-writes.ts'
import { fastPut } from './support.ts'

const [a, b, c] = [fastPut(7, 1, 'a').data, fastPut(7, 2, 'b').data, fastPut(7, 3, 'c').data]

function sequencesIn(held: readonly (readonly Uint8Array[])[], voters: number): number[] {
  const { kind, data } = firstEntry(held, voters)
  return kind === EntryKind.NoOp ? [] : decodeRecovery(data).map(({ sequence }) => sequence)
}

describe('the first entry of a term', () => {
  it('contains the writes held by more than half of the nodes that voted for this leader', () => {
    assert.deepEqual(sequencesIn([[a, b], [b]], 3), [2])
    assert.deepEqual(sequencesIn([[a, b], [b, c], [c]], 5), [2, 3])
    assert.deepEqual(sequencesIn([[a]], 1), [1])
  })

  it('is a no-op if there are none', () => {
    assert.equal(firstEntry([[a], [b]], 3).kind, EntryKind.NoOp)
    assert.equal(firstEntry([[], []], 3).kind, EntryKind.NoOp)
  })

  it("keeps a session's writes in order, since a later one may acknowledge earlier responses", () => {
    assert.deepEqual(
      sequencesIn(
        [
          [c, a, b],
          [b, c, a],
        ],
        3,
      ),
      [1, 2, 3],
    )
  })
})
