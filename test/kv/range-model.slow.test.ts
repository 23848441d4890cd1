import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import type { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { KeyRecord, Operation } from '../../src/kv/types.ts'
import { type RangeQuery, type ReadExtras, WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import type { ReadResult } from '../../src/wire/keys/reads.ts'
import { bytes, changesOf, Replica, restore } from './support.ts'

const KEYS = ['a', 'a/', 'a/1', 'a/2', 'a/b/1', 'a/b/2', 'a/b/c/1', 'b', 'b/1', 'c\xff', 'c\xff\xff']

const key = fc.constantFrom(...KEYS).map((name) => Buffer.from(name, 'latin1'))
const operation: fc.Arbitrary<Operation> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant('put' as const),
      key,
      value: fc.nat(99).map((n) => bytes(`${n}`)),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant('delete' as const), key }) },
)
const step = fc.oneof(
  { weight: 12, arbitrary: operation },
  { weight: 3, arbitrary: fc.constantFrom('checkpoint' as const, 'restart' as const, 'tidy' as const) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('compact' as const), back: fc.nat(20) }) },
)
const bound = fc.oneof(key, fc.constantFrom('', 'a/', 'a0', 'a/b', 'z').map(bytes))
const query = fc.record({
  from: bound,
  to: fc.option(bound, { nil: undefined }),
  limit: fc.nat(5),
  reverse: fc.boolean(),
  keysOnly: fc.boolean(),
  countOnly: fc.boolean(),
  total: fc.boolean(),
  folded: fc.boolean(),
  minModRevision: fc.constantFrom(0, 0, 5, 20),
  maxModRevision: fc.constantFrom(0, 0, 10, 40),
  back: fc.nat(15),
  pieceBytes: fc.constantFrom(0, 100, 1e6),
})

type Known = ReadonlyMap<string, KeyRecord>

/** A key's changes readable at a revision, newest first: `revision value`, or just `revision` for a deletion. */
function changesIn(versions: ReadonlyMap<number, Known>, name: string, from: number, to: number): string[] {
  const found: string[] = []
  let before: KeyRecord | undefined
  for (let revision = 1; revision <= to; revision++) {
    const record = versions.get(revision)?.get(name)
    if (record?.modRevision === before?.modRevision) continue
    // Of the compacted changes, only the last is kept, unless it is a deletion.
    if (revision <= from) found.length = 0
    if (record !== undefined)
      found.unshift(`${revision} ${Buffer.from(record.value).toString()} ${record.version}`)
    else if (revision > from) found.unshift(`${revision}`)
    before = record
  }
  return found
}

/** What a plain sorted list would return. */
function expected(
  store: Known,
  { from, to, ...rangeQuery }: RangeQuery,
): Pick<ReadResult, 'entries'> & { readonly rest: ReadExtras } {
  const name = (each: Uint8Array): string => Buffer.from(each).toString('latin1')
  const inRange = [...store]
    .filter(([each]) => each >= name(from) && (to === undefined || each < name(to)))
    .sort(([a], [b]) => (a < b ? -1 : 1))
  if (rangeQuery.reverse) inRange.reverse()
  const count = rangeQuery.countOnly || rangeQuery.total ? inRange.length : 0
  if (rangeQuery.countOnly) return { entries: [], rest: { more: false, count } }
  const entries: (KeyRecord & { key: Buffer })[] = []
  const folders = new Set<string>()
  for (const [each, record] of inRange) {
    const at = rangeQuery.delimiter.length > 0 ? each.indexOf('/', rangeQuery.foldAfter) : -1
    if (at >= 0) {
      const folder = each.slice(0, at + 1)
      if (folders.has(folder)) continue
      folders.add(folder)
      const none = { createRevision: 0, modRevision: 0, version: 0, lease: 0n }
      entries.push({ key: Buffer.from(folder, 'latin1'), value: Buffer.alloc(0), ...none })
    } else if (
      record.modRevision >= rangeQuery.minModRevision &&
      (rangeQuery.maxModRevision === 0 || record.modRevision <= rangeQuery.maxModRevision)
    ) {
      const value = rangeQuery.keysOnly ? Buffer.alloc(0) : Buffer.from(record.value)
      entries.push({ key: Buffer.from(each, 'latin1'), ...record, value })
    }
  }
  const limit = rangeQuery.limit === 0 ? Infinity : rangeQuery.limit
  return { entries: entries.slice(0, limit), rest: { more: entries.length > limit, count } }
}

