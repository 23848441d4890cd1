import { type KeyRange, prefixEnd } from '../../wire/range.ts'
import { SortedIds } from '../sorted-ids.ts'
import type { KeyIndex } from './key-index.ts'

/** A shorter queue is cheap to scan. */
const MIN_KEYS = 32
/** Bounds the memory of a queue, and the time to index it in one turn. */
const MAX_KEYS = 20_000
/** Each write is compared with this many prefixes at most. Further queues are scanned. */
const MAX_QUEUES = 32
/** Matches must be sorted by key. If there are more, a scan finds them in that order and can stop at its limit. */
const MAX_MATCHES = 128
/** A queue is dropped if nobody reads it during this many writes. */
const MAX_IDLE_WRITES = 100_000

const SLASH = 0x2f

interface Queue {
  readonly from: Uint8Array
  readonly to: Uint8Array
  /** The create revision of each key, followed by the 32 bits of its cell. */
  readonly ids: SortedIds
  size: number
  idleWrites: number
}

/**
 * The keys of long lock and election queues by create revision, so that a waiter finds its neighbors without a scan. A queue is
 * any prefix that ends in a slash, from when it is first read that way. This is a local cache: it never changes a result.
 */
export class CreationOrder {
  readonly #index: KeyIndex
  #queues: Queue[] = []

  constructor(index: KeyIndex) {
    this.#index = index
  }

  /** The cells of a range's present keys that were created from `min` through `max`, in key order; undefined if it takes a scan. */
  find(range: KeyRange, min: number, max: number): Uint32Array | undefined {
    const queue = this.#queueOf(range)
    if (queue === undefined) return undefined
    queue.idleWrites = 0
    const end = BigInt(max + 1) << 32n
    const found: number[] = []
    // No cell is 0, so this skips no key of `min`.
    for (const id of queue.ids.after(BigInt(min) << 32n)) {
      if (id >= end) break
      if (found.push(Number(BigInt.asUintN(32, id))) > MAX_MATCHES) return undefined
    }
    const keyed = found.map((cell) => ({ cell, key: this.#index.cells.key(cell) }))
    keyed.sort((a, b) => Buffer.compare(a.key, b.key))
    return Uint32Array.from(keyed, ({ cell }) => cell)
  }

  /** Call with 1 after a cell got its create revision, and with -1 before it loses it. */
  update(cell: number, change: 1 | -1): void {
    const { cells } = this.#index
    for (const queue of this.#queues) {
      if (cells.compare(cell, queue.from) >= 0 && cells.compare(cell, queue.to) < 0) {
        if (change > 0) queue.ids.add(this.#idOf(cell))
        else queue.ids.delete(this.#idOf(cell))
        queue.size += change
      }
      if (queue.size === 0 || queue.size > MAX_KEYS || ++queue.idleWrites > MAX_IDLE_WRITES)
        this.#queues = this.#queues.filter((other) => other !== queue)
    }
  }

  #queueOf(range: KeyRange): Queue | undefined {
    const { from } = range
    const to = from.at(-1) === SLASH ? prefixEnd(from) : undefined
    if (to === undefined || range.to === undefined || Buffer.compare(to, range.to) !== 0) return undefined
    const known = this.#queues.find((queue) => Buffer.compare(queue.from, from) === 0)
    if (known !== undefined || this.#queues.length === MAX_QUEUES) return known
    const size = this.#index.count(from, to)
    if (size < MIN_KEYS || size > MAX_KEYS) return undefined
    // The bounds are copied so that they do not keep a request's buffer alive.
    const bounds = { from: Uint8Array.from(from), to: Uint8Array.from(to) }
    const queue = { ...bounds, ids: new SortedIds(), size, idleWrites: 0 }
    for (const cells of this.#index.within(range, false, false))
      for (const cell of cells) queue.ids.add(this.#idOf(cell))
    this.#queues.push(queue)
    return queue
  }

  #idOf(cell: number): bigint {
    return (BigInt(this.#index.cells.createRevision(cell)) << 32n) | BigInt(cell)
  }
}
