import { cpSync, readdirSync, rmSync, statSync } from 'node:fs'
import * as path from 'node:path'
import { EntryKind, LOG_START, type LogPosition, type Proposal } from '../../src/raft/types.ts'
import type { LoadedReplica } from '../../src/replica/loading.ts'
import { readLiveFiles } from '../../src/storage/leveldb/files.ts'
import { encodeCommand, encodeSessionChange, encodeTimeStamp } from '../../src/wire/log/command.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import type { Operation } from '../../src/wire/types.ts'
import { Rng } from '../sim/engine/rng.ts'
import { type Layout, load, replay } from './content.ts'
import { encodeFeatureLevel, NEWEST_LEVEL } from '../../src/kv/feature-level.ts'

/** A data directory as left by a crash, with earlier copies of it. */
export interface Image {
  readonly directory: string
  /** Oldest first. */
  readonly older: readonly string[]
}

/** Each start leaves a table in both databases and a new MANIFEST. */
const STARTS = 6
const BATCHES = 12
const ENTRIES = 25
export const KEYS = 400
const VALUE_BYTES = 300
const LARGE_VALUE_BYTES = 24_000

const NO_SESSION = { session: 0, sequence: 0, firstUnacked: 0 }

/**
 * Creates a data directory with content in every kind of file. It is opened several times, written to, checkpointed,
 * and finally left as `kill -9` would leave it.
 */
export async function makeImage(
  parent: string,
  seed: number,
  starts = STARTS,
  layout: Layout = 'single',
): Promise<Image> {
  const work = path.join(parent, 'work')
  const older: string[] = []
  const rng = Rng.of(seed, 'content')
  let last: LogPosition = LOG_START
  for (let start = 1; start <= starts; start++) {
    // The first two starts fill the database that every log starts in.
    const loaded = await load(work, layout === 'segments' && start < 3 ? 'single' : layout)
    await loaded.directory.starts.recordStart(loaded.directory.logStore.batchNumber)
    await loaded.directory.crashes?.reset()
    await replay(loaded)
    for (let batch = 1; batch <= BATCHES; batch++) {
      last = await append(loaded, last, start, rng, layout === 'large' ? LARGE_VALUE_BYTES : VALUE_BYTES)
      if (batch % 5 === 0) await checkpoint(loaded)
      if (start > starts - 2 && batch % 4 === 0)
        older.push(copy(work, path.join(parent, `image-${older.length}`)))
    }
    if (start === 1) await loaded.directory.rememberPeer('n2', 1002)
    if (start === starts) older.push(copy(work, path.join(parent, `image-${older.length}`)))
    await loaded.directory.close()
  }
  const directory = older.pop()!
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isDirectory()) await removeObsoleteTables(path.join(directory, entry.name))
  return { directory, older }
}

/** Appends a batch of entries and applies them as if committed. */
export async function append(
  loaded: LoadedReplica,
  last: LogPosition,
  term: number,
  rng: Rng,
  maxValueBytes = VALUE_BYTES,
): Promise<LogPosition> {
  const { directory, machine } = loaded
  const entries = sealEntries(last, term, proposals(last, machine.revision, rng, maxValueBytes))
  const hardState = { currentTerm: term, votedFor: rng.pick(['n1', 'n2']) }
  await directory.logStore.append([{ id: last.index, hardState, entries, reset: undefined }])
  directory.logStore.writeMark()
  for (const entry of entries) machine.applyPart(entry)
  return machine.applied
}

/** Writes a checkpoint, including the rows cleaned since the last one, and any summaries. */
export async function checkpoint({ directory, machine }: LoadedReplica): Promise<void> {
  while (machine.tidy()) continue
  const frozen = machine.freeze()
  if (frozen === undefined) return
  await directory.stateStore.writeCheckpoint(frozen, 100_000)
  machine.checkpointWritten()
  while (await directory.stateStore.summarize!(machine.rowRanges())) continue
}

function proposals(last: LogPosition, revision: number, rng: Rng, maxValueBytes: number): Proposal[] {
  return Array.from({ length: ENTRIES }, (_, i) => {
    if (i === 0) return { kind: EntryKind.Session, data: encodeSessionChange({ type: 'open', ttlMs: 0 }) }
    if (i === 1) return { kind: EntryKind.Time, data: encodeTimeStamp(last.index, 1000 * last.index) }
    if (i === 3 && last.index === 0)
      return { kind: EntryKind.FeatureLevel, data: encodeFeatureLevel(NEWEST_LEVEL) }
    if (i === 2) {
      const operation = { type: 'compact', revision: Math.max(1, revision - 100) } as const
      return { kind: EntryKind.Command, data: encodeCommand({ ...NO_SESSION, operation }) }
    }
    const session = i % 3 === 0 ? last.index + 1 : 0
    const command = {
      session,
      sequence: session === 0 ? 0 : i,
      firstUnacked: 0,
      operation: operation(rng, maxValueBytes),
    }
    return { kind: EntryKind.Command, data: encodeCommand(command) }
  })
}

export function keyOf(number: number): Buffer {
  return Buffer.from(`key/${number}`)
}

function operation(rng: Rng, maxValueBytes: number): Operation {
  const key = keyOf(rng.below(KEYS))
  if (rng.chance(0.15)) return { type: 'delete', key }
  // Half of it is compressible, so that both kinds of blocks occur.
  const value = Buffer.alloc(rng.below(maxValueBytes), 46)
  for (let i = 0; i < value.length; i += 2) value[i] = rng.below(256)
  return { type: 'put', key, value }
}

/** Removes obsolete tables, since damaging them would prove nothing. */
async function removeObsoleteTables(directory: string): Promise<void> {
  const { tables } = await readLiveFiles(directory, () => {})
  for (const file of readdirSync(directory)) {
    const number = /^(\d+)\.ldb$/.exec(file)?.[1]
    if (number !== undefined && !tables.has(Number(number))) rmSync(path.join(directory, file))
  }
}

/** Takes a consistent copy of a directory, retrying if LevelDB changed its files in the meantime. */
function copy(from: string, to: string): string {
  for (;;) {
    const before = listing(from)
    try {
      cpSync(from, to, { recursive: true })
    } catch (error) {
      if (listing(from) === before) throw error
    }
    if (listing(from) === before) return to
    rmSync(to, { recursive: true, force: true })
  }
}

function listing(directory: string): string {
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  const sizes = files.sort().map((file) => {
    const stats = statSync(path.join(directory, file), { throwIfNoEntry: false })
    return `${file} ${stats?.isFile() ? stats.size : ''}`
  })
  return sizes.join('\n')
}
