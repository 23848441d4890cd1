import { leaseOf, lastingEntryOf } from '../kv/rows/change.ts'
import type { ChangeRead, StateMachine, ChangeCallback } from '../kv/types.ts'
import type { KeyRange } from '../wire/keys/range.ts'
import type { KeyEntry } from '../wire/types.ts'
import { keyFilterOf, type WatchEvent, type WatchRequest } from '../wire/keys/watch.ts'
import { type EventFormat, messagesOf } from './events.ts'
import { IntervalTree, keyOf } from './interval-tree.ts'
import type { Steps } from './task.ts'

/**
 * A watch's position in the change history: the revision of the next change, and how many of that revision's changes
 * have already been sent.
 */
export interface WatchPosition {
  readonly next: number
  readonly offset: number
}

/** Negative if the first position comes before the second, and 0 if they are equal. */
export function comparePositions(a: WatchPosition, b: WatchPosition): number {
  return a.next - b.next || a.offset - b.offset
}

/** The parts of a watcher that a pass needs. */
export interface PassMember {
  readonly request: WatchRequest
  readonly format: EventFormat<unknown>
}

/** The events of one step for some watchers. They start at `from`, and are complete up to revision `upTo`. */
export interface Delivery {
  readonly from: WatchPosition
  readonly upTo: number
  /** Approximately. */
  readonly bytes: number
  /** True if the step starts or ends within a revision. */
  readonly isPartial: boolean
}

/** Where a pass sends its events. */
export interface Recipients<Watcher> {
  /** True if the events should be encoded for this watcher. Later ones with the same events then get them too. */
  admits(watcher: Watcher, delivery: Delivery): boolean
  /** @param messages undefined if they were encoded for no one, in which case the watcher must leave the pass */
  deliver(watcher: Watcher, messages: readonly unknown[] | undefined, delivery: Delivery): void
}

/** The approximate size of an encoded entry without its key and value. */
const ENTRY_BYTES = 24

/** Limits on how much a step reads. */
export interface StepLimits {
  readonly maxBytes: number
  /** The step stops before this revision. */
  readonly before?: number
  /** The first revision after the compaction, for `EventFormat.omitsCompactedPrevious`. */
  readonly first?: number
}

/** Watchers with the same range, options and format. */
interface Group<Watcher> {
  readonly range: KeyRange
  readonly previous: boolean
  /** As a string. A match across two checksums is harmless, like a collision. */
  readonly keyFilter: string | undefined
  readonly format: EventFormat<unknown>
  /** Maps each watcher to the number of steps that had started when it joined. */
  readonly watchers: Map<Watcher, number>
  handle: number
  /** The group's events in the current step. */
  selection: Selection | undefined
}

/**
 * A list of events, linked from last to first. Groups with the same events share the list, and with it the encoded
 * messages.
 */
interface Selection {
  readonly event: WatchEvent | undefined
  readonly before: Selection | undefined
  /** The size of all entries in the list, and of those that they replaced. */
  readonly bytes: number
  readonly previousBytes: number
  /** The most recently created extension of this list. */
  longer: Selection | undefined
  /** The number of groups that have exactly these events and have not been served yet. */
  groups: number
  messages: Map<string, readonly unknown[]> | undefined
}

/**
 * Watchers at the same position in the history. Each change is read once for all of them, regardless of their ranges.
 */
export class Pass<Watcher extends PassMember> {
  /** The position of the next change to read. Watchers can join here at any time. */
  position: WatchPosition
  /** Everything up to this revision has been sent to all watchers. */
  sentUpTo: number
  size = 0
  /** The number of changes read, whether or not they matched. */
  changesRead = 0
  readonly #groups = new Map<string, Group<Watcher>>()
  readonly #withoutPrevious = new IntervalTree<Group<Watcher>>()
  readonly #withPrevious = new IntervalTree<Group<Watcher>>()
  /** Groups that may have received part of a revision. They must be notified when it is complete. */
  #unfinished: Set<Group<Watcher>> | undefined
  #reader: { readonly machine: StateMachine; readonly cursor: ChangeRead } | undefined
  #steps = 0

  constructor(position: WatchPosition) {
    this.position = position
    this.sentUpTo = position.next - 1
  }

