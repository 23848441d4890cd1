import assert from 'node:assert/strict'
import { describe, it, mock } from 'node:test'
import { pino } from 'pino'
import { configFor } from '../../campaigns/damage/content.ts'
import { append, checkpoint, KEYS, keyOf } from '../../campaigns/damage/images.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { systemClock } from '../../src/common/clock.ts'
import { DamagedDataError } from '../../src/common/errors.ts'
import { keyNumber, Prefix, prefixBytes } from '../../src/kv/layout.ts'
import { RowRanges } from '../../src/kv/rows/row-directory.ts'
import type { Checkpoint, StateChange } from '../../src/kv/types.ts'
import { LOG_START } from '../../src/raft/types.ts'
import { type LoadedReplica, loadReplica } from '../../src/replica/loading.ts'
import { MAX_CRASHES } from '../../src/storage/crash-count.ts'
import { decodeChunk } from '../../src/storage/snapshot/chunk.ts'
import { RowSummaries, type SummarySettings } from '../../src/storage/state/row-summaries.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { SimulatedCluster } from './support/simulated-cluster.ts'

const LARGE: SummarySettings = { smallStoreBytes: 0, recentBytes: 0, maxFraction: Infinity }

function load(
  disk: MemoryDisk,
  summaries?: SummarySettings,
  scrubBytesPerSecond = 1,
): Promise<LoadedReplica> {
  const config = { ...configFor('memory'), scrubBytesPerSecond }
  return loadReplica(config, { disk, summaries, clock: systemClock(), logger: pino({ level: 'silent' }) })
}

/** A store with puts, deletions and compactions, whose rows have been partly cleaned since they were summarized. */
async function filled(summaries = LARGE): Promise<{ disk: MemoryDisk; loaded: LoadedReplica }> {
  const disk = new MemoryDisk()
  const loaded = await load(disk, summaries)
  const rng = new Rng(1)
  let last = LOG_START
  for (let batch = 1; batch <= 60; batch++) {
    last = await append(loaded, last, 1, rng)
    if (batch % 4 === 0) await checkpoint(loaded)
  }
  return { disk, loaded }
}

/** Freezes several buckets of new rows. */
async function largeCheckpoint(loaded: LoadedReplica): Promise<Checkpoint> {
  const rng = new Rng(3)
  for (let batch = 1; batch <= 40; batch++) await append(loaded, loaded.machine.applied, 1, rng)
  return loaded.machine.freeze()!
}

async function recordsOf({ directory }: LoadedReplica, prefix: number): Promise<StateChange[]> {
  const records: StateChange[] = []
  for await (const page of directory.stateStore.scan(prefixBytes(prefix))) records.push(...page)
  return records
}

function contentOf({ machine }: LoadedReplica): unknown {
  const history: unknown[] = []
  machine.changesFrom(machine.compactedRevision + 1)!.advance(Infinity, ({ key, revision, value }) => {
    history.push([key.toString(), revision, value && Buffer.from(value)])
  })
  const keys = Array.from({ length: KEYS }, (_, i) => machine.get(keyOf(i)))
  return { hash: machine.stateHash(), keys, history }
}

