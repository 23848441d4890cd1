import {
  bool,
  bytes,
  list,
  message,
  type MessageType,
  optional,
  ownBytes,
  string,
  uint,
  union,
  unlessZero,
} from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leaseId } from '../keys/leases.ts'
import { leveled, type LeveledFields, leveledOneOf } from '../encoding/leveled.ts'
import { type Quota, quota } from '../access/limits.ts'
import {
  noItemLimit,
  type RecordedLease,
  recordedLease,
  type RevisionRecord,
  revisionRecord,
} from './revision-record.ts'
import type { ClusterRef, KeyEntry } from '../types.ts'
import { type TimeSpan, timeSpan } from '../keys/times.ts'

/** The settings of a cluster's archive. */
export interface ArchiveSettings {
  /** A directory or `s3://bucket/path`, without credentials. */
  readonly location: string
  /** This cluster's directory within the location. */
  readonly folder: string
  readonly lagMs: number
  readonly keepMs: number
  /** The age public keys that the archive is encrypted to, sorted. Empty if it is not encrypted. */
  readonly recipients: readonly string[]
  /**
   * How often the recipients have changed; undefined for never. It tells any leader that a new base is due, even if
   * the keys were changed and changed back.
   */
  readonly keyChanges?: number | undefined
}

/** Names the directory of a new archive. The random suffix separates clusters that were founded with the same name. */
export function newArchiveDirName(clusterName: string, nowMs: number, random: Uint8Array): string {
  const day = new Date(nowMs).toISOString().slice(0, 10)
  return `${clusterName.replace(/[^\w-]/g, '_').slice(0, 64)}-${day}-${Buffer.from(random).toString('hex')}`
}

/** Matches the results of `newArchiveDirName`. */
export const ARCHIVE_DIR_NAME = /-\d{4}-\d\d-\d\d-[\da-f]{8}$/

/** The cluster that a standby follows. */
export interface FollowSettings {
  /** Its comma-separated endpoints. */
  readonly source: string
  /** Its cluster id. */
  readonly sourceId: Uint8Array
  readonly prefix: Uint8Array
  readonly sourceIdentity?: Uint8Array | undefined
  /** The source's ancestors, newest first. */
  readonly sourceAncestors?: readonly ClusterRef[]
  /**
   * Set when an operator allows recopying a source that cannot be verified, until the standby has that source's keys.
   */
  readonly mayRecopy?: boolean
}

export interface StandbyState extends FollowSettings {
  /** Set while a copy is incomplete: the store has every key whose last change was at or before this revision. */
  readonly copyingAfter: number | undefined
  /** Why the standby has stopped accepting changes, until an operator runs `follow` again. */
  readonly stopped?: string | undefined
}

/** The range of events that are kept for the archive. They are numbered from 1. See `EventLog`. */
export interface EventRange {
  /** The number of events so far, and their total size. */
  readonly count: number
  readonly bytes: number
  /** The same for those that are no longer kept. */
  readonly trimmed: number
  readonly trimmedBytes: number
  /** True while the archive may lack events from before the state stored them, which only journals have. */
  readonly hasOlder: boolean
}

/** The replicated state for copying the store, either to an archive or from another cluster. */
export interface ArchiveAndStandby {
  readonly archive: ArchiveSettings | undefined
  readonly following: StandbyState | undefined
  /** Revisions up to this one may have no changes, because the source's changes were outside the prefix. */
  readonly sparseUpTo: number
  readonly events: EventRange
}

/** The state of a cluster that has never had an archive or been a standby. Its encoding is empty. */
export const NO_ARCHIVE_OR_STANDBY: ArchiveAndStandby = Object.freeze({
  archive: undefined,
  following: undefined,
  sparseUpTo: 0,
  events: Object.freeze({ count: 0, bytes: 0, trimmed: 0, trimmedBytes: 0, hasOlder: false }),
})

/** The data of a log entry of kind ArchiveOrStandby. Only nodes propose these. */
export type ArchiveOrStandbyChange =
  | { readonly type: 'setArchive'; readonly archive: ArchiveSettings | undefined }
  /** Applies whole revisions, skipping those that the store already has. `spans`: their original times. */
  | {
      readonly type: 'replay'
      readonly records: readonly RevisionRecord[]
      readonly spans?: readonly TimeSpan[]
    }
  /** Makes a new cluster a standby, or updates the address of a standby's source. */
  | ({ readonly type: 'follow' } & FollowSettings)
  /** A batch of the source's keys as of `revision`. Batches with `deleted` keys come after all `entries`. */
  | {
      readonly type: 'copy'
      readonly revision: number
      readonly entries: readonly KeyEntry[]
      readonly leases: readonly RecordedLease[]
      readonly deleted: readonly Uint8Array[]
      readonly isLast: boolean
      /** A part of the source's table of times. */
      readonly spans?: readonly TimeSpan[]
    }
  /** Makes a standby writable. `force`: even with an incomplete copy. */
  | { readonly type: 'promote'; readonly firstRevision: number; readonly force: boolean }
  /** Gives the cluster an identity, unless it has one. `clockRevision`: the leader's `revisionOfNow`. */
  | { readonly type: 'identify'; readonly identity: Uint8Array; readonly clockRevision: number }
  /** Stops a standby that follows `source`. */
  | { readonly type: 'stop'; readonly source: string; readonly reason: string }
  /** The archive has all events up to this one. */
  | { readonly type: 'archived'; readonly sequence: number }
  /** Replaces the quotas that a standby has copied from its source. */
  | { readonly type: 'quotas'; readonly quotas: readonly Quota[] }

