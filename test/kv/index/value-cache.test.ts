import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { KeyCells } from '../../../src/kv/index/key-cells.ts'
import { ValueCache } from '../../../src/kv/index/value-cache.ts'

const KIB = 1024

/** A cache with its cells. Each value is filled with a distinct byte. */
class Fixture {
  readonly cells = new KeyCells()
  readonly cache: ValueCache
  readonly #names = new Map<string, number>()

  constructor(bytes: number) {
    this.cache = new ValueCache(this.cells, bytes)
  }

  cell(name: string): number {
    let cell = this.#names.get(name)
    if (cell === undefined) this.#names.set(name, (cell = this.cells.allocate(Buffer.from(name))))
    return cell
  }

  put(name: string, length: number, fill: number, isScan = false): void {
    const cell = this.cell(name)
    this.cache.forget(cell)
    this.cells.put(cell, 1, { revision: 2, createRevision: 2, version: 1 }, length, 0)
    this.cache.put(cell, Buffer.alloc(length, fill), isScan)
  }

  /**
   * A value's length and fill byte, or undefined if it is not cached. Does not count as a read, so it gives no second
   * chance.
   */
  peek(name: string): string | undefined {
    return this.cells.cached(this.cell(name)) === 0 ? undefined : 'there'
  }

  get(name: string): string | undefined {
    const value = this.cache.get(this.cell(name))
    if (value === undefined) return undefined
    assert.equal(new Set(value).size, 1, `${name} is in one piece`)
    return `${value.length} of ${value[0]}`
  }

  /** Removes the key and frees its cell for reuse. */
  remove(name: string): void {
    const cell = this.cell(name)
    this.cache.forget(cell)
    this.cells.delete(cell, 1, 3)
    this.cells.free(cell)
    this.#names.delete(name)
  }
}

describe('the value cache', () => {
  it('fills to about its capacity, and evicts the oldest first', () => {
    const fixture = new Fixture(64 * KIB)
    for (let i = 0; i < 2000; i++) {
      fixture.put(`${i}`, 300, i)
      const oldest = Math.max(0, i - 140)
      if (i % 100 === 0)
        for (let k = oldest; k > i - 400 && k >= 0; k--) if (k < i - 215) assert.ok(!fixture.peek(`${k}`))
    }
    const left = Array.from({ length: 2000 }, (_, i) => i).filter((i) => fixture.peek(`${i}`))
    // A value of 300 bytes takes 312, and one of eight slabs is being filled.
    assert.ok(left.length * 312 <= 64 * KIB && left.length * 312 > 52 * KIB, `${left.length} are left`)
    assert.deepEqual(
      left,
      Array.from({ length: left.length }, (_, i) => 2000 - left.length + i),
    )
    for (const i of left) assert.equal(fixture.get(`${i}`), `300 of ${i % 256}`)
  })

  it('gives a value that was read a second chance, and evicts it once it is no longer read', () => {
    const fixture = new Fixture(64 * KIB)
    fixture.put('hot', 300, 1)
    fixture.put('cold', 300, 2)
    for (let i = 0; i < 2000; i++) {
      assert.equal(fixture.get('hot'), '300 of 1')
      fixture.put(`${i}`, 300, 3)
    }
    assert.equal(fixture.peek('cold'), undefined)
    for (let i = 0; i < 500; i++) fixture.put(`${i}`, 300, 3)
    assert.equal(fixture.peek('hot'), undefined)
  })

  it('makes room even if everything was read', () => {
    const fixture = new Fixture(64 * KIB)
    for (let i = 0; i < 2000; i++) {
      fixture.put(`${i}`, 300, i)
      assert.equal(fixture.get(`${i}`), `300 of ${i % 256}`)
      for (let back = 1; back < 150; back += 7) if (i >= back) fixture.get(`${i - back}`)
    }
    let left = 0
    for (let i = 0; i < 2000; i++) if (fixture.get(`${i}`) !== undefined) left++
    assert.ok(left > 80 && left < 215, `${left} are left`)
  })

  it('has no stale value for an overwritten key or a reused cell', () => {
    const fixture = new Fixture(16 * KIB)
    fixture.put('a', 100, 1)
    fixture.put('b', 100, 2)
    const cell = fixture.cell('a')
    fixture.remove('a')
    assert.equal(fixture.cell('c'), cell)
    assert.equal(fixture.get('c'), undefined)
    fixture.put('b', 50, 3)
    assert.equal(fixture.get('b'), '50 of 3')
    // The old values are evicted with their slab, without affecting others.
    fixture.put('c', 100, 4)
    for (let i = 0; i < 1000; i++) {
      fixture.put(`${i}`, 50, 5)
      if (i % 10 === 0) fixture.put('c', 100, i)
      assert.equal(fixture.get('c'), `100 of ${(i - (i % 10)) % 256}`)
    }
  })

  it('does not cache large values, or any values without memory', () => {
    const fixture = new Fixture(8 * 1024 * KIB)
    fixture.put('large', 64 * KIB, 1)
    fixture.put('small', 63 * KIB, 2)
    fixture.put('empty', 0, 0)
    assert.deepEqual(
      [fixture.peek('large'), fixture.peek('small'), fixture.peek('empty')],
      [undefined, 'there', undefined],
    )
    for (const bytes of [0, 1, 63, 64, 100, 1000]) {
      const tiny = new Fixture(bytes)
      for (let i = 0; i < 100; i++) {
        tiny.put('a', 1 + (i % 50), i)
        const found = tiny.get('a')
        assert.ok(found === undefined || found === `${1 + (i % 50)} of ${i}`)
      }
    }
  })

  it('holds only the newest values, matching a Map', async () => {
    const name = fc.nat(60).map((i) => `${i}`)
    const step = fc.oneof(
      { weight: 5, arbitrary: fc.record({ type: fc.constant('put' as const), name, length: fc.nat(130) }) },
      { weight: 5, arbitrary: fc.record({ type: fc.constant('get' as const), name }) },
      { weight: 1, arbitrary: fc.record({ type: fc.constant('remove' as const), name }) },
    )
    let found = 0
    let missed = 0
    await fc.assert(
      fc.property(
        fc.array(step, { minLength: 100, maxLength: 500 }),
        fc.constantFrom(0, 4000, 20_000, 50_000),
        (steps, bytes) => {
          const fixture = new Fixture(bytes)
          const known = new Map<string, string>()
          for (const [i, each] of steps.entries()) {
            if (each.type === 'put') {
              fixture.put(each.name, each.length, i)
              known.set(each.name, `${each.length} of ${i % 256}`)
            } else if (each.type === 'get') {
              const value = known.has(each.name) ? fixture.get(each.name) : undefined
              if (value === undefined) missed++
              else {
                found++
                assert.equal(value, known.get(each.name))
              }
            } else if (known.delete(each.name)) fixture.remove(each.name)
          }
        },
      ),
      { seed: 4, numRuns: 200 },
    )
    assert.ok(found > 3000 && missed > 1000, `${found} found, ${missed} missed`)
  })
})

