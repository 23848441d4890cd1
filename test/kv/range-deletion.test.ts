import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { RangeReader } from '../../src/kv/history/range-reader.ts'
import { KeySpace } from '../../src/kv/key-space.ts'
import { EMPTY_META } from '../../src/kv/layout.ts'
import { Leases } from '../../src/kv/leases.ts'
import { KV_LIMITS, KV_TUNING } from '../../src/kv/limits.ts'
import type { LongWork } from '../../src/kv/long-work.ts'
import { loadContents } from '../../src/kv/rows/loader.ts'
import type { KeyEntry } from '../../src/kv/types.ts'
import { Random } from '../../src/raft/random.ts'
import { type KeyRange, WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { bytes, MemoryReader } from './support.ts'

/** Enough for several blocks of the index. */
const KEYS = 3000
const LEASES = [1n, 2n, 3n]

const keyOf = (n: number): Buffer => bytes(`${n}`.padStart(4, '0') + 'x'.repeat(n % 11))

class Store {
  readonly disk: MemoryReader
  readonly leases: Leases
  readonly keys: KeySpace
  revision = 1
  compactedRevision = 0

  private constructor(disk: MemoryReader, leases: Leases, keys: KeySpace) {
    this.disk = disk
    this.leases = leases
    this.keys = keys
  }

  static async create(): Promise<Store> {
    const disk = new MemoryReader()
    const leases = await Leases.restore(disk, KV_LIMITS)
    const tuning = { ...KV_TUNING, poisonsFreedMemory: true, maxTombstones: 0 }
    const keys = new KeySpace(await loadContents(disk, EMPTY_META, leases), disk, tuning)
    for (const id of LEASES) leases.grant(id, 1000, 1)
    const limits = { maxBytes: 0, maxKeys: KEYS, mode: 'enforce' } as const
    Array.from(keys.trackQuotas(['0', '1', '15'].map((prefix) => ({ ...limits, prefix: bytes(prefix) }))))
    return new Store(disk, leases, keys)
  }

  checkpoint(): void {
    const { rows, obsolete } = this.keys.freeze()
    this.disk.write([...rows, ...obsolete])
    while (!this.keys.thaw(this.compactedRevision));
  }

  /** What a node does between two slices of an entry. */
  maintain(): void {
    this.keys.tidy()
    this.disk.write(this.keys.freezeRows())
    this.keys.thawRows()
  }

  countAt(range: KeyRange, revision: number): unknown {
    const store = { revision: this.revision, compactedRevision: 0, lineage: this.keys.lineage }
    const query = { ...WHOLE_RANGE, ...range, countOnly: true }
    const reader = new RangeReader(store, this.keys, query, revision, Infinity)
    for (;;) {
      const found = reader.advance(Infinity)
      if (found === undefined) continue
      assert.ok(!('code' in found))
      return found.rest
    }
  }

  describe(ranges: readonly KeyRange[]): object {
    const { keys, revision } = this
    const events: string[] = []
    keys
      .changesFrom(revision, 0, () => revision)
      .advance(Infinity, (change, replaced) => {
        const before = keys.exists(replaced) ? keys.changeAt(replaced).value : undefined
        events.push([change.revision, change.key, change.version, before].join())
      })
    return {
      events,
      rows: this.disk.records,
      hash: keys.hash,
      counts: ranges.map(({ from, to }) => keys.count(from, to)),
      pastCounts: ranges.map((range) => this.countAt(range, revision - 1)),
      quotas: keys.meters!.all.map((meter) => [meter.keys, meter.bytes]),
      leases: LEASES.map((id) => this.leases.find(id)!.size),
    }
  }
}

function randomRange(random: Random): KeyRange {
  const first = random.below(KEYS / 2)
  const length = [0, 1, 700, 1500, undefined][random.below(5)]
  return { from: keyOf(first), to: length === undefined ? undefined : keyOf(first + length) }
}

/** Deletes a range at once in `actual`, and key by key in `expected`, with maintenance after the same keys. */
function deleteInBoth(actual: Store, expected: Store, range: KeyRange, random: Random): void {
  const cells = expected.keys.firstOf(range, Infinity)
  const entries = cells.map((cell) => expected.keys.entry(cell))
  const previous: KeyEntry[] | undefined = random.below(2) === 0 ? [] : undefined
  const revision = actual.revision + 1
  const work: LongWork<number> = actual.keys.deleteRange(range, revision, previous)
  for (let isDone = false; !isDone;) {
    const slice = 1 + random.below(random.below(2) === 0 ? 20 : 900)
    actual.keys.work.startSlice(slice)
    const step = work.next()
    const deleted = cells.splice(0, cells.length - actual.keys.count(range.from, range.to))
    assert.ok(deleted.length <= slice, 'a slice may end within a block')
    for (const cell of deleted) expected.keys.delete(cell, revision)
    actual.maintain()
    expected.maintain()
    isDone = step.done === true
    if (isDone) assert.equal(step.value, entries.length)
  }
  assert.equal(cells.length, 0)
  if (previous !== undefined) assert.deepEqual(previous, entries)
  if (entries.length > 0) actual.revision = expected.revision = revision
}

describe('deleting a range', () => {
  for (const seed of [1, 2, 3]) {
    it(`has the same effect as deleting its keys one by one (seed ${seed})`, async () => {
      const random = new Random(seed)
      const stores = [await Store.create(), await Store.create()] as const
      for (let round = 0; round < 8; round++) {
        const numbers = new Set(Array.from({ length: round === 0 ? KEYS : 500 }, () => random.below(KEYS)))
        for (const store of stores) {
          store.compactedRevision = store.revision++
          for (const n of numbers)
            store.keys.put(keyOf(n), bytes(`${round} ${n}`), store.revision, LEASES[n % 7])
          store.checkpoint()
        }
        deleteInBoth(...stores, randomRange(random), random)
        const ranges = [{ from: bytes(''), to: undefined }, randomRange(random), randomRange(random)]
        assert.deepEqual(stores[0].describe(ranges), stores[1].describe(ranges))
      }
    })
  }
})
