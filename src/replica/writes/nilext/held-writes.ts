import { type LogEntry, type Term, EntryKind } from '../../../raft/types.ts'
import { decodeCommand, readIdentity } from '../../../wire/log/command.ts'
import type { HeldChanges, HeldRecord } from '../../../wire/exchange/fast-writes.ts'
import { type FastWrite, fastWriteOf } from './fast-write.ts'

/** The maximum number and total size of the writes that a node holds. A vote has to carry all of them. */
const MAX_WRITES = 4096
export const MAX_BYTES = 1024 * 1024

/** The maximum number of bytes of writes that a node forwards to its leader at a time. */
const MAX_FORWARD_BYTES = 64 * 1024

interface HeldWrite {
  readonly write: FastWrite
  readonly term: Term
  /** The on-disk record that contains it; 0 until it is written. */
  record: number
  /** When it was accepted, or last forwarded to the leader. */
  since: number
}

/**
 * The fast writes that a follower holds for its leader: the paper's durability log.
 *
 * No two of them modify the same key. So if two writes to one key are in flight, a new leader cannot find each of
 * them on more than half of its voters, and does not need to know their order.
 *
 * A write is held until this node applies it, or applies an entry from a later term. The leader of that term has
 * recovered every write that may have been acknowledged, so any write it omitted was not acknowledged and never can
 * be.
 */
export class HeldWrites {
  readonly #writes = new Map<string, HeldWrite>()
  readonly #byKey = new Map<string, HeldWrite>()
  /** Writes that are not on disk yet. */
  #unwritten: HeldWrite[] = []
  /** The number of writes still held, per record. */
  readonly #records = new Map<number, number>()
  #removed: number[] = []
  #lastRecord = 0
  #bytes = 0
  /** A lower bound on the terms of the held writes. */
  #oldestTerm: Term = Infinity

  /** @param records the records on disk, in order */
  constructor(records: readonly HeldRecord[] = []) {
    for (const { id, writes } of records) {
      this.#lastRecord = id
      this.#records.set(id, writes.length)
      for (const { term, command } of writes) this.#restore(command, term, id)
      if (writes.length === 0) this.#removed.push(id)
    }
  }

  get size(): number {
    return this.#writes.size
  }

  /** True if there are new writes waiting to be persisted. */
  get due(): boolean {
    return this.#unwritten.length > 0
  }

  /**
   * Holds a write for the leader of `term`. Returns false if another write to the same key is held, or a limit is
   * reached.
   *
   * @param now the current time in milliseconds, from any clock
   */
  take(write: FastWrite, term: Term, now: number): boolean {
    const { data, keys } = write
    if (this.#writes.size >= MAX_WRITES || this.#bytes + data.length > MAX_BYTES) return false
    if (this.#writes.has(writeId(write)) || keys.some((key) => this.#byKey.has(key))) return false
    // Copy the data, because it is a view into a whole frame.
    const held = { write: { ...write, data: new Uint8Array(data) }, term, record: 0, since: now }
    this.#add(held)
    this.#unwritten.push(held)
    return true
  }

  /** Returns the changes for the next disk write, or undefined if there are none. */
  changes(): HeldChanges | undefined {
    const unwritten = this.#unwritten.filter((held) => this.#writes.get(writeId(held.write)) === held)
    const removed = this.#removed
    this.#unwritten = []
    this.#removed = []
    if (unwritten.length === 0) return removed.length === 0 ? undefined : { added: undefined, removed }
    const id = ++this.#lastRecord
    this.#records.set(id, unwritten.length)
    for (const held of unwritten) held.record = id
    return {
      added: { id, writes: unwritten.map(({ term, write }) => ({ term, command: write.data })) },
      removed,
    }
  }

  /** The commands of all held writes, to be sent with this node's vote. */
  commands(): readonly Uint8Array[] {
    return [...this.#writes.values()].map(({ write }) => write.data)
  }

  /** Called when this node has applied an entry. */
  applied(entry: LogEntry): void {
    if (this.#writes.size === 0) return
    if (entry.kind === EntryKind.Command) {
      const held = this.#writes.get(writeId(readIdentity(entry.data)))
      // Another user's command may have the same session and sequence. Such a command is rejected, so compare the
      // bytes.
      if (held !== undefined && Buffer.compare(held.write.data, entry.data) === 0) this.#drop(held)
    }
    if (entry.term <= this.#oldestTerm) return
    this.#oldestTerm = entry.term
    for (const held of this.#writes.values()) if (held.term < entry.term) this.#drop(held)
  }

  /**
   * Returns a batch of writes that the leader has not appended within `ms` milliseconds. Their client may have died
   * before reaching the leader. They must be forwarded to it, or their keys would stay blocked.
   */
  overdue(now: number, ms: number): readonly Uint8Array[] {
    const overdue: Uint8Array[] = []
    let bytes = 0
    for (const held of this.#writes.values()) {
      if (now - held.since < ms || bytes > MAX_FORWARD_BYTES) continue
      held.since = now
      bytes += held.write.data.length
      overdue.push(held.write.data)
    }
    return overdue
  }

  /**
   * A later write to the same key implies that the earlier one was dropped, even though its record is still on disk.
   */
  #restore(command: Uint8Array, term: Term, record: number): void {
    const write = fastWriteOf(decodeCommand(command), command)!
    for (const key of write.keys) {
      const earlier = this.#byKey.get(key)
      if (earlier !== undefined) this.#drop(earlier)
    }
    this.#add({ write, term, record, since: -Infinity })
  }

  #add(held: HeldWrite): void {
    const { write, term } = held
    this.#writes.set(writeId(write), held)
    for (const key of write.keys) this.#byKey.set(key, held)
    this.#bytes += write.data.length
    this.#oldestTerm = Math.min(this.#oldestTerm, term)
  }

  #drop({ write, record }: HeldWrite): void {
    this.#writes.delete(writeId(write))
    for (const key of write.keys) this.#byKey.delete(key)
    this.#bytes -= write.data.length
    if (record === 0) return
    const remaining = this.#records.get(record)! - 1
    this.#records.set(record, remaining)
    if (remaining > 0) return
    this.#records.delete(record)
    this.#removed.push(record)
  }
}

/** Identifies a write. Sessions are unique within the cluster, and sequence numbers are unique within a session. */
function writeId({ session, sequence }: Pick<FastWrite, 'session' | 'sequence'>): string {
  return `${session}/${sequence}`
}