/** Selects a change by its type. */
export type ArchiveOrStandbyChangeOf<Type> = Extract<ArchiveOrStandbyChange, { readonly type: Type }>

const { First } = Level

const archive = leveled<ArchiveSettings>({
  location: [1, string, First],
  folder: [2, string, First],
  lagMs: [3, uint, First],
  keepMs: [4, uint, First],
  recipients: [5, list(string, 'recipients'), First],
  keyChanges: [6, unlessZero(uint), First],
})

const clusterRef = leveled<ClusterRef>({
  clusterId: [1, ownBytes, First],
  identity: [2, optional(ownBytes), First],
})

const FOLLOW: LeveledFields<FollowSettings> = {
  source: [1, string, First],
  sourceId: [2, ownBytes, First],
  prefix: [3, ownBytes, First],
  sourceIdentity: [5, optional(ownBytes), First],
  sourceAncestors: [6, list(clusterRef, 'ancestors'), First],
  mayRecopy: [7, bool, First],
}

const eventRange = message<EventRange>({
  count: [1, uint],
  bytes: [2, uint],
  trimmed: [3, uint],
  trimmedBytes: [4, uint],
  hasOlder: [5, bool],
})

export const archiveAndStandbyState: MessageType<ArchiveAndStandby> = message<ArchiveAndStandby>({
  archive: [1, optional(archive)],
  following: [
    2,
    optional(
      leveled<StandbyState>({
        ...FOLLOW,
        copyingAfter: [4, optional(uint), First],
        stopped: [8, optional(string), First],
      }),
    ),
  ],
  sparseUpTo: [3, uint],
  events: [4, eventRange],
})

const entry = leveled<KeyEntry>({
  key: [1, bytes, First],
  value: [2, bytes, First],
  createRevision: [3, uint, First],
  modRevision: [4, uint, First],
  version: [5, uint, First],
  lease: [6, leaseId, First],
})

const setArchive = leveled<ArchiveOrStandbyChangeOf<'setArchive'>>({
  type: 'setArchive',
  archive: [1, optional(archive), First],
})

const replay = leveled<ArchiveOrStandbyChangeOf<'replay'>>({
  type: 'replay',
  records: [1, list(revisionRecord, 'records', noItemLimit), First],
  spans: [2, list(timeSpan, 'spans', noItemLimit), First],
})

const follow = leveled<ArchiveOrStandbyChangeOf<'follow'>>({ type: 'follow', ...FOLLOW })

const copy = leveled<ArchiveOrStandbyChangeOf<'copy'>>({
  type: 'copy',
  revision: [1, uint, First],
  entries: [2, list(entry, 'entries', noItemLimit), First],
  leases: [3, list(recordedLease, 'leases', noItemLimit), First],
  deleted: [4, list(bytes, 'keys', noItemLimit), First],
  isLast: [5, bool, First],
  spans: [6, list(timeSpan, 'spans', noItemLimit), First],
})

const promote = leveled<ArchiveOrStandbyChangeOf<'promote'>>({
  type: 'promote',
  firstRevision: [1, uint, First],
  force: [2, bool, First],
})

const identify = leveled<ArchiveOrStandbyChangeOf<'identify'>>({
  type: 'identify',
  identity: [1, ownBytes, First],
  clockRevision: [2, uint, First],
})

const stop = leveled<ArchiveOrStandbyChangeOf<'stop'>>({
  type: 'stop',
  source: [1, string, First],
  reason: [2, string, First],
})

const archived = leveled<ArchiveOrStandbyChangeOf<'archived'>>({
  type: 'archived',
  sequence: [1, uint, First],
})

const quotas = leveled<ArchiveOrStandbyChangeOf<'quotas'>>({
  type: 'quotas',
  quotas: [1, list(quota, 'quotas'), First],
})

const changes = leveledOneOf<ArchiveOrStandbyChange>(
  {
    setArchive: [1, setArchive, First],
    replay: [2, replay, First],
    follow: [3, follow, First],
    copy: [4, copy, First],
    promote: [5, promote, First],
    identify: [6, identify, First],
    stop: [7, stop, First],
    archived: [8, archived, First],
    quotas: [9, quotas, First],
  },
  { needed: 'an entry has a missing or unknown archive or standby change' },
)

export const archiveOrStandbyChange: MessageType<ArchiveOrStandbyChange> = union(changes)

/** Returns the feature level that a cluster needs for a change. */
export const featureLevelOfArchiveOrStandby: (change: ArchiveOrStandbyChange) => number = changes.levelOf
