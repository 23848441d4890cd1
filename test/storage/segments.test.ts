import assert from 'node:assert/strict'
import {
  cpSync,
  readdirSync,
  readFileSync,
  rmSync,
  mkdirSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { DamagedDataError, WrongDirectoryError } from '../../src/common/errors.ts'
import { Random } from '../../src/raft/random.ts'
import { type HardState, LOG_START, type LogEntry, type LogPosition } from '../../src/raft/types.ts'
import { pagesOf } from '../../src/storage/database-pages.ts'
import type { Disk } from '../../src/storage/disk.ts'
import { LevelLogStore } from '../../src/storage/log/level-log-store.ts'
import { Mark } from '../../src/storage/log/mark.ts'
import { positionOf } from '../../src/storage/log/merge-writes.ts'
import { ENTRY_KEYS, indexKey, STATE_KEY } from '../../src/storage/log/log-records.ts'
import { LOG_OPTIONS, segmentsIn } from '../../src/storage/log/segment-files.ts'
import { Segments } from '../../src/storage/log/segments.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { commands, endOf, write } from '../support/entries.ts'
import { CrashHere, FailingDisk } from '../support/failing-disk.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const ALL = { tailBytes: 1 << 24, anchorIndex: 0, trimStepBytes: 1 }

async function openLog(disk: Disk, { segmentBytes = 1000, logId = 1, isNew = false } = {}) {
  const segments = await Segments.open(disk, { createIfMissing: isNew })
  const store = new LevelLogStore({ segments, mark: await Mark.open(disk), path: disk.path })
  try {
    if (isNew) await store.create('state-1')
    await segments.startRotating(segmentBytes, logId)
    return { store, segments, found: await store.open(ALL) }
  } catch (error) {
    await store.close()
    throw error
  }
}

/** What the log's user has been promised. Trimming may lag. */
interface Model {
  readonly boundary: LogPosition
  readonly entries: readonly LogEntry[]
  readonly hardState: HardState
  readonly held: readonly number[]
  readonly directory: string
}

const EMPTY: Model = {
  boundary: LOG_START,
  entries: [],
  hardState: { currentTerm: 0, votedFor: undefined },
  held: [],
  directory: 'state-1',
}

function summaryOf({ boundary, entries, ...rest }: Model) {
  return { ...rest, last: entries.length > 0 ? endOf(entries) : boundary }
}

/** Returns a random change, and the model after it. Entries up to `fixed` are committed. */
function randomChange(
  model: Model,
  fixed: number,
  random: Random,
  id: number,
): [Model, Parameters<LevelLogStore['append']>] {
  const { boundary, entries, hardState, held } = model
  const kind = random.below(20)
  const open = entries.filter(({ index }) => index > fixed)
  const chosen = open[random.below(open.length || 1)]
  if (kind === 0) {
    const next = { currentTerm: hardState.currentTerm + 1, votedFor: `n${id}` }
    return [{ ...model, hardState: next }, [[write([], next)]]]
  }
  if (kind <= 2) {
    const removed = held.filter(() => random.below(2) === 0)
    const next = [...held.filter((each) => !removed.includes(each)), id]
    return [{ ...model, held: next }, [[], { added: { id, writes: [] }, removed }]]
  }
  if (kind === 3 && chosen !== undefined) {
    const keepSuffix = random.below(3) > 0
    const index = chosen.index + random.below(2 * open.length)
    const start = keepSuffix ? positionOf(chosen) : { index, term: hardState.currentTerm, checksum: id }
    const kept = keepSuffix ? entries.filter((entry) => entry.index > start.index) : []
    const reset = { boundary: start, keepSuffix, directory: `state-${id}` }
    return [
      { ...model, boundary: start, entries: kept, directory: reset.directory },
      [[{ ...write([]), reset }]],
    ]
  }
  const truncates = kind <= 5 && chosen !== undefined
  const kept = truncates ? entries.filter(({ index }) => index < chosen.index) : entries
  const next = { currentTerm: hardState.currentTerm + 1, votedFor: undefined }
  const state = truncates || hardState.currentTerm === 0 ? next : hardState
  const added = commands(kept.length > 0 ? endOf(kept) : boundary, state.currentTerm, 1 + random.below(5), 40)
  return [{ ...model, hardState: state, entries: [...kept, ...added] }, [[write(added, state)]]]
}

/** Applies random changes, and restarts now and then. With a disk in memory, it also crashes at random steps. */
async function exercise(disk: Disk, seed: number, steps: number): Promise<void> {
  const random = new Random(seed)
  const segmentBytes = [1, 600, 3000][seed % 3]
  await (await openLog(disk, { isNew: true })).store.close()
  let [model, fixed, id] = [EMPTY, 0, 1]
  let attempted = model
  while (id < steps) {
    const { store: checker, found } = await openLog(disk, { segmentBytes })
    await checker.close()
    const { boundary, hardState, stateDirectory: directory, tail } = found
    const actual = summaryOf({
      boundary,
      entries: tail,
      hardState,
      held: found.held.map(({ id }) => id),
      directory,
    })
    if (JSON.stringify(summaryOf(attempted), sorted) === JSON.stringify(actual, sorted)) model = attempted
    assert.deepEqual(actual, summaryOf(model), `seed ${seed}`)
    fixed = Math.max(fixed, model.boundary.index)
    assert.ok(boundary.index >= model.boundary.index && boundary.index <= fixed, `seed ${seed}`)
    assert.equal(tail.length, actual.last.index - boundary.index)
    try {
      const through = disk instanceof MemoryDisk ? new FailingDisk(disk, random.below(150)) : disk
      const { store } = await openLog(through, { segmentBytes })
      for (let count = random.below(30); count >= 0; count--) {
        const [next, args] = randomChange(model, fixed, random, ++id)
        attempted = next
        await store.append(...args)
        store.writeMark()
        model = next
        fixed = Math.max(fixed, model.boundary.index)
        const open = model.entries.filter(({ index }) => index > fixed)
        const at = random.below(open.length || 1)
        if (open.length === 0) continue
        const { entries } = await store.read(open[at]!.index, open.at(-1)!.index, 1 << 20)
        assert.deepEqual(entries.map(positionOf), open.slice(at).map(positionOf), `seed ${seed}`)
        const point = random.below(12) === 0 ? store.trimPoint(open[at]!.index, 0) : undefined
        if (point === undefined) continue
        fixed = Math.max(fixed, point.index)
        store.trim(point)
        await nextTurn()
      }
      await store.close()
    } catch (error) {
      if (!(error instanceof CrashHere && disk instanceof MemoryDisk)) throw error
      await nextTurn()
      disk.crash()
    }
  }
}

function sorted(_key: string, value: unknown): unknown {
  return value?.constructor === Object ? Object.entries(value).sort() : value
}

/** Appends until the log has this segment in use, and returns the entries. */
async function fillUpTo(log: Awaited<ReturnType<typeof openLog>>, segment: number, previous = LOG_START) {
  const all: LogEntry[] = []
  while (log.segments.extents.at(-1)!.segment < segment) {
    all.push(...commands(all.length > 0 ? endOf(all) : previous, 1, 2, 100))
    await log.store.append([write(all.slice(-2), { currentTerm: 1, votedFor: 'n1' })])
    log.store.writeMark()
  }
  return all
}

/** Trims a log that has rotated. */
async function trimAll(store: LevelLogStore, last: LogPosition): Promise<void> {
  store.trim(store.trimPoint(last.index, 0)!)
  await store.append([])
  assert.equal(store.bytes, 0)
}

function writeAheadOf(directory: string): string {
  return join(
    directory,
    readdirSync(directory).find((name) => name.endsWith('.log'))!,
  )
}

describe('a log in segments', () => {
  it('keeps its promises through appends, truncations, trims, snapshots and crashes', async () => {
    for (let seed = 1; seed <= 60; seed++) await exercise(new MemoryDisk(), seed, 200)
  })

  it('does the same with LevelDB', async () => {
    for (let seed = 1; seed <= 3; seed++) await exercise(await NodeDisk.open(temporaryDirectory()), seed, 80)
  })

  it('removes trimmed segments, empties the first database, and keeps the lock', async () => {
    const disk = await NodeDisk.open(temporaryDirectory())
    const log = await openLog(disk, { isNew: true })
    await trimAll(log.store, endOf(await fillUpTo(log, 5)))
    await until('the removal', async () => segmentsIn(await disk.list()).every((it) => it === 0 || it >= 5))
    await assert.rejects(Segments.open(disk), WrongDirectoryError)
    await log.store.close()
    assert.deepEqual((await disk.readDatabase('log')).slice(), [])
  })

  it('leaves no trimmed value in the files of the first database, even if 0.6.0 did', async () => {
    const disk = await NodeDisk.open(temporaryDirectory())
    const first = join(disk.path, 'log')
    const bytesLeft = () =>
      readdirSync(first)
        .filter((name) => /\.(ldb|log)$/.test(name))
        .reduce((sum, name) => sum + (statSync(join(first, name), { throwIfNoEntry: false })?.size ?? 0), 0)
    const log = await openLog(disk, { isNew: true })
    await trimAll(log.store, endOf(await fillUpTo(log, 2)))
    await until('empty files', () => bytesLeft() === 0)
    await log.store.close()

    const database = await disk.openDatabase('log', { ...LOG_OPTIONS, createIfMissing: false })
    await database.batch().put(indexKey(1), Buffer.from('secret')).del(indexKey(1)).write({ sync: true })
    await database.compactRange(STATE_KEY, ENTRY_KEYS.lt)
    await database.close()
    assert.ok(bytesLeft() > 0)
    const { store } = await openLog(disk)
    await until('empty files after a start', () => bytesLeft() === 0)
    await store.close()
  })

  it('trims any number of segments in one batch', async () => {
    const disk = new MemoryDisk()
    const log = await openLog(disk, { isNew: true })
    const entries = await fillUpTo(log, 50)
    await trimAll(log.store, endOf(entries))
    await until('the removal', async () => segmentsIn(await disk.list()).every((it) => it === 0 || it >= 50))
    await log.store.close()
  })

  it('creates no segment while it is idle, and none before it may rotate', async () => {
    const disk = new MemoryDisk()
    const { store } = await openLog(disk, { isNew: true, segmentBytes: Infinity })
    await store.append([write(commands(LOG_START, 1, 100, 100))])
    await store.append([write([], { currentTerm: 2, votedFor: 'n1' })])
    await store.close()
    await (await openLog(disk)).store.close()
    assert.deepEqual((await disk.list()).sort(), ['log', 'mark'])
  })

  for (const step of ['syncNames', 'replaceFile'] as const)
    it(`goes on appending, up to a limit, until ${step} has made the next segment durable`, async () => {
      const disk = new MemoryDisk()
      const log = await openLog(disk, { isNew: true })
      let last = endOf(await fillUpTo(log, 1))
      let release = (): void => {}
      disk[step] = () => new Promise((resolve) => (release = resolve))
      let appended = 0
      const appending = (async () => {
        for (; log.segments.extents.at(-1)!.segment === 1; appended++) {
          const entries = commands(last, 1, 1, 300)
          await log.store.append([write(entries)])
          last = endOf(entries)
        }
      })()
      await nextTurn()
      assert.equal(appended, 8)
      release()
      await appending
    })
})

describe('the files of a log in segments', async () => {
  /** Stops after the first batch of this segment, or one batch later. The same id gives the same log. */
  async function build(logId: number, active: number, hasSecondBatch = false): Promise<string> {
    const directory = temporaryDirectory()
    const log = await openLog(await NodeDisk.open(directory), { isNew: true, logId })
    let last = LOG_START
    for (let segment = 1; segment <= active; segment++) last = endOf(await fillUpTo(log, segment, last))
    if (hasSecondBatch) await log.store.append([write(commands(last, 1, 1))])
    log.store.writeMark()
    await log.store.close()
    return directory
  }

  // Segments 0 to 3 are closed, and 4 is active. `older` has each one as it was after its first batch.
  const [own, foreign, older] = [await build(1, 4, true), await build(2, 4, true), temporaryDirectory()]
  for (let segment = 1; segment <= 4; segment++) {
    const earlier = await build(1, segment)
    cpSync(join(earlier, `log-${segment}`), join(older, `log-${segment}`), { recursive: true })
    if (segment === 2) cpSync(join(earlier, 'segments'), join(older, 'segments'))
  }

  function copy(): string {
    const directory = temporaryDirectory()
    cpSync(own, directory, { recursive: true })
    return directory
  }

  function replace(target: string, source: string): void {
    rmSync(target, { recursive: true })
    cpSync(source, target, { recursive: true })
  }

  const faults: Record<string, (location: string, name: string) => void> = {
    'is missing': (location) => rmSync(location, { recursive: true }),
    'is older': (location, name) => replace(location, join(older, name)),
    "is another node's": (location, name) => replace(location, join(foreign, name)),
    'is a copy of another': (location) => replace(location, join(own, 'log-1')),
    'lacks its write-ahead file': (location) => rmSync(writeAheadOf(location)),
    'has lost its end': (location) =>
      truncateSync(writeAheadOf(location), statSync(writeAheadOf(location)).size - 9),
    'is empty': (location) => truncateSync(writeAheadOf(location), 0),
    'has a wrong bit': (location) => {
      const bytes = readFileSync(writeAheadOf(location))
      bytes[100]! ^= 1
      writeFileSync(writeAheadOf(location), bytes)
    },
  }
  const rows = [
    ...['log-2', 'log-3', 'log-4'].flatMap((name) =>
      Object.keys(faults).map((what) => [name, what] as const),
    ),
    ...['is missing', 'is older', "is another node's"].map((what) => ['segments', what] as const),
  ]
  for (const [name, what] of rows)
    it(`are refused, and none is removed, if ${name} ${what}`, async () => {
      const directory = copy()
      faults[what]!(join(directory, name), name)
      const names = readdirSync(directory)
      await assert.rejects(openLog(await NodeDisk.open(directory)), DamagedDataError)
      assert.deepEqual(readdirSync(directory), names)
    })

  it('are not written to by a restart or a read, once they are closed', async () => {
    const directory = copy()
    const filesOf = () => [1, 2, 3].map((it) => readdirSync(join(directory, `log-${it}`)))
    const before = filesOf()
    const { store, found } = await openLog(await NodeDisk.open(directory))
    assert.equal((await store.read(1, found.last.index, 1 << 20)).entries.length, found.last.index)
    await store.close()
    assert.deepEqual(filesOf(), before)
  })

  it('lose what a crash has left behind, without it being opened', async () => {
    const directory = copy()
    const disk = await NodeDisk.open(directory)
    const { store, found } = await openLog(disk, { segmentBytes: Infinity })
    await trimAll(store, found.last)
    await store.close()
    const names = readdirSync(directory)
    const leftovers = {
      'log-2': '000003.log',
      [`log-${Math.max(...segmentsIn(names)) + 1}`]: 'MANIFEST-000001',
    }
    for (const [name, file] of Object.entries(leftovers)) {
      mkdirSync(join(directory, name))
      writeFileSync(join(directory, name, file), 'torn')
    }
    await (await openLog(disk)).store.close()
    assert.deepEqual(readdirSync(directory), names)
  })
})

describe('reading a closed database', () => {
  it('gives what LevelDB gives, from tables and write-ahead files', async () => {
    const disk = await NodeDisk.open(temporaryDirectory())
    const random = new Random(1)
    for (let round = 0; round < 3; round++) {
      const database = await disk.openDatabase('any', {
        createIfMissing: true,
        writeBufferSize: 1 << 16,
        cacheSize: 1 << 16,
      })
      for (let i = 0; i < 60; i++) {
        const batch = database.batch()
        for (let j = 0; j < 5; j++) {
          const key = Uint8Array.of(200, random.below(3), random.below(3) * 100, random.below(9)).subarray(
            0,
            2 + random.below(3),
          )
          if (random.below(4) === 0) batch.del(key)
          else batch.put(key, Buffer.alloc([0, 10, 900, 40_000][random.below(4)]!, i + j))
        }
        await batch.write({ sync: false })
      }
      const expected = []
      for await (const page of pagesOf(database, {})) expected.push(...page)
      await database.close()
      const hex = (rows: Uint8Array[][]) =>
        rows.map((row) => row.map((it) => Buffer.from(it).toString('hex')))
      assert.ok(expected.length > 10)
      assert.deepEqual(hex((await disk.readDatabase('any')).slice()), hex(expected))
    }
  })
})
