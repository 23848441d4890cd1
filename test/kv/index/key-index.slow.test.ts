import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { KeyCells } from '../../../src/kv/index/key-cells.ts'
import { KeyIndex } from '../../../src/kv/index/key-index.ts'
import { KeyTable } from '../../../src/kv/index/key-table.ts'
import { sortByKey } from '../../../src/kv/index/key-sort.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'

const MIB = 1024 * 1024

/** Keys that are hard to distinguish: with zero bytes, prefixes of each other, and long common prefixes. */
const part = fc.constantFrom(
  '',
  '\0',
  '\0\0\0',
  'a',
  'ab',
  'abcd',
  '\x7f',
  '\x80',
  '\xff',
  'prefix '.repeat(9),
)
const key = fc.array(part, { maxLength: 4 }).map((parts) => Buffer.from(parts.join(''), 'latin1'))

/** Runs all steps. Returns how often it yielded. */
function run(steps: Iterable<void>): number {
  return Array.from(steps).length
}

/** Sorts keys with the index's algorithm and with Node's. */
function checkSort(keys: readonly Buffer[]): number {
  const cells = new KeyCells()
  const list = Uint32Array.from(keys, (each) => cells.allocate(each))
  const yields = run(sortByKey(cells, list))
  const sorted = [...keys].sort((a, b) => a.compare(b))
  assert.equal(new Set(list).size, keys.length)
  for (const [i, cell] of list.entries())
    assert.ok(cells.key(cell).equals(sorted[i]!), `key ${i} of ${keys.length}`)
  return yields
}

/** Distinct keys, in shuffled order. */
function mixed(count: number, name: (i: number) => string): Buffer[] {
  return Array.from({ length: count }, (_, i) => Buffer.from(name((i * 7919) % count), 'latin1'))
}

describe('key cells', () => {
  it("preserve a key's data, whatever is allocated and freed around them", async () => {
    const numbers = { revision: fc.maxSafeNat(), createRevision: fc.maxSafeNat(), version: fc.maxSafeNat() }
    const word = fc.integer({ min: 0, max: 2 ** 32 - 2 })
    const known = fc.record({
      ...numbers,
      place: word,
      valueLength: word,
      checksum: word,
      line: word,
      cached: word,
    })
    const step = fc.oneof(
      { weight: 3, arbitrary: fc.record({ key, known, isDeletion: fc.boolean() }) },
      { weight: 2, arbitrary: fc.nat(50) },
    )
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
        const cells = new KeyCells()
        const live = new Map<number, { key: Buffer; known: object; isDeletion: boolean }>()
        for (const each of steps) {
          if (typeof each === 'number') {
            const cell = [...live.keys()][each]
            if (cell === undefined) continue
            cells.free(cell)
            live.delete(cell)
            continue
          }
          const cell = cells.allocate(each.key)
          assert.ok(cell > 0 && !live.has(cell))
          const fresh = [cells.revision(cell), cells.version(cell), cells.location(cell), cells.undoRef(cell)]
          assert.deepEqual([...fresh, cells.cached(cell), cells.valueLength(cell)], [0, 0, 0, 0, 0, 0])
          const { place, valueLength, checksum, line, cached, ...rest } = each.known
          if (each.isDeletion) cells.delete(cell, place, rest.revision)
          else cells.put(cell, place, rest, valueLength, checksum)
          assert.equal(cells.cached(cell), 0)
          cells.setUndoRef(cell, line)
          cells.setCached(cell, cached)
          live.set(cell, { ...each })
        }
        for (const [cell, { key, known, isDeletion }] of live) {
          assert.deepEqual(cells.key(cell), key)
          assert.equal(cells.isDeleted(cell), isDeletion)
          const found = {
            revision: cells.revision(cell),
            createRevision: cells.createRevision(cell),
            version: cells.version(cell),
            place: cells.location(cell),
            valueLength: cells.valueLength(cell),
            checksum: cells.checksum(cell),
            line: cells.undoRef(cell),
            cached: cells.cached(cell),
          }
          const ofDeletion = { createRevision: 0, version: 0, valueLength: 2 ** 32 - 1, checksum: 0 }
          assert.deepEqual(found, { ...known, ...(isDeletion && ofDeletion) })
        }
      }),
      { seed: 1, numRuns: 300 },
    )
  })

  it('reuse freed memory for keys of about the same length', () => {
    const cells = new KeyCells()
    for (let i = 0; i < 300_000; i++) {
      const cell = cells.allocate(Buffer.alloc(i % 100, i))
      cells.free(cell)
    }
    assert.equal(cells.bytes, MIB)
    const one = cells.allocate(Buffer.alloc(MIB, 1))
    const other = cells.allocate(Buffer.alloc(3 * MIB, 2))
    const small = cells.allocate(Buffer.from('small'))
    for (const [cell, length, fill] of [
      [one, MIB, 1],
      [other, 3 * MIB, 2],
    ] as const) {
      assert.ok(cells.key(cell).equals(Buffer.alloc(length, fill)))
    }
    assert.equal(cells.key(small).toString(), 'small')
    cells.free(one)
    assert.equal(cells.allocate(Buffer.alloc(MIB, 3)), one)
  })

  it('take about 60 bytes in addition to the key', () => {
    const cells = new KeyCells()
    for (let i = 0; i < 100_000; i++) cells.allocate(Buffer.alloc(35, i))
    assert.ok(cells.bytes < 100_000 * 100, `${cells.bytes} bytes`)
  })

  it('reuse freed memory for keys of any length, keep the others intact, and give it all back', () => {
    const cells = new KeyCells()
    const rng = new Rng(7)
    const live: [cell: number, key: Buffer][] = []
    let peakUsedBytes = 0
    for (let round = 1; round <= 30; round++) {
      for (let i = 0; i < 3000; i++) {
        const key = Buffer.alloc(1 + rng.below(i % 10 === 0 ? 20 : 100 * round), rng.below(256))
        live.push([cells.allocate(key), key])
      }
      peakUsedBytes = Math.max(peakUsedBytes, cells.usedBytes)
      assert.ok(cells.bytes <= 1.2 * peakUsedBytes + 2 * MIB, `round ${round}: ${cells.bytes} bytes`)
      // A few keys survive in every slab.
      for (const [cell, key] of rng.shuffled(live.splice(0))) {
        assert.ok(cells.key(cell).equals(key))
        if (round < 30 && rng.chance(0.02)) live.push([cell, key])
        else cells.free(cell)
      }
    }
    assert.ok(cells.usedBytes === 0 && cells.bytes <= MIB, `${cells.bytes} bytes`)
  })
})

