import assert from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { pino } from 'pino'
import { resolveConfig } from '../../src/config/config.ts'
import { DamagedDataError, DiskFullError, WrongDirectoryError } from '../../src/common/errors.ts'
import { numberedKey, sealedRecord } from '../../src/kv/layout.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { loadReplica } from '../../src/replica/loading.ts'
import type { Disk } from '../../src/storage/disk.ts'
import { directoryFormat } from '../../src/storage/identity.ts'
import { MARK_FILE } from '../../src/storage/log/mark.ts'
import { LevelStateStore } from '../../src/storage/state/level-state-store.ts'
import { convertState, READ_OPTIONS } from '../../src/storage/migration/conversion.ts'
import { migrateDirectory } from '../../src/storage/migration/migrate.ts'
import { OldPrefix, readPack, pairChecksum } from '../../src/storage/migration/state-with-packs.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { Writer } from '../../src/wire/encoding/protobuf.ts'
import type { DiskImage } from '../../campaigns/sim/engine/disk.ts'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import type { Process } from '../../campaigns/sim/engine/process.ts'
import { bytes, readAt } from '../kv/support.ts'
import { recorded, unpackDirectory, type Answers } from '../recorded/recording.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Machine } from './machine.ts'

const PEERS = 'n1=127.0.0.1:8001,n2=127.0.0.1:8002,n3=127.0.0.1:8003'
const answers = JSON.parse(recorded(2, 'cluster-answers.json').toString()) as Answers

type Content = ReadonlyMap<string, Uint8Array | readonly [Uint8Array, Uint8Array][]>

/** The files and database rows of node n1. */
async function contentOf(name: 'cluster' | 'young'): Promise<Content> {
  const content = new Map<string, Uint8Array | [Uint8Array, Uint8Array][]>()
  const dir = temporaryDirectory()
  unpackDirectory(2, dir, name)
  const disk = await NodeDisk.open(join(dir, 'n1'))
  for (const entry of await readdir(disk.path, { withFileTypes: true })) {
    if (!entry.isDirectory()) {
      content.set(entry.name, await readFile(join(disk.path, entry.name)))
      continue
    }
    const options = { createIfMissing: false, writeBufferSize: 2 ** 20, cacheSize: 2 ** 20 }
    const database = await disk.openDatabase(entry.name, options)
    content.set(entry.name, await database.iterator({}).nextv(100_000))
    await database.close()
  }
  return content
}

async function fill(disk: Disk, content: Content): Promise<void> {
  for (const [name, value] of content) {
    if (name === MARK_FILE) {
      const file = await disk.openSlotFile(name, (value as Uint8Array).length)
      file.write(0, value as Uint8Array)
      await file.sync()
    } else if (value instanceof Uint8Array) await disk.replaceFile(name, value)
    else {
      const options = { createIfMissing: true, writeBufferSize: 2 ** 20, cacheSize: 2 ** 20 }
      const database = await disk.openDatabase(name, options)
      const batch = database.batch()
      for (const row of value) batch.put(...row)
      await batch.write({ sync: true })
      await database.close()
    }
  }
}

/** Loads n1's data as at startup, and returns the result. */
async function load(disk: Disk, { clock }: Pick<Process, 'clock'>, flags = {}) {
  const { config } = resolveConfig({ flags: { id: 'n1', clusterName: 'recorded', peers: PEERS, ...flags } })
  const { directory, machine, recovered } = await loadReplica(config, {
    ...{ disk, clock },
    logger: pino({ level: 'silent' }),
  })
  assert.ok(machine instanceof KvStateMachine)
  const keys = answers.keys.map((key) => Buffer.from(key, 'base64').toString('latin1'))
  const history: unknown[] = []
  for (let revision = machine.compactedRevision; revision <= machine.revision; revision++)
    history.push(readAt(machine, keys, revision))
  const { hardState, last, boundary } = recovered
  const found = { hash: machine.stateHash(), history, applied: machine.applied, hardState, last, boundary }
  const peers = [...directory.peerIncarnations().keys()].join()
  await directory.close()
  const states = (await disk.list()).filter((name) => name.startsWith('state-')).length
  return { ...found, peers, incarnation: directory.identity.incarnation, states }
}

