import assert from 'node:assert/strict'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import {
  DamagedDataError,
  StopError,
  UnavailableError,
  WrongDirectoryError,
} from '../../src/common/errors.ts'
import type { RecoveredLog } from '../../src/storage/log/log-store.ts'
import { positionOf } from '../../src/storage/log/merge-writes.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { copyDirectory } from '../../src/storage/recovery/copy.ts'
import { examine, type IntactLog } from '../../src/storage/recovery/examination.ts'
import { rebuildFromLog, rebuildFromPeer, type PeerState } from '../../src/storage/recovery/rebuild.ts'
import { SnapshotError } from '../../src/storage/snapshot/snapshot.ts'
import { contentOf, load, replay, type Content } from '../../campaigns/damage/content.ts'
import { append, makeImage } from '../../campaigns/damage/images.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { needs } from '../support/needs.ts'

const CLOCK = systemClock()

describe('recovery', needs('posix'), () => {
  let parent = ''
  let image = ''
  let whole: Content
  let count = 0

  before(async () => {
    parent = temporaryDirectory()
    image = (await makeImage(parent, 7, 2)).directory
    whole = await contentOf(fresh())
  })

  function fresh(): string {
    const directory = join(parent, `node-${++count}`)
    cpSync(image, directory, { recursive: true })
    return directory
  }

  /** A node whose log starts after `index`, and whose state is damaged. */
  async function withTrimmedLog(index: number): Promise<string> {
    const directory = fresh()
    const loaded = await load(directory)
    await replay(loaded)
    const { entries } = await loaded.directory.logStore.read(index, index, 1)
    const reset = {
      boundary: positionOf(entries[0]!),
      keepSuffix: true,
      directory: loaded.recovered.stateDirectory,
    }
    await loaded.directory.logStore.append([{ id: 1, hardState: undefined, reset, entries: [] }])
    await loaded.directory.close()
    breakTable(directory)
    return directory
  }

  function breakTable(directory: string): void {
    const tables = join(directory, 'state-1')
    const table = join(
      tables,
      readdirSync(tables).find((name) => name.endsWith('.ldb'))!,
    )
    const bytes = readFileSync(table)
    bytes[1000]! ^= 1
    writeFileSync(table, bytes)
  }

  /** Another node's state after applying up to `index` of its log, which has `more` additional entries. */
  async function peerState(index = Infinity, more = 0): Promise<PeerState & { readonly hash: string }> {
    const loaded = await load(fresh())
    await replay(loaded, index)
    for (let i = 0; i < more; i++) await append(loaded, loaded.machine.applied, 9, Rng.of(i, 'more'))
    await replay(loaded, 0)
    const snapshot = (await loaded.directory.stateStore.snapshot(loaded.machine.liveRows()))!
    const chunks: Uint8Array[] = []
    for await (const { bytes } of snapshot.chunks()) chunks.push(bytes)
    await snapshot.close()
    await loaded.directory.close()
    return { meta: snapshot.meta.encoded, chunks: listed(chunks), hash: snapshot.meta.stateHash }
  }

  async function rebuild(
    directory: string,
    work: (disk: NodeDisk, log: IntactLog) => Promise<string | undefined>,
  ): Promise<string | undefined> {
    const disk = await NodeDisk.open(directory)
    const found = await examine(disk, CLOCK)
    try {
      assert.equal(found.damage?.part, 'state')
      return await work(disk, found.log!)
    } finally {
      await found.close()
    }
  }

  it('finds nothing in an intact directory, and changes nothing', async () => {
    const directory = fresh()
    const found = await examine(await NodeDisk.open(directory), CLOCK)
    assert.equal(found.damage, undefined)
    assert.equal(found.identity?.nodeId, 'n1')
    await found.close()
    assert.deepEqual(await contentOf(directory), whole)
  })

  it('distinguishes damage to promised data from damage to the state', async () => {
    for (const [damage, part] of [
      [(directory) => rmSync(join(directory, 'mark')), 'promises'],
      [(directory) => rmSync(join(directory, 'identity')), 'promises'],
      [(directory) => rmSync(join(directory, 'peers')), 'promises'],
      [(directory) => rmSync(join(directory, 'log', 'CURRENT')), 'promises'],
      [(directory) => rmSync(join(directory, 'log'), { recursive: true }), 'promises'],
      [(directory) => rmSync(join(directory, 'state-1'), { recursive: true }), 'state'],
      [breakTable, 'state'],
    ] satisfies [(directory: string) => void, string][]) {
      const directory = fresh()
      damage(directory)
      await assert.rejects(contentOf(directory), DamagedDataError)
      const found = await examine(await NodeDisk.open(directory), CLOCK)
      await found.close()
      assert.equal(found.damage?.part, part)
      assert.match(found.damage.error.message, /balsa recover/)
    }
  })

  it('does not touch a directory that is in use or is not a data directory', async () => {
    const empty = temporaryDirectory()
    await assert.rejects(examine(await NodeDisk.open(empty), CLOCK), WrongDirectoryError)
    const used = await load(fresh())
    await assert.rejects(examine(await NodeDisk.open(used.directory.path), CLOCK), WrongDirectoryError)
    await used.directory.close()
  })

  it('rebuilds the state from a log that starts at its first entry', async () => {
    for (const damage of [breakTable, (d: string) => rmSync(join(d, 'state-1'), { recursive: true })]) {
      const directory = fresh()
      damage(directory)
      const aside = await rebuild(directory, (disk, log) => rebuildFromLog(disk, CLOCK, log))
      assert.equal(aside, damage === breakTable ? 'damaged-1-state-1' : undefined)
      if (aside !== undefined) assert.ok(readdirSync(directory).includes(aside))
      assert.deepEqual(await contentOf(directory), whole)
    }
  })

  it("takes another node's state if the log was trimmed, and keeps the log entries after it", async () => {
    const { last: whereItEnds, hardState: promised } = await recoveredOf(fresh())
    const end = whereItEnds.index
    for (const index of [end - 20, end]) {
      const directory = await withTrimmedLog(end - 30)
      const state = await peerState(index)
      const aside = await rebuild(directory, (disk, log) => rebuildFromPeer(disk, CLOCK, log, state))
      assert.equal(aside, 'damaged-1-state-1')
      const loaded = await load(directory)
      const { boundary, last, hardState } = loaded.recovered
      assert.deepEqual([boundary.index, last.index], [index, end])
      assert.deepEqual(hardState, promised)
      assert.equal(loaded.machine.stateHash(), state.hash)
      await loaded.directory.close()
      assert.equal((await contentOf(directory)).state, whole.state)
    }
  })

  it('continues from a state ahead of its log, without lowering the term or inventing a vote', async () => {
    const directory = await withTrimmedLog(100)
    const state = await peerState(Infinity, 2)
    await rebuild(directory, (disk, log) => rebuildFromPeer(disk, CLOCK, log, state))
    const loaded = await load(directory)
    const { boundary, last, hardState } = loaded.recovered
    assert.deepEqual(boundary, last)
    assert.deepEqual(hardState, { currentTerm: 9, votedFor: undefined })
    assert.equal(loaded.machine.stateHash(), state.hash)
    await loaded.directory.close()
  })

  it('accepts a state that ends where the log starts, but not an older one', async () => {
    const directory = await withTrimmedLog(580)
    const older = await peerState(570)
    await assert.rejects(
      rebuild(directory, (disk, log) => rebuildFromPeer(disk, CLOCK, log, older)),
      UnavailableError,
    )
    await assert.rejects(contentOf(directory), StopError)
    const state = await peerState(580)
    await rebuild(directory, (disk, log) => rebuildFromPeer(disk, CLOCK, log, state))
    assert.equal((await contentOf(directory)).state, whole.state)
  })

  it('changes nothing if the received state is incomplete', async () => {
    const directory = await withTrimmedLog(200)
    const { meta, chunks } = await peerState()
    const all: Uint8Array[] = []
    for await (const chunk of chunks) all.push(chunk)
    const flipped = all.map((chunk) => Buffer.from(chunk))
    flipped[0]![500]! ^= 1
    const summary = async () => {
      const found = await examine(await NodeDisk.open(directory), CLOCK)
      await found.close()
      return { damage: found.damage?.part, log: found.log?.recovered, files: readdirSync(directory) }
    }
    const before = await summary()
    for (const wrong of [flipped, all.slice(0, -1)]) {
      await assert.rejects(
        rebuild(directory, (disk, log) => rebuildFromPeer(disk, CLOCK, log, { meta, chunks: listed(wrong) })),
        SnapshotError,
      )
      assert.deepEqual(await summary(), before)
    }
    await rebuild(directory, (disk, log) => rebuildFromPeer(disk, CLOCK, log, { meta, chunks: listed(all) }))
    assert.equal((await contentOf(directory)).state, whole.state)
  })

  it("copies all of a directory's data, including what is only in the log, without modifying it", async () => {
    const directory = fresh()
    const names = readdirSync(directory)
    const disk = await NodeDisk.open(directory)
    const state = await copyDirectory(disk, CLOCK, '1', async ({ head, chunks }) => {
      assert.equal(head.nodeId, 'n1')
      const all: Uint8Array[] = []
      for await (const chunk of chunks) all.push(chunk)
      return { meta: head.meta, chunks: listed(all) }
    })
    assert.deepEqual(readdirSync(directory), names)
    assert.deepEqual(await contentOf(directory), whole)
    // When it replaces another node's damaged state, it is the complete state.
    const other = await withTrimmedLog(200)
    await rebuild(other, (disk, log) => rebuildFromPeer(disk, CLOCK, log, state))
    assert.equal((await contentOf(other)).state, whole.state)
  })
})

async function recoveredOf(directory: string): Promise<RecoveredLog> {
  const { directory: opened, recovered } = await load(directory)
  await opened.close()
  return recovered
}

async function* listed(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks
}