describe('starting a large store', () => {
  it('builds the same state from summaries as from the rows', async () => {
    const { disk, loaded } = await filled()
    const expected = contentOf(loaded)
    await loaded.directory.close()
    const slow = await load(disk)
    await slow.directory.close()
    const quick = await load(disk, LARGE)
    assert.deepEqual([slow.loadedFrom, quick.loadedFrom], ['rows', 'summaries'])
    assert.deepEqual(contentOf(quick), expected)
    assert.deepEqual(quick.machine.space, slow.machine.space)
  })

  it('does not read the values, and never serves a damaged one', async () => {
    const { disk, loaded } = await filled()
    const expected = Array.from({ length: KEYS }, (_, i) => loaded.machine.get(keyOf(i))?.value)
    const summarized = new Set((await recordsOf(loaded, Prefix.Summary)).map(([key]) => keyNumber(key)))
    const rows = (await recordsOf(loaded, Prefix.Row)).filter(([key]) => summarized.has(keyNumber(key) >> 5))
    await loaded.directory.stateStore.write(
      rows.map(([key, row]) => [key, Buffer.from(row!).fill(1, (row!.length / 2) | 0)]),
    )
    await loaded.directory.close()
    const { machine, directory } = await load(disk, LARGE)
    let refused = 0
    for (const [i, value] of expected.entries()) {
      try {
        assert.deepEqual(machine.get(keyOf(i))?.value, value)
      } catch (error) {
        if (!(error instanceof DamagedDataError)) throw error
        refused++
      }
    }
    assert.ok(refused > 10, `${refused} reads were refused`)
    await directory.crashes!.suspect()
    await directory.close()
    await assert.rejects(load(disk, LARGE), DamagedDataError)
  })

  it('reads the rows if the summaries are out of date, and removes them', async () => {
    const { disk, loaded } = await filled()
    const stale = [
      ...(await recordsOf(loaded, Prefix.Summary)),
      ...(await recordsOf(loaded, Prefix.SummaryMasks)),
    ]
    const rng = new Rng(2)
    for (let batch = 1; batch <= 20; batch++) {
      await append(loaded, loaded.machine.applied, 1, rng)
      await checkpoint(loaded)
    }
    await loaded.directory.stateStore.write(stale)
    const expected = contentOf(loaded)
    await loaded.directory.close()
    const again = await load(disk, LARGE)
    assert.equal(again.loadedFrom, 'stale summaries')
    assert.deepEqual(contentOf(again), expected)
    assert.deepEqual(await recordsOf(again, Prefix.Summary), [])
  })

  it('summarizes the rows of a large checkpoint as it writes them', async () => {
    const { disk, loaded } = await filled()
    const { machine, directory } = loaded
    await directory.stateStore.writeCheckpoint(await largeCheckpoint(loaded), 4096)
    while (!machine.checkpointWritten());
    const lastRow = keyNumber((await recordsOf(loaded, Prefix.Row)).at(-1)![0])
    const lastSummary = keyNumber((await recordsOf(loaded, Prefix.Summary)).at(-1)![0])
    assert.equal(lastSummary, ((lastRow + 1) >> 5) - 1)
    const expected = contentOf(loaded)
    await directory.close()
    const again = await load(disk, LARGE)
    assert.equal(again.loadedFrom, 'summaries')
    assert.deepEqual(contentOf(again), expected)
  })

  it('reads consecutive rows back with one iterator, whose memory is freed late', async () => {
    const { loaded } = await filled()
    const scanned: number[] = []
    const summaries = await RowSummaries.open((from) => {
      if (from[0] === Prefix.Row) scanned.push(keyNumber(from))
      return loaded.directory.stateStore.scan(Buffer.of(0))
    })
    const ranges = new RowRanges(Float64Array.of(1, 2, 3, 7, 8), Float64Array.of(0, 1, 2, 3, 4, 5))
    summaries.begin(ranges, Infinity, LARGE)
    await summaries.build(LARGE)
    assert.deepEqual(scanned, [32, 7 * 32])
  })

  it('does not summarize rows that a crash would remove', async () => {
    const { disk, loaded } = await filled()
    const { early } = await largeCheckpoint(loaded)
    await loaded.directory.stateStore.writeCheckpoint({ early, final: [] }, 4096)
    await loaded.directory.close()
    assert.equal((await load(disk, LARGE)).loadedFrom, 'summaries')
  })

  it('reports damage instead of ending the history early if its last row is lost', async () => {
    const { loaded } = await filled()
    const { machine, directory } = loaded
    await directory.stateStore.writeCheckpoint(await largeCheckpoint(loaded), 4096)
    while (!machine.checkpointWritten());
    await directory.stateStore.write([[(await recordsOf(loaded, Prefix.Row)).at(-1)![0], undefined]])
    const changes = machine.changesFrom(machine.compactedRevision + 1)!
    assert.throws(() => changes.advance(Infinity, () => {}), DamagedDataError)
  })

  it('keeps the summaries out of snapshots', async () => {
    const { loaded } = await filled()
    const snapshot = (await loaded.directory.stateStore.snapshot(loaded.machine.liveRows()))!
    const prefixes = new Set<number | undefined>()
    for await (const { bytes } of snapshot.chunks())
      for (const { key } of decodeChunk(bytes).fragments) if (key) prefixes.add(key[0])
    assert.deepEqual(prefixes, new Set([Prefix.Session, Prefix.Times, Prefix.Row]))
  })

  it('summarizes a snapshot as it arrives, and installs it without reading the values back', async () => {
    const { loaded } = await filled()
    for (const [settings, isSummarized] of [
      [LARGE, true],
      [{ ...LARGE, smallStoreBytes: 2 ** 20 }, false],
    ] as const) {
      const { directory, restore } = await load(new MemoryDisk(), settings)
      const snapshot = (await loaded.directory.stateStore.snapshot(loaded.machine.liveRows()))!
      const builder = await directory.buildState('state-2', snapshot.meta.encoded)
      for await (const { bytes } of snapshot.chunks()) await builder.add(bytes)
      await builder.finish()
      await directory.replaceState('state-2', async (store) => {
        const scan = mock.method(store, 'scan')
        const machine = await restore(store)
        const readsRows = scan.mock.calls.some(({ arguments: [prefix] }) => prefix[0] === Prefix.Row)
        assert.deepEqual([store.hasSummaries, readsRows], [isSummarized, !isSummarized])
        assert.deepEqual(contentOf({ ...loaded, machine }), contentOf(loaded))
      })
      // Later rows will share the last bucket.
      const summaries = await recordsOf({ ...loaded, directory }, Prefix.Summary)
      const nextRow = keyNumber((await recordsOf(loaded, Prefix.Row)).at(-1)![0]) + 1
      assert.ok(summaries.every(([key]) => keyNumber(key) < nextRow >> 5))
    }
  })

  it('writes no summaries for a small store, or for small values', async () => {
    for (const settings of [{ smallStoreBytes: 2 ** 20 }, { maxFraction: 0.01 }]) {
      const { loaded } = await filled({ ...LARGE, ...settings })
      assert.deepEqual(await recordsOf(loaded, Prefix.Summary), [])
    }
  })

  it('verifies everything if scrubbing is off', async () => {
    const { disk, loaded } = await filled()
    await loaded.directory.close()
    const { directory, loadedFrom } = await load(disk, undefined, 0)
    assert.deepEqual([directory.isVerified, loadedFrom], [true, 'rows'])
  })
})