  *watchers(): Generator<Watcher> {
    for (const group of this.#groups.values()) yield* group.watchers.keys()
  }

  join(watcher: Watcher): void {
    const groupKey = groupKeyOf(watcher)
    let group = this.#groups.get(groupKey)
    if (group === undefined) {
      const { request, format } = watcher
      const { previous } = request
      const keyFilter = request.keyFilter && keyOf(request.keyFilter)
      const watchers = new Map<Watcher, number>()
      group = { range: request, previous, keyFilter, format, watchers, handle: 0, selection: undefined }
      group.handle = (previous ? this.#withPrevious : this.#withoutPrevious).add(group)
      this.#groups.set(groupKey, group)
    }
    group.watchers.set(watcher, this.#steps)
    if (this.position.offset > 0) (this.#unfinished ??= new Set()).add(group)
    this.size++
  }

  leave(watcher: Watcher): void {
    const groupKey = groupKeyOf(watcher)
    const group = this.#groups.get(groupKey)!
    group.watchers.delete(watcher)
    this.size--
    if (group.watchers.size > 0) return
    this.#groups.delete(groupKey)
    ;(group.previous ? this.#withPrevious : this.#withoutPrevious).remove(group, group.handle)
    this.#unfinished?.delete(group)
  }

  /** True if the pass has been reading this state machine. */
  isReading(machine: StateMachine): boolean {
    return this.#reader?.machine === machine
  }

  /** Returns the cursor for the current position, which must not have been compacted. */
  seek(machine: StateMachine): ChangeRead {
    if (this.#reader?.machine !== machine)
      this.#reader = { machine, cursor: machine.changesFrom(this.position.next, this.position.offset)! }
    return this.#reader.cursor
  }

  /**
   * Reads the next changes and delivers them. The state machine is only used before the first yield. Watchers may
   * join and leave during a step, but no other step may start. Throws DamagedDataError.
   */
  *step(machine: StateMachine, limits: StepLimits, recipients: Recipients<Watcher>): Steps {
    const from = this.position
    const events = this.#read(machine, limits)
    const step = ++this.#steps
    const upTo = this.position.next - 1
    const none = selectionOf(undefined, undefined)
    const touched: Group<Watcher>[] = []
    const select = (group: Group<Watcher>, selection: Selection): void => {
      if (group.selection === undefined) touched.push(group)
      else group.selection.groups--
      group.selection = selection
      selection.groups++
    }
    if (this.position.next > from.next) {
      for (const group of this.#unfinished ?? []) select(group, none)
      this.#unfinished = undefined
    }
    for (const [key, event] of events) {
      let matches = 0
      let checksum: string | undefined
      const onMatch = (group: Group<Watcher>): void => {
        matches++
        if (group.keyFilter?.includes((checksum ??= keyOf(keyFilterOf([event.entry.key])!))) === false) return
        const before = group.selection ?? none
        if (before.longer?.event !== event) before.longer = selectionOf(event, before)
        select(group, before.longer)
      }
      this.#withoutPrevious.find(key, onMatch)
      this.#withPrevious.find(key, onMatch)
      yield matches > 100 || undefined
    }
    for (const group of touched) {
      const selection = group.selection!
      group.selection = undefined
      if (this.position.offset > 0) (this.#unfinished ??= new Set()).add(group)
      const kind = `${group.previous} ${group.format.name}`
      let messages = selection.messages?.get(kind)
      const bytes = selection.bytes + (group.previous ? selection.previousBytes : 0)
      const delivery = { from, upTo, bytes, isPartial: from.offset > 0 || this.position.offset > 0 }
      for (const [watcher, joinedAt] of group.watchers) {
        if (joinedAt < step && messages === undefined && recipients.admits(watcher, delivery)) {
          messages = yield* messagesOf(group.format, eventsOf(selection, group, limits.first), upTo)
          if (selection.groups > 1) (selection.messages ??= new Map()).set(kind, messages)
        }
        if (joinedAt < step) recipients.deliver(watcher, messages, delivery)
        yield
      }
      if (--selection.groups === 0) selection.messages = undefined
    }
    this.sentUpTo = upTo
  }

  /** Returns the next changes that match any group, with their keys. */
  #read(machine: StateMachine, { maxBytes, before }: StepLimits): [string, WatchEvent][] {
    const events: [string, WatchEvent][] = []
    const take: ChangeCallback = (change, position) => {
      this.changesRead++
      const key = keyOf(change.key)
      const wantsPrevious = this.#withPrevious.has(key)
      if (!wantsPrevious && !this.#withoutPrevious.has(key)) return 0
      const [entry, lease] = [lastingEntryOf(change), leaseOf(change)]
      const old = wantsPrevious ? machine.replacedAt(position) : undefined
      const previous = old === undefined || old.version === 0 ? undefined : lastingEntryOf(old)
      events.push([key, { entry, previous, lease }])
      return key.length + sizeOf(previous)
    }
    const cursor = this.seek(machine)
    cursor.advance(maxBytes, take, before)
    this.position = { next: cursor.next, offset: cursor.delivered }
    return events
  }
}

/** The events of a selection, in order, with the previous values that the group gets. */
function eventsOf(
  selection: Selection,
  { format, previous }: Group<unknown>,
  first: number | undefined,
): WatchEvent[] {
  const events: WatchEvent[] = []
  for (let at = selection; at.event !== undefined; at = at.before!) {
    const { event } = at
    const { entry, lease } = event
    const includesPrevious =
      previous && !(format.omitsCompactedPrevious === true && entry.modRevision === first)
    events.push(
      includesPrevious || event.previous === undefined ? event : { entry, previous: undefined, lease },
    )
  }
  return events.reverse()
}

function selectionOf(event: WatchEvent | undefined, before: Selection | undefined): Selection {
  const bytes = (before?.bytes ?? 0) + sizeOf(event?.entry)
  const previousBytes = (before?.previousBytes ?? 0) + sizeOf(event?.previous)
  return { event, before, bytes, previousBytes, longer: undefined, groups: 0, messages: undefined }
}

function sizeOf(entry: KeyEntry | undefined): number {
  return entry === undefined ? 0 : ENTRY_BYTES + entry.key.length + entry.value.length
}

/** Identifies a watcher's group. */
function groupKeyOf({ request: { from, to, previous, keyFilter }, format }: PassMember): string {
  const range = [from.length, to?.length, keyOf(from), to && keyOf(to)]
  return [format.name, previous, ...range, keyFilter && keyOf(keyFilter)].join(' ')
}
