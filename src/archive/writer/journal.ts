import type { Rights } from '../../kv/rights.ts'
import type { StateMachine } from '../../kv/types.ts'
import { EntryKind, type LogEntry } from '../../raft/types.ts'
import { readTimeOfDay, readUser } from '../../wire/command.ts'
import { decodeRecovery } from '../../wire/fast-writes.ts'
import type { RecordedLease } from '../../wire/revision-record.ts'
import { rightsTable } from '../../wire/rights.ts'
import type { JournalPage, Note } from './journal-file.ts'

/** The memory for notes, and the estimated size of a note or a lease, in bytes. */
const MOST_BYTES = 24 * 1024 * 1024
const ITEM_BYTES = 120

/** A leader stamps its log at least every ten seconds. A node whose last stamp is older than this is catching up. */
const FRESH_STAMP_MS = 11_000

const NONE: readonly never[] = Object.freeze([])

export interface JournalParts {
  /** The time of day, in milliseconds since 1970. */
  readonly now: () => number
  /** True if this node leads in that term. */
  readonly leads: (term: number) => boolean
  /** The end of the log when the node started. */
  readonly replayEnd: number
  readonly save: (page: JournalPage) => void
  readonly mostBytes?: number
}

/**
 * The facts about recent revisions that the history lacks: time of day, user, leases and rights. Every node keeps them while an
 * archive is on, because any node may lead next.
 *
 * A node that applies an entry late cannot go by its own clock. It takes the time from the next stamp of the same leader, which
 * follows within a second. Without such a stamp, the time stays unknown.
 */
export class Journal {
  /** Notes may be missing up to this revision; -1 if none are. */
  lostUpTo = -1
  readonly #parts: JournalParts
  #notes: Note[] = []
  #unsaved: Note[] = []
  #bytes = 0
  #machine!: StateMachine
  #index = 0
  #term = 0
  #revision = 0
  #rights!: Rights
  #stampedAtMs = 0
  #granted: RecordedLease[] = []
  #ended: bigint[] = []

  /** @param pages those that were saved before a restart; undefined if the archive begins now */
  constructor(machine: StateMachine, parts: JournalParts, pages?: Iterable<JournalPage>) {
    this.#parts = parts
    if (pages === undefined) this.#index = machine.applied.index
    for (const { index, lostUpTo, notes } of pages ?? []) {
      this.#index = index
      this.lostUpTo = Math.max(this.lostUpTo, lostUpTo)
      for (const note of notes) this.#keep(note)
    }
    this.#follow(machine)
  }

