import type { Clock } from '../../clock.ts'
import { DamagedDataError } from '../../errors.ts'
import { Level } from '../../kv/feature-level.ts'
import { Lineage, MAX_FIRST_REVISION, revisionAfterGap } from '../../kv/history/lineage.ts'
import { decodeMeta, encodeMeta, type Meta, META_KEY, Prefix, prefixBytes } from '../../kv/layout.ts'
import type { StateChange } from '../../kv/types.ts'
import type { LogPosition } from '../../raft/types.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore } from './level-state-store.ts'

export { MAX_FIRST_REVISION }

/**
 * A new cluster's log begins this far after the last entry of the state that it inherits. A session's id is the index of
 * the entry that opened it. The gap keeps the new cluster's sessions apart from those that the old cluster opened later.
 * So a client that still holds an old session gets SESSION_EXPIRED, and never another client's answers. The old cluster
 * would have to write 50,000 entries a second for 250 days to bridge the gap.
 */
const INDEX_GAP = 2 ** 40

/** A clock that shows an earlier time than this, in milliseconds since 1970, was never set. Some machines start at 1970. */
const EARLIEST_MS = Date.UTC(2026, 0)

/** The cluster that a state is taken from, and where the new one begins. */
export interface Inheritance {
  readonly clusterId: Uint8Array
  /** The revision at which the new cluster begins, if it is after the inherited ones. Default: REVISION_GAP after them */
  readonly firstRevision?: number | undefined
}

/** The beginning of a cluster that has inherited its state. */
export interface Beginning {
  /** The position after which its log begins. */
  readonly boundary: LogPosition
  readonly revision: number
}

/**
 * The revision at which a cluster that is made now begins: the microseconds since 1970. No cluster keeps up a million revisions a
 * second, so this is above every revision of the old cluster, and of an earlier attempt to restore the same backup. However often
 * a cluster is restored, the numbers last until the year 2255.
 *
 * Returns undefined if the machine's clock was never set.
 */
export function revisionOfNow(nowMs = Date.now()): number | undefined {
  return nowMs < EARLIEST_MS ? undefined : nowMs * 1000
}

/**
 * Turns the state of one cluster into the first state of another, durably: adds the gaps, and removes the sessions and the
 * members.
 */
export async function inheritState(
  disk: Disk,
  name: string,
  clock: Clock,
  from: Inheritance,
): Promise<Beginning> {
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: false })
  await store.open()
  let beginning: Beginning
  try {
    beginning = await makeOwn(store, `${disk.path}/${name}`, from)
  } finally {
    await store.close()
  }
  await disk.syncDatabase(name)
  return beginning
}

async function makeOwn(store: LevelStateStore, path: string, from: Inheritance): Promise<Beginning> {
  const stored = store.get(META_KEY)
  if (stored === undefined) throw new DamagedDataError(`The state in ${path} has no meta record`)
  const own = successorOf(decodeMeta(stored), from)
  const { applied, revision } = own
  if (!Number.isSafeInteger(applied.index) || revision > MAX_FIRST_REVISION)
    throw new DamagedDataError(`The state in ${path} ends with an entry or a revision that is too large`)
  const changes: StateChange[] = []
  for await (const page of store.scan(prefixBytes(Prefix.Session))) {
    for (const [key] of page) changes.push([key, undefined])
  }
  await store.write([...changes, [META_KEY, encodeMeta(own)]])
  return { boundary: applied, revision }
}

/** The meta record of a new cluster's state, made from that of the old one. It has no sessions. */
export function successorOf(meta: Meta, { clusterId, firstRevision = 0 }: Inheritance): Meta {
  const { applied, revision: lastRevision, lineage, featureLevel } = meta
  const revision = revisionAfterGap(lastRevision, firstRevision)
  return {
    ...meta,
    applied: { ...applied, index: applied.index + INDEX_GAP },
    revision,
    lineage: new Lineage([...lineage.ancestors, { clusterId, lastRevision, firstRevision: revision }]),
    featureLevel: Math.max(featureLevel, Level.Lineage),
    mirroring: { ...meta.mirroring, archive: undefined, following: undefined },
    sessionsHash: 0n,
    configuration: undefined,
  }
}
