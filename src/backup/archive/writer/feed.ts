import { OldLevel } from '../../../kv/old-levels.ts'
import { type Change, leaseOf } from '../../../kv/rows/change.ts'
import type { StateMachine } from '../../../kv/types.ts'
import {
  EMPTY_RECORD,
  type RecordedChange,
  type RecordedLease,
  type RevisionRecord,
  revisionRecord,
  type StoreEvent,
} from '../../../wire/recovery/revision-record.ts'
import type { Journal } from './journal.ts'
import { isApproximate, spanOf, STAMP_VALID_MS, type TimeSpan } from '../../../wire/keys/times.ts'

/** The maximum amount of history or events to read at a time. */
const BATCH_BYTES = 256 * 1024
/** The fixed cost of reading an event, added to its size. */
const EVENT_BYTES = 512

/** A position in the record stream. */
export interface FeedPosition {
  readonly revision: number
  /** The sequence number of the last event before this position. */
  readonly sequence: number
  /** For journal-only events: the index of the last log entry before this position, or 0 if unknown. */
  readonly index: number
}

/** The changes read so far for one revision. */
interface RevisionBatch {
  readonly changes: RecordedChange[]
  readonly leases: Map<bigint, RecordedLease>
}

/**
 * Builds records from the replicated history, events and times. The journal only adds users and finer times, except
 * below feature level `Identity`, where it also holds the events. The feed buffers nothing, no matter how far behind it
 * is.
 */
export class Feed {
  readonly #journal: Journal
  #revision: number
  #sequence: number
  #index: number
  /** The number of changes already read from the next revision. */
  #offset = 0

  constructor(journal: Journal, after: FeedPosition) {
    this.#journal = journal
    this.#revision = after.revision
    this.#sequence = after.sequence
    this.#index = after.index
  }

