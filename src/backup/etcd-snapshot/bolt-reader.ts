import { readSync } from 'node:fs'
import {
  BOLT_MAGIC,
  BOLT_VERSION,
  BUCKET_FLAG,
  BUCKET_HEADER,
  ELEMENT_BYTES,
  metaChecksum,
  MetaField,
  PAGE_HEADER,
  PageKind,
} from './format.ts'

/** The number of bytes that `isBolt` needs. */
export const BOLT_PREFIX_BYTES = MetaField.Magic + 4

/** True if a file starts with the bbolt magic number, in either byte order. */
export function isBolt(start: Buffer): boolean {
  if (start.length < BOLT_PREFIX_BYTES) return false
  return [start.readUInt32LE(MetaField.Magic), start.readUInt32BE(MetaField.Magic)].includes(BOLT_MAGIC)
}

/** The file violates its format. The message is a clause that the caller embeds in a sentence about the file. */
export class MalformedError extends Error {
  override readonly name = 'MalformedError'
}

export interface BoltEntry {
  readonly key: Buffer
  readonly value: Buffer
  readonly isBucket: boolean
}

const META_BYTES = MetaField.Checksum + 8
const MIN_PAGE_BYTES = 1024

/** Deeper than any balanced tree that fits on a disk. */
const MAX_DEPTH = 64

/**
 * Reads a bbolt database, keeping only the pages from the root to the current leaf in memory. All methods can throw
 * MalformedError.
 */
export class BoltReader {
  readonly #fd: number
  readonly #pageSize: number
  readonly #pages: number
  readonly #buckets = new Map<string, Buffer>()

  constructor(fd: number, size: number) {
    this.#fd = fd
    const first = this.#read(0, META_BYTES)
    if (first.readUInt32BE(MetaField.Magic) === BOLT_MAGIC)
      throw new MalformedError('it was written on a big-endian machine')
    this.#pageSize = first.readUInt32LE(MetaField.PageSize)
    const transaction = (page: Buffer): bigint => page.readBigUInt64LE(MetaField.Transaction)
    const [meta] = [first, this.#read(this.#pageSize, META_BYTES)]
      .filter((page) => page.readUInt32LE(MetaField.Version) === BOLT_VERSION)
      .filter((page) => page.readBigUInt64LE(MetaField.Checksum) === metaChecksum(page))
      .sort((a, b) => Number(transaction(b) - transaction(a)))
    if (meta === undefined || this.#pageSize < MIN_PAGE_BYTES)
      throw new MalformedError('it has no valid meta page')
    this.#pages = pageId(meta, MetaField.Pages)
    if (this.#pages * this.#pageSize > size)
      throw new MalformedError('it is truncated (some pages are missing)')
    for (const { key, value, isBucket } of this.#tree(this.#page(pageId(meta, MetaField.Root)))) {
      if (!isBucket || value.length < BUCKET_HEADER) throw new MalformedError('its bucket list is damaged')
      this.#buckets.set(key.toString(), value)
    }
  }

  has(bucket: string): boolean {
    return this.#buckets.has(bucket)
  }

  /** Returns a bucket's entries in key order, or none if the bucket does not exist. */
  entries(bucket: string): Iterable<BoltEntry> {
    const header = this.#buckets.get(bucket)
    if (header === undefined) return []
    const root = pageId(header, 0)
    return this.#tree(root === 0 ? header.subarray(BUCKET_HEADER) : this.#page(root))
  }

  /** Looks up a key with a linear scan, so the bucket should be small. */
  get(bucket: string, name: string): Buffer | undefined {
    for (const { key, value } of this.entries(bucket)) if (key.toString() === name) return value
    return undefined
  }

  *#tree(root: Buffer): Generator<BoltEntry> {
    let previous: Buffer | undefined
    for (const leaf of this.#leaves(root, 0, { pages: this.#pages })) {
      let unusedBytes = leaf.length
      for (const at of elementsOf(leaf)) {
        const keyAt = at + leaf.readUInt32LE(at + 4)
        const valueAt = keyAt + leaf.readUInt32LE(at + 8)
        const end = valueAt + leaf.readUInt32LE(at + 12)
        if (end > leaf.length) throw new MalformedError('an entry extends past the end of its page')
        // Otherwise a small file could hold any amount of data.
        if ((unusedBytes -= end - keyAt) < 0) throw new MalformedError('its entries overlap')
        const key = leaf.subarray(keyAt, valueAt)
        if (previous !== undefined && previous.compare(key) >= 0)
          throw new MalformedError('its entries are out of order')
        previous = key
        yield {
          key,
          value: leaf.subarray(valueAt, end),
          isBucket: (leaf.readUInt32LE(at) & BUCKET_FLAG) !== 0,
        }
      }
    }
  }

  *#leaves(page: Buffer, depth: number, budget: { pages: number }): Generator<Buffer> {
    // A tree uses each page once, including overflow pages.
    budget.pages -= Math.ceil(page.length / this.#pageSize)
    if (depth > MAX_DEPTH || budget.pages < 0) throw new MalformedError('its pages do not form a tree')
    const kind = page.length < PAGE_HEADER ? undefined : page.readUInt16LE(8)
    if (kind === PageKind.Leaf) yield page
    else if (kind !== PageKind.Branch) throw new MalformedError('a page is neither a branch nor a leaf')
    else
      for (const at of elementsOf(page))
        yield* this.#leaves(this.#page(pageId(page, at + 8)), depth + 1, budget)
  }

  /** Reads a page with its overflow pages. */
  #page(id: number): Buffer {
    if (id >= this.#pages) throw new MalformedError(`page ${id} is missing`)
    const page = this.#read(id * this.#pageSize, this.#pageSize)
    const count = 1 + page.readUInt32LE(12)
    if (pageId(page, 0) !== id || id + count > this.#pages) throw new MalformedError(`page ${id} is damaged`)
    return count === 1 ? page : this.#read(id * this.#pageSize, count * this.#pageSize)
  }

  #read(position: number, length: number): Buffer {
    const bytes = Buffer.allocUnsafe(length)
    for (let filled = 0; filled < length;) {
      const count = readSync(this.#fd, bytes, filled, length - filled, position + filled)
      if (count === 0) throw new MalformedError('it is truncated')
      filled += count
    }
    return bytes
  }
}

function pageId(bytes: Buffer, at: number): number {
  return Number(bytes.readBigUInt64LE(at))
}

/** The offsets of a page's elements. */
function* elementsOf(page: Buffer): Generator<number> {
  const end = PAGE_HEADER + page.readUInt16LE(10) * ELEMENT_BYTES
  if (end > page.length) throw new MalformedError('a page has more elements than fit in it')
  for (let at = PAGE_HEADER; at < end; at += ELEMENT_BYTES) yield at
}
