import { assert } from './assert.ts'
import type { LogIndex } from './types.ts'

/**
 * Tracks how much of this node's log is on disk. The driver reports the id of each durable write. Some of its entries
 * may have been replaced in the meantime, so this class works out which entries the write still covers.
 */
export class Durability {
  /** Every entry up to this index is on disk, exactly as in the current log. */
  persistedIndex: LogIndex
  #lastWriteId = 0
  #persistedWriteId = 0
  /** Writes in progress, in order, each with the last index that it still covers. */
  readonly #pending: { id: number; upTo: LogIndex }[] = []

  constructor(persistedIndex: LogIndex) {
    this.persistedIndex = persistedIndex
  }

  /** The id of the newest write. */
  get lastWriteId(): number {
    return this.#lastWriteId
  }

  /** True while a write is in progress. */
  get busy(): boolean {
    return this.#persistedWriteId < this.#lastWriteId
  }

  /** True if this write is durable. */
  covers(writeId: number): boolean {
    return writeId <= this.#persistedWriteId
  }

  /** Registers a write and returns its id. Once it is durable, the log is on disk up to `upTo`. */
  startWrite(upTo: LogIndex): number {
    this.#lastWriteId++
    this.#pending.push({ id: this.#lastWriteId, upTo })
    return this.#lastWriteId
  }

  /**
   * Records that the entries from `from` onward are being replaced, so earlier writes no longer cover those indexes.
   */
  truncated(from: LogIndex): void {
    this.persistedIndex = Math.min(this.persistedIndex, from - 1)
    for (const write of this.#pending) write.upTo = Math.min(write.upTo, from - 1)
  }

  /** Records that this write and all earlier ones are durable. */
  persisted(writeId: number): void {
    assert(
      writeId > this.#persistedWriteId && writeId <= this.#lastWriteId,
      `write ${writeId} is not pending: ${this.#persistedWriteId} is durable, ${this.#lastWriteId} is the newest`,
    )
    this.#persistedWriteId = writeId
    while (this.#pending.length > 0 && this.#pending[0]!.id <= writeId) {
      this.persistedIndex = Math.max(this.persistedIndex, this.#pending.shift()!.upTo)
    }
  }
}
