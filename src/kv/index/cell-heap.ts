/** Memory is addressed in units of this many bytes, so that 32 bits can address 32 GiB. */
export const UNIT = 8

/** A slab has 2^17 units: 1 MiB. */
export const SLAB_BITS = 17
export const SLAB_UNITS = 1 << SLAB_BITS

/** A smaller free block is in no list. It becomes usable when a neighbor is freed. */
const MIN_LISTED_UNITS = 4

/** Each size below this has its own free list. Larger ones share a list per power of two. */
const EXACT_UNITS = 64
const LISTS = EXACT_UNITS + 32

/** Views of the same memory as bytes, words and numbers. */
export interface Slab {
  readonly memory: ArrayBuffer
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  readonly numbers: Float64Array
  /** One bit per unit, set at the first and the last unit of each free block. */
  readonly edges: Uint8Array
}

const RELEASED: Slab = slabOf(0)

/**
 * Allocates blocks in slabs outside the V8 heap. A freed block is merged with its free neighbors (Knuth's boundary
 * tags), so that it can serve any size, and an empty slab is given back.
 *
 * A free block has its size in its first and last word, and the next and previous block of its list in its second and
 * third. Nothing may read a block after it was freed: its address may then lie within another block.
 */
export class CellHeap {
  /** Indexed by `address >>> SLAB_BITS`. The first unit of each is never used, so that no address is 0. */
  readonly slabs: Slab[] = []
  /** The memory of all slabs, in bytes. */
  bytes = 0
  usedUnits = 0
  readonly #lists = new Uint32Array(LISTS)
  /** Blocks are cut from this region in order, which is much faster than a search, and keeps neighbors together. */
  #next = 0
  #unitsLeft = 0

  allocate(units: number): number {
    this.usedUnits += units
    const fitting = units < EXACT_UNITS ? this.#lists[units]! : 0
    if (fitting !== 0) {
      this.#take(fitting)
      return fitting
    }
    if (units > this.#unitsLeft) this.#nextRegion(units)
    const address = this.#next
    this.#next += units
    this.#unitsLeft -= units
    return address
  }

  free(address: number, units: number): void {
    this.usedUnits -= units
    this.#merge(address, units)
  }

  /** Frees all blocks. */
  clear(): void {
    this.slabs.length = 0
    this.#lists.fill(0)
    this.bytes = this.usedUnits = this.#unitsLeft = 0
  }

  #nextRegion(units: number): void {
    if (this.#unitsLeft > 0) this.#merge(this.#next, this.#unitsLeft)
    for (let list = listOf(units); list < LISTS; list++) {
      const address = this.#lists[list]!
      if (address === 0 || this.#word(address, 0) < units) continue
      this.#next = address
      this.#unitsLeft = this.#take(address)
      return
    }
    const released = this.slabs.indexOf(RELEASED)
    const number = released < 0 ? this.slabs.length : released
    // A very long key gets its own slab.
    const slab = (this.slabs[number] = slabOf(Math.max(SLAB_UNITS, units + 1)))
    this.bytes += slab.bytes.length
    this.#next = number * SLAB_UNITS + 1
    this.#unitsLeft = slab.numbers.length - 1
  }

  #merge(address: number, units: number): void {
    const number = address >>> SLAB_BITS
    const { bytes, edges, numbers, words } = this.slabs[number]!
    const base = number * SLAB_UNITS
    let [start, end] = [address - base, address - base + units]
    if (isEdge(edges, start - 1)) start -= this.#take(address - words[2 * start - 1]!)
    if (end < numbers.length && isEdge(edges, end)) end += this.#take(base + end)
    const size = end - start
    if (size === numbers.length - 1) {
      this.slabs[number] = RELEASED
      this.bytes -= bytes.length
      return
    }
    words[2 * start] = words[2 * end - 1] = size
    setEdges(edges, start, end - 1, true)
    if (size < MIN_LISTED_UNITS) return
    const list = listOf(size)
    const first = this.#lists[list]!
    words[2 * start + 1] = first
    words[2 * start + 2] = 0
    if (first !== 0) this.#setWord(first, 2, base + start)
    this.#lists[list] = base + start
  }

  /** Removes a block from the free ones, and returns its size. */
  #take(address: number): number {
    const size = this.#word(address, 0)
    const start = address & (SLAB_UNITS - 1)
    setEdges(this.slabs[address >>> SLAB_BITS]!.edges, start, start + size - 1, false)
    if (size < MIN_LISTED_UNITS) return size
    const next = this.#word(address, 1)
    const previous = this.#word(address, 2)
    if (previous === 0) this.#lists[listOf(size)] = next
    else this.#setWord(previous, 1, next)
    if (next !== 0) this.#setWord(next, 2, previous)
    return size
  }

  #word(address: number, word: number): number {
    return this.slabs[address >>> SLAB_BITS]!.words[2 * (address & (SLAB_UNITS - 1)) + word]!
  }

  #setWord(address: number, word: number, value: number): void {
    this.slabs[address >>> SLAB_BITS]!.words[2 * (address & (SLAB_UNITS - 1)) + word] = value
  }
}

function slabOf(units: number): Slab {
  const memory = new ArrayBuffer(units * UNIT)
  return {
    memory,
    bytes: new Uint8Array(memory),
    words: new Uint32Array(memory),
    numbers: new Float64Array(memory),
    edges: new Uint8Array(Math.ceil(units / 8)),
  }
}

function listOf(units: number): number {
  return units < EXACT_UNITS ? units : EXACT_UNITS + 31 - Math.clz32(units)
}

function isEdge(edges: Uint8Array, unit: number): boolean {
  return (edges[unit >>> 3]! & (1 << (unit & 7))) !== 0
}

function setEdges(edges: Uint8Array, first: number, last: number, isSet: boolean): void {
  for (const unit of [first, last]) {
    if (isSet) edges[unit >>> 3]! |= 1 << (unit & 7)
    else edges[unit >>> 3]! &= ~(1 << (unit & 7))
  }
}