  #follow(machine: StateMachine): void {
    if (this.#index < machine.applied.index) this.lostUpTo = machine.revision
    this.#index = Math.max(this.#index, machine.applied.index)
    this.#machine = machine
    this.#revision = machine.revision
    this.#rights = machine.rights
    machine.leases.observer = {
      granted: ({ id, ttlMs, isOwn }) => void this.#granted.push({ id, ttlMs, isOwn }),
      // A key's own lease goes with that key in a replay, too.
      ended: ({ id, isOwn }) => void (isOwn || this.#ended.push(id)),
    }
  }

  /** Takes note of an entry that has just been applied. */
  applied(entry: LogEntry, machine: StateMachine): void {
    // A snapshot has replaced the state.
    if (machine !== this.#machine) this.#follow(machine)
    if (entry.index > this.#index) {
      if (entry.term !== this.#term) this.#save()
      this.#term = entry.term
      this.#index = entry.index
      if (entry.kind === EntryKind.Time) this.#stamped(readTimeOfDay(entry.data))
      else this.#note(entry, machine)
    }
    this.#revision = machine.revision
    this.#rights = machine.rights
    if (this.#granted.length > 0) this.#granted = []
    if (this.#ended.length > 0) this.#ended = []
  }

  #note(entry: LogEntry, { revision, rights }: StateMachine): void {
    const onlyKeys = rights === this.#rights && this.#granted.length + this.#ended.length === 0
    if (onlyKeys && revision === this.#revision) return
    const { index, term } = entry
    const now = this.#parts.now()
    const isLive =
      this.#parts.leads(term) || (index > this.#parts.replayEnd && now - this.#stampedAtMs < FRESH_STAMP_MS)
    const timeMs = isLive ? now : undefined
    const user = rights.table.users.length === 0 ? undefined : userOf(entry)
    const last = this.#unsaved.at(-1)
    if (onlyKeys && canExtend(last, this.#revision, user) && last.timeMs === timeMs) {
      last.revision = revision
      last.index = index
      return
    }
    const note: Note = {
      index,
      after: this.#revision,
      revision,
      timeMs,
      user,
      leases: this.#granted.length > 0 ? this.#granted : NONE,
      endedLeases: this.#ended.length > 0 ? this.#ended : NONE,
      rights: rights === this.#rights ? undefined : rightsTable.encode(rights.table),
    }
    this.#unsaved.push(note)
    this.#keep(note)
  }

  #stamped(timeMs: number | undefined): void {
    if (timeMs !== undefined) {
      this.#stampedAtMs = timeMs
      for (const note of this.#unsaved) note.timeMs = Math.min(note.timeMs ?? Infinity, timeMs)
    }
    this.#save()
  }

  #save(): void {
    this.#parts.save({ index: this.#index, lostUpTo: this.lostUpTo, notes: this.#unsaved })
    this.#unsaved = []
  }

  #keep(note: Note): void {
    const { mostBytes = MOST_BYTES } = this.#parts
    if (this.#bytes > mostBytes) this.#shrink(0.75 * mostBytes)
    this.#notes.push(note)
    this.#bytes += sizeOf(note)
  }

  /** Makes room, beginning with the oldest notes: first by keeping one time for each second, then by forgetting. */
  #shrink(toBytes: number): void {
    const kept: Note[] = []
    const secondOf = ({ timeMs = 0 }: Note): number => Math.ceil(timeMs / 1000)
    for (const note of this.#notes) {
      const last = kept.at(-1)
      const mayJoin = this.#bytes > toBytes && hasOnlyKeys(note)
      if (mayJoin && canExtend(last, note.after, note.user) && secondOf(last) === secondOf(note)) {
        kept[kept.length - 1] = { ...note, after: last.after }
        this.#bytes -= ITEM_BYTES
      } else kept.push(note)
    }
    let count = 0
    for (; this.#bytes > toBytes; count++) {
      this.#bytes -= sizeOf(kept[count]!)
      this.lostUpTo = Math.max(this.lostUpTo, kept[count]!.revision)
    }
    this.#notes = kept.slice(count)
  }

  /** The note of the entry that made a revision; undefined if it is lost. */
  noteOf(revision: number): Note | undefined {
    const note = this.#first((each) => each.revision >= revision)
    return note !== undefined && note.after < revision ? note : undefined
  }

  /** The first note of anything that happened after a revision was made, and after an entry. */
  next(revision: number, index: number): Note | undefined {
    return this.#first((note) => note.revision > revision || (note.after >= revision && note.index > index))
  }

  /** Saves the newest notes, and stops observing. */
  close(): void {
    this.#save()
    this.#machine.leases.observer = undefined
  }

  #first(isReached: (note: Note) => boolean): Note | undefined {
    let low = 0
    for (let high = this.#notes.length; low < high;) {
      const middle = (low + high) >>> 1
      if (isReached(this.#notes[middle]!)) high = middle
      else low = middle + 1
    }
    return this.#notes[low]
  }
}

function sizeOf({ leases, endedLeases, rights }: Note): number {
  return ITEM_BYTES * (1 + leases.length + endedLeases.length) + (rights?.length ?? 0)
}

function hasOnlyKeys({ leases, endedLeases, rights }: Note): boolean {
  return leases.length + endedLeases.length === 0 && rights === undefined
}

function canExtend(note: Note | undefined, after: number, user: string | undefined): note is Note {
  return note?.revision === after && note.user === user && hasOnlyKeys(note)
}

function userOf({ kind, data }: LogEntry): string | undefined {
  if (kind === EntryKind.Command) return readUser(data)
  if (kind !== EntryKind.Recovery) return undefined
  // The fast writes that a new leader brings back share a revision.
  const users = new Set(decodeRecovery(data).map(({ user }) => user))
  return users.size === 1 ? [...users][0] : undefined
}
