import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DamagedDataError } from '../../../src/common/errors.ts'
import { keyNumber } from '../../../src/kv/layout.ts'
import type { KvTuning } from '../../../src/kv/limits.ts'
import type { KeyRecord } from '../../../src/kv/types.ts'
import { RowReader } from '../../../src/kv/rows/change.ts'
import { MAX_DELETES } from '../../../src/kv/rows/cleaner.ts'
import { bytes, changesOf, hashOf, readAt, Replica, restore, rowsOf } from '../support.ts'

function compact(replica: Replica, revision: number): void {
  replica.run({ type: 'compact', revision })
}

/** Writes a checkpoint, then cleans until there is nothing left to do. */
function settle(replica: Replica): void {
  replica.time(replica.machine.clusterTimeMs + 1)
  replica.checkpoint()
  while (replica.machine.tidy());
}

function rows(replica: Replica): string[] {
  return rowsOf(replica.store).map((row) => row.join(', '))
}

/** Checks that a restart from the store matches the running machine, for these keys at every revision. */
async function checkStart(replica: Replica, keys: readonly string[]): Promise<void> {
  const { machine, store } = replica
  const restored = await restore(store)
  assert.equal(restored.stateHash(), await hashOf(store, machine))
  for (let revision = Math.max(1, restored.compactedRevision); revision <= restored.revision; revision++) {
    if (revision < machine.compactedRevision) continue
    assert.deepEqual(readAt(restored, keys, revision), readAt(machine, keys, revision), `at ${revision}`)
  }
}

const tuning: Partial<KvTuning> = { rowChanges: 4, cacheBytes: 0 }