describe('the key table', () => {
  it('finds keys that were added and not removed, as it grows and shrinks', () => {
    const cells = new KeyCells()
    const table = new KeyTable(cells)
    const known = new Map<string, number>()
    let seed = 3
    for (let i = 0; i < 100_000; i++) {
      seed = (Math.imul(seed, 1_103_515_245) + 12_345) >>> 0
      // It grows to about 16,000 keys, then shrinks and grows again.
      const name = `${Math.floor((seed / 2 ** 32) * (i % 50_000 < 35_000 ? 20_000 : 300))}`
      const key = Buffer.from(name)
      const cell = table.find(key)
      assert.equal(cell, known.get(name) ?? 0)
      if (cell === 0) {
        const made = cells.allocate(key)
        table.add(made, key)
        known.set(name, made)
      } else if (i % 3 > 0) {
        table.remove(cell, key)
        cells.free(cell)
        known.delete(name)
      }
      assert.equal(table.size, known.size)
    }
    assert.ok(known.size > 1000)
    for (let i = 0; i < 20_000; i++) assert.equal(table.find(Buffer.from(`${i}`)), known.get(`${i}`) ?? 0)
  })
})

describe('sorting keys', () => {
  it('uses byte order', async () => {
    const keys = fc.uniqueArray(key, { selector: (each) => each.toString('latin1'), maxLength: 200 })
    await fc.assert(
      fc.property(keys, (list) => void checkSort(list)),
      { seed: 2, numRuns: 500 },
    )
  })

  it('handles no keys, the empty key, and megabyte keys that differ at the end', () => {
    checkSort([])
    checkSort([Buffer.alloc(0)])
    const long = Array.from({ length: 20 }, (_, i) => Buffer.alloc(MIB - (i % 3), 7))
    for (const [i, each] of long.entries()) each[each.length - 1] = 255 - i
    checkSort([...long, Buffer.alloc(0), Buffer.alloc(5, 7)])
  })

  it('handles thousands of keys with a common prefix', () => {
    const prefix = '/registry/pods/default/'.repeat(10)
    checkSort(mixed(5000, (i) => `${prefix}${i}`))
    checkSort(mixed(5000, (i) => `${prefix}${i % 2 === 0 ? '' : 'x'.repeat(20)}${i}`))
    // Each is a prefix of the next.
    checkSort(mixed(2000, (i) => 'a'.repeat(i)))
    checkSort(mixed(2000, (i) => '\0'.repeat(i)))
  })

  it('yields to other work', () => {
    assert.ok(checkSort(mixed(60_000, (i) => `${i % 10}/${i}`)) >= 1)
  })

  it('splits a long list into short steps, even if nearly all of its keys continue with zeros', () => {
    const zeros = '\0'.repeat(6)
    const keys = mixed(70_000, (i) =>
      i < 20 ? `id${'\0'.repeat(i)}` : `id${zeros}${i % 2 ? '\xff\xff' : ''}${i}`,
    )
    assert.ok(checkSort(keys) >= 20)
  })
})

