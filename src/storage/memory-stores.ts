import { BrokenInvariantError } from '../common/errors.ts'
import {
  LOG_START,
  type HardState,
  type LogEntry,
  type LogIndex,
  type LogPosition,
  type Term,
} from '../raft/types.ts'
import type { LogReset, Write } from '../raft/boundary.ts'
import { configurationIn } from '../wire/log/configuration.ts'
import type { HeldChanges, HeldRecord } from '../wire/exchange/fast-writes.ts'
import type { LogStore, OpenLogOptions, RecoveredLog } from './log/log-store.ts'
import { assertChained, mergeWrites, positionOf } from './log/merge-writes.ts'
import type { LiveRows } from '../kv/rows/row-directory.ts'
import type { CheckpointChanges, StateChange } from '../kv/types.ts'
import type { DatabaseIterator, DatabaseRange, DatabaseSnapshot } from './disk.ts'
import { openSnapshot } from './snapshot/reader.ts'
import type { StateSnapshot } from './snapshot/snapshot.ts'
import type { StateStore } from './state/state-store.ts'

/** An in-memory log, for tests and diskless use. It keeps its contents when closed and reopened. */
export class MemoryLogStore implements LogStore {
  #stateDirectory: string
  #boundary: LogPosition = LOG_START
  #entries: LogEntry[] = []
  #hardState: HardState = { currentTerm: 0, votedFor: undefined }
  #trimTarget: LogPosition | undefined
  #held: readonly HeldRecord[] = []
  #open = false
  #batchNumber = 1
  #appending = false

  constructor(stateDirectory = 'state-1') {
    this.#stateDirectory = stateDirectory
  }

  async open(options: OpenLogOptions): Promise<RecoveredLog> {
    this.#open = true
    const entries = this.#entries
    let start = entries.length
    let remainingBytes = options.tailBytes
    while (start > 0 && entries[start - 1]!.size <= remainingBytes) remainingBytes -= entries[--start]!.size
    const first = this.#boundary.index
    options.progress?.(entries.length, entries.length)
    return {
      hardState: this.#hardState,
      boundary: this.#boundary,
      last: this.#positionAt(this.#lastIndex)!,
      termStarts: this.#termStarts(),
      configurations: entries.flatMap((entry) => configurationIn(entry) ?? []),
      tail: entries.slice(start),
      tailPrevious: this.#positionAt(first + start)!,
      anchor: this.#positionAt(options.anchorIndex),
      stateDirectory: this.#stateDirectory,
      held: this.#held,
    }
  }

