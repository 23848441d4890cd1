import {
  EntryKind,
  LOG_START,
  type HardState,
  type LogEntry,
  type LogPosition,
} from '../../src/raft/types.ts'
import type { Write } from '../../src/raft/boundary.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'

/** `count` commands in one term after `previous`, each with data that identifies its position. */
export function commands(previous: LogPosition, term: number, count: number, bytes = 0): readonly LogEntry[] {
  const proposals = Array.from({ length: count }, (_, i) => ({
    kind: EntryKind.Command,
    data: Buffer.from(`${previous.index + 1 + i}@${term}`.padEnd(bytes, '.')),
  }))
  return sealEntries(previous, term, proposals)
}

/** The position of the last of these entries. */
export function endOf(entries: readonly LogEntry[]): LogPosition {
  const last = entries[entries.length - 1]
  return last === undefined ? LOG_START : { index: last.index, term: last.term, checksum: last.checksum }
}

/** The position of the entry with this index, in a list that starts at index 1. */
export function positionAt(entries: readonly LogEntry[], index: number): LogPosition {
  const entry = entries[index - 1]
  return entry === undefined ? LOG_START : { index, term: entry.term, checksum: entry.checksum }
}

/** A write of entries. The stores ignore its ID. */
export function write(entries: readonly LogEntry[], hardState?: HardState): Write {
  return { id: 1, hardState, reset: undefined, entries }
}
