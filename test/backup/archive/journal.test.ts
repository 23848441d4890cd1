import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { JournalFile } from '../../../src/backup/archive/writer/journal-file.ts'
import { Journal, type JournalDeps } from '../../../src/backup/archive/writer/journal.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import { encodeTimeStamp } from '../../../src/wire/log/command.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

/** A follower's journal, backed by a store that only counts. */
function journalWith(parts: Partial<JournalDeps> = {}) {
  const state = { revision: 0, applied: { index: 0 }, events: {}, accessControl: { table: { users: [] } } }
  const machine = state as unknown as StateMachine
  let nowMs = 0
  const journal = new Journal(machine, {
    now: () => nowMs,
    isLeaderIn: () => false,
    replayEnd: 0,
    save() {},
    ...parts,
  })
  const apply = (entry: Partial<LogEntry>) =>
    journal.applied({ ...entry, index: ++state.applied.index } as LogEntry, machine)
  const stamp = (timeMs: number, term = 1) =>
    apply({ kind: EntryKind.Time, term, data: encodeTimeStamp(1, timeMs) })
  const put = (atMs: number) => {
    nowMs = atMs
    state.revision++
    apply({ kind: EntryKind.Command, term: 1 })
  }
  return { journal, stamp, put }
}

describe('the archive journal', () => {
  it('uses its own clock when live, and the next timestamp when behind', () => {
    const { journal, put, stamp } = journalWith()
    stamp(50_000)
    for (const atMs of [50_100, 55_000, 900_000]) put(atMs)
    stamp(51_000)
    assert.deepEqual(
      [1, 2, 3].map((revision) => journal.noteOf(revision)!.timeMs),
      [50_100, 51_000, 51_000],
    )
  })

  it('does not guess the time of a replayed entry whose leader died before writing a timestamp', () => {
    const { journal, put, stamp } = journalWith({ replayEnd: 2 })
    stamp(50_000)
    put(55_000)
    stamp(56_000, 2)
    assert.equal(journal.noteOf(1)!.timeMs, undefined)
  })

  it('frees space by rounding times up within their second, then by dropping them', () => {
    const { journal, put } = journalWith({ isLeaderIn: () => true, maxBytes: 2400 })
    for (let i = 1; i <= 100; i++) put(100 * i)
    assert.deepEqual([journal.noteOf(1)!.timeMs, journal.lostUpTo], [1000, -1])
    for (let i = 101; i <= 1000; i++) put(100 * i)
    assert.ok(journal.lostUpTo > 750)
    assert.equal(journal.noteOf(journal.lostUpTo), undefined)
    assert.notEqual(journal.noteOf(journal.lostUpTo + 1), undefined)
  })

  it('continues after a page torn by a crash', async () => {
    const folder = temporaryDirectory()
    const file = new JournalFile(folder, assert.ifError)
    const pages = [1, 2].map((index) => ({ index, lostUpTo: -1, notes: [] }))
    for (const page of pages) {
      file.append(page)
      await file.written
      appendFileSync(join(folder, 'archive-journal'), 'half of a page')
      assert.deepEqual(await file.read(), pages.slice(0, page.index))
    }
  })
})
