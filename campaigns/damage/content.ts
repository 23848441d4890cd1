import { createHash } from 'node:crypto'
import { pino } from 'pino'
import { systemClock } from '../../src/common/clock.ts'
import { decodeMeta, Prefix } from '../../src/kv/layout.ts'
import { resolveConfig, type NodeConfig } from '../../src/config/config.ts'
import { loadReplica, type LoadedReplica } from '../../src/replica/loading.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import type { StoredChange } from '../sim/ledger-types.ts'
import { changesIn } from '../sim/stored.ts'

const MEMBERS = 'n1=127.0.0.1:8001,n2=127.0.0.1:8002,n3=127.0.0.1:8003'

/** The configuration of the node whose directory is damaged. */
export function configFor(directory: string): NodeConfig {
  return resolveConfig({ flags: { id: 'n1', data: directory, peers: MEMBERS } }).config
}

/**
 * - `single`: a log before its first rotation.
 * - `segments`: a log that has outgrown its first database, and has several small segments.
 * - `large`: like a large store, which has summaries and tables that contain only rows.
 */
export type Layout = 'single' | 'segments' | 'large'

/** Opens and verifies a data directory as a starting node would. Throws a StopError. */
export async function load(directory: string, layout: Layout = 'single'): Promise<LoadedReplica> {
  const asLarge = layout === 'large'
  const config = configFor(directory)
  const disk = await NodeDisk.open(directory, asLarge ? { maxBufferBytes: 64 * 1024 } : {})
  const summaries = asLarge ? { smallStoreBytes: 0, recentBytes: 0, maxFraction: 1 } : undefined
  const maxBufferBytes = layout === 'segments' ? 24 * 1024 : undefined
  const logger = pino({ level: 'silent' })
  return loadReplica(config, { disk, summaries, maxBufferBytes, clock: systemClock(), logger })
}

export interface Comparison {
  /** Resolves to what differs from the undamaged directory. Rejects if the node finds the damage. */
  compare(directory: string): Promise<string[]>
  close?(): void
}

export async function contentComparison(reference: string): Promise<Comparison> {
  const loaded = await load(reference)
  const trimmedLog = await logOf(loaded, loaded.machine.applied).finally(() => loaded.directory.close())
  const expected = await contentOf(reference)
  return {
    async compare(directory) {
      const found = await contentOf(directory)
      const parts = (Object.keys(expected) as (keyof Content)[]).filter(
        (part) => found[part] !== expected[part],
      )
      // The entries up to the checkpoint are no data.
      return parts.filter((part) => part !== 'log' || found.log !== trimmedLog)
    },
  }
}

/** A digest of each part of a directory's content. */
export interface Content {
  readonly identity: string
  readonly peers: string
  /** Term, vote, boundary and every entry. */
  readonly log: string
  /** Every record of the state once the whole log is applied, and its hash. */
  readonly state: string
}

/** The complete logical content of a data directory that a node would serve from. Throws a StopError. */
export async function contentOf(directory: string): Promise<Content> {
  const loaded = await load(directory)
  try {
    await replay(loaded)
    return {
      identity: digest(JSON.stringify(loaded.directory.identity)),
      peers: digest(JSON.stringify([...loaded.directory.peerIncarnations()].sort())),
      log: await logOf(loaded),
      state: await stateOf(loaded),
    }
  } finally {
    await loaded.directory.close()
  }
}

/** Applies the rest of the log, optionally up to a given entry, and writes a checkpoint. */
export async function replay(
  { directory, machine, recovered }: LoadedReplica,
  upTo = Infinity,
): Promise<void> {
  const last = Math.min(recovered.last.index, upTo)
  while (machine.applied.index < last) {
    const { entries } = await directory.logStore.read(machine.applied.index + 1, last, 1024 * 1024)
    for (const entry of entries) machine.applyPart(entry)
  }
  const checkpoint = machine.freeze()
  if (checkpoint === undefined) return
  await directory.stateStore.writeCheckpoint(checkpoint, 100_000)
  machine.checkpointWritten()
}

async function logOf(
  { directory, recovered }: LoadedReplica,
  boundary = recovered.boundary,
): Promise<string> {
  const { hardState, last } = recovered
  const hash = createHash('sha256').update(
    JSON.stringify([hardState, boundary.index, boundary.term, boundary.checksum, last]),
  )
  for (let from = boundary.index + 1; from <= last.index;) {
    const { entries } = await directory.logStore.read(from, last.index, 1024 * 1024)
    for (const entry of entries) hash.update(entry.encoded)
    from += entries.length
  }
  return hash.digest('hex')
}

/**
 * The entire readable state. Row layout and leftover unreadable changes depend on when checkpoints were taken, but
 * the readable content does not.
 */
async function stateOf({ directory, machine }: LoadedReplica): Promise<string> {
  const hash = createHash('sha256').update(machine.stateHash())
  const changes: StoredChange[] = []
  for await (const page of directory.stateStore.scan(new Uint8Array(0))) {
    for (const [key, value] of page) {
      if (key[0] === Prefix.Row) changes.push(...changesIn(value))
      else if (key[0] === Prefix.Meta) {
        const { applied, revision, compactedRevision, clusterTimeMs } = decodeMeta(value)
        hash.update(JSON.stringify([applied, revision, compactedRevision, clusterTimeMs]))
      } else hash.update(key).update(value)
    }
  }
  return hash.update(JSON.stringify(readable(changes, machine.compactedRevision))).digest('hex')
}

/** The changes after the compaction, plus each key's state at the compaction, in order. */
function readable(changes: readonly StoredChange[], compactedRevision: number): StoredChange[] {
  const sorted = changes.toSorted((a, b) => a.revision - b.revision || (a.key < b.key ? -1 : 1))
  const base = new Map(
    sorted.filter(({ revision }) => revision <= compactedRevision).map((change) => [change.key, change]),
  )
  return sorted.filter(
    (change) =>
      change.revision > compactedRevision || (change === base.get(change.key) && change.value !== undefined),
  )
}

function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}
