import { OldLevel } from '../../../kv/old-levels.ts'
import type { StateMachine } from '../../../kv/types.ts'
import { EntryKind, type LogEntry } from '../../../raft/types.ts'
import { readTimeOfDay, readUser } from '../../../wire/log/command.ts'
import { decodeRecovery } from '../../../wire/exchange/fast-writes.ts'
import { hasEvent } from '../../../wire/recovery/revision-record.ts'
import type { JournalPage, Note } from './journal-file.ts'
import { partitionPoint } from '../../../common/binary-search.ts'
import { nameOf } from '../../../kv/access/identity.ts'

/** The estimated size of one note or lease. */
const ITEM_BYTES = 120

/**
 * A leader appends a timestamp to its log at least every ten seconds. A node whose last timestamp is older than this
 * is catching up.
 */
const FRESH_STAMP_MS = 11_000

const NONE: readonly never[] = Object.freeze([])

export interface JournalDeps {
  /** The wall-clock time, in milliseconds since the Unix epoch. */
  readonly now: () => number
  /** True if this node is the leader in that term. */
  readonly isLeaderIn: (term: number) => boolean
  /** The last log index when the node started. */
  readonly replayEnd: number
  readonly save: (page: JournalPage) => void
  /** The memory limit for notes. Default: none. */
  readonly maxBytes?: number
}

/**
 * Metadata about recent revisions that the history does not store: wall-clock time and user. Every node keeps it
 * while the archive is enabled, because any node may become the next leader. Below feature level `Identity`, the
 * journal also substitutes for the `EventLog`.
 *
 * A node that applies an entry late cannot rely on its own clock. It uses the same leader's next timestamp entry,
 * which follows within a second. If there is none, the feed relies on the table of times.
 */
export class Journal {
  /** Notes may be missing up to this revision; -1 if none are. */
  lostUpTo = -1
  readonly #deps: JournalDeps
  #notes: Note[] = []
  /** The notes that contain an event. */
  #events: Note[] = []
  #unsaved: Note[] = []
  #bytes = 0
  #machine!: StateMachine
  #index = 0
  #term = 0
  #revision = 0
  #stampedAtMs = 0

  /** @param pages the pages saved before a restart, or undefined if the archive is just starting */
  constructor(machine: StateMachine, deps: JournalDeps, pages?: Iterable<JournalPage>) {
    this.#deps = deps
    if (pages === undefined) this.#index = machine.applied.index
    for (const { index, lostUpTo, notes } of pages ?? []) {
      this.#index = index
      this.lostUpTo = Math.max(this.lostUpTo, lostUpTo)
      for (const note of notes) this.#keep(note)
    }
    this.#attach(machine)
  }

  get bytes(): number {
    return this.#bytes
  }

  #attach(machine: StateMachine): void {
    if (this.#index < machine.applied.index) this.lostUpTo = machine.revision
    this.#index = Math.max(this.#index, machine.applied.index)
    this.#machine = machine
    this.#revision = machine.revision
  }

