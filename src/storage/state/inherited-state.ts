import type { Clock } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import { withRootPassword } from '../../kv/access/changes.ts'
import { OldLevel } from '../../kv/old-levels.ts'
import { Lineage } from '../../kv/history/lineage.ts'
import { decodeMeta, encodeMeta, type Meta, META_KEY, Prefix, prefixBytes } from '../../kv/layout.ts'
import {
  extendAncestors,
  MAX_FIRST_REVISION,
  provisionalRevision,
  revisionAfter,
  sourcesOf,
} from '../../kv/succession.ts'
import type { StateChange } from '../../kv/types.ts'
import type { LogPosition } from '../../raft/types.ts'
import { type ArchiveSettings, NO_ARCHIVE_OR_STANDBY } from '../../wire/recovery/archive-and-standby.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore } from './level-state-store.ts'

/**
 * A new cluster's log starts this far after the last entry of the state it inherits. Until the cluster has an
 * identity, the id of a session or lease is the index of its entry. The gap keeps these from colliding with ids that
 * the old cluster issued later, so a client that still has an old session gets SESSION_EXPIRED, never another
 * client's responses. The old cluster would have to write 50,000 entries per second for 250 days to close the gap.
 */
const INDEX_GAP = 2 ** 40

/** The cluster that a state is inherited from, and where the new cluster starts. */
export interface InheritOptions {
  readonly clusterId: Uint8Array
  /**
   * The new cluster's first revision, provided that it exceeds all known revisions. Default: the first leader chooses
   * one.
   */
  readonly firstRevision?: number | undefined
  /** The highest revision that the old cluster is known to have reached after this state. */
  readonly reached?: number | undefined
  /** A new directory for the archive to continue in, if the state has an archive. Default: archiving is turned off. */
  readonly archiveFolder?: string
  /** The hash of a new password for root. Default: the users do not change. */
  readonly rootPassword?: Uint8Array | undefined
}

/** The starting point of a cluster that inherited its state. */
export interface InheritedState {
  /** The position after which its log starts. */
  readonly boundary: LogPosition
  readonly revision: number
  readonly archive: ArchiveSettings | undefined
}

/**
 * Durably converts one cluster's state into the initial state of another: adds the index and revision gaps, and
 * removes the sessions, members and identity.
 */
export async function inheritState(
  disk: Disk,
  name: string,
  clock: Clock,
  from: InheritOptions,
): Promise<InheritedState> {
  // The rows have just been verified and written.
  const store = new LevelStateStore({ disk, name, clock, createIfMissing: false, verifiesRows: false })
  await store.open()
  let inherited: InheritedState
  try {
    inherited = await convertToSuccessor(store, `${disk.path}/${name}`, from)
  } finally {
    await store.close()
  }
  await disk.syncDatabase(name)
  return inherited
}

async function convertToSuccessor(
  store: LevelStateStore,
  path: string,
  from: InheritOptions,
): Promise<InheritedState> {
  const stored = store.get(META_KEY)
  if (stored === undefined) throw new DamagedDataError(`The state in ${path} has no meta record`)
  const successor = successorOf(decodeMeta(stored), from)
  const { applied, revision } = successor
  if (!Number.isSafeInteger(applied.index) || revision > MAX_FIRST_REVISION)
    throw new DamagedDataError(`The last entry index or revision of the state in ${path} is too large`)
  const changes: StateChange[] = []
  for (const prefix of [Prefix.Session, Prefix.Event])
    for await (const page of store.scan(prefixBytes(prefix)))
      for (const [key] of page) changes.push([key, undefined])
  await store.write([...changes, [META_KEY, encodeMeta(successor)]])
  return { boundary: applied, revision, archive: successor.archiveAndStandby.archive }
}

/** Derives a new cluster's meta record from the old cluster's. The new state has no sessions. */
export function successorOf(
  meta: Meta,
  { clusterId, firstRevision, reached = 0, archiveFolder, rootPassword }: InheritOptions,
): Meta {
  const { applied, revision: lastRevision, lineage, featureLevel } = meta
  const { issuers, tokens } = meta.accessControl.table
  const { archive, following, sparseUpTo } = meta.archiveAndStandby
  // Members that 0.7.0 and this release restore separately must get an identical state.
  const hasIdentities = featureLevel >= OldLevel.Identity
  const knownRevision = Math.max(lastRevision, reached)
  const revision =
    firstRevision === undefined
      ? provisionalRevision(lastRevision, knownRevision, hasIdentities)
      : revisionAfter(knownRevision, firstRevision)
  const sources = following !== undefined && hasIdentities ? sourcesOf(following) : []
  const predecessors = [...sources, { clusterId, identity: lineage.identity }]
  return {
    ...meta,
    applied: { ...applied, index: applied.index + INDEX_GAP },
    revision,
    lineage: new Lineage(extendAncestors(lineage, predecessors, { lastRevision, firstRevision: revision })),
    // An archive can add issuers and token keys to a base backup from before their level.
    featureLevel: Math.max(
      featureLevel,
      tokens ? OldLevel.SignedTokens : issuers ? OldLevel.Issuers : OldLevel.Lineage,
    ),
    accessControl:
      rootPassword === undefined ? meta.accessControl : withRootPassword(meta.accessControl, rootPassword),
    archiveAndStandby: {
      ...NO_ARCHIVE_OR_STANDBY,
      sparseUpTo,
      archive: archive && archiveFolder ? { ...archive, folder: archiveFolder } : undefined,
    },
    sessionsHash: 0n,
    configuration: undefined,
  }
}