describe('a node with a large store', () => {
  /** Ends and restarts a node for each item of `ends`. Returns whether each start verified everything. */
  async function verifiedAfter(ends: readonly ('kill' | 'stop' | 'damage')[]): Promise<boolean[]> {
    const verified: boolean[] = []
    await SimulatedCluster.run(
      1,
      () => ({}),
      (cluster) => {
        cluster.write()
        for (const end of ['stop', ...ends]) {
          cluster.advance(1000)
          if (end === 'stop') cluster.stop('n1')
          if (end === 'damage')
            cluster.events.after(0, () =>
              cluster.replica('n1').fail(new DamagedDataError('a row is damaged')),
            )
          cluster.advance(1000)
          if (end !== 'stop') cluster.kill('n1')
          cluster.log.length = 0
          cluster.start('n1', { summaries: LARGE })
          cluster.advance(3000)
          assert.equal(cluster.leader, 'n1')
          verified.push(!cluster.log.some((line) => line.includes('verified in the background')))
        }
      },
    )
    return verified.slice(1)
  }

  it('verifies everything after several crashes in a row, and then starts quickly again', async () => {
    const kills = Array.from({ length: MAX_CRASHES + 1 }, () => 'kill' as const)
    assert.deepEqual(await verifiedAfter(kills), [false, false, false, true, false])
  })

  it('counts from zero after a clean stop', async () => {
    const verified = await verifiedAfter(['kill', 'kill', 'kill', 'stop', 'kill', 'kill', 'kill'])
    assert.deepEqual(new Set(verified), new Set([false]))
  })

  it('verifies everything after it has found damage', async () => {
    assert.deepEqual(await verifiedAfter(['damage', 'stop']), [true, false])
  })
})