  async append(writes: readonly Write[], held?: HeldChanges): Promise<void> {
    this.#assertOpen()
    if (this.#appending) throw new BrokenInvariantError('Only one append may be in progress at a time')
    const { hardState, reset, entries } = mergeWrites(writes, this.#boundary.index, this.#lastIndex)
    const isEmpty = entries.length === 0 && hardState === undefined && reset === undefined
    if (isEmpty && this.#trimTarget === undefined && held === undefined) return
    const [first] = entries
    if (first !== undefined) assertChained(first, this.#positionAt(first.index - 1)!.checksum)
    this.#appending = true
    // Like a real disk, write nothing until control has returned to the caller.
    await Promise.resolve()
    if (first !== undefined) this.#entries.length = first.index - 1 - this.#boundary.index
    for (const entry of entries) this.#entries.push(entry)
    this.#hardState = hardState ?? this.#hardState
    if (held !== undefined) this.#updateHeld(held)
    if (reset !== undefined) this.#reset(reset)
    else if (this.#trimTarget !== undefined) this.#trimTo(this.#trimTarget)
    this.#trimTarget = undefined
    this.#batchNumber++
    this.#appending = false
  }

  writeMark(): void {}

  async read(
    from: LogIndex,
    upTo: LogIndex,
    maxBytes: number,
  ): Promise<{ previous: LogPosition; entries: LogEntry[] }> {
    this.#assertOpen()
    if (from < 1) throw new BrokenInvariantError(`Entry ${from} was requested, but log indexes start at 1`)
    const last = Math.min(upTo, this.#lastIndex)
    if (from > last || from <= this.#boundary.index) return { previous: LOG_START, entries: [] }
    const requested = this.#entries.slice(from - 1 - this.#boundary.index, last - this.#boundary.index)
    let end = 1
    let bytes = requested[0]!.size
    while (end < requested.length && bytes + requested[end]!.size <= maxBytes) bytes += requested[end++]!.size
    return { previous: this.#positionAt(from - 1)!, entries: requested.slice(0, end) }
  }

  get batchNumber(): number {
    return this.#batchNumber
  }

  get bytes(): number {
    return this.#entries.reduce((sum, { size }) => sum + size, 0)
  }

  trimPoint(upTo: LogIndex, keepBytes: number): LogPosition | undefined {
    let kept = 0
    for (let at = this.#entries.length - 1; at >= 0; at--) {
      const entry = this.#entries[at]!
      if (kept >= keepBytes && entry.index <= upTo) return positionOf(entry)
      kept += entry.size
    }
    return undefined
  }

  trim(upTo: LogPosition): void {
    if (upTo.index > this.#boundary.index) this.#trimTarget = upTo
  }

  get trimReady(): boolean {
    return this.#trimTarget !== undefined
  }

  async close(): Promise<void> {
    this.#open = false
  }

  get #lastIndex(): LogIndex {
    return this.#boundary.index + this.#entries.length
  }

  #updateHeld({ added, removed }: HeldChanges): void {
    const remaining = this.#held.filter(({ id }) => !removed.includes(id))
    this.#held = added === undefined ? remaining : [...remaining, added]
  }

  #trimTo(boundary: LogPosition): void {
    this.#entries = this.#entries.slice(Math.max(0, boundary.index - this.#boundary.index))
    this.#boundary = boundary
  }

  #reset({ boundary, keepSuffix, directory }: LogReset): void {
    if (boundary.index <= this.#boundary.index) {
      throw new BrokenInvariantError(
        `The log starts after entry ${this.#boundary.index} and cannot be reset to ${boundary.index}`,
      )
    }
    if (!keepSuffix) this.#entries = []
    this.#trimTo(boundary)
    this.#stateDirectory = directory
  }

  #positionAt(index: LogIndex): LogPosition | undefined {
    if (index === this.#boundary.index) return this.#boundary
    const entry = this.#entries[index - 1 - this.#boundary.index]
    return entry === undefined ? undefined : positionOf(entry)
  }

  #termStarts(): { term: Term; index: LogIndex }[] {
    const starts: { term: Term; index: LogIndex }[] = []
    for (const { term, index } of this.#entries) {
      if (starts[starts.length - 1]?.term !== term) starts.push({ term, index })
    }
    return starts
  }

  #assertOpen(): void {
    if (!this.#open) throw new BrokenInvariantError('The log is not open')
  }
}

const PAGE_ROWS = 1000

/** An in-memory checkpoint store, for tests and diskless use. It keeps its contents when closed and reopened. */
export class MemoryStateStore implements StateStore {
  /** Keys are latin1 strings, which sort in byte order. */
  #values = new Map<string, Uint8Array>()
  #open = false

  async open(): Promise<void> {
    this.#open = true
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#assertOpen()
    return this.#values.get(textOf(key))
  }

  async *scan(prefix: Uint8Array): AsyncIterable<readonly [Uint8Array, Uint8Array][]> {
    this.#assertOpen()
    const start = textOf(prefix)
    const rows = [...this.#values]
      .filter(([key]) => key.startsWith(start))
      .sort(([a], [b]) => (a < b ? -1 : 1))
    for (let i = 0; i < rows.length; i += PAGE_ROWS) {
      yield rows.slice(i, i + PAGE_ROWS).map(([key, value]) => [Buffer.from(key, 'latin1'), value])
    }
  }

  /** See `LevelStateStore.fill`. */
  fill(changes: readonly StateChange[]): Promise<void> {
    return this.write(changes)
  }

  async writeCheckpoint({ early, final }: CheckpointChanges): Promise<void> {
    await this.write([...early, ...final])
  }

  async write(changes: Iterable<StateChange>): Promise<void> {
    this.#assertOpen()
    // Copy the values, because the caller may reuse its buffers.
    const next = [...changes].map(([key, value]) => [textOf(key), value && Uint8Array.from(value)] as const)
    await Promise.resolve()
    for (const [key, value] of next) {
      if (value === undefined) this.#values.delete(key)
      else this.#values.set(key, value)
    }
  }

  async snapshot(liveRows: LiveRows): Promise<StateSnapshot | undefined> {
    this.#assertOpen()
    return openSnapshot(new RowsSnapshot(new Map(this.#values)), liveRows)
  }

  async pause(): Promise<void> {}

  async close(): Promise<void> {
    this.#open = false
  }

  #assertOpen(): void {
    if (!this.#open) throw new BrokenInvariantError('The state store is not open')
  }
}

/** A point-in-time view of the rows. */
class RowsSnapshot implements DatabaseSnapshot {
  readonly #values: Map<string, Uint8Array>

  constructor(values: Map<string, Uint8Array>) {
    this.#values = values
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#values.get(textOf(key))
  }

  /** Supports only what reading a snapshot needs: ascending order, starting from `gt` or `gte`. */
  iterator({ gt, gte }: DatabaseRange): DatabaseIterator {
    const lowerBound = gt === undefined ? textOf(gte ?? new Uint8Array(0)) : `${textOf(gt)}\0`
    const keys = [...this.#values.keys()].filter((key) => key >= lowerBound).sort()
    let position = 0
    return {
      nextv: async (count) => {
        const page = keys.slice(position, (position += count))
        return page.map((key) => [Buffer.from(key, 'latin1'), this.#values.get(key)!])
      },
      async close() {},
    }
  }

  async close(): Promise<void> {}
}

function textOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
}
