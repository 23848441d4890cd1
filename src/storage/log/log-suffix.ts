// Reads the log from a known position on, without touching anything before it, which may be lost.
import type { LogEntry, LogIndex } from '../../raft/types.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { concatEntries, decodeEntries } from '../../wire/log/entry.ts'
import { pagesOf } from '../database-pages.ts'
import { damaged } from '../disk-failure.ts'
import type { Row } from '../disk.ts'
import { type EntryRecords, firstRows } from './log-reader.ts'
import { indexKey, indexOfKey, recordsBackFrom } from './log-records.ts'

/** The entries after `after`, up to at least `upTo`. Without a checksum, the first of them is not verified. */
export interface Suffix {
  readonly after: { readonly index: LogIndex; readonly checksum?: number }
  readonly upTo: LogIndex
}

/** Yields pages of records. If the suffix starts within a record, that is shortened. Throws DamagedDataError. */
export async function* recordsOf(
  records: EntryRecords,
  path: string,
  { after, upTo }: Suffix,
): AsyncGenerator<Row[]> {
  if (after.index >= upTo) return
  const from = after.index + 1
  const [row] = await firstRows(records, recordsBackFrom(from), 1)
  if (row !== undefined && indexOfKey(row[0]) < from) {
    const rest = decode(row, undefined, path).filter(({ index }) => index >= from)
    if (rest.length > 0) yield [[indexKey(from), concatEntries(rest)]]
  }
  yield* pagesOf(records, { gte: indexKey(from), lte: indexKey(upTo) })
}

/** Yields the entries of each record. Throws DamagedDataError at a gap, or where the chain of checksums breaks. */
export async function* entriesOf(
  records: EntryRecords,
  path: string,
  suffix: Suffix,
): AsyncGenerator<LogEntry[]> {
  let last = suffix.after
  const missing = (): Error => damaged(`The log in ${path}: entry ${last.index + 1} is missing`)
  for await (const page of recordsOf(records, path, suffix)) {
    for (const row of page) {
      if (indexOfKey(row[0]) !== last.index + 1) throw missing()
      const entries = decode(row, last.checksum, path)
      if (entries[0]?.index !== last.index + 1) throw missing()
      last = entries.at(-1)!
      yield entries
    }
  }
  if (last.index < suffix.upTo) throw missing()
}

function decode([key, bytes]: Row, previousChecksum: number | undefined, path: string): LogEntry[] {
  try {
    return decodeEntries(bytes, previousChecksum)
  } catch (error) {
    if (!(error instanceof WireError)) throw error
    throw damaged(
      `The log in ${path}: the record for entry ${indexOfKey(key)} is corrupt (${error.message})`,
      error,
    )
  }
}
