import { randomInt } from 'node:crypto'
import type { KeyCells, KeySlice } from './key-cells.ts'

/**
 * The table is split into this many shards, which grow independently. Resizing a table of ten million keys in one go
 * took too long.
 */
const SHARDS = 256
const MIN_SLOTS = 16

/** Storing a prefetched word keeps the compiler from removing the read. */
const PREFETCHED = new Uint32Array(1)

/** A hash table with open addressing and linear probing. */
interface Shard {
  /**
   * The hash and cell of each slot, interleaved. A cell of 0 marks a free slot. The number of slots is a power of 2.
   */
  slots: Uint32Array
  keys: number
}

/** Maps keys to cells: a hash table outside the V8 heap. */
export class KeyTable {
  readonly #cells: KeyCells
  readonly #shards: readonly Shard[]
  /** Random, so that an attacker cannot choose keys whose hashes collide. It has no observable effect. */
  readonly #seed = randomInt(2 ** 32)
  #size = 0

  constructor(cells: KeyCells) {
    this.#cells = cells
    this.#shards = Array.from({ length: SHARDS }, () => ({
      slots: new Uint32Array(2 * MIN_SLOTS),
      keys: 0,
    }))
  }

  /** The number of keys. */
  get size(): number {
    return this.#size
  }

  /**
   * Loads the slots of some keys into the CPU's caches, and returns their hashes. In a large table, every lookup misses
   * the caches, and only in a tight loop do those misses overlap.
   */
  prefetch(keys: readonly KeySlice[]): number[] {
    const hashes = keys.map(({ bytes, keyStart, keyEnd }) => hashOf(bytes, this.#seed, keyStart, keyEnd))
    for (const hash of hashes) {
      const { slots } = this.#shards[hash >>> 24]!
      PREFETCHED[0] = slots[(2 * hash) & (slots.length - 1)]!
    }
    return hashes
  }

  /** True if any key has a hash that `prefetch` returned. */
  hasHash(hash: number): boolean {
    const { slots } = this.#shards[hash >>> 24]!
    const mask = slots.length - 1
    for (let at = (2 * hash) & mask; slots[at + 1] !== 0; at = (at + 2) & mask)
      if (slots[at] === hash) return true
    return false
  }

  /** A key's cell, or 0 if the key is not in the table. */
  find(key: Uint8Array): number {
    const hash = hashOf(key, this.#seed)
    const { slots } = this.#shards[hash >>> 24]!
    const mask = slots.length - 1
    for (let at = (2 * hash) & mask; ; at = (at + 2) & mask) {
      const cell = slots[at + 1]!
      if (cell === 0 || (slots[at] === hash && this.#cells.compare(cell, key) === 0)) return cell
    }
  }

  /** Adds the cell of a key that is not in the table yet. */
  add(cell: number, key: Uint8Array): void {
    this.addHashed(cell, hashOf(key, this.#seed))
  }

  addHashed(cell: number, hash: number): void {
    const shard = this.#shards[hash >>> 24]!
    if (shard.keys * 3 >= shard.slots.length) grow(shard)
    insert(shard.slots, hash, cell)
    shard.keys++
    this.#size++
  }

  /** Removes a key, which must be in the table. */
  remove(cell: number, key: Uint8Array): void {
    const hash = hashOf(key, this.#seed)
    const shard = this.#shards[hash >>> 24]!
    const { slots } = shard
    const mask = slots.length - 1
    let hole = (2 * hash) & mask
    while (slots[hole + 1] !== cell) hole = (hole + 2) & mask
    // Shift back any entries that a lookup would otherwise miss because of the hole.
    for (let at = (hole + 2) & mask; slots[at + 1] !== 0; at = (at + 2) & mask) {
      const home = (2 * slots[at]!) & mask
      if (((at - home) & mask) < ((at - hole) & mask)) continue
      slots[hole] = slots[at]!
      slots[hole + 1] = slots[at + 1]!
      hole = at
    }
    slots[hole] = slots[hole + 1] = 0
    shard.keys--
    this.#size--
  }
}

function grow(shard: Shard): void {
  const { slots } = shard
  shard.slots = new Uint32Array(2 * slots.length)
  for (let at = 0; at < slots.length; at += 2) {
    if (slots[at + 1] !== 0) insert(shard.slots, slots[at]!, slots[at + 1]!)
  }
}

function insert(slots: Uint32Array, hash: number, cell: number): void {
  const mask = slots.length - 1
  let at = (2 * hash) & mask
  while (slots[at + 1] !== 0) at = (at + 2) & mask
  slots[at] = hash
  slots[at + 1] = cell
}

/** FNV-1a, followed by the MurmurHash3 finalizer so that every bit of the hash depends on the whole key. */
function hashOf(key: Uint8Array, seed: number, start = 0, end = key.length): number {
  let hash = seed | 0
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ key[i]!, 0x0100_0193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}
