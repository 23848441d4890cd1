import { type KeyRange, keyAfter, prefixEnd } from '../../wire/keys/range.ts'
import {
  type ChildUsage,
  DEFAULT_SEPARATORS,
  type LargeKey,
  MAX_NAME_BYTES,
  NO_USAGE,
  type Usage,
  type UsageCursor,
  type UsageReport,
  type UsageRequest,
} from '../../wire/admin/usage.ts'
import type { KeyRangeSet } from '../access/key-ranges.ts'
import type { StoreContents } from '../key-space.ts'
import type { LongWork } from '../long-work.ts'
import { Ranking } from './ranking.ts'

/** The number of keys and older changes to visit per step, which takes well under a millisecond. */
const WORK_PER_STEP = 1024

/** A request ends after about this many, so that it meets its timeout and the client can show progress. */
const WORK_PER_REQUEST = 250_000

type Mutable<T> = { -readonly [Field in keyof T]: T[Field] }

export interface UsageSource extends Pick<StoreContents, 'index' | 'undoLog' | 'directory'> {
  compactedRevision(): number
}

/**
 * Adds up the keys under a prefix, from the index alone. The keys of a child are adjacent, so only one child is open
 * at a time. Writes go on between steps, and each key is counted as it is when the scan reaches it.
 */
export class UsageScan {
  readonly #source: UsageSource
  readonly #prefixLength: number
  readonly #separators: readonly Uint8Array[]
  readonly #isFiltered: boolean
  /** The ranges that are left. */
  readonly #ranges: KeyRange[]
  readonly #total: Mutable<Usage>
  readonly #rest: Mutable<Usage>
  #restCount: number
  readonly #children: Ranking<ChildUsage>
  readonly #largest: Ranking<LargeKey>
  #child: Mutable<ChildUsage> | undefined
  /** The first key after the open child, if that is a prefix. Undefined if there can be none. */
  #childEnd: Uint8Array | undefined
  /** The next undo record of the last key, or 0 if its history has been counted. */
  #undoRef = 0

  /** @param permitted undefined if the caller may read everything */
  constructor(source: UsageSource, request: UsageRequest, permitted: KeyRangeSet | undefined) {
    const { prefix, separators, resume } = request
    this.#source = source
    this.#prefixLength = prefix.length
    this.#separators =
      separators.length > 0 ? separators : DEFAULT_SEPARATORS.map((text) => Buffer.from(text))
    const whole = { from: prefix, to: prefixEnd(prefix) }
    const remaining = { ...whole, from: resume?.cursor?.next ?? prefix }
    this.#isFiltered = permitted?.covers(whole) === false
    this.#ranges = permitted?.within(remaining) ?? [remaining]
    this.#total = { ...(resume?.total ?? NO_USAGE) }
    this.#rest = { ...(resume?.rest ?? NO_USAGE) }
    this.#restCount = resume?.restCount ?? 0
    this.#children = new Ranking(request.children, (a, b) => sizeOf(a) > sizeOf(b))
    this.#largest = new Ranking(request.largest, (a, b) => a.bytes > b.bytes)
    for (const child of resume?.children ?? []) this.#rank(child)
    for (const key of resume?.largest ?? []) this.#largest.add(key)
    if (resume?.cursor?.child !== undefined) this.#open({ ...resume.cursor.child })
  }

