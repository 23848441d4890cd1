import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { before, describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { BrokenInvariantError, DamagedDataError } from '../../src/common/errors.ts'
import { numberedKey, Prefix } from '../../src/kv/layout.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { Disk } from '../../src/storage/disk.ts'
import { LevelStateStore } from '../../src/storage/state/level-state-store.ts'
import { MemoryStateStore } from '../../src/storage/memory-stores.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { createSnapshotBuilder, StateBuilder } from '../../src/storage/snapshot/builder.ts'
import { decodeSnapshotMeta } from '../../src/storage/snapshot/chunk.ts'
import {
  type SnapshotBuilder,
  type SnapshotChunk,
  type StateSnapshot,
  SnapshotError,
} from '../../src/storage/snapshot/snapshot.ts'
import type { StateStore } from '../../src/storage/state/state-store.ts'
import { bytes, LogMaker, put, succeeded } from '../kv/support.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const clock = systemClock({ keepAlive: true })

/** A state machine with its store. */
class Machine {
  readonly log = new LogMaker()
  readonly store: StateStore
  readonly machine: KvStateMachine

  private constructor(store: StateStore, machine: KvStateMachine) {
    this.store = store
    this.machine = machine
  }

  static async on(store: StateStore): Promise<Machine> {
    await store.open()
    return new Machine(store, await KvStateMachine.restore(store))
  }

  put(key: string, value: string, session = 0, sequence = 0): void {
    succeeded(this.machine.apply(this.log.command(put(key, value), session, sequence, sequence)))
  }

  /**
   * Writes some of everything: keys, a value that spans several chunks, a tombstone, history, and a session with a
   * response.
   */
  async fill(): Promise<void> {
    const session = succeeded(this.machine.apply(this.log.open())).session
    for (let i = 0; i < 2500; i++) this.put(`key ${i}`, `value ${i}`)
    this.put('long', 'x'.repeat(1_500_000))
    this.put('empty', '')
    this.machine.apply(this.log.command({ type: 'delete', key: bytes('key 7') }))
    this.machine.apply(this.log.time(12_345))
    this.put('of a session', 'once', session, 1)
    await this.checkpoint()
  }

  async checkpoint(): Promise<void> {
    await this.store.writeCheckpoint(this.machine.freeze()!, 100_000)
    this.machine.checkpointWritten()
  }

  async snapshot(): Promise<StateSnapshot> {
    const snapshot = await this.store.snapshot(this.machine.liveRows())
    assert.ok(snapshot)
    return snapshot
  }
}

function all(snapshot: StateSnapshot): Promise<SnapshotChunk[]> {
  return Array.fromAsync(snapshot.chunks())
}

async function rowsOf(store: StateStore): Promise<[string, string][]> {
  const rows: [string, string][] = []
  for await (const page of store.scan(new Uint8Array(0))) {
    for (const [key, value] of page) {
      rows.push([Buffer.from(key).toString('hex'), Buffer.from(value).toString('base64')])
    }
  }
  return rows
}

function levelStore(disk: Disk, name: string, createIfMissing: boolean): LevelStateStore {
  return new LevelStateStore({ disk, name, clock, createIfMissing })
}

/** Returns a filled machine on an in-memory disk, and all chunks of its snapshot. */
async function filled(): Promise<{
  disk: MemoryDisk
  source: Machine
  meta: Uint8Array
  chunks: SnapshotChunk[]
}> {
  const disk = new MemoryDisk()
  const source = await Machine.on(levelStore(disk, 'state-1', true))
  await source.fill()
  const snapshot = await source.snapshot()
  return { disk, source, meta: snapshot.meta.encoded, chunks: await all(snapshot) }
}

function refused(resumable: boolean): (error: unknown) => boolean {
  return (error) => error instanceof SnapshotError && error.resumable === resumable
}

async function addAll(builder: SnapshotBuilder, chunks: Iterable<{ bytes: Uint8Array }>): Promise<void> {
  for (const chunk of chunks) await builder.add(chunk.bytes)
}

function roundTrip(name: string, open: () => Promise<Disk>): void {
  describe(`snapshots: ${name}`, () => {
    let disk: Disk
    before(async () => (disk = await open()))

    it('a state built from one is identical row by row, despite concurrent writes', async () => {
      const source = await Machine.on(levelStore(disk, 'state-1', true))
      await source.fill()
      const rows = await rowsOf(source.store)
      const hash = source.machine.stateHash()
      const snapshot = await source.snapshot()
      assert.equal(snapshot.meta.stateHash, hash)
      assert.deepEqual(snapshot.meta.position, source.machine.applied)
      const builder = await createSnapshotBuilder({
        disk,
        name: 'state-2',
        clock,
        meta: snapshot.meta.encoded,
      })
      let turn = 0
      for await (const chunk of snapshot.chunks()) {
        await builder.add(chunk.bytes)
        source.put(`key ${turn}`, 'changed')
        source.put('zzz', `${turn++}`)
        await source.checkpoint()
      }
      assert.ok(turn > 4, 'there are several chunks')
      await snapshot.close()
      await builder.finish()
      await source.store.close()
      const built = levelStore(disk, 'state-2', false)
      await built.open()
      assert.deepEqual(await rowsOf(built), rows)
      const restored = await KvStateMachine.restore(built)
      assert.equal(restored.stateHash(), hash)
      assert.equal(restored.sessionCount, 1)
      assert.equal(restored.clusterTimeMs, 12_345)
      assert.equal(restored.get(bytes('long'))?.value.length, 1_500_000)
      await built.close()
    })
  })
}

roundTrip('LevelDB', async () => {
  return NodeDisk.open(temporaryDirectory())
})

roundTrip('a disk in memory', async () => new MemoryDisk())

describe('a state snapshot', () => {
  it('does not exist before the first checkpoint', async () => {
    for (const store of [levelStore(new MemoryDisk(), 'state-1', true), new MemoryStateStore()]) {
      await store.open()
      const machine = await KvStateMachine.restore(store)
      assert.equal(await store.snapshot(machine.liveRows()), undefined)
      await store.close()
    }
  })

  it('has the same chunks, as of the same time, from the in-memory store', async () => {
    const memory = await Machine.on(new MemoryStateStore())
    await memory.fill()
    const snapshot = await memory.snapshot()
    memory.put('key 1', 'changed')
    await memory.checkpoint()
    const { chunks } = await filled()
    assert.deepEqual(
      (await all(snapshot)).map(({ bytes }) => Buffer.from(bytes)),
      chunks.map(({ bytes }) => Buffer.from(bytes)),
    )
    const site = { store: new MemoryStateStore(), sync: async () => {}, remove: async () => {} }
    await site.store.open()
    const builder = new StateBuilder(snapshot.meta, site)
    await addAll(builder, chunks)
    await builder.finish()
    await site.store.open()
    assert.equal((await KvStateMachine.restore(site.store)).stateHash(), snapshot.meta.stateHash)
  })

  it('resumes after any chunk with the same chunks, even within a long value', async () => {
    const { source, chunks } = await filled()
    const snapshot = await source.snapshot()
    assert.ok(
      chunks.some(({ end }) => end.valueOffset > 0),
      'a value is cut',
    )
    for (const [position, { end }] of chunks.slice(0, -1).entries()) {
      const rest = []
      for await (const chunk of snapshot.chunks(end)) rest.push(chunk)
      assert.deepEqual(rest, chunks.slice(position + 1))
    }
  })

  it('keeps its chunks small, whatever it holds', async () => {
    const { chunks } = await filled()
    for (const { bytes } of chunks) assert.ok(bytes.length < 600 * 1024, `${bytes.length} bytes`)
    assert.deepEqual(
      chunks.map(({ last }) => last),
      chunks.map((_, position) => position === chunks.length - 1),
    )
  })

  it('reports a corrupt row on the sender', async () => {
    const { source } = await filled()
    await source.store.write([[numberedKey(Prefix.Row, 1), bytes('something else')]])
    await assert.rejects(all(await source.snapshot()), DamagedDataError)
  })
})

describe('building a state from a snapshot', () => {
  it('ignores a corrupt, out-of-order or duplicate chunk, so that the right one can follow', async () => {
    const { disk, meta, chunks } = await filled()
    const builder = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta })
    assert.equal(builder.cursor, undefined)
    for (const [position, chunk] of chunks.entries()) {
      for (const at of [0, 1, chunk.bytes.length >> 1, chunk.bytes.length - 6, chunk.bytes.length - 1]) {
        const flipped = Buffer.from(chunk.bytes)
        flipped[at]! ^= 1 << (position % 8)
        await assert.rejects(builder.add(flipped), refused(true), `byte ${at} of chunk ${position}`)
      }
      await assert.rejects(builder.add(chunk.bytes.subarray(0, -3)), refused(true))
      await assert.rejects(builder.add(new Uint8Array(0)), refused(true))
      const other = chunks[position + 1] ?? chunks[0]!
      await assert.rejects(builder.add(other.bytes), refused(true))
      assert.equal(builder.complete, false)
      await builder.add(chunk.bytes)
      assert.deepEqual(builder.cursor, chunk.end)
      await assert.rejects(builder.add(chunk.bytes), refused(true))
    }
    assert.equal(builder.complete, true)
    await builder.finish()
  })

  it('is refused before its last chunk', async () => {
    const { disk, meta, chunks } = await filled()
    const builder = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta })
    await addAll(builder, chunks.slice(0, -1))
    await assert.rejects(builder.finish(), SnapshotError)
    await builder.discard()
    assert.ok(!(await disk.list()).includes('state-2'))
  })

  it('is refused if a row is missing or does not match the meta record, even though every chunk is intact', async () => {
    const key = numberedKey(Prefix.Row, 1)
    // The same row with another value.
    const other = await Machine.on(new MemoryStateStore())
    for (let i = 0; i < 16; i++) other.put(`key ${i}`, `value ${i === 5 ? 6 : i}`)
    await other.checkpoint()
    for (const change of [undefined, other.store.get(key)!]) {
      const { disk, source, meta } = await filled()
      assert.equal(source.store.get(key)?.length, other.store.get(key)!.length)
      await source.store.write([[key, change]])
      const builder = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta })
      await addAll(builder, await all(await source.snapshot()))
      await assert.rejects(builder.finish(), refused(false))
      await builder.discard()
    }
  })

  it("is refused if an old change is marked as its key's current one", async () => {
    const { disk, source } = await filled()
    const before = source.machine.liveRows()
    source.put('key 5', 'changed')
    await source.checkpoint()
    for (const [present, isRight] of [
      [source.machine.liveRows(), true],
      [before, false],
    ] as const) {
      const snapshot = (await source.store.snapshot(present))!
      const builder = await createSnapshotBuilder({
        disk,
        name: 'state-2',
        clock,
        meta: snapshot.meta.encoded,
      })
      await addAll(builder, await all(snapshot))
      if (isRight) await builder.finish()
      else await assert.rejects(builder.finish(), refused(false))
    }
  })

  it('is refused if the chunks belong to another snapshot', async () => {
    const { disk, source, chunks } = await filled()
    source.put('one', 'more')
    await source.checkpoint()
    const { meta } = await source.snapshot()
    const builder = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta: meta.encoded })
    await assert.rejects(builder.add(chunks[0]!.bytes), refused(true))
  })

  it("is refused if the snapshot's metadata is damaged", async () => {
    const { disk, meta } = await filled()
    const flipped = Buffer.from(meta)
    flipped[9]! ^= 4
    assert.throws(() => decodeSnapshotMeta(flipped), DamagedDataError)
    await assert.rejects(
      createSnapshotBuilder({ disk, name: 'state-2', clock, meta: flipped }),
      SnapshotError,
    )
  })

  it('does not treat a build interrupted by a crash as a state, and removes it on restart', async () => {
    const { disk, meta, chunks } = await filled()
    const builder = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta })
    await addAll(builder, chunks)
    // The last batch is still in flight and may reach the disk.
    for (let turn = 0; turn < 1000; turn++) await new Promise((resolve) => setImmediate(resolve))
    disk.crash()
    const left = levelStore(disk, 'state-2', false)
    await left.open()
    assert.ok((await rowsOf(left)).length > 0)
    await assert.rejects(KvStateMachine.restore(left), DamagedDataError)
    await left.close()
    const again = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta })
    await addAll(again, chunks)
    await again.finish()
    const built = levelStore(disk, 'state-2', false)
    await built.open()
    assert.equal((await KvStateMachine.restore(built)).stateHash(), again.meta.stateHash)
  })

  it('leaves nothing on disk when it is discarded', async () => {
    const { source, meta, chunks } = await filled()
    const directory = temporaryDirectory()
    try {
      const disk = await NodeDisk.open(directory)
      const builder = await createSnapshotBuilder({ disk, name: 'state-2', clock, meta })
      await addAll(builder, chunks.slice(0, 2))
      assert.deepEqual(await readdir(directory), ['state-2'])
      await builder.discard()
      assert.deepEqual(await readdir(directory), [])
    } finally {
      await source.store.close()
    }
  })

  it('a closed store provides no snapshot', async () => {
    const { source } = await filled()
    await source.store.close()
    await assert.rejects(source.snapshot(), BrokenInvariantError)
  })
})
