import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { checkSeal, numberedKey, Prefix } from '../../../src/kv/layout.ts'
import { KV_TUNING } from '../../../src/kv/limits.ts'
import { RowReader } from '../../../src/kv/rows/change.ts'
import { NewRows } from '../../../src/kv/rows/new-rows.ts'
import { RowDirectory } from '../../../src/kv/rows/row-directory.ts'
import { bytes, Replica, rowsOf } from '../support.ts'

/** The revisions in each row of the store. */
function revisions(replica: Replica): number[][] {
  return rowsOf(replica.store).map((row) => row.map((change) => Number.parseInt(change)))
}

describe('new rows', () => {
  it('hold every change in order, including deletions', async () => {
    const replica = await Replica.create()
    replica.put('a', '1')
    replica.put('a', '2')
    replica.checkpoint()
    replica.delete('a')
    replica.delete('a')
    replica.put('a', '3')
    replica.put('b', '')
    replica.checkpoint()
    assert.deepEqual(rowsOf(replica.store), [
      ['2 a=1', '3 a=2'],
      ['4 a gone', '5 a=3', '6 b='],
    ])
  })

  it('are closed at a number of changes, even within a revision', async () => {
    const replica = await Replica.create({}, { rowChanges: 3 })
    for (let i = 0; i < 4; i++) replica.put(`k${i}`, '')
    const puts = ['x', 'y', 'z', 'w'].map((key) => ({ key: bytes(key), value: bytes('') }))
    replica.run({ type: 'putMany', puts })
    replica.put('last', '')
    replica.checkpoint()
    assert.deepEqual(revisions(replica), [
      [2, 3, 4],
      [5, 6, 6],
      [6, 6, 7],
    ])
  })

  it('never exceed the maximum number of changes', async () => {
    const replica = await Replica.create({}, { rowChanges: 16 })
    for (let i = 0; i < 40; i++) replica.put(`k${i}`, '')
    replica.checkpoint()
    assert.deepEqual(
      revisions(replica).map((row) => row.length),
      [16, 16, 8],
    )
  })

  it('are closed at a size limit, and a large value gets its own row', async () => {
    const replica = await Replica.create({}, { rowBytes: 1000 })
    const sizes = [10, 600, 600, 10, 1000, 10, 10, 300_000, 10, 2_000_000, 100_000, 0]
    for (const size of sizes) replica.put('a', 'x'.repeat(size))
    replica.checkpoint()
    assert.deepEqual(revisions(replica), [[2, 3, 4], [5], [6], [7, 8], [9], [10], [11], [12], [13]])
    const numbers = replica.store.under('r').map(([key]) => key.readUInt32BE(5))
    assert.deepEqual(numbers, [1, 2, 3, 4, 5, 6, 7, 8, 9])
  })

  it('reuse their memory, but not before it is written', () => {
    const directory = new RowDirectory()
    const rows = new NewRows(directory, KV_TUNING, 0)
    const memory = new Set<ArrayBufferLike>()
    let revision = 1
    const fill = (): void => {
      for (let i = 0; i < 100; i++) {
        revision++
        const numbers = { revision, createRevision: revision, version: 1, lease: 0n }
        const place = rows.add(bytes('key'), Buffer.alloc(10_000, revision), numbers)
        memory.add(rows.find(directory.number(place >>> 4))!.buffer)
      }
    }
    fill()
    for (let round = 0; round < 50; round++) {
      const frozen = rows.freeze()
      const first = revision - 99
      fill()
      // A checkpoint may be read late, and its rows must be unchanged.
      let count = 0
      for (const [key, row] of frozen) {
        checkSeal(key, row!)
        for (const change = new RowReader(row!); change.next(); count++) {
          assert.equal(change.revision, first + count)
          assert.ok(change.value!.equals(Buffer.alloc(10_000, change.revision)))
        }
      }
      assert.equal(count, 100)
      rows.thaw()
    }
    // One megabyte of changes needs four blocks, and two megabytes are in memory at a time.
    assert.ok(memory.size <= 12, `${memory.size} blocks for 50 MB`)
  })

  it('are found by number until they are written, whatever is added, moved and written', async () => {
    const size = fc.oneof(fc.nat(30), fc.nat(30), fc.nat(1000), fc.nat(300_000))
    const step = fc.oneof(
      { weight: 8, arbitrary: fc.record({ type: fc.constantFrom('add', 'move', 'delete'), size }) },
      { weight: 1, arbitrary: fc.record({ type: fc.constantFrom('freeze', 'thaw'), size }) },
    )
    await fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 100 }), (steps) => {
        const directory = new RowDirectory()
        const rows = new NewRows(directory, { ...KV_TUNING, rowBytes: 600, rowChanges: 5 }, 70)
        /** For each row, its changes as text. */
        const wanted = new Map<number, string[]>()
        let frozen: number[] | undefined
        let bytesFrozen = 0
        let revision = 1
        const shown = (row: Uint8Array): string[] => {
          const changes: string[] = []
          for (const change = new RowReader(row); change.next();) {
            const { revision, valueLength, value } = change
            changes.push(`${revision} ${valueLength} ${value?.equals(Buffer.alloc(value.length, revision))}`)
          }
          return changes
        }
        for (const { type, size } of steps) {
          if (type === 'freeze' && frozen === undefined) {
            const estimate = rows.bytes
            const written = [...rows.freeze()]
            frozen = [...wanted.keys()]
            assert.deepEqual(
              written.map(([key]) => Buffer.from(key)),
              frozen.map((number) => numberedKey(Prefix.Row, number)),
            )
            for (const [i, [key, row]] of written.entries()) {
              checkSeal(key, row!)
              assert.deepEqual(shown(row!), wanted.get(frozen[i]!))
              bytesFrozen += key.length + row!.length
            }
            assert.equal(bytesFrozen, estimate)
            bytesFrozen = 0
            assert.equal(rows.bytes, 0)
          } else if (type === 'thaw' && frozen !== undefined) {
            rows.thaw()
            for (const number of frozen) {
              wanted.delete(number)
              assert.equal(rows.find(number), undefined)
            }
            frozen = undefined
          } else if (type === 'add' || type === 'move' || type === 'delete') {
            revision++
            const value = type === 'delete' ? undefined : Buffer.alloc(size, revision)
            const isMoved = type === 'move'
            const [createRevision, version] = value ? [revision, 1] : [0, 0]
            const numbers = { revision, createRevision, version, lease: 0n }
            const place = rows[isMoved ? 'move' : 'add'](bytes('k'), value, numbers)
            const number = directory.number(place >>> 4)
            const row = wanted.get(number) ?? []
            wanted.set(number, row)
            row.push(`${revision} ${value?.length ?? 0} ${value && true}`)
            assert.equal(row.length - 1, place & 15)
          }
          assert.equal(rows.last, 70 + directory.size)
          for (const [number, changes] of wanted) assert.deepEqual(shown(rows.find(number)!), changes)
        }
      }),
      { seed: 6, numRuns: 100 },
    )
  })
})
