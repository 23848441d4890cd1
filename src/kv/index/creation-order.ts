import { type KeyRange, prefixEnd } from '../../wire/keys/range.ts'
import { SortedSet } from '../../common/sorted-set.ts'
import type { KeyIndex } from './key-index.ts'

/** Shorter queues are cheap to scan. */
const MIN_KEYS = 32
/** Bounds a queue's memory, and the time it takes to index it in one event loop turn. */
const MAX_KEYS = 20_000
/** Each write is compared against at most this many prefixes. Any further queues are scanned. */
const MAX_QUEUES = 32
/**
 * Matches must be sorted by key. Beyond this many, a scan is better: it finds them in that order and can stop at its
 * limit.
 */
const MAX_MATCHES = 128
/** A queue is dropped if it goes unread for this many writes. */
const MAX_IDLE_WRITES = 100_000

const SLASH = 0x2f

interface Queue {
  readonly from: Uint8Array
  readonly to: Uint8Array
  /** For each key, its create revision in the high bits and its cell in the low 32 bits. */
  readonly ids: SortedSet<bigint>
  /** The same without the keys that have turned out to be readers. Undefined until a read omits those. */
  others: SortedSet<bigint> | undefined
  size: number
  idleWrites: number
}

/**
 * Indexes the keys of long lock and election queues by create revision, so that a waiter finds its neighbors without
 * a scan. Any prefix that ends in a slash becomes a queue when it is first read that way. This is a local cache: it
 * never affects a result.
 */
export class CreationOrder {
  readonly #index: KeyIndex
  #queues: Queue[] = []

  constructor(index: KeyIndex) {
    this.#index = index
  }

  /**
   * The cells of the existing keys in a range that were created from `min` through `max`, in key order. Undefined if
   * a scan is needed.
   *
   * @param isReader leaves out these keys, unless they were created at `max`. It is called once per change of a reader
   */
  find(
    range: KeyRange,
    min: number,
    max: number,
    isReader?: (cell: number) => boolean,
  ): Uint32Array | undefined {
    const queue = this.#queueOf(range)
    if (queue === undefined) return undefined
    queue.idleWrites = 0
    const found = isReader ? withoutReaders(queue, min, max, isReader) : idsWithin(queue.ids, min, max)
    if (found === undefined || found.length > MAX_MATCHES) return undefined
    const keyed = found.map(cellOf).map((cell) => ({ cell, key: this.#index.cells.key(cell) }))
    keyed.sort((a, b) => Buffer.compare(a.key, b.key))
    return Uint32Array.from(keyed, ({ cell }) => cell)
  }

  /** Call with 1 after a cell gets its create revision, and with -1 before it loses it. */
  update(cell: number, change: 1 | -1): void {
    const { cells } = this.#index
    for (const queue of this.#queues) {
      if (cells.compare(cell, queue.from) >= 0 && cells.compare(cell, queue.to) < 0) {
        const id = this.#idOf(cell)
        if (change > 0) {
          queue.ids.add(id)
          queue.others?.add(id)
        } else {
          queue.ids.delete(id)
          if (queue.others?.has(id)) queue.others.delete(id)
        }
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
    const queue = { ...bounds, ids: new SortedSet<bigint>(), others: undefined, size, idleWrites: 0 }
    for (const cells of this.#index.within(range, false, false))
      for (const cell of cells) queue.ids.add(this.#idOf(cell))
    this.#queues.push(queue)
    return queue
  }

  #idOf(cell: number): bigint {
    return (BigInt(this.#index.cells.createRevision(cell)) << 32n) | BigInt(cell)
  }
}

/** Stops at one more than `MAX_MATCHES`. */
function idsWithin(ids: SortedSet<bigint>, min: number, max: number): bigint[] {
  const end = BigInt(max + 1) << 32n
  const found: bigint[] = []
  // No cell is 0, so this does not skip any key created at `min`.
  for (const id of ids.after(BigInt(min) << 32n)) if (id >= end || found.push(id) > MAX_MATCHES) break
  return found
}

/** Checking a key may read the disk, so a call checks a limited number. Undefined if more remain. */
function withoutReaders(
  queue: Queue,
  min: number,
  max: number,
  isReader: (cell: number) => boolean,
): bigint[] | undefined {
  if (queue.others === undefined) {
    queue.others = new SortedSet<bigint>()
    for (const id of queue.ids.after(0n)) queue.others.add(id)
  }
  const candidates = idsWithin(queue.others, min, max - 1)
  const found = min <= max ? idsWithin(queue.ids, max, max) : []
  for (const id of candidates) {
    if (isReader(cellOf(id))) queue.others.delete(id)
    else found.push(id)
  }
  return candidates.length > MAX_MATCHES ? undefined : found
}

function cellOf(id: bigint): number {
  return Number(BigInt.asUintN(32, id))
}