describe('a value cache with spare memory', () => {
  const [OWN, SPARE] = [64 * KIB, 512 * KIB]

  function filled(spareBytes: number, keys = 3000): Fixture {
    const fixture = new Fixture(OWN)
    fixture.cache.maintain(0, spareBytes)
    for (let i = 0; i < 3000; i++) fixture.put(`${i % keys}`, 300, i)
    return fixture
  }

  it('borrows no more than it is lent, and nothing for overwrites', () => {
    assert.equal(filled(0).cache.usage.bytes, OWN)
    assert.equal(filled(SPARE + 100 * KIB).cache.usage.bytes, OWN + SPARE)
    assert.equal(filled(SPARE, 100).cache.usage.bytes, OWN)
  })

  it('gives it back on demand, and counts it until it is freed', () => {
    const { cache } = filled(SPARE)
    assert.equal(cache.maintain(0, 0), true)
    assert.equal(cache.usage.bytes, OWN + SPARE)
    while (cache.maintain(0, 0));
    assert.equal(cache.usage.bytes, OWN)
  })

  it('gives it back when idle, but keeps the values that are being read', () => {
    const fixture = filled(SPARE, 1500)
    for (let now = 0; now < 90_000; now += 1000) {
      fixture.cache.maintain(now, SPARE)
      assert.equal(fixture.get('1499'), `300 of ${2999 % 256}`)
    }
    assert.equal(fixture.cache.usage.bytes, OWN)
  })

  it('lets a scan evict a value only once it has gone cold', () => {
    const fixture = filled(SPARE, 1)
    fixture.get('0')
    for (const now of [0, 10_000, 30_000]) {
      fixture.cache.maintain(now, SPARE)
      for (let i = 0; i < 6000; i++) fixture.put(`${now} ${i}`, 300, i, true)
      assert.equal(fixture.peek('0') !== undefined, now < 30_000)
    }
  })

  it('never returns a wrong value while it grows, compacts and shrinks', () => {
    const rng = Rng.of(1, 'cache')
    const fixture = new Fixture(OWN)
    const model = new Map<string, string>()
    for (let round = 0; round < 60; round++) {
      const spareBytes = rng.pick([0, SPARE / 2, SPARE, SPARE])
      for (let i = 0; i < 1000; i++) {
        if (i % 50 === 0) fixture.cache.maintain(round * 20_000, spareBytes)
        const [name, length, fill] = [`${rng.below(2000)}`, 1 + rng.below(500), rng.below(256)]
        const found = rng.chance(0.5) ? fixture.get(name) : undefined
        if (found !== undefined) assert.equal(found, model.get(name))
        else if (rng.chance(0.1)) fixture.remove(name)
        else {
          fixture.put(name, length, fill, rng.chance(0.5))
          model.set(name, `${length} of ${fill}`)
        }
      }
      assert.ok(fixture.cache.usage.bytes <= OWN + spareBytes)
    }
  })
})
