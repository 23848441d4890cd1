import type { KeyRange } from '../../wire/keys/range.ts'
import { BitSet } from './bit-set.ts'
import type { KeyCells } from './key-cells.ts'
import { CELLS_PER_TURN, inSlices, sortByKey } from './key-sort.ts'
import { Cost, type WorkMeter } from '../long-work.ts'

/** The maximum number of cells in a block. */
const BLOCK_SIZE = 512

/** The initial number of cells per block, which leaves room for insertions. */
const INITIAL_FILL = 400

/** A cell has more than four units, so addresses stay distinct without this many low bits. */
const CELL_SHIFT = 2

/** The cells of consecutive keys. */
interface Block {
  readonly cells: Uint32Array
  length: number
  /**
   * The number of its keys that exist. Deleted keys stay in the block for as long as an older revision of them is
   * readable.
   */
  liveKeys: number
  /** None of its keys was created or deleted after this revision. */
  stableSince: number
}

/** Consecutive keys as of a revision: a number that are known to have existed, followed by cells that may have. */
export type PartialCount = readonly [known: number, candidates: Uint32Array]

/** All keys in byte order: a list of blocks, each a sorted list of cells. */
export class KeyOrder {
  readonly #cells: KeyCells
  readonly #work: WorkMeter
  #blocks: Block[] = []
  /** The sum over all blocks, which the memory budget needs many times per second. */
  #liveKeys = 0

  constructor(cells: KeyCells, work: WorkMeter) {
    this.#work = work
    this.#cells = cells
  }

