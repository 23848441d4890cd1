import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { decodeMeta, META_KEY } from '../../src/kv/layout.ts'
import type { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { KeyRecord, Operation } from '../../src/kv/types.ts'
import { bytes, changesOf, hashOf, inherit, presentOf, readAt, Replica, restore, rowsOf } from './support.ts'

/** Every version of every key, as in a store that never compacts. */
class FullHistory {
  readonly versions = new Map<string, { revision: number; record: KeyRecord | undefined }[]>()

  learn(machine: KvStateMachine, keys: readonly string[]): void {
    for (const key of keys) {
      const record = presentOf(machine, key)
      const list = this.versions.get(key) ?? []
      this.versions.set(key, list)
      list.push({
        revision: machine.revision,
        record: record && { ...record, value: Buffer.from(record.value) },
      })
    }
  }

  at(key: string, revision: number): KeyRecord | undefined {
    return this.versions.get(key)?.findLast((version) => version.revision <= revision)?.record
  }
}

type Step =
  | { type: 'write'; operation: Operation }
  | { type: 'compact'; back: number }
  | { type: 'clear' }
  | { type: 'inherit'; gap: number }
  | { type: 'checkpoint' | 'freeze' | 'written' | 'crash' | 'tidy' }

const KEYS = ['a', 'b', 'ab', 'c', 'd', 'e', 'f', 'g', 'h']

const key = fc.constantFrom(...KEYS).map(bytes)
const value = fc.nat(99).map((number) => bytes(`${number}`))
const operation: fc.Arbitrary<Operation> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ type: fc.constant('put' as const), key, value }) },
  { weight: 3, arbitrary: fc.record({ type: fc.constant('delete' as const), key }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: fc.constant('putMany' as const),
      puts: fc.uniqueArray(fc.record({ key, value }), {
        minLength: 1,
        maxLength: 3,
        selector: (each) => each.key.toString(),
      }),
    }),
  },
)
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 14, arbitrary: fc.record({ type: fc.constant('write' as const), operation }) },
  {
    weight: 2,
    arbitrary: fc.record({
      type: fc.constant('compact' as const),
      back: fc.nat(12).map((back) => Math.max(0, back - 6)),
    }),
  },
  { weight: 1, arbitrary: fc.constant({ type: 'clear' as const }) },
  {
    weight: 1,
    arbitrary: fc.record({ type: fc.constant('inherit' as const), gap: fc.integer({ min: 1, max: 20 }) }),
  },
  {
    weight: 8,
    arbitrary: fc
      .constantFrom(
        ...([
          'checkpoint',
          'checkpoint',
          'checkpoint',
          'freeze',
          'written',
          'crash',
          'tidy',
          'tidy',
          'tidy',
        ] as const),
      )
      .map((type) => ({ type })),
  },
)

/** Counts what cleaning does to the rows of a store, over all runs. */
class CleaningCount {
  moved = 0
  deletedRows = 0
  /**
   * Deletions that were dropped although their keys were not recreated, because no older value is left to guard
   * against.
   */
  dismissed = 0

  /** Compares the rows before and after a checkpoint that started at `revision`. */
  add(before: string[][], after: string[][], revision: number, machine: KvStateMachine): void {
    const known = new Set(before.map((row) => row.join()))
    const left = new Set(after.map((row) => row.join()))
    for (const row of after) if (!known.has(row.join()) && Number.parseInt(row[0]!) <= revision) this.moved++
    this.deletedRows += before.filter((row) => !left.has(row.join())).length
    const changes = new Set(after.flat())
    for (const change of before.flat()) {
      const [, key, gone] = change.split(' ')
      if (gone === undefined || changes.has(change) || machine.get(bytes(key!)) !== undefined) continue
      if (!after.flat().some((other) => other.split(/[ =]/)[1] === key)) this.dismissed++
    }
  }
}