  get position(): FeedPosition {
    return { revision: this.#revision, sequence: this.#sequence, index: this.#index }
  }

  get isWithinRevision(): boolean {
    return this.#offset > 0
  }

  /** True if every change and event after the position is still available. */
  isComplete(machine: StateMachine): boolean {
    const { compactedRevision, events, lineage, archiveAndStandby } = machine
    const { trimmed, count } = archiveAndStandby.events
    if (lineage.settled(this.#revision) < compactedRevision || this.#sequence < trimmed) return false
    if (this.#sequence < count && events.read(this.#sequence + 1).revision < this.#revision) return false
    const { lostUpTo } = this.#journal
    return (
      !needsJournal(machine) || lostUpTo < this.#revision || (lostUpTo === this.#revision && this.#index > 0)
    )
  }

  /** True if there is nothing after the position. */
  isAtEnd(machine: StateMachine): boolean {
    return this.#revision >= machine.revision && this.#nextEvent(machine) === undefined
  }

  /**
   * Reads the next few records, up to a revision. Returns an empty array at the end, and undefined if some are no
   * longer available.
   */
  read(machine: StateMachine, upTo: number): RevisionRecord[] | undefined {
    if (!this.isComplete(machine)) return undefined
    const promotion = machine.lineage.ancestors.find(({ firstRevision }) => firstRevision > this.#revision)
    const last = Math.max(this.#revision, Math.min(upTo, promotion?.lastRevision ?? Infinity))
    const records: RevisionRecord[] = []
    const cursor = this.#revision < last ? machine.changesFrom(this.#revision + 1, this.#offset) : undefined
    if (cursor === undefined && this.#revision < last) return undefined
    if (cursor === undefined || cursor.next > last) {
      if (!this.#addEvents(records, machine, last)) return records
      // A standby also advances past revisions whose changes are outside its prefix.
      if (this.#revision < last) records.push(this.#advanceTo(last))
      if (promotion?.lastRevision === last && promotion.firstRevision <= upTo)
        records.push(
          { ...EMPTY_RECORD, revision: last, promotedTo: promotion.firstRevision },
          this.#advanceTo(promotion.firstRevision),
        )
      return records
    }

    const batches = new Map<number, RevisionBatch>()
    // The rest of a large revision is returned on its own, so that a segment can end after it.
    cursor.advance(
      BATCH_BYTES,
      (change) => this.#addChange(batches, change),
      this.isWithinRevision ? cursor.next + 1 : last + 1,
    )
    const { spans } = machine.readTimes({ revisions: [...batches.keys()] })
    for (const [revision, { changes, leases }] of batches) {
      if (!this.#addEvents(records, machine, revision - 1)) break
      const { timeMs, user } = this.#journal.noteOf(revision) ?? {}
      const more = cursor.delivered > 0 && cursor.next === revision
      const sequence = this.#sequence || undefined
      records.push({
        ...EMPTY_RECORD,
        revision,
        ...timesOf(spanOf(spans, revision), timeMs),
        user,
        changes,
        offset: this.#offset,
        more,
        leases: [...leases.values()],
        sequence,
      })
      this.#offset = more ? cursor.delivered : 0
      if (!more) this.#revision = revision
    }
    return records
  }

  #addChange(batches: Map<number, RevisionBatch>, change: Change): void {
    const { revision, key, value, createRevision, version, lease: id } = change
    let batch = batches.get(revision)
    if (batch === undefined) batches.set(revision, (batch = { changes: [], leases: new Map() }))
    batch.changes.push({
      key: Buffer.from(key),
      value: value && Buffer.from(value),
      createRevision,
      version,
      lease: id,
    })
    if (id === 0n || batch.leases.has(id)) return
    // An older release stored the TTL in its journal instead of in the change.
    const lease = leaseOf(change) ?? this.#journal.noteOf(revision)?.leases.find((each) => each.id === id)
    if (lease !== undefined) batch.leases.set(id, lease)
  }

  #advanceTo(revision: number): RevisionRecord {
    this.#revision = revision
    return { ...EMPTY_RECORD, revision, sequence: this.#sequence || undefined }
  }

  /**
   * Adds the events up to a revision; all earlier changes must already have been read. Returns false if they do not
   * fit in one batch.
   */
  #addEvents(records: RevisionRecord[], machine: StateMachine, upTo: number): boolean {
    for (let bytes = 0; bytes < BATCH_BYTES;) {
      const event = this.#nextEvent(machine)
      if (event === undefined || event.revision > upTo) return true
      const { index, revision, leases, endedLeases, rights, sequence } = event
      const { timeMs, user } = this.#journal.noteAt(index) ?? {}
      const granted = leases.filter(({ isOwn }) => !isOwn)
      const record = {
        ...EMPTY_RECORD,
        revision,
        timeMs,
        user,
        leases: granted,
        endedLeases,
        rights,
        sequence,
      }
      records.push(record)
      bytes += EVENT_BYTES + revisionRecord.sizeOf(record)
      this.#revision = revision
      this.#sequence = sequence ?? this.#sequence
      this.#index = Math.max(this.#index, index)
    }
    return false
  }

  #nextEvent(
    machine: StateMachine,
  ): (StoreEvent & { readonly index: number; readonly sequence?: number }) | undefined {
    const older = needsJournal(machine) ? this.#journal.eventAfter(this.#revision, this.#index) : undefined
    if (older !== undefined) return older
    const { count, trimmed } = machine.archiveAndStandby.events
    const sequence = Math.max(this.#sequence, trimmed) + 1
    return sequence > count ? undefined : { ...machine.events.read(sequence), sequence }
  }
}

/**
 * True unless an entry in progress may affect the records up to a revision. A feed that waited for every entry would
 * read one batch per entry, and fall ever further behind a heavy writer. A standby's entries span many revisions.
 */
export function isReadable(
  { archiveAndStandby, isBusy, isUnloaded, revision }: StateMachine,
  upTo: number,
): boolean {
  return !isBusy || (upTo < revision && !isUnloaded && archiveAndStandby.following === undefined)
}

/**
 * A restore to a time must include no later change, so `timeMs` is the lower of two upper bounds.
 *
 * @param appliedAtMs the journal's time. On a standby, it can be long after the write.
 */
function timesOf(
  span: TimeSpan | undefined,
  appliedAtMs: number | undefined,
): Pick<RevisionRecord, 'span' | 'timeMs'> {
  if (span === undefined || isApproximate(span)) return { span, timeMs: appliedAtMs }
  // Every leader archives the same period, whether or not the next stamp has shortened it by then.
  const latestMs = Math.max(span.latestMs, span.earliestMs + STAMP_VALID_MS)
  // Nothing is applied before it is written, so this node's clock was behind the leader's.
  const isBound = appliedAtMs !== undefined && appliedAtMs >= span.earliestMs - STAMP_VALID_MS
  return { span: { ...span, latestMs }, timeMs: Math.min(isBound ? appliedAtMs : Infinity, span.latestMs) }
}

/** True while some events may exist only in the journal. */
function needsJournal({ featureLevel, archiveAndStandby }: StateMachine): boolean {
  return featureLevel < OldLevel.Identity || archiveAndStandby.events.hasOlder
}
