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
import type { ScratchFile } from './scratch.ts'

const PAGE_BYTES = 4096
const META_PAGES = 2

/** Makes bbolt rebuild the free list by scanning the file. */
const NO_FREE_LIST = 2n ** 64n - 1n

/** Pages are written and read in chunks of about this many bytes. */
const CHUNK_BYTES = 256 * 1024

/** In a leaf, a key and its value. In a branch, a key and the id of the child page. */
type Element = readonly [key: Uint8Array, value: Uint8Array | number]

/**
 * Writes a bbolt database. The first two pages point to the root, which is not known until the end, so the other
 * pages are buffered in a temporary file.
 */
export class BoltWriter {
  readonly #file: ScratchFile
  readonly #buckets: ReadonlyMap<string, Tree>
  #pages = META_PAGES
  #unwritten: Buffer[] = []
  #unwrittenBytes = 0
  #root = 0

  constructor(file: ScratchFile, buckets: readonly string[]) {
    this.#file = file
    this.#buckets = new Map(buckets.toSorted().map((name) => [name, this.#tree(0)]))
  }

  /** The size of the finished database, in bytes. */
  get size(): number {
    return this.#pages * PAGE_BYTES
  }

  /** Within each bucket, keys must be added in ascending order. */
  async put(bucket: string, key: Uint8Array, value: Uint8Array): Promise<void> {
    this.#buckets.get(bucket)!.add([key, value])
    if (this.#unwrittenBytes >= CHUNK_BYTES) await this.#flush()
  }

  async finish(): Promise<void> {
    const root = this.#tree(BUCKET_FLAG)
    for (const [name, tree] of this.#buckets) {
      const header = Buffer.alloc(BUCKET_HEADER)
      header.writeBigUInt64LE(BigInt(tree.finish()))
      root.add([Buffer.from(name), header])
    }
    this.#root = root.finish()
    await this.#flush()
  }

  /** Reads the finished database. */
  async *chunks(): AsyncGenerator<Buffer> {
    yield Buffer.concat([this.#metaPage(0), this.#metaPage(1)])
    const end = this.size - META_PAGES * PAGE_BYTES
    for (let at = 0; at < end; at += CHUNK_BYTES)
      yield await this.#file.read(at, Math.min(CHUNK_BYTES, end - at))
  }

  #tree(flags: number): Tree {
    return new Tree((elements) => {
      const id = this.#pages
      const page = treePage(id, elements, flags)
      this.#pages += page.length / PAGE_BYTES
      this.#unwritten.push(page)
      this.#unwrittenBytes += page.length
      return id
    })
  }

  async #flush(): Promise<void> {
    const bytes = Buffer.concat(this.#unwritten)
    this.#unwritten = []
    this.#unwrittenBytes = 0
    await this.#file.append(bytes)
  }

  #metaPage(id: number): Buffer {
    const page = newPage(id, PageKind.Meta, 0, PAGE_BYTES)
    page.writeUInt32LE(BOLT_MAGIC, MetaField.Magic)
    page.writeUInt32LE(BOLT_VERSION, MetaField.Version)
    page.writeUInt32LE(PAGE_BYTES, MetaField.PageSize)
    page.writeBigUInt64LE(BigInt(this.#root), MetaField.Root)
    page.writeBigUInt64LE(NO_FREE_LIST, MetaField.FreeList)
    page.writeBigUInt64LE(BigInt(this.#pages), MetaField.Pages)
    page.writeBigUInt64LE(BigInt(id), MetaField.Transaction)
    page.writeBigUInt64LE(metaChecksum(page), MetaField.Checksum)
    return page
  }
}

/** Builds a B+ tree bottom-up. Each instance holds the last page of one level, and a `Tree` for the levels above it. */
class Tree {
  readonly #writePage: (elements: readonly Element[]) => number
  #elements: Element[] = []
  #bytes = PAGE_HEADER
  #parent: Tree | undefined

  constructor(writePage: (elements: readonly Element[]) => number) {
    this.#writePage = writePage
  }

  add(element: Element): void {
    // bbolt panics when it rebalances below a branch with a single child, so each page keeps at least two elements
    // and leaves two for the next page. If they need an overflow page, it is filled too.
    if (
      this.#elements.length > 2 &&
      pagesFor(this.#bytes) > pagesFor(this.#bytes - sizeOf(this.#elements.at(-1)!))
    ) {
      const last = this.#elements.pop()!
      this.#flushPage()
      this.#elements = [last]
      this.#bytes = PAGE_HEADER + sizeOf(last)
    }
    this.#elements.push(element)
    this.#bytes += sizeOf(element)
  }

  /** Returns the id of the root page. */
  finish(): number {
    if (this.#parent === undefined) return this.#writePage(this.#elements)
    this.#flushPage()
    return this.#parent.finish()
  }

  #flushPage(): void {
    this.#parent ??= new Tree(this.#writePage)
    // Copy the key, or it would keep its entire backing buffer in memory.
    this.#parent.add([new Uint8Array(this.#elements[0]![0]), this.#writePage(this.#elements)])
  }
}

function treePage(id: number, elements: readonly Element[], flags: number): Buffer {
  const kind = typeof elements[0]?.[1] === 'number' ? PageKind.Branch : PageKind.Leaf
  const bytes = elements.reduce((sum, element) => sum + sizeOf(element), PAGE_HEADER)
  const page = newPage(id, kind, elements.length, bytes)
  let at = PAGE_HEADER
  let data = at + elements.length * ELEMENT_BYTES
  for (const [key, value] of elements) {
    const position = data - at
    page.set(key, data)
    data += key.length
    if (typeof value === 'number') {
      for (const field of [position, key.length]) at = page.writeUInt32LE(field, at)
      at = page.writeBigUInt64LE(BigInt(value), at)
    } else {
      for (const field of [flags, position, key.length, value.length]) at = page.writeUInt32LE(field, at)
      page.set(value, data)
      data += value.length
    }
  }
  return page
}

/** Allocates a page with its header and enough overflow pages to hold `bytes`. */
function newPage(id: number, kind: number, elements: number, bytes: number): Buffer {
  const pages = pagesFor(bytes)
  const page = Buffer.alloc(pages * PAGE_BYTES)
  page.writeBigUInt64LE(BigInt(id))
  page.writeUInt16LE(kind, 8)
  page.writeUInt16LE(elements, 10)
  page.writeUInt32LE(pages - 1, 12)
  return page
}

function pagesFor(bytes: number): number {
  return Math.ceil(bytes / PAGE_BYTES)
}

function sizeOf([key, value]: Element): number {
  return ELEMENT_BYTES + key.length + (typeof value === 'number' ? 0 : value.length)
}
