import type { ApplyResult } from '../../kv/types.ts'
import { assert } from '../../raft/assert.ts'
import { EntryKind, type LogEntry, type LogIndex } from '../../raft/types.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { PendingWrite } from '../pending.ts'

/**
 * Stands in for a completed write, or for an entry between two batches. The core appends configurations itself, and
 * nothing waits for them here.
 */
const PLACEHOLDER: PendingWrite = Object.freeze({
  kind: EntryKind.Configuration,
  data: new Uint8Array(0),
})

/**
 * Acknowledges the writes that a leader has appended, each with the result of the entry at its index.
 *
 * The index is enough, because a leader never overwrites its own entries (§5.3). Its successor may, so `failAll` must be
 * called when the leadership ends, before another entry is applied.
 */
export class Acknowledger {
  /** The number and the size of the waiting writes. The driver reads them in every cycle. */
  count = 0
  bytes = 0
  readonly #onEnd: (write: PendingWrite) => void
  /** The write at `#head` corresponds to the entry at `#headIndex`, the next write to the next entry, and so on. */
  #writes: PendingWrite[] = []
  #head = 0
  #headIndex: LogIndex = 0

  /** @param onEnd called for each write, before its response */
  constructor(onEnd: (write: PendingWrite) => void) {
    this.#onEnd = onEnd
  }

  get all(): PendingWrite[] {
    return this.#writes.slice(this.#head)
  }

  /** Takes over a batch whose entries start at index `first`. Returns its size in bytes. */
  add(batch: PendingWrite[], first: LogIndex): number {
    let bytes = 0
    let index = first
    for (const { data, request } of batch) {
      bytes += data.length
      if (request !== undefined) request.index = index
      index++
    }
    this.bytes += bytes
    if (this.count === 0) {
      this.#writes = batch
      this.#head = 0
      this.#headIndex = first
    } else {
      let next = this.#headIndex + this.count
      assert(first >= next, `entry ${next} has already been proposed`)
      for (; next < first; next++) this.#writes.push(PLACEHOLDER)
      for (const write of batch) this.#writes.push(write)
    }
    this.count = this.#writes.length - this.#head
    return bytes
  }

  /** Call when an entry is applied. Responds to the write that proposed it, if that write is waiting here. */
  applied(entry: LogEntry, result: ApplyResult): void {
    if (this.count === 0 || entry.index < this.#headIndex) return
    if (entry.index !== this.#headIndex) assert(false, `entry ${this.#headIndex} was skipped`)
    const write = this.#writes[this.#head]!
    // Under constant load, the array is shortened only after thousands of writes, each of which may hold megabytes.
    this.#writes[this.#head++] = PLACEHOLDER
    this.#headIndex++
    this.count--
    this.bytes -= write.data.length
    this.#onEnd(write)
    // An error only means that this entry did nothing. An earlier entry for the same write may have been executed.
    if ('code' in result) write.request?.fail(result)
    else write.request?.succeed(result)
    this.#dropCompleted()
  }

  /** The next leader may commit these writes, or discard them. */
  failAll(outcomeUnknown: ErrorDetail): void {
    const writes = this.all
    this.#writes = []
    this.#head = 0
    this.count = 0
    this.bytes = 0
    for (const write of writes) this.#onEnd(write)
    for (const { request } of writes) request?.fail(outcomeUnknown)
  }

  #dropCompleted(): void {
    if (this.count === 0) {
      this.#writes = []
      this.#head = 0
    } else if (this.#head >= 4096 && this.#head * 2 > this.#writes.length) {
      this.#writes = this.#writes.slice(this.#head)
      this.#head = 0
    }
  }
}
