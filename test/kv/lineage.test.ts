import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { bytes, inherit, readAt, Replica, succeeded } from './support.ts'

/**
 * A store that repeatedly makes changes and inherits its own state. Each generation has a number of changes and a gap
 * after them.
 */
const generations = fc.array(fc.tuple(fc.nat(4), fc.integer({ min: 1, max: 5 })), { maxLength: 5 })

describe('a lineage', () => {
  it('knows which revisions exist, and numbers those with changes consecutively', async () => {
    await fc.assert(
      fc.property(generations, (each) => {
        let revision = 1
        const changes = [1]
        const there = new Set([1])
        const ancestors = each.map(([count, gap], i) => {
          for (let n = 0; n < count; n++) there.add(changes[changes.push(++revision) - 1]!)
          const ancestor = {
            clusterId: Uint8Array.of(i),
            lastRevision: revision,
            firstRevision: revision + gap,
          }
          there.add((revision += gap))
          return ancestor
        })
        const lineage = Lineage.decode(new Lineage(ancestors).encoded)
        assert.deepEqual(lineage.ancestors, ancestors)
        assert.deepEqual(
          lineage.reportedAncestors.map(({ clusterId: [id] }) => id),
          each.map((_, i) => i).reverse(),
        )
        changes.push(revision + 1, revision + 2)
        there.add(revision + 1).add(revision + 2)
        for (const [i, change] of changes.entries()) {
          assert.equal(lineage.ordinal(change), i + 1)
          assert.equal(lineage.revisionOf(i + 1), change)
          if (i > 0) assert.equal(lineage.settled(changes[i - 1]!) + 1, change)
        }
        for (let at = 1; at <= revision; at++) {
          const next = [...there].sort((a, b) => a - b).find((one) => one >= at)
          assert.equal(lineage.beyondGap(at), next)
          assert.equal(lineage.ordinal(at), changes.filter((change) => change <= at).length)
        }
      }),
      { seed: 6 },
    )
  })
})

describe('a state inherited by another cluster', () => {
  const GAP = 2 ** 50

  async function inherited(replica: Replica): Promise<Replica> {
    replica.checkpoint()
    inherit(replica.store, GAP)
    return await Replica.restored(replica)
  }

  it('reads as before, continues at a much higher revision, and has none in between', async () => {
    const old = await Replica.create()
    for (const value of ['1', '2', '3']) old.put('a', value)
    const { machine } = await inherited(old)
    assert.equal(machine.revision, 4 + GAP, 'clients that are ahead must notice without a write')
    const at = (revision: number): string | undefined => {
      const found = readAt(machine, ['a'], revision)
      return 'code' in found ? found.code : found[0]?.value.toString()
    }
    assert.deepEqual([2, 3, 4, 5, 3 + GAP, 4 + GAP, 5 + GAP].map(at), [
      ...['1', '2', '3', 'COMPACTED', 'COMPACTED', '3', 'INVALID_ARGUMENT'],
    ])
    const refusal = readAt(machine, ['a'], 5)
    assert.ok('code' in refusal)
    assert.equal(refusal.oldestRevision, 4 + GAP)
    assert.match(
      refusal.message,
      /^revision 5 is not available: .* from revision 1125899906842628. Read the keys/,
    )
  })

  it('has a different hash if its ancestors differ', async () => {
    const hashes = new Set<string>()
    for (const gap of [GAP, GAP, GAP + 1]) {
      const old = await Replica.create()
      old.put('a', '1')
      old.checkpoint()
      inherit(old.store, gap)
      hashes.add((await Replica.restored(old)).machine.stateHash())
    }
    assert.equal(hashes.size, 2)
  })

  it('keeps its history: the gap does not count as revisions', async () => {
    const old = await Replica.create()
    for (const value of ['1', '2', '3']) old.put('a', value)
    old.time(1000)
    const { machine, log } = await inherited(old)
    log.entries.push(...old.log.entries)
    const put = (value: string): number =>
      succeeded(machine.apply(log.command({ type: 'put', key: bytes('a'), value: bytes(value) }))).revision
    assert.equal(put('4'), 5 + GAP)
    machine.apply(log.time(100_000))
    const policy = { historyRevisions: 3, historyMs: 1000, maxHistoryBytes: 1e9 }
    assert.equal(machine.compactionTarget(policy), 2)
    put('5')
    assert.equal(machine.compactionTarget(policy), 3)
    machine.apply(log.time(200_000))
    assert.equal(machine.compactionTarget({ ...policy, historyRevisions: 1 }), 5 + GAP)
  })
})
