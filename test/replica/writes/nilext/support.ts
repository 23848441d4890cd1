import { fastWriteOf, type FastWrite } from '../../../../src/replica/writes/nilext/fast-write.ts'
import { EntryKind, type LogEntry, type LogIndex, type Term } from '../../../../src/raft/types.ts'
import { encodeCommand } from '../../../../src/wire/log/command.ts'

/** A fast put of `key`, as its client sends it. */
export function fastPut(session: number, sequence: number, key: string, value = 'v'): FastWrite {
  const operation = { type: 'put', key: Buffer.from(key), value: Buffer.from(value) } as const
  const command = { session, sequence, firstUnacked: sequence, operation, fast: true }
  return fastWriteOf(command, new Uint8Array(encodeCommand(command)))!
}

/** The entry that commits this write, or a no-op if there is no write. */
export function entryOf(write: FastWrite | undefined, index: LogIndex, term: Term): LogEntry {
  const kind = write === undefined ? EntryKind.NoOp : EntryKind.Command
  const data = write?.data ?? new Uint8Array(0)
  return { index, term, kind, data, checksum: 0, encoded: data, size: data.length }
}