  *run(maxWork = WORK_PER_REQUEST): LongWork<UsageReport> {
    for (let work = 0; this.#undoRef !== 0 || (this.#ranges.length > 0 && work < maxWork); yield)
      work += this.#undoRef !== 0 ? this.#countHistory() : this.#countKeys()
    const cursor = this.#cursor()
    if (cursor === undefined) this.#close()
    return {
      total: this.#total,
      children: this.#children.items,
      rest: this.#rest,
      restCount: this.#restCount,
      largest: this.#largest.items,
      isFiltered: this.#isFiltered,
      cursor,
    }
  }

  #cursor(): UsageCursor | undefined {
    const [range] = this.#ranges
    if (range === undefined) return undefined
    const keysLeft = this.#ranges.reduce((sum, { from, to }) => sum + this.#source.index.count(from, to), 0)
    return { next: range.from, keysLeft, child: this.#child }
  }

  /** Counts the next keys of the first range. Returns the work done. */
  #countKeys(): number {
    const { index } = this.#source
    const range = this.#ranges[0]!
    let work = 0
    for (const cells of index.within(range, false, true)) {
      for (const cell of cells) {
        this.#countKey(cell)
        // A long key takes longer to compare and to copy.
        work += 1 + (index.cells.keyLength(cell) >>> 8)
        if (this.#undoRef !== 0) work += this.#countHistory()
        if (work < WORK_PER_STEP && this.#undoRef === 0) continue
        this.#ranges[0] = { from: keyAfter(index.cells.key(cell)), to: range.to }
        return work
      }
    }
    this.#ranges.shift()
    return work
  }

  #countKey(cell: number): void {
    const { index, directory } = this.#source
    const { cells } = index
    const isInChild =
      this.#child?.isKey === false &&
      (this.#childEnd === undefined || cells.compare(cell, this.#childEnd) < 0)
    if (!isInChild) {
      this.#close()
      this.#open(this.#childOf(cells.key(cell)))
    }
    this.#undoRef = cells.undoRef(cell)
    if (cells.isDeleted(cell)) {
      if (cells.revision(cell) > this.#source.compactedRevision())
        this.#addHistory(0, directory.sizeOf(cells.location(cell)))
      return
    }
    const bytes = cells.keyLength(cell) + cells.valueLength(cell)
    const child = this.#child!
    child.keys++
    child.bytes += bytes
    this.#total.keys++
    this.#total.bytes += bytes
    if (bytes > (this.#largest.cutoff?.bytes ?? 0))
      this.#largest.add({ ...shortName(cells.key(cell)), bytes })
  }

  /** Counts some of the last key's older changes. A compaction between steps may have removed them. */
  #countHistory(): number {
    const { undoLog, directory } = this.#source
    const compacted = this.#source.compactedRevision()
    let ref = undoLog.has(this.#undoRef) ? this.#undoRef : 0
    let work = 0
    for (; ref !== 0 && work < WORK_PER_STEP; work++) {
      const isReadable = undoLog.revision(ref) > compacted
      const location = undoLog.location(ref)
      if (isReadable && location !== 0)
        this.#addHistory(directory.isDeletion(location) ? 0 : 1, directory.sizeOf(location))
      ref = isReadable ? undoLog.older(ref) : 0
    }
    this.#undoRef = ref
    return work
  }

  #addHistory(versions: number, bytes: number): void {
    const child = this.#child!
    child.versions += versions
    child.historyBytes += bytes
    this.#total.versions += versions
    this.#total.historyBytes += bytes
  }

  #childOf(key: Buffer): Mutable<ChildUsage> {
    let end = Infinity
    for (const separator of this.#separators) {
      const at = key.indexOf(separator.length === 1 ? separator[0]! : separator, this.#prefixLength)
      if (at >= 0) end = Math.min(end, at + separator.length)
    }
    const isKey = end === Infinity
    const name = isKey ? key : key.subarray(0, end)
    return { keys: 0, bytes: 0, versions: 0, historyBytes: 0, name, isKey, isTruncated: false }
  }

  #open(child: Mutable<ChildUsage>): void {
    this.#child = child
    this.#childEnd = child.isKey ? undefined : prefixEnd(child.name)
  }

  #close(): void {
    const child = this.#child
    this.#child = undefined
    // Deleted keys stay in the index for a while after a compaction.
    if (child === undefined || sizeOf(child) === 0) return
    this.#rank(child.name.length > MAX_NAME_BYTES ? { ...child, ...shortName(child.name) } : child)
  }

  #rank(child: ChildUsage): void {
    const dropped = this.#children.add(child)
    if (dropped === undefined) return
    this.#restCount++
    this.#rest.keys += dropped.keys
    this.#rest.bytes += dropped.bytes
    this.#rest.versions += dropped.versions
    this.#rest.historyBytes += dropped.historyBytes
  }
}

function sizeOf({ bytes, historyBytes }: Usage): number {
  return bytes + historyBytes
}

export function shortName(name: Uint8Array): Pick<LargeKey, 'name' | 'isTruncated'> {
  const isTruncated = name.length > MAX_NAME_BYTES
  return { name: isTruncated ? Buffer.from(name.subarray(0, MAX_NAME_BYTES)) : name, isTruncated }
}