describe('against a store that never compacts', () => {
  it('every uncompacted revision reads the same, across checkpoints and crashes', async () => {
    const count = new CleaningCount()
    await fc.assert(
      fc.property(fc.array(step, { minLength: 100, maxLength: 250 }), async (steps) => {
        const full = new FullHistory()
        const tuning = { rowChanges: 7, cacheBytes: 2000, maxTombstones: 0 }
        const replica = await Replica.create({}, tuning)
        const { log, store } = replica
        let { machine } = replica
        let writing: ReturnType<KvStateMachine['freeze']>
        let compacted = 0
        const missing = new Set<number>()
        const hashes = new Map([[0, machine.stateHash()]])
        let written = 0
        const finish = async (): Promise<void> => {
          if (writing === undefined) return
          const before = rowsOf(store)
          store.write(changesOf(writing))
          machine.checkpointWritten()
          count.add(before, rowsOf(store), written, machine)
          written = decodeMeta(store.get(META_KEY)!).revision
          assert.equal(await hashOf(store, machine), hashes.get(writing.upTo.index))
          writing = undefined
        }
        const apply = (each: Operation): void => {
          machine.apply(log.command(each))
          hashes.set(machine.applied.index, machine.stateHash())
        }
        for (const each of steps) {
          if (each.type === 'write') {
            apply(each.operation)
            full.learn(machine, KEYS)
          } else if (each.type === 'compact') {
            const revision = Math.max(0, machine.revision - each.back)
            apply({ type: 'compact', revision })
            compacted = Math.max(compacted, revision)
          } else if (each.type === 'clear') {
            for (const key of KEYS) {
              apply({ type: 'delete', key: bytes(key) })
              full.learn(machine, [key])
            }
            // Guards are dropped in a round that starts long after them.
            for (let i = 0; i < 17; i++) apply({ type: 'put', key: bytes('a'), value: bytes(`${i}`) })
            full.learn(machine, ['a'])
            compacted = machine.revision
            apply({ type: 'compact', revision: compacted })
            for (let round = 0; round < 4; round++) {
              await finish()
              apply({ type: 'compact', revision: compacted })
              writing = machine.freeze()
              await finish()
              while (machine.tidy());
            }
          } else if (each.type === 'inherit') {
            if (machine.applied.index === 0) continue
            await finish()
            writing = machine.freeze()
            await finish()
            for (let i = 1; i < each.gap; i++) missing.add(machine.revision + i)
            inherit(store, each.gap)
            machine = await restore(store, {}, tuning)
            hashes.set(machine.applied.index, machine.stateHash())
          } else if (each.type === 'crash') {
            writing = undefined
            machine = await restore(store, {}, tuning)
            assert.equal(machine.stateHash(), hashes.get(machine.applied.index))
            assert.equal(await hashOf(store, machine), machine.stateHash())
            for (const entry of log.entries.slice(machine.applied.index)) machine.apply(entry)
            for (const key of KEYS) assert.deepEqual(presentOf(machine, key), full.at(key, machine.revision))
          } else if (each.type === 'tidy') {
            while (machine.tidy());
          } else {
            if (each.type !== 'freeze') await finish()
            if (each.type !== 'written') writing ??= machine.freeze()
            if (each.type === 'checkpoint') await finish()
          }
          assert.equal(machine.stateHash(), hashes.get(machine.applied.index))
          assert.equal(machine.compactedRevision, compacted)
        }
        for (let revision = 2; revision <= machine.revision; revision++) {
          const found = readAt(machine, KEYS, revision)
          if (revision < compacted || missing.has(revision))
            assert.equal('code' in found && found.code, 'COMPACTED')
          else {
            assert.deepEqual(
              found,
              KEYS.map((each) => full.at(each, revision)),
              `revision ${revision}`,
            )
          }
        }
      }),
      { seed: 5, numRuns: 150 },
    )
    const { moved, deletedRows, dismissed } = count
    assert.ok(moved > 100 && deletedRows > 500 && dismissed > 50, JSON.stringify(count))
  })
})
