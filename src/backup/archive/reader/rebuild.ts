import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Clock } from '../../../common/clock.ts'
import { BrokenInvariantError, DamagedDataError } from '../../../common/errors.ts'
import type { KeyEntry, StateMachine } from '../../../kv/types.ts'
import { readBackup } from '../../content.ts'
import { type LaterChanges, replayChanges } from '../../replay.ts'
import { NodeDisk, SEQUENTIAL_ACCESS } from '../../../storage/node-disk.ts'
import { nullDestination } from '../../../storage/snapshot/builder.ts'
import { LevelStateStore } from '../../../storage/state/level-state-store.ts'
import { keyAfter, prefixEnd, WHOLE_RANGE } from '../../../wire/keys/range.ts'
import type { RevisionRecord } from '../../../wire/recovery/revision-record.ts'
import type { Archive } from '../archive.ts'
import { reachOf } from '../catalog.ts'
import type { RestorePoint, Timeline } from './timeline.ts'
import { multilineError } from '../../../common/error-lines.ts'

/** The approximate batch size for replaying changes and reading entries. */
const BATCH_BYTES = 256 * 1024

/** The approximate size of a record or a change, excluding keys and values. */
const OVERHEAD_BYTES = 24

/** The backup and the changes that make up a restore point. Each can be read only once. */
export interface RestoreInput {
  /** The name of the base, for messages. */
  readonly name: string
  readonly source: AsyncIterable<Uint8Array>
  readonly changes: LaterChanges
}

/** Called with the uncompressed size of each chunk read. May throw to abort the operation. */
export type OnRead = (bytes: number) => void

/** Opens a restore point for reading. */
export function openRestorePoint(
  archive: Archive,
  { base, revision, untilMs, lastEvent, reached }: RestorePoint,
  onRead: OnRead,
): RestoreInput {
  async function* source(): AsyncGenerator<Uint8Array> {
    for await (const chunk of archive.readBase(base)) {
      onRead(chunk.length)
      yield chunk
    }
  }
  async function* batches(): AsyncGenerator<RevisionRecord[]> {
    const batch: RevisionRecord[] = []
    let bytes = 0
    for await (const record of archive.records(base.revision, revision, base)) {
      const { changes, offset, sequence, timeMs = 0 } = record
      const isLater =
        lastEvent === undefined || sequence === undefined ? timeMs > untilMs : sequence > lastEvent
      if (record.revision === revision && changes.length + offset === 0 && isLater) {
        // Numbered events are ordered, so all the remaining ones are also too late.
        if (sequence !== undefined) break
        continue
      }
      batch.push(record)
      bytes += OVERHEAD_BYTES + (record.rights?.length ?? 0)
      for (const { key, value } of changes) bytes += OVERHEAD_BYTES + key.length + (value?.length ?? 0)
      if (bytes < BATCH_BYTES || record.more) continue
      onRead(bytes)
      yield batch.splice(0)
      bytes = 0
    }
    if (batch.length > 0) yield batch
  }
  return {
    name: `${archive.store.location}/${base.name}`,
    source: source(),
    changes: { revision, reached, batches: batches() },
  }
}

/** Rebuilds the state in a temporary directory, since it may not fit in memory, and removes it after `use` finishes. */
export async function withState(
  { name, source, changes }: RestoreInput,
  clock: Clock,
  use?: (state: StateMachine) => Promise<void>,
): Promise<void> {
  const dir = await mkdtemp(join(tmpdir(), 'balsa-archive-'))
  try {
    const store = new LevelStateStore({
      disk: await NodeDisk.open(dir, SEQUENTIAL_ACCESS),
      name: 'state',
      clock,
      createIfMissing: true,
    })
    await store.open()
    try {
      const nonClosingStore = { fill: store.fill.bind(store), close: async () => {} }
      await readBackup(source, { name, destination: { ...nullDestination(), store: nonClosingStore } })
      const state = await replayChanges(store, changes)
      await use?.(state)
    } finally {
      await store.close()
    }
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

/** Reads the entries under a prefix in order, one page at a time. */
export function* entriesOf(state: StateMachine, prefix: Uint8Array): Generator<KeyEntry[]> {
  for (let from = prefix; ;) {
    const read = state.readRange({ ...WHOLE_RANGE, from, to: prefixEnd(prefix) }, 0, BATCH_BYTES)
    let found
    while (found === undefined) found = read.advance(BATCH_BYTES)
    if ('code' in found) throw new BrokenInvariantError(found.message)
    const entries = [...found.entries]
    yield entries
    if (!found.rest.more) return
    from = keyAfter(entries.at(-1)!.key)
  }
}

/**
 * Rebuilds every base and replays the changes up to the next one. Throws a single DamagedDataError that lists all
 * damage found.
 */
export async function verifyAll(timeline: Timeline, clock: Clock, onRead: OnRead): Promise<void> {
  const { archive, catalog, end } = timeline
  const damage = new Set<string>()
  for (const [i, base] of catalog.bases.entries()) {
    const next = catalog.bases[i + 1]
    const revision =
      next === undefined ? end.revision : Math.min(next.revision, reachOf(catalog, base.revision))
    try {
      await withState(
        openRestorePoint(archive, { base, revision, untilMs: next?.timeMs ?? Infinity }, onRead),
        clock,
      )
    } catch (error) {
      if (!(error instanceof DamagedDataError)) throw error
      damage.add(error.message)
    }
  }
  if (damage.size > 0) throw multilineError(DamagedDataError, [...damage])
}

/** The time that a lease would have left after a restore. */
export function lifetimeIn(
  { leases, clusterTimeMs }: StateMachine,
  id: bigint,
): { ttlMs: number; leftMs: number } | undefined {
  const lease = leases.find(id)
  if (lease === undefined) return undefined
  const elapsedMs = lease.renewedAtMs === 0 ? 0 : Math.max(0, clusterTimeMs - lease.renewedAtMs)
  return { ttlMs: lease.ttlMs, leftMs: Math.max(0, lease.ttlMs - elapsedMs) }
}