  /** Bulk-loads cells, given in any order. There must be none yet. Yields periodically, so that other work can run. */
  *fill(list: Uint32Array): Generator<void> {
    // Once the list is sorted, reading a cell misses the CPU's caches. So its state is noted beforehand.
    const deleted = new BitSet()
    let revision = 0
    yield* inSlices(list.length, (first, end) => {
      for (let i = first; i < end; i++) {
        if (this.#cells.isDeleted(list[i]!)) deleted.set(list[i]! >>> CELL_SHIFT, true)
        revision = Math.max(revision, this.#cells.revision(list[i]!))
      }
    })
    yield* sortByKey(this.#cells, list)
    for (let start = 0; start < list.length; start += INITIAL_FILL) {
      const cells = list.subarray(start, start + INITIAL_FILL)
      let liveKeys = cells.length
      for (let i = 0; i < cells.length; i++) if (deleted.has(cells[i]! >>> CELL_SHIFT)) liveKeys--
      this.#blocks.push(this.#blockWith(cells, revision, liveKeys))
      this.#liveKeys += liveKeys
      if (start % CELLS_PER_TURN < INITIAL_FILL) yield
    }
  }

  /** Adds the cell of a new key, which counts as existing. */
  add(cell: number, key: Uint8Array, revision: number): void {
    if (this.#blocks.length === 0) this.#blocks.push(this.#blockWith(new Uint32Array(0), revision))
    let number = this.#blockOf(key)
    let block = this.#blocks[number]!
    let at = this.#positionIn(block, key)
    if (block.length === BLOCK_SIZE) {
      // Keys inserted in ascending order leave full blocks behind, not half-full ones.
      const isLast = at === BLOCK_SIZE && number === this.#blocks.length - 1
      const kept = isLast ? BLOCK_SIZE : BLOCK_SIZE / 2
      const split = this.#blockWith(block.cells.subarray(kept, BLOCK_SIZE), block.stableSince)
      this.#blocks.splice(number + 1, 0, split)
      block.length = kept
      block.liveKeys -= split.liveKeys
      if (at > kept || isLast) {
        at -= kept
        block = this.#blocks[++number]!
      }
    }
    block.cells.copyWithin(at + 1, at, block.length)
    block.cells[at] = cell
    block.length++
    block.liveKeys++
    if (revision > block.stableSince) block.stableSince = revision
    this.#liveKeys++
  }

  /** Removes a key, which must be in the list and marked as deleted. */
  remove(key: Uint8Array): void {
    const number = this.#blockOf(key)
    const block = this.#blocks[number]!
    const at = this.#positionIn(block, key)
    block.cells.copyWithin(at, at + 1, block.length)
    block.length--
    const next = this.#blocks[number + 1]
    if (block.length === 0) this.#blocks.splice(number, 1)
    else if (next !== undefined && block.length + next.length <= BLOCK_SIZE / 2) {
      block.cells.set(next.cells.subarray(0, next.length), block.length)
      block.length += next.length
      block.liveKeys += next.liveKeys
      block.stableSince = Math.max(block.stableSince, next.stableSince)
      this.#blocks.splice(number + 1, 1)
    }
  }

  /** Records that `count` keys in the block of a listed key were deleted or recreated. */
  changed(key: Uint8Array, exists: boolean, revision: number, count = 1): void {
    const block = this.#blocks[this.#blockOf(key)]!
    block.liveKeys += exists ? count : -count
    if (revision > block.stableSince) block.stableSince = revision
    this.#liveKeys += exists ? count : -count
  }

  /**
   * The cells of the keys in a range, in ascending or descending order. Each array is from one block: yielding
   * them one by one would take as long as the rest of the read. Nothing may be added or removed during the iteration.
   *
   * @param includeDeleted include the cells of deleted keys. If false, blocks with only deleted keys are skipped at
   *   no cost.
   */
  *within({ from, to }: KeyRange, reverse: boolean, includeDeleted: boolean): Iterable<Uint32Array> {
    if (this.#blocks.length === 0) return
    const first = this.#blockOf(from)
    const last = to === undefined ? this.#blocks.length - 1 : this.#blockOf(to)
    for (let visited = 0; visited <= last - first; visited++) {
      const number = reverse ? last - visited : first + visited
      const block = this.#blocks[number]!
      this.#work.total += Cost.block
      if (!includeDeleted && block.liveKeys === 0) continue
      const start = number === first ? this.#positionIn(block, from) : 0
      const end = number === last && to !== undefined ? this.#positionIn(block, to) : block.length
      let cells = block.cells.subarray(start, Math.max(start, end))
      this.#work.total += cells.length * Cost.cell
      if (!includeDeleted && block.liveKeys < block.length)
        cells = cells.filter((cell) => !this.#cells.isDeleted(cell))
      yield reverse ? cells.toReversed() : cells
    }
  }

  /** The number of existing keys in [`from`, `to`). Without `to`, the range has no upper bound. */
  count(from: Uint8Array, to: Uint8Array | undefined): number {
    if (from.length === 0 && to === undefined) return this.#liveKeys
    if (this.#blocks.length === 0 || (to !== undefined && Buffer.compare(from, to) >= 0)) return 0
    const last = to === undefined ? this.#blocks.length : this.#blockOf(to)
    let count = to === undefined ? 0 : this.#countLiveBefore(this.#blocks[last]!, to)
    const first = this.#blockOf(from)
    this.#work.total += (last - first) * Cost.block
    for (let number = first; number < last; number++) count += this.#blocks[number]!.liveKeys
    return count - this.#countLiveBefore(this.#blocks[first]!, from)
  }

  /**
   * Counts the keys of a range as of a revision, in ascending order, and leaves it to the caller to check the first
   * and last block, and those that have gained or lost a key since. etcd's API counts the remaining keys for every page
   * of a list, so checking each key would take quadratic time.
   */
  *countAt({ from, to }: KeyRange, revision: number): Iterable<PartialCount> {
    if (this.#blocks.length === 0) return
    const first = this.#blockOf(from)
    const last = to === undefined ? this.#blocks.length - 1 : this.#blockOf(to)
    for (let number = first, known = 0; number <= last; number++) {
      const block = this.#blocks[number]!
      this.#work.total += Cost.block
      if (number !== first && number !== last && block.stableSince <= revision) {
        known += block.liveKeys
        continue
      }
      const start = number === first ? this.#positionIn(block, from) : 0
      const end = number === last && to !== undefined ? this.#positionIn(block, to) : block.length
      this.#work.total += (end - start) * Cost.cell
      yield [known, block.cells.subarray(start, end)]
      known = 0
    }
  }

  #countLiveBefore(block: Block, key: Uint8Array): number {
    return this.#countLive(block.cells.subarray(0, this.#positionIn(block, key)))
  }

  #countLive(list: Uint32Array): number {
    let count = 0
    this.#work.total += list.length * Cost.cell
    for (const cell of list) if (!this.#cells.isDeleted(cell)) count++
    return count
  }

  #blockWith(list: Uint32Array, stableSince: number, liveKeys = this.#countLive(list)): Block {
    const cells = new Uint32Array(BLOCK_SIZE)
    cells.set(list)
    return { cells, length: list.length, liveKeys, stableSince }
  }

  /** The block that a key belongs in: the last one that starts at or before it. */
  #blockOf(key: Uint8Array): number {
    this.#work.total += Cost.search + key.length * Cost.byte
    // Both searches are inline, because every new key takes them.
    let low = 1
    let high = this.#blocks.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#cells.compare(this.#blocks[middle]!.cells[0]!, key) <= 0) low = middle + 1
      else high = middle
    }
    return low - 1
  }

  /** The number of cells in a block whose keys sort before `key`. */
  #positionIn({ cells, length }: Block, key: Uint8Array): number {
    let low = 0
    let high = length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#cells.compare(cells[middle]!, key) < 0) low = middle + 1
      else high = middle
    }
    return low
  }
}
