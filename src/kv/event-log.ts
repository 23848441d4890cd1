import { bytes, list, message, optional, uint } from '../wire/encoding/codec.ts'
import { leaseId } from '../wire/keys/leases.ts'
import type { EventRange, ArchiveAndStandby } from '../wire/recovery/archive-and-standby.ts'
import { noItemLimit, hasEvent, type RecordedLease, recordedLease } from '../wire/recovery/revision-record.ts'
import { OldLevel } from './old-levels.ts'
import {
  checkSeal,
  damaged,
  keyNumber,
  META_KEY,
  numberedKey,
  Prefix,
  prefixBytes,
  readRecord,
  sealedRecord,
} from './layout.ts'
import type { Leases } from './leases.ts'
import type { KvLimits } from './limits.ts'
import type { AccessControl } from './access/access-control.ts'
import type { LoggedEvent, LoggedEvents, StateChange, StateReader } from './types.ts'
import { unpooled } from '../common/unpooled.ts'

const loggedEvent = message<LoggedEvent>({
  index: [1, uint],
  revision: [2, uint],
  offset: [3, uint],
  leases: [4, list(recordedLease, 'leases', noItemLimit)],
  endedLeases: [5, list(leaseId, 'leases', noItemLimit)],
  rights: [6, optional(bytes)],
})

interface EventLogDeps {
  readonly store: {
    readonly revision: number
    readonly accessControl: AccessControl
    archiveAndStandby: ArchiveAndStandby
  }
  readonly leases: Leases
  readonly reader: StateReader
  readonly limits: KvLimits
}

/**
 * The changes to leases and users that the archive has not confirmed yet. They are replicated state and numbered
 * without gaps, so any leader can archive them, and both writer and reader can detect a missing one. Once they are in
 * a checkpoint, they use no memory.
 */
export class EventLog implements LoggedEvents {
  latest: LoggedEvent | undefined
  readonly #deps: EventLogDeps
  #accessControl: AccessControl
  #unwritten = new Map<number, Uint8Array>()
  #frozen = new Map<number, Uint8Array>()
  /** The events in the last frozen checkpoint. */
  #stored: EventRange

  constructor(deps: EventLogDeps) {
    const { archiveAndStandby, accessControl } = deps.store
    this.#deps = deps
    this.#accessControl = accessControl
    this.#stored = archiveAndStandby.events
    if (archiveAndStandby.archive !== undefined) deps.leases.touched = new Set()
  }

  /** Throws DamagedDataError unless the store contains exactly these events. */
  static async verify(reader: StateReader, { trimmed, count }: EventRange): Promise<void> {
    let last = trimmed
    for await (const page of reader.scan(prefixBytes(Prefix.Event))) {
      for (const [storeKey, record] of page) {
        checkSeal(storeKey, record)
        if (keyNumber(storeKey) !== ++last) throw damaged(storeKey, `expected event ${last}`)
      }
    }
    if (last !== count) throw damaged(META_KEY, `the last event is ${last}, expected ${count}`)
  }

  /** The size of the events that the next checkpoint will write. */
  get dirtyBytes(): number {
    return this.#range.bytes - this.#stored.bytes
  }

  read(sequence: number): LoggedEvent {
    const storeKey = numberedKey(Prefix.Event, sequence)
    const record =
      this.#unwritten.get(sequence) ?? this.#frozen.get(sequence) ?? this.#deps.reader.get(storeKey)
    if (record === undefined) throw damaged(storeKey, 'it is missing')
    return readRecord(storeKey, record, loggedEvent.readFrom)
  }

  /** Called at the end of every entry. */
  entryApplied(index: number, featureLevel: number): void {
    const { store, leases } = this.#deps
    const isArchiving = store.archiveAndStandby.archive !== undefined
    if (isArchiving !== (leases.touched !== undefined)) this.#setArchiving(isArchiving)
    if (!isArchiving) return
    this.latest = this.#collect(index)
    if (this.latest !== undefined && featureLevel >= OldLevel.Identity) this.#append(this.latest)
  }

  /** Called when feature level `Identity` takes effect. */
  begin(): void {
    if (this.#deps.store.archiveAndStandby.archive !== undefined) this.#set({ hasOlder: true })
  }

  /**
   * Drops the events up to `sequence`, which the archive now has, along with all those from before feature level
   * `Identity`.
   */
  confirm(sequence: number): void {
    this.#trim(Math.min(sequence, this.#range.count))
    this.#set({ hasOlder: false })
  }

  /** The changes for the next checkpoint. May be iterated only once. */
  freeze(): Iterable<StateChange> {
    const before = this.#stored
    this.#stored = this.#range
    this.#frozen = this.#unwritten
    this.#unwritten = new Map()
    return changesOf(before, this.#stored, this.#frozen)
  }

  /** Called once the frozen checkpoint has been written. */
  thaw(): void {
    this.#frozen.clear()
  }

  get #range(): EventRange {
    return this.#deps.store.archiveAndStandby.events
  }

  #setArchiving(isArchiving: boolean): void {
    const { store, leases } = this.#deps
    leases.touched = isArchiving ? new Set() : undefined
    this.#accessControl = store.accessControl
    this.latest = undefined
    this.confirm(Infinity)
  }

  /** The net effect of the last entry on leases and users, or undefined if it had none. */
  #collect(index: number): LoggedEvent | undefined {
    const { store, leases } = this.#deps
    const touched = leases.touched!
    if (touched.size === 0 && store.accessControl === this.#accessControl) return undefined
    const granted: RecordedLease[] = []
    const endedLeases: bigint[] = []
    for (const id of touched) {
      const lease = leases.find(id)
      if (lease === undefined) endedLeases.push(id)
      else if (!lease.isOwn) granted.push({ id, ttlMs: lease.ttlMs, isOwn: false })
    }
    const rights = store.accessControl === this.#accessControl ? undefined : store.accessControl.encoded
    touched.clear()
    this.#accessControl = store.accessControl
    const event = {
      index,
      revision: store.revision,
      offset: this.#range.bytes,
      leases: granted,
      endedLeases,
      rights,
    }
    return hasEvent(event) ? event : undefined
  }

  #append(event: LoggedEvent): void {
    const { maxUnarchivedEvents, maxUnarchivedBytes } = this.#deps.limits
    const count = this.#range.count + 1
    const record = sealedRecord(numberedKey(Prefix.Event, count), loggedEvent.encode(event))
    const bytes = event.offset + record.length
    this.#unwritten.set(count, unpooled(record))
    this.#set({ count, bytes })
    this.#trim(count - maxUnarchivedEvents)
    while (bytes - this.#range.trimmedBytes > maxUnarchivedBytes) this.#trim(this.#range.trimmed + 1)
  }

  #trim(upTo: number): void {
    const { count, bytes, trimmed } = this.#range
    if (upTo > trimmed)
      this.#set({ trimmed: upTo, trimmedBytes: upTo === count ? bytes : this.read(upTo + 1).offset })
  }

  #set(change: Partial<EventRange>): void {
    const { store } = this.#deps
    store.archiveAndStandby = { ...store.archiveAndStandby, events: { ...this.#range, ...change } }
  }
}

function* changesOf(
  before: EventRange,
  after: EventRange,
  added: ReadonlyMap<number, Uint8Array>,
): Iterable<StateChange> {
  for (let sequence = before.trimmed + 1; sequence <= Math.min(before.count, after.trimmed); sequence++)
    yield [numberedKey(Prefix.Event, sequence), undefined]
  for (const [sequence, record] of added)
    if (sequence > after.trimmed) yield [numberedKey(Prefix.Event, sequence), record]
}
