import {
  bool,
  bytes,
  list,
  message,
  type MessageType,
  optional,
  string,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { leaseId } from '../keys/leases.ts'
import { isValidSpan, type TimeSpan, timeSpan } from '../keys/times.ts'

/** A change to one key. */
export interface RecordedChange {
  readonly key: Uint8Array
  /** Undefined if the key was deleted, in which case the numbers are 0. */
  readonly value: Uint8Array | undefined
  readonly createRevision: number
  readonly version: number
  /** 0n for none. */
  readonly lease: bigint
}

/** A lease, without its keys. */
export interface RecordedLease {
  readonly id: bigint
  readonly ttlMs: number
  /** True if the lease ends when its last key is removed. */
  readonly isOwn: boolean
}

/**
 * All or part of the effects of one revision, as stored by an archive and replayed by a standby. Leases and
 * permissions can change without a new revision: a record with no changes carries these, under the store's revision
 * at the time.
 */
export interface RevisionRecord {
  readonly revision: number
  /** A wall-clock time by which this had happened, in Unix milliseconds; undefined if unknown. It selects restore points. */
  readonly timeMs: number | undefined
  /** The revision's span in the table of times, if it has one. The state machine ignores it; see `spansIn`. */
  readonly span?: TimeSpan | undefined
  /** Undefined if the caller was not authenticated, or is unknown. */
  readonly user: string | undefined
  /** In history order. */
  readonly changes: readonly RecordedChange[]
  /** The number of this revision's changes in earlier parts. */
  readonly offset: number
  /** True if another part of this revision follows. */
  readonly more: boolean
  /** The leases that the changes use, or those that were granted. Records of older releases may lack some. */
  readonly leases: readonly RecordedLease[]
  /** The leases that have ended. Their keys' deletions are ordinary changes. */
  readonly endedLeases: readonly bigint[]
  /** All users and roles (`accessTable`, encoded) if they have changed. */
  readonly rights: Uint8Array | undefined
  /** In an archive, the number of events up to and including this record; undefined for none. See `EventLog`. */
  readonly sequence?: number | undefined
  /** Set if a standby was promoted here: the revision at which it continued. */
  readonly promotedTo?: number | undefined
}

/** A change to leases or users. Key history does not include these, except for leases that end with their key. */
export type StoreEvent = Pick<RevisionRecord, 'endedLeases' | 'leases' | 'revision' | 'rights'>

/** True if a record has key changes, or is part of a revision that does. */
export function hasChanges({ changes, offset, more }: RevisionRecord): boolean {
  return changes.length > 0 || offset > 0 || more
}

/** True if a record puts a key, as opposed to only deleting keys or ending leases. */
export function addsData({ changes }: RevisionRecord): boolean {
  return changes.some(({ value }) => value !== undefined)
}

/** True if a record includes leases or users. */
export function hasEvent({ leases, endedLeases, rights }: Omit<StoreEvent, 'revision'>): boolean {
  return leases.length > 0 || endedLeases.length > 0 || rights !== undefined
}

/**
 * The times for an entry that replays these records. Each span ends with its last record, so that the resulting table
 * does not depend on how records are split into entries. An invalid span costs only the time, and not the changes.
 */
export function spansIn(records: readonly RevisionRecord[]): TimeSpan[] {
  const spans: TimeSpan[] = []
  for (const { revision, span } of records) {
    if (span === undefined || !isValidSpan(span) || span.firstRevision > revision) continue
    const last = spans.at(-1)
    const isRepeated =
      last?.firstRevision === span.firstRevision &&
      last.earliestMs === span.earliestMs &&
      last.latestMs === span.latestMs
    if (isRepeated) spans.pop()
    spans.push({ ...span, lastRevision: revision })
  }
  return spans
}

/** An empty record, to spread into others. */
export const EMPTY_RECORD: RevisionRecord = Object.freeze({
  revision: 0,
  timeMs: undefined,
  span: undefined,
  user: undefined,
  changes: [],
  offset: 0,
  more: false,
  leases: [],
  endedLeases: [],
  rights: undefined,
  sequence: undefined,
  promotedTo: undefined,
})

const change = message<RecordedChange>({
  key: [1, bytes],
  value: [2, optional(bytes)],
  createRevision: [3, uint],
  version: [4, uint],
  lease: [5, leaseId],
})

export const recordedLease: MessageType<RecordedLease> = message<RecordedLease>({
  id: [1, leaseId],
  ttlMs: [2, uint],
  isOwn: [3, bool],
})

/** Only nodes create records, so the limit on items per request does not apply. */
export function noItemLimit(): void {}

/** The codec for a record. Keys and values are decoded as views. */
export const revisionRecord: MessageType<RevisionRecord> = message<RevisionRecord>({
  revision: [1, uint],
  timeMs: [2, unlessZero(uint)],
  user: [3, optional(string)],
  changes: [4, list(change, 'changes', noItemLimit)],
  offset: [5, uint],
  more: [6, bool],
  leases: [7, list(recordedLease, 'leases', noItemLimit)],
  endedLeases: [8, list(leaseId, 'leases', noItemLimit)],
  rights: [9, optional(bytes)],
  sequence: [10, unlessZero(uint)],
  promotedTo: [11, unlessZero(uint)],
  span: [12, optional(timeSpan)],
})