describe('cleaning', () => {
  it('deletes rows with no live data, and moves the remainder of nearly empty rows', async () => {
    const replica = await Replica.create({}, tuning)
    for (const key of ['a', 'b', 'c', 'stays']) replica.put(key, 'old')
    for (const key of ['a', 'b', 'c', 'a']) replica.put(key, 'newer')
    for (const key of ['a', 'b', 'c']) replica.put(key, 'newest')
    compact(replica, 12)
    replica.cleanUp()
    assert.deepEqual(rows(replica), ['10 a=newest, 11 b=newest, 12 c=newest', '5 stays=old'])
    await checkStart(replica, ['a', 'b', 'c', 'stays'])
    replica.cleanUp()
    assert.equal(rows(replica).length, 2, 'there is nothing more to do')
  })

  describe('with prefetching', () => {
    const keys = Array.from({ length: 700 }, (_, i) => `stays${i}`)

    /** A quarter of each row is needed. */
    async function sparse(read: (row: Uint8Array) => Uint8Array): Promise<Replica> {
      const replica = await Replica.create({}, tuning)
      const get = replica.store.get.bind(replica.store)
      const getMany = async (rows: Uint8Array[]) => rows.map((key) => read(get(key)!))
      Object.assign(replica.store, { getMany })
      for (const key of keys) for (const each of [key, 'a', 'a', 'a']) replica.put(each, key)
      compact(replica, replica.machine.revision)
      replica.checkpoint()
      return replica
    }

    async function clean(replica: Replica): Promise<void> {
      do await replica.machine.prefetchCleanup()
      while (replica.machine.tidy())
      replica.checkpoint()
    }

    it('reads no row synchronously', async (t) => {
      const replica = await sparse((row) => row)
      const { mock } = t.mock.method(replica.store, 'get')
      await clean(replica)
      assert.equal(mock.callCount(), 0)
      assert.equal(rows(replica).length, keys.length / 4 + 1)
      for (const key of keys) assert.equal(replica.value(key), key)
      await checkStart(replica, keys)
    })

    it('reads the rows again if that fails', async () => {
      const replica = await sparse(() => assert.fail('the disk is broken'))
      await clean(replica)
      assert.equal(rows(replica).length, keys.length / 4 + 1)
    })

    it('never moves a damaged row', async () => {
      const replica = await sparse((row) => row.map((byte, i) => (i === 12 ? byte ^ 1 : byte)))
      await assert.rejects(clean(replica), DamagedDataError)
    })
  })

  describe('decides as of the written checkpoint', () => {
    it('a value replaced after it is still needed', async () => {
      const replica = await Replica.create({}, { ...tuning, rowChanges: 1 })
      replica.put('a', 'old')
      replica.checkpoint()
      // This is only in the log. A crash reverts to the checkpoint, which has the old value.
      replica.put('a', 'new')
      compact(replica, 3)
      while (replica.machine.tidy());
      const frozen = replica.machine.freeze()!
      assert.deepEqual(
        [...frozen.final].filter(([, value]) => value === undefined),
        [],
        'its row must not go before a checkpoint without it was written',
      )
      while (replica.machine.tidy());
      replica.store.write(frozen.early)
      const [lost] = replica.store.under('r').slice(1)
      replica.store.records.delete(lost![0].toString('latin1'))
      const restored = await restore(replica.store)
      assert.deepEqual(restored.get(bytes('a'))?.value, bytes('old'))
      restored.apply(replica.log.entries[1]!)
      assert.deepEqual(restored.get(bytes('a'))?.value, bytes('new'))
    })

    it('a compaction after it does not count yet', async () => {
      const replica = await Replica.create({}, { ...tuning, rowChanges: 1 })
      for (const value of ['2', '3', '4']) replica.put('a', value)
      replica.checkpoint()
      compact(replica, 4)
      while (replica.machine.tidy());
      // This checkpoint has the compaction, but its cleaning was decided earlier.
      replica.checkpoint()
      assert.equal(rows(replica).length, 3)
      settle(replica)
      replica.time(100)
      replica.checkpoint()
      assert.deepEqual(rows(replica), ['4 a=4'])
    })

    it('moves and deletions are one write, so a crash at any point loses nothing', async () => {
      const replica = await Replica.create({}, tuning)
      for (const key of ['a', 'b', 'c', 'stays']) replica.put(key, 'old')
      for (const key of ['a', 'b', 'c', 'd']) replica.put(key, 'new')
      compact(replica, 9)
      settle(replica)
      replica.time(100)
      const before = await hashOf(replica.store, replica.machine)
      const frozen = replica.machine.freeze()!
      const [early, final] = [[...frozen.early], [...frozen.final]]
      assert.equal(early.length, 1, 'something was moved')
      assert.equal(final.filter(([key, value]) => key[0] === 0x72 && value === undefined).length, 1)
      assert.ok(
        early.every(([, value]) => value !== undefined),
        'no row goes before the write that makes the checkpoint count',
      )
      const crashed = await Replica.restored(replica)
      assert.equal(crashed.machine.stateHash(), before)
      assert.deepEqual(crashed.machine.get(bytes('stays'))?.value, bytes('old'))
      replica.store.write([...early, ...final])
      replica.machine.checkpointWritten()
      assert.deepEqual(rows(replica), ['6 a=new, 7 b=new, 8 c=new, 9 d=new', '5 stays=old'])
      await checkStart(replica, ['a', 'b', 'c', 'd', 'stays'])
    })

    it('nothing is moved while a checkpoint is written', async () => {
      const replica = await Replica.create({}, tuning)
      for (const key of ['a', 'b', 'c', 'stays', 'a', 'b', 'c']) replica.put(key, 'x')
      compact(replica, 8)
      replica.checkpoint()
      replica.time(1)
      const frozen = replica.machine.freeze()!
      const { unwrittenBytes } = replica.machine
      assert.equal(replica.machine.tidy(), false)
      assert.equal(replica.machine.unwrittenBytes, unwrittenBytes)
      replica.store.write(changesOf(frozen))
      replica.machine.checkpointWritten()
      replica.cleanUp()
      assert.deepEqual(rows(replica), ['6 a=x, 7 b=x, 8 c=x', '5 stays=x'])
    })
  })

  describe('keeps a deletion as a guard', () => {
    /** A deleted key whose older value is in a surviving row. The deletion is in a separate row. */
    async function deleted(maxTombstones: number): Promise<Replica> {
      const replica = await Replica.create({}, { ...tuning, maxTombstones })
      for (const key of ['gone', 'a', 'b', 'c']) replica.put(key, 'old')
      replica.delete('gone')
      for (const key of ['x', 'y', 'z']) replica.put(key, 'old')
      compact(replica, 9)
      settle(replica)
      return replica
    }

    it('as long as a row has an older value of its key', async () => {
      const replica = await deleted(100)
      // Now nothing else in the deletion's row is needed.
      for (const key of ['x', 'y', 'z']) replica.put(key, 'new')
      compact(replica, 12)
      for (let i = 0; i < 3; i++) settle(replica)
      assert.deepEqual(rows(replica), [
        '2 gone=old, 3 a=old, 4 b=old, 5 c=old',
        '10 x=new, 11 y=new, 12 z=new',
        '6 gone gone',
      ])
      const restored = await restore(replica.store)
      assert.equal(restored.get(bytes('gone')), undefined)
      assert.equal(restored.stateHash(), replica.machine.stateHash())
    })

    it('even if its key is recreated after the compaction, since it was absent in between', async () => {
      const replica = await deleted(100)
      for (const key of ['x', 'y', 'z', 'gone']) replica.put(key, 'new')
      compact(replica, 12)
      for (let i = 0; i < 3; i++) settle(replica)
      assert.ok(!rows(replica).some((row) => row.includes('x=old')), 'the row of the deletion was cleaned')
      assert.deepEqual(readAt(replica.machine, ['gone'], 12), [undefined])
      await checkStart(replica, ['gone', 'a', 'x'])
      // Once earlier revisions are unreadable, the new value acts as the guard and the deletion is dropped.
      compact(replica, 13)
      for (const key of ['x', 'y', 'z']) replica.put(key, 'newest')
      for (let i = 0; i < 3; i++) settle(replica)
      await checkStart(replica, ['gone', 'a', 'x'])
    })

    it('until a round has cleaned all rows, so that the deletion is never dropped first', async () => {
      const replica = await deleted(0)
      for (const key of ['a', 'b', 'c', 'x', 'y', 'z']) replica.delete(key)
      for (let i = 0; i < 20; i++) replica.put('other', `${i}`)
      compact(replica, replica.machine.revision)
      let round = 0
      for (; rows(replica).length > 1; round++) {
        assert.ok(round < 10, rows(replica).join('\n'))
        settle(replica)
        const restored = await restore(replica.store)
        assert.equal(restored.stateHash(), replica.machine.stateHash(), `round ${round}`)
        assert.equal(restored.get(bytes('gone')), undefined)
      }
      assert.match(rows(replica)[0]!, /other=19$/)
    })

    it('until older values are also gone from rows that are not nearly empty', async () => {
      const replica = await Replica.create({}, { rowChanges: 8, maxTombstones: 0 })
      const gone = ['1', '2', '3', '4', '5', '6']
      for (const key of ['1', '2', '3', '4', 'a', 'b', 'c', 'd', '5', '6']) replica.put(key, 'old')
      for (const key of gone) replica.delete(key)
      for (let i = 0; i < 20; i++) replica.put('d', `${i}`)
      compact(replica, replica.machine.revision)
      for (let round = 0; round < 6; round++) {
        settle(replica)
        const restored = await restore(replica.store)
        for (const key of gone) assert.equal(restored.get(bytes(key)), undefined, `${key} in round ${round}`)
      }
      const changes = rowsOf(replica.store).flat()
      assert.ok(!changes.includes('17 6 gone'), 'a deletion in a row of its own is gone')
      const values = changes.filter((change) => !change.endsWith(' gone'))
      assert.deepEqual(values.sort(), ['37 d=19', '6 a=old', '7 b=old', '8 c=old'])
    })

    it('startup compares revisions, not positions, so a moved older value does not win', async () => {
      const replica = await Replica.create({}, { ...tuning, rowChanges: 4 })
      for (const key of ['a', 'b', 'c', 'moved']) replica.put(key, 'old')
      for (const key of ['a', 'b', 'c', 'a']) replica.put(key, 'new')
      // The old value, which was current at the compaction, is moved after the newer ones.
      replica.put('moved', 'new')
      for (const key of ['p', 'q', 'r', 's']) replica.put(key, 'new')
      replica.put('moved', 'newest')
      compact(replica, 9)
      for (let i = 0; i < 2; i++) settle(replica)
      assert.equal(rows(replica).at(-1), '5 moved=old')
      await checkStart(replica, ['a', 'b', 'c', 'moved', 'p'])
      // The same holds after the compaction has passed the newer values, before the old one is cleaned.
      for (const [revision, value] of [
        [14, 'new'],
        [15, 'newest'],
      ] as const) {
        compact(replica, revision)
        replica.checkpoint()
        assert.equal(rows(replica).at(-1), '5 moved=old')
        await checkStart(replica, ['a', 'b', 'c', 'moved', 'p'])
        const restored = await restore(replica.store)
        assert.deepEqual(restored.get(bytes('moved'))?.value, bytes('newest'))
        const [found] = readAt(restored, ['moved'], revision) as [KeyRecord]
        assert.equal(Buffer.from(found.value).toString(), value)
      }
    })
  })

  it('skips rows that extend past the compaction, however little of them is needed', async () => {
    const replica = await Replica.create({}, { rowChanges: 16 })
    for (let i = 2; i <= 41; i++) replica.put(i === 33 ? 'b' : 'a', `${i}`)
    // 18 to 33 are one row. Only its last two are needed, but changes after the compaction stay in order.
    compact(replica, 32)
    for (let i = 0; i < 3; i++) settle(replica)
    const left = rowsOf(replica.store).map((row) => row.map((change) => Number.parseInt(change)))
    const numbers = Array.from({ length: 24 }, (_, i) => i + 18)
    assert.deepEqual(left, [numbers.slice(0, 16), numbers.slice(16)])
    await checkStart(replica, ['a', 'b'])
    compact(replica, 33)
    for (let i = 0; i < 3; i++) settle(replica)
    assert.deepEqual(
      rowsOf(replica.store).map((row) => row.length),
      [8, 2],
    )
    await checkStart(replica, ['a', 'b'])
  })

  it('keeps the marks of current values correct while changes are moved', async () => {
    const replica = await Replica.create({}, tuning)
    const { machine, store } = replica
    let moved = 0
    for (let round = 0; round < 60; round++) {
      for (let i = 0; i < 5; i++) replica.put(`key${(round * 7 + i * i) % 23}`, `${round}`)
      if (round % 4 === 0) replica.delete(`key${round % 23}`)
      compact(replica, machine.revision - (round % 9))
      const hash = machine.stateHash()
      replica.checkpoint()
      assert.equal(await hashOf(store, machine), hash, 'right after the checkpoint')
      const before = machine.unwrittenBytes
      while (machine.tidy());
      if (machine.unwrittenBytes > before) moved++
      assert.equal(await hashOf(store, machine), hash, 'with moves that are not written')
      // Keys change after being moved, or instead of being moved.
      for (let i = 0; i < 6; i++) replica.put(`key${(round + i) % 23}`, 'later')
      if (round % 3 === 0) compact(replica, machine.revision)
      while (machine.tidy());
      const marks = machine.liveRows()
      const present = new Set<string>()
      for (const [key, row] of store.under('r')) {
        const bits = marks.of(keyNumber(key))
        for (const change = new RowReader(row); change.next();) {
          if ((bits & (1 << change.position)) === 0) continue
          assert.ok(!present.has(change.key.toString()), 'each key is marked once')
          present.add(change.key.toString())
        }
      }
      const restored = await restore(store)
      for (let i = 0; i < 23; i++)
        assert.equal(present.has(`key${i}`), restored.get(bytes(`key${i}`)) !== undefined)
    }
    assert.ok(moved > 10, `changes were moved in ${moved} rounds`)
  })

  it('frees space when idle, in a separate checkpoint, even if nothing was written', async () => {
    const replica = await Replica.create({}, tuning)
    for (let i = 0; i < 8; i++) replica.put('a', `${i}`)
    compact(replica, 9)
    replica.checkpoint()
    while (replica.machine.tidy());
    const frozen = replica.machine.freeze()!
    assert.equal(frozen.upTo.index, replica.machine.applied.index)
    replica.store.write(changesOf(frozen))
    replica.machine.checkpointWritten()
    assert.deepEqual(rows(replica), ['9 a=7'])
    while (replica.machine.tidy());
    assert.equal(replica.machine.freeze(), undefined, 'there is nothing more to free')
    await checkStart(replica, ['a'])
  })

  it('spreads a large cleanup over several checkpoints and event loop turns', async () => {
    const replica = await Replica.create({}, { ...tuning, rowChanges: 1 })
    const { machine } = replica
    const keys = Array.from({ length: MAX_DELETES / 2 + 1000 }, (_, i) => bytes(`k${i}`))
    for (let round = 0; round < 3; round++)
      for (let i = 0; i < keys.length; i += 1000)
        replica.run({ type: 'putMany', puts: keys.slice(i, i + 1000).map((key) => ({ key, value: key })) })
    compact(replica, machine.revision)
    const deleted: number[] = []
    const added: string[] = []
    replica.checkpoint()
    for (;;) {
      while (machine.tidy());
      const frozen = machine.freeze()
      if (frozen === undefined) break
      const changes = [...changesOf(frozen)]
      deleted.push(changes.filter(([, value]) => value === undefined).length)
      replica.store.write(changes)
      // New rows take the slots that are already free.
      while (!machine.checkpointWritten()) {
        const key = `new${added.length}`
        added.push(key)
        replica.put(key, key)
      }
    }
    assert.deepEqual(deleted, [MAX_DELETES, 2 * keys.length - MAX_DELETES])
    assert.ok(added.length > 10, `${added.length} turns`)
    for (const key of added) assert.equal(replica.value(key), key)
    await checkStart(replica, added)
  })

  it('uses at most about twice the space of the retained data', async () => {
    const replica = await Replica.create({}, { cacheBytes: 0, maxTombstones: 10 })
    const { machine, store } = replica
    let seed = 5
    const random = (below: number): number => {
      seed = (Math.imul(seed, 1_103_515_245) + 12_345) >>> 0
      return Math.floor((seed / 2 ** 32) * below)
    }
    let most = 0
    for (let round = 0; round < 200; round++) {
      for (let i = 0; i < 100; i++) {
        const key = `key ${random(1000)}`
        if (random(10) === 0) replica.delete(key)
        else replica.put(key, 'v'.repeat(50 + random(100)))
      }
      compact(replica, Math.max(0, machine.revision - 500))
      replica.checkpoint()
      while (machine.tidy());
      if (round < 50) continue
      const rows = store.under('r').map(([, row]) => row.length)
      most = Math.max(
        most,
        rows.reduce((sum, length) => sum + length, 0),
      )
    }
    let kept = 0
    for (let i = 0; i < 1000; i++) kept += 30 + (machine.get(bytes(`key ${i}`))?.value.length ?? 0)
    kept += 500 * 130
    assert.ok(most < 2.2 * kept, `${most} bytes for ${kept}`)
    await checkStart(
      replica,
      Array.from({ length: 20 }, (_, i) => `key ${i}`),
    )
  })
})
