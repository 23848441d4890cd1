import type { Change } from '../../kv/rows/change.ts'
import type { StateMachine } from '../../kv/types.ts'
import { EMPTY_RECORD, type RecordedChange, type RevisionRecord } from '../../wire/revision-record.ts'
import type { Journal } from './journal.ts'

/** The most history that is read at a time, in bytes. */
const PIECE_BYTES = 256 * 1024

/** A place in the stream of records. */
export interface FeedPosition {
  readonly revision: number
  /** The last entry among those after that revision which changed only leases or rights; 0 if it is not known. */
  readonly index: number
}

/** Makes records from the stored history and the journal. It buffers nothing, however far behind it is. */
export class Feed {
  /** True if a record lacks its note, so that changes of leases or rights may be missing. */
  lacksNotes = false
  readonly #journal: Pick<Journal, 'next' | 'noteOf'>
  #revision: number
  #index: number
  /** The number of changes of the next revision that were read. */
  #shown = 0

  constructor(journal: Pick<Journal, 'next' | 'noteOf'>, after: FeedPosition) {
    this.#journal = journal
    this.#revision = after.revision
    this.#index = after.index
  }

  get position(): FeedPosition {
    return { revision: this.#revision, index: this.#index }
  }

  get isWithinRevision(): boolean {
    return this.#shown > 0
  }

  /** Reads the next few records, up to a revision. Returns none at the end, and undefined if the history is gone. */
  read(machine: StateMachine, upTo: number): RevisionRecord[] | undefined {
    if (this.#revision >= upTo) return this.#withoutChanges()
    const cursor = machine.changesFrom(this.#revision + 1, this.#shown)
    if (cursor === undefined) return undefined
    const revisions = new Map<number, RecordedChange[]>()
    const take = (change: Change): void => {
      const changes = revisions.get(change.revision)
      if (changes === undefined) revisions.set(change.revision, [copyOf(change)])
      else changes.push(copyOf(change))
    }
    // The rest of a large revision comes by itself, so that a segment can end after it.
    cursor.advance(PIECE_BYTES, take, this.isWithinRevision ? cursor.next + 1 : upTo + 1)
    // A standby also passes the revisions of changes outside its prefix.
    if (revisions.size === 0) revisions.set(upTo, [])

    const records: RevisionRecord[] = []
    for (const [revision, changes] of revisions) {
      for (const record of this.#withoutChanges()) records.push(record)
      const note = this.#journal.noteOf(revision)
      this.lacksNotes ||= note === undefined
      const offset = this.#shown
      const more = cursor.shown > 0 && cursor.next === revision
      const isFirst = offset === 0 && note?.after === this.#revision
      const isLast = !more && note?.revision === revision
      records.push({
        revision,
        timeMs: note?.timeMs,
        user: note?.user,
        changes,
        offset,
        more,
        leases: isFirst ? note.leases : note ? EMPTY_RECORD.leases : leasesOf(changes, machine),
        endedLeases: isLast ? note.endedLeases : EMPTY_RECORD.endedLeases,
        rights: isLast ? note.rights : undefined,
      })
      this.#shown = more ? cursor.shown : 0
      if (!more) this.#revision = revision
    }
    return records
  }

  #withoutChanges(): RevisionRecord[] {
    const records: RevisionRecord[] = []
    for (;;) {
      const note = this.#journal.next(this.#revision, this.#index)
      if (note === undefined || note.revision > this.#revision) return records
      const { revision, timeMs, user, leases, endedLeases, rights } = note
      records.push({ ...EMPTY_RECORD, revision, timeMs, user, leases, endedLeases, rights })
      this.#index = note.index
    }
  }
}

/** Stands in for a lost note, with the leases that still live. */
function leasesOf(changes: readonly RecordedChange[], { leases }: StateMachine): RevisionRecord['leases'] {
  return [...new Set(changes.map(({ lease }) => lease))].flatMap((id) => leases.find(id) ?? [])
}

function copyOf({ key, value, createRevision, version, lease }: Change): RecordedChange {
  return { key: Buffer.from(key), value: value && Buffer.from(value), createRevision, version, lease }
}