function read(machine: KvStateMachine, rangeQuery: RangeQuery, revision: number, batchBytes: number) {
  const reading = machine.readRange(rangeQuery, revision, 1e6)
  for (let pieces = 0; pieces < 1000; pieces++) {
    const found = reading.advance(batchBytes)
    if (found !== undefined) return found
  }
  throw new Error('it does not end')
}

describe('ranges against a sorted list', () => {
  it('have the same entries and counts at every revision, across checkpoints, cleaning and restarts', async () => {
    let past = 0
    let listed = 0
    await fc.assert(
      fc.property(
        fc.array(step, { minLength: 20, maxLength: 100 }),
        fc.array(query, { minLength: 10, maxLength: 10 }),
        async (steps, queries) => {
          const tuning = { rowChanges: 3, cacheBytes: 1000, maxTombstones: 1 }
          const replica = await Replica.create({}, tuning)
          const { log, store } = replica
          let { machine } = replica
          const versions = new Map<number, Known>([[1, new Map()]])
          for (const each of steps) {
            if (each === 'checkpoint') {
              const frozen = machine.freeze()
              if (frozen !== undefined) {
                store.write(changesOf(frozen))
                machine.checkpointWritten()
              }
            } else if (each === 'tidy') while (machine.tidy());
            else if (each === 'restart') {
              machine = await restore(store, {}, tuning)
              for (const entry of log.entries.slice(machine.applied.index)) machine.apply(entry)
            } else if (each.type === 'compact' && 'back' in each) {
              const revision = Math.max(1, machine.revision - each.back)
              machine.apply(log.command({ type: 'compact', revision }))
            } else {
              machine.apply(log.command(each))
              const now = new Map<string, KeyRecord>()
              for (const name of KEYS) {
                const record = machine.get(Buffer.from(name, 'latin1'))
                if (record !== undefined) now.set(name, record)
              }
              versions.set(machine.revision, now)
            }
          }
          for (const { back, pieceBytes: batchBytes, folded, ...rangeQuery } of queries) {
            const revision = Math.max(1, machine.revision - back)
            if (rangeQuery.from.length > 0 && revision >= machine.compactedRevision) {
              const { from, limit } = rangeQuery
              const changes = read(
                machine,
                { ...WHOLE_RANGE, from, to: undefined, limit, changes: true },
                revision,
                batchBytes,
              )
              assert.ok(!('code' in changes))
              const all = changesIn(versions, from.toString('latin1'), machine.compactedRevision, revision)
              const wanted = limit === 0 ? all : all.slice(0, limit)
              assert.deepEqual(
                Array.from(changes.entries, ({ modRevision, value, version }) =>
                  version === 0
                    ? `${modRevision}`
                    : `${modRevision} ${Buffer.from(value).toString()} ${version}`,
                ),
                wanted,
              )
              assert.equal(changes.rest.more, wanted.length < all.length)
              listed += wanted.length
            }
            const folding = folded ? { delimiter: bytes('/'), foldAfter: rangeQuery.from.length } : {}
            const whole = { ...WHOLE_RANGE, ...rangeQuery, ...folding }
            const found = read(machine, whole, revision, batchBytes)
            if (revision < machine.compactedRevision) {
              assert.equal('code' in found && found.code, 'COMPACTED')
              continue
            }
            if (revision < machine.revision) past++
            assert.ok(!('code' in found))
            const { entries, rest } = expected(versions.get(revision)!, whole)
            assert.equal(found.revision, revision)
            assert.deepEqual(found.rest, rest)
            assert.deepEqual(
              Array.from(found.entries, (entry) => ({
                ...entry,
                key: Buffer.from(entry.key),
                value: Buffer.from(entry.value),
              })),
              entries.map((entry) => ({ ...entry, value: Buffer.from(entry!.value) })),
            )
          }
        },
      ),
      { seed: 6, numRuns: 200 },
    )
    assert.ok(past > 200, `${past} reads of the past`)
    assert.ok(listed > 500, `${listed} changes`)
  })

  it('show a single point in time, whatever is written between batches', async () => {
    const replica = await Replica.create({}, { rowChanges: 2, cacheBytes: 0 })
    for (let i = 0; i < 50; i++) replica.put(`k${i}`, 'old')
    const { revision } = replica.machine
    const reading = replica.machine.readRange(
      { ...WHOLE_RANGE, from: bytes(''), to: undefined, total: true },
      0,
      1e6,
    )
    let found = reading.advance(0)
    let pieces = 1
    for (; found === undefined; found = reading.advance(10_000), pieces++) {
      replica.put(`k${pieces}`, 'new')
      replica.put(`k${pieces}x`, 'new')
      replica.delete(`k${49 - (pieces % 49)}`)
      if (pieces % 5 === 0) replica.checkpoint()
    }
    assert.ok(!('code' in found))
    assert.ok(pieces > 10, `${pieces} pieces`)
    assert.equal(found.revision, revision)
    assert.equal(found.rest.count, 50)
    assert.equal(found.entries.length, 50)
    for (const { value, version } of found.entries) {
      assert.equal(Buffer.from(value).toString(), 'old')
      assert.equal(version, 1)
    }
  })

  it('stop when the response is full, and report that there is more', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 10; i++) replica.put(`k${i}`, 'v'.repeat(1000))
    const all = { ...WHOLE_RANGE, from: bytes(''), to: undefined }
    const found = replica.machine.readRange(all, 0, 3500).advance(1e6)
    assert.ok(found !== undefined && !('code' in found))
    assert.equal(found.entries.length, 3)
    assert.equal(found.rest.more, true)
  })
})