  /** Records an entry that has just been applied. */
  applied(entry: LogEntry, machine: StateMachine): void {
    // A snapshot has replaced the state.
    if (machine !== this.#machine) this.#attach(machine)
    if (entry.index > this.#index) {
      if (entry.term !== this.#term) this.#save()
      this.#term = entry.term
      this.#index = entry.index
      if (entry.kind === EntryKind.Time) this.#applyTimestamp(readTimeOfDay(entry.data))
      else this.#addNote(entry, machine)
    }
    this.#revision = machine.revision
  }

  #addNote(entry: LogEntry, { revision, accessControl, events, featureLevel }: StateMachine): void {
    const onlyKeys = events.latest === undefined
    if (onlyKeys && revision === this.#revision) return
    const { index, term } = entry
    const now = this.#deps.now()
    const isLive =
      this.#deps.isLeaderIn(term) ||
      (index > this.#deps.replayEnd && Math.abs(now - this.#stampedAtMs) < FRESH_STAMP_MS)
    const timeMs = isLive ? now : undefined
    const user = accessControl.table.users.length === 0 ? undefined : nameOf(userOf(entry))
    const last = this.#unsaved.at(-1)
    if (onlyKeys && canExtend(last, this.#revision, user) && last.timeMs === timeMs) {
      last.revision = revision
      last.index = index
      return
    }
    const held = featureLevel < OldLevel.Identity ? events.latest : undefined
    const note: Note = {
      index,
      after: this.#revision,
      revision,
      timeMs,
      user,
      isEvent: !onlyKeys,
      leases: held?.leases ?? NONE,
      endedLeases: held?.endedLeases ?? NONE,
      rights: held?.rights,
    }
    this.#unsaved.push(note)
    this.#keep(note)
  }

  #applyTimestamp(timeMs: number | undefined): void {
    if (timeMs !== undefined) {
      this.#stampedAtMs = timeMs
      for (const note of this.#unsaved) note.timeMs = Math.min(note.timeMs ?? Infinity, timeMs)
    }
    this.#save()
  }

  #save(): void {
    this.#deps.save({ index: this.#index, lostUpTo: this.lostUpTo, notes: this.#unsaved })
    this.#unsaved = []
  }

  #keep(note: Note): void {
    const { maxBytes = Infinity } = this.#deps
    if (this.#bytes > maxBytes) this.#shrink(0.75 * maxBytes)
    this.#notes.push(note)
    if (holdsEvent(note)) this.#events.push(note)
    this.#bytes += sizeOf(note)
  }

  /** Frees memory, oldest notes first: by coalescing them to one timestamp per second, and then by dropping them. */
  #shrink(toBytes: number): void {
    const kept: Note[] = []
    const secondOf = ({ timeMs = 0 }: Note): number => Math.ceil(timeMs / 1000)
    for (const note of this.#notes) {
      const last = kept.at(-1)
      const canMerge = this.#bytes > toBytes && hasOnlyKeys(note)
      if (canMerge && canExtend(last, note.after, note.user) && secondOf(last) === secondOf(note)) {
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
    this.#events = this.#notes.filter(holdsEvent)
  }

  /** The note for the entry that created a revision, or undefined if it was lost. */
  noteOf(revision: number): Note | undefined {
    const note = findFirst(this.#notes, (each) => each.revision >= revision)
    return note !== undefined && note.after < revision ? note : undefined
  }

  /** The note for an entry that caused an event, or undefined if it was lost. */
  noteAt(index: number): Note | undefined {
    const note = findFirst(this.#notes, (each) => each.index >= index)
    return note?.index === index ? note : undefined
  }

  /** The first journal-only event at or after `revision` and after the entry at `index`. */
  eventAfter(revision: number, index: number): Note | undefined {
    return findFirst(this.#events, (note) => note.revision >= revision && note.index > index)
  }

  /** Saves the newest notes. */
  close(): void {
    this.#save()
  }
}

function findFirst(notes: readonly Note[], isReached: (note: Note) => boolean): Note | undefined {
  const low = partitionPoint(notes.length, (i) => !isReached(notes[i]!))
  return notes[low]
}

function sizeOf({ leases, endedLeases, rights }: Note): number {
  return ITEM_BYTES * (1 + leases.length + endedLeases.length) + (rights?.length ?? 0)
}

function hasOnlyKeys(note: Note): boolean {
  return !note.isEvent && !hasEvent(note)
}

/** Older releases also recorded leases that belong to a single key. */
function holdsEvent({ leases, endedLeases, rights }: Note): boolean {
  return leases.some(({ isOwn }) => !isOwn) || endedLeases.length > 0 || rights !== undefined
}

function canExtend(note: Note | undefined, after: number, user: string | undefined): note is Note {
  return note?.revision === after && note.user === user && hasOnlyKeys(note)
}

function userOf({ kind, data }: LogEntry): string | undefined {
  if (kind === EntryKind.Command) return readUser(data)
  if (kind !== EntryKind.Recovery) return undefined
  // The fast writes that a new leader recovers share one revision.
  const users = new Set(decodeRecovery(data).map(({ user }) => user))
  return users.size === 1 ? [...users][0] : undefined
}