describe('data directory migration', () => {
  const images = new Map<string, DiskImage>()
  before(async () => {
    for (const name of ['cluster', 'young'] as const) {
      const content = await contentOf(name)
      await outsidePromises(() => {
        const machine = new Machine(0)
        machine.run((disk) => fill(disk, content))
        images.set(name, machine.disk.image())
      })
    }
  })

  function machineWith(name: string, seed = 0): Machine {
    const machine = new Machine(seed)
    machine.disk.restore(images.get(name)!)
    return machine
  }

  for (const name of ['cluster', 'young']) {
    it(`resumes after a crash at any step (${name})`, () =>
      outsidePromises(() => {
        const wanted = machineWith(name).run(load)!
        assert.equal(wanted.states, 1)
        assert.deepEqual(wanted.peers.split(',').sort(), ['n2', 'n3'])
        const outcomes = { before: 0, after: 0 }
        for (let step = 1; ; step++) {
          const machine = machineWith(name, step)
          machine.temper.crashIn = step
          const done = machine.run(load)
          machine.end(step % 2 === 0)
          const format = machine.run((disk) => directoryFormat(disk))
          outcomes[format === 2 ? 'before' : 'after']++
          if (format === 2) {
            const left = machine.run((disk) => disk.list())!
            assert.ok(left.includes('state-1'), `the old state is gone after step ${step}`)
            machine.temper.crashIn = step
            machine.run(load)
            machine.end(false)
            const states = machine.run((disk) => disk.list())!.filter((name) => name.startsWith('state-'))
            assert.ok(states.length <= 3, `interrupted migrations leave ${states.join()}`)
          }
          assert.deepEqual(machine.run(load), wanted, `step ${step}`)
          if (done !== undefined) break
        }
        assert.ok(outcomes.before > 10 && outcomes.after > 1, JSON.stringify(outcomes))
      }))
  }

  it('is refused for another node or cluster before anything is changed', () =>
    outsidePromises(() => {
      for (const flags of [{ id: 'n2' }, { clusterName: 'other' }]) {
        const machine = machineWith('cluster')
        assert.throws(() => machine.run((disk, process) => load(disk, process, flags)), WrongDirectoryError)
        machine.end(false)
        assert.deepEqual(machine.disk.image(), images.get('cluster'))
      }
    }))

  it('does not start without enough space', () =>
    outsidePromises(() => {
      const machine = machineWith('cluster')
      machine.temper.freeBytes = 300_000
      assert.throws(() => machine.run(load), DiskFullError)
      machine.end(false)
      assert.deepEqual(machine.disk.image(), images.get('cluster'))
    }))

  it('reports its progress', () =>
    outsidePromises(() => {
      const shares: number[] = []
      machineWith('cluster').run(async (disk, { clock }) => {
        const progress = (done: number, total: number) => shares.push(done / total)
        const members = ['n1', 'n2', 'n3']
        await migrateDirectory(disk, { nodeId: 'n1', clusterName: 'recorded', members, clock, progress })
      })
      assert.ok(shares.length > 10)
      assert.deepEqual(shares, shares.toSorted())
      assert.ok(shares[0]! < 0.2 && shares.at(-1)! > 0.8 && shares.at(-1)! <= 1, shares.join(' '))
    }))
})

describe('the conversion of a state with history packs', () => {
  let rows: readonly [Uint8Array, Uint8Array][]
  before(async () => (rows = (await contentOf('cluster')).get('state-1') as typeof rows))

  /** Converts a state with these rows. Resolves to the hash of the new one. */
  async function converted(changed: typeof rows): Promise<string> {
    const disk = new MemoryDisk()
    await fill(disk, new Map([['state-1', changed]]))
    const clock = new ManualClock({ realTurns: true })
    const from = { database: await disk.openDatabase('state-1', READ_OPTIONS), bytes: 0 }
    await convertState({ disk, clock, from, to: 'state-2' })
    const store = new LevelStateStore({ disk, name: 'state-2', clock, createIfMissing: false })
    await store.open()
    return (await KvStateMachine.restore(store)).stateHash()
  }

  it("is refused if any row is missing, modified, or stored under another row's key", async () => {
    const { compactedRevision } = answers
    let refused = 0
    for (const row of rows) {
      const [key, value] = row
      // Pack index lines are not needed, nor are packs from before the compaction.
      if (key[0] === OldPrefix.PackLine) continue
      if (key[0] === OldPrefix.Pack && readPack(key, value).at(-1)!.revision <= compactedRevision) continue
      const flipped = Uint8Array.from(value)
      flipped[flipped.length >> 1]! ^= 4
      const other = rows.find(([theirs]) => theirs[0] === key[0] && theirs !== key)?.[1] ?? rows[0]![1]
      for (const damage of [undefined, flipped, other]) {
        const changed = rows.flatMap((each) =>
          each !== row ? [each] : damage === undefined ? [] : [[key, damage] as [Uint8Array, Uint8Array]],
        )
        await assert.rejects(converted(changed), DamagedDataError, Buffer.from(key).toString('hex'))
        refused++
      }
    }
    assert.ok(refused > 50, `${refused}`)
  })

  it('rolls back a checkpoint interrupted by a crash', async () => {
    const wanted = await converted(rows)
    const next = answers.revision + 100
    const keyOf = (name: string) => Buffer.from(`k${name}`)
    const present = (name: string) => rows.find(([key]) => keyOf(name).equals(key))![1]
    const record = (name: string) => {
      const writer = new Writer()
      for (const field of [1, 2, 3]) writer.uint(field, next)
      writer.bytes(5, bytes('never finished'))
      return [keyOf(name), sealedRecord(keyOf(name), writer.finish())] as [Uint8Array, Uint8Array]
    }
    const pack = new Writer()
    pack.uint(1, next)
    for (const [name, replaced] of [
      ['config/a', present('config/a')],
      ['config/a', record('config/a')[1]],
      ['config/b', present('config/b')],
      ['new', Buffer.alloc(0)],
    ] as const) {
      const begun = pack.begin(3)
      pack.uint(1, next)
      pack.uint(2, keyOf(name).length)
      pack.bytes(3, Buffer.concat([keyOf(name), replaced]))
      pack.end(begun)
    }
    const packKey = numberedKey(OldPrefix.Pack, next)
    const lineKey = numberedKey(OldPrefix.PackLine, next)
    // The pack was written, along with some of the keys that it refers to.
    const unfinished = [
      [packKey, sealedRecord(packKey, pack.finish())],
      [lineKey, sealedRecord(lineKey, Buffer.alloc(0))],
      ...[record('config/a'), record('new')],
    ] as [Uint8Array, Uint8Array][]
    assert.equal(await converted([...rows, ...unfinished]), wanted)
  })
})

it('an empty value has the same checksum whether or not it has memory behind it', () => {
  const key = Buffer.from('key')
  assert.equal(pairChecksum(key, new Uint8Array(new ArrayBuffer(0))), pairChecksum(key, key.subarray(0, 0)))
})
