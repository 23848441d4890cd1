import { MIB } from '../../common/units.ts'
import type { KvTuning } from '../limits.ts'

/** Larger blocks grow in steps of this share of the smallest, so that they also suit a row of a similar size. */
const STEP_SHARE = 1 / 4

/** A spare block is used for a row that needs at least this share of it. */
const MIN_USE = 3 / 4

/** The spare memory that is kept while few rows are written. */
const IDLE_BYTES = 2 * MIB

/** The rest is freed if no more than that was taken in this many milliseconds. */
const IDLE_MS = 10_000

const POISON = 0xdb

/**
 * The memory of `NewRows`, which is the only owner of a block. Rows outlive V8's young generation, so only full garbage
 * collections could free their blocks, and new ones would have to be faulted in.
 */
export class BlockPool {
  /** The size of the unused blocks. */
  spareBytes = 0
  readonly #tuning: KvTuning
  /** Oldest first. */
  readonly #spare: Buffer[] = []
  #takenBytes = 0
  #countedFrom = 0

  constructor(tuning: KvTuning) {
    this.#tuning = tuning
  }

  /** Returns a block of at least this size, with arbitrary contents. */
  take(neededBytes: number): Buffer {
    const { blockBytes } = this.#tuning
    const stepBytes = blockBytes * STEP_SHARE
    const size = Math.max(blockBytes, Math.ceil(neededBytes / stepBytes) * stepBytes)
    this.#takenBytes += size
    const at = this.#spare.findLastIndex(({ length }) => length >= size && length * MIN_USE <= size)
    if (at < 0) return Buffer.allocUnsafeSlow(size)
    const block = this.#spare.splice(at, 1)[0]!
    this.spareBytes -= block.length
    return block
  }

  /** No view of the block may be used afterward. */
  release(block: Buffer): void {
    if (this.#tuning.poisonsFreedMemory) block.fill(POISON)
    this.#spare.push(block)
    this.spareBytes += block.length
    this.#shrink(this.#tuning.spareRowBytes)
  }

  /** Call about once per second. */
  maintain(nowMs: number): void {
    if (nowMs - this.#countedFrom < IDLE_MS) return
    if (this.#takenBytes <= IDLE_BYTES) this.#shrink(IDLE_BYTES)
    this.#countedFrom = nowMs
    this.#takenBytes = 0
  }

  /** Leaves the oldest blocks to the garbage collector, until the rest has at most this size. */
  #shrink(maxBytes: number): void {
    while (this.spareBytes > maxBytes) this.spareBytes -= this.#spare.shift()!.length
  }
}