describe('counting many keys at an older revision', () => {
  const nameOf = (number: number): string => String(number).padStart(6, '0')
  const between = (from: number, to: number): RangeQuery => ({
    ...WHOLE_RANGE,
    from: bytes(nameOf(from)),
    to: bytes(nameOf(to)),
    countOnly: true,
  })

  it('matches a model while runs of keys are created, deleted and cleaned up, and after a restart', async () => {
    const size = 6000
    const replica = await Replica.create()
    const keys = new Set<number>()
    const versions: { revision: number; keys: number[] }[] = []
    const check = (machine: KvStateMachine, from: number): void => {
      for (const { revision, keys: existing } of versions) {
        const found = read(machine, between(from, size - 100), revision, 50_000)
        assert.ok(!('code' in found))
        assert.equal(found.rest.count, existing.filter((key) => key >= from && key < size - 100).length)
      }
      const all = read(machine, { ...between(0, 0), from: bytes(''), to: undefined }, 0, 0)
      assert.equal(!('code' in all) && all.rest.count, keys.size)
    }
    const runs = fc.tuple(fc.noBias(fc.nat(size)), fc.constantFrom(1, 20, 350, 900), fc.nat(2))
    for (const [first, length, kind] of await fc.sample(runs, { seed: 57, numRuns: 120 })) {
      for (let key = first; key < first + length; key++) {
        if (kind > 0) {
          keys.add(key)
          replica.put(nameOf(key), 'v')
        } else if (keys.delete(key)) replica.delete(nameOf(key))
      }
      // A checkpoint needs at least one new entry.
      replica.delete('missing')
      const { machine, log } = replica
      if (versions.push({ revision: machine.revision, keys: [...keys] }) > 6)
        machine.apply(log.command({ type: 'compact', revision: versions.shift()!.revision }))
      replica.checkpoint()
      while (machine.tidy());
      check(machine, first >> 2)
    }
    check(await restore(replica.store), 0)
  })

  it('visits only the keys near those created or deleted since', async () => {
    const size = 20_000
    const replica = await Replica.create()
    for (let key = 0; key < size; key++) replica.put(nameOf(key), 'old')
    const { revision } = replica.machine
    for (let key = 0; key < size; key += 200) replica.put(nameOf(key), 'new')
    replica.delete(nameOf(size / 2))
    // This budget is enough for about 2,000 keys.
    const found = replica.machine.readRange(between(0, size), revision, 1e6).advance(128 * 1024)
    assert.equal(found !== undefined && !('code' in found) && found.rest.count, size)
  })
})
