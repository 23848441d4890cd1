import type { KeyCells } from './key-cells.ts'

/** Lists of up to this many cells are sorted by comparing whole keys. */
const SMALL_LIST = 12

/** Longer lists are partitioned first, because the built-in sort cannot be interrupted. A position has 16 bits. */
const LARGE_LIST = 2 ** 16

/** The number of cells to process before letting other work run. */
export const CELLS_PER_TURN = 10_000

/** Cells whose keys share their first `start` bytes. Bytes beyond the end of a key count as 0. */
interface Group {
  readonly list: Uint32Array
  readonly start: number
}

/**
 * Sorts cells by key, in place. Yields every few milliseconds, so that other work can run.
 *
 * This is a radix sort: it orders a group by its next few key bytes, which avoids a JavaScript comparator, and then
 * does the same for each run of cells that share those bytes.
 */
export function* sortByKey(cells: KeyCells, all: Uint32Array): Generator<undefined, void> {
  const pending: Group[] = [{ list: all, start: 0 }]
  let work = 0
  for (let group = pending.pop(); group !== undefined; group = pending.pop()) {
    const { list } = group
    const from = yield* skipCommonPrefix(cells, list, group.start)
    const start = from + (list.length > LARGE_LIST ? 2 : 6)
    const split = (first: number, end: number): void => {
      if (end - first < 2) return
      const run = list.subarray(first, end)
      if (run.length <= SMALL_LIST) sortSmall(cells, run, start)
      // Keys that have all ended differ only in their number of trailing zeros.
      else if (run.every((cell) => cells.keyLength(cell) <= start))
        run.sort((a, b) => cells.keyLength(a) - cells.keyLength(b))
      else pending.push({ list: run, start })
    }
    if (list.length > LARGE_LIST) yield* partitionByTwoBytes(cells, list, from, split)
    else yield* sortBySixBytes(cells, list, from, split)
    work += list.length
    if (work < CELLS_PER_TURN) continue
    work = 0
    yield
  }
}

/** Receives the bounds of each run of cells that are still tied. */
type OnRun = (first: number, end: number) => void

/** A counting sort. It is stable, so cells that were in address order stay so within each run. */
function* partitionByTwoBytes(
  cells: KeyCells,
  list: Uint32Array,
  from: number,
  onRun: OnRun,
): Generator<undefined, void> {
  const unsorted = new Uint32Array(list.length)
  const digits = new Uint16Array(list.length)
  const offsets = new Uint32Array(2 ** 16 + 1)
  yield* inSlices(list.length, (first, end) => {
    for (let i = first; i < end; i++) {
      unsorted[i] = list[i]!
      digits[i] = cells.keyWord(list[i]!, from) >>> 16
      offsets[digits[i]! + 1]!++
    }
  })
  for (let digit = 1; digit < offsets.length; digit++) offsets[digit]! += offsets[digit - 1]!
  yield* inSlices(list.length, (first, end) => {
    for (let i = first; i < end; i++) list[offsets[digits[i]!]!++] = unsorted[i]!
  })
  // Each offset is now the end of its run.
  for (let digit = 0, first = 0; first < list.length; first = offsets[digit++]!) {
    onRun(first, offsets[digit]!)
    if (digit % 1024 === 0) yield
  }
}

/** Packs the bytes and the cell's position in the list into a 64-bit number, and sorts those. */
function* sortBySixBytes(
  cells: KeyCells,
  list: Uint32Array,
  from: number,
  onRun: OnRun,
): Generator<undefined, void> {
  const words = packSixBytes(cells, list, from)
  const unsorted = list.slice()
  new BigUint64Array(words.buffer).sort()
  for (let i = 0, first = 0; i < list.length; i++) {
    if ((i + 1) % CELLS_PER_TURN === 0) yield
    list[i] = unsorted[words[2 * i]! & 0xffff]!
    const isTied =
      i + 1 < list.length &&
      words[2 * i + 3] === words[2 * i + 1] &&
      words[2 * i + 2]! >>> 16 === words[2 * i]! >>> 16
    if (isTied) continue
    onRun(first, i + 1)
    first = i + 1
  }
}

/** Hot loops are kept out of generators, which V8 would deoptimize after each of them. */
function packSixBytes(cells: KeyCells, list: Uint32Array, from: number): Uint32Array {
  const words = new Uint32Array(2 * list.length)
  for (let i = 0; i < list.length; i++) {
    words[2 * i] = (cells.keyWord(list[i]!, from + 4) & ~0xffff) | i
    words[2 * i + 1] = cells.keyWord(list[i]!, from)
  }
  return words
}

/** Returns the first offset, at or after `start`, at which the keys differ. */
function* skipCommonPrefix(cells: KeyCells, list: Uint32Array, start: number): Generator<undefined, number> {
  const first = list[0]
  if (first === undefined) return start
  let common = Math.max(0, cells.keyLength(first) - start)
  const shorten = (from: number, end: number): void => {
    for (let i = from; i < end && common > 0; i++) common = cells.commonPrefix(first, list[i]!, start, common)
  }
  if (list.length <= CELLS_PER_TURN) shorten(1, list.length)
  else yield* inSlices(list.length, shorten)
  return start + common
}

function sortSmall(cells: KeyCells, list: Uint32Array, start: number): void {
  for (let i = 1; i < list.length; i++) {
    const cell = list[i]!
    let at = i
    for (; at > 0 && cells.compareCells(list[at - 1]!, cell, start) > 0; at--) list[at] = list[at - 1]!
    list[at] = cell
  }
}

/** Calls `work` for consecutive slices of [0, `length`), and yields after each. */
export function* inSlices(
  length: number,
  work: (first: number, end: number) => void,
): Generator<undefined, void> {
  for (let first = 0; first < length; first += CELLS_PER_TURN) {
    work(first, Math.min(length, first + CELLS_PER_TURN))
    yield
  }
}