describe('the key index', () => {
  type Step = { type: 'add' | 'remove' | 'from'; key: Buffer }
  const step: fc.Arbitrary<Step> = fc.record({ type: fc.constantFrom('add', 'add', 'remove', 'from'), key })

  it('behaves like a sorted list', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 30 }), fc.array(step, { maxLength: 100 }), (before, after) => {
        const index = new KeyIndex()
        const known = new Map<string, number>()
        const apply = ({ type, key }: Step, isOrdered: boolean): void => {
          const name = key.toString('latin1')
          const cell = index.find(key)
          assert.equal(cell, known.get(name) ?? 0)
          if (type === 'add' && cell === 0) known.set(name, index.add(key))
          else if (type === 'remove' && cell !== 0) {
            index.remove(cell)
            known.delete(name)
          } else if (type === 'from' && isOrdered) {
            const names = [...known.keys()].filter((each) => each >= name).sort()
            assert.deepEqual(
              [...index.within({ from: key, to: undefined }, false, true)].flatMap((cells) => [...cells]),
              names.map((each) => known.get(each)),
            )
          }
          assert.equal(index.size, known.size)
        }
        for (const each of before) apply(each, false)
        run(index.sortKeys(Uint32Array.from(known.values())))
        for (const each of after) apply(each, true)
        apply({ type: 'from', key: Buffer.alloc(0) }, true)
      }),
      { seed: 3, numRuns: 500 },
    )
  })

  it('stays sorted while key blocks fill up, split and empty', () => {
    for (const order of ['ascending', 'descending', 'mixed'] as const) {
      const index = new KeyIndex()
      const count = 20_000
      const keyOf = (i: number): Buffer => {
        const number = order === 'ascending' ? i : order === 'descending' ? count - 1 - i : (i * 7919) % count
        return Buffer.from(number.toString().padStart(6, '0'))
      }
      run(index.sortKeys(Uint32Array.from({ length: 1000 }, (_, i) => index.add(keyOf(i)))))
      for (let i = 1000; i < count; i++) index.add(keyOf(i))
      const names = (from = ''): string[] =>
        [...index.within({ from: Buffer.from(from), to: undefined }, false, true)].flatMap((cells) =>
          Array.from(cells, (cell) => index.cells.key(cell).toString()),
        )
      const all = Array.from({ length: count }, (_, i) => i.toString().padStart(6, '0'))
      assert.deepEqual(names(), all)
      assert.deepEqual(names('0199991'), [])
      assert.deepEqual(names('019990'), all.slice(-10))
      for (let i = 0; i < count; i++) if (i % 100 > 0) index.remove(index.find(keyOf(i)))
      const left = Array.from({ length: 200 }, (_, i) => keyOf(i * 100).toString()).sort()
      assert.deepEqual(names(), left)
      assert.deepEqual(names(left[77]), left.slice(77))
      for (const name of left) index.remove(index.find(Buffer.from(name)))
      assert.deepEqual(names(), [])
      index.add(Buffer.from('again'))
      assert.deepEqual(names(), ['again'])
    }
  })
})
