import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Change } from '../../../campaigns/sim/engine/rows.ts'
import type { StoredChange } from '../../../campaigns/sim/ledger-types.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { EntryKind, LOG_START, type LogEntry } from '../../../src/raft/types.ts'
import type { Input, Output } from '../../../src/raft/boundary.ts'
import type { Message } from '../../../src/raft/messages.ts'
import type { NodeView } from '../../../src/raft/node.ts'
import { stateRecord } from '../../../src/storage/log/log-records.ts'
import { encodeCommand } from '../../../src/wire/log/command.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import { Invariants } from '../../../campaigns/sim/invariants.ts'
import { Ledger } from '../../../campaigns/sim/ledger.ts'
import { problemOf } from '../../../campaigns/sim/verdict.ts'
import type { ClientRequest, RecordedOp } from '../../../campaigns/sim/workload/operation.ts'

const TICKS: readonly Input[] = [{ type: 'tick' }]

const NOTHING: Output = {
  write: undefined,
  messages: [],
  messagesAfterWrite: [],
  apply: [],
  fetches: [],
  snapshots: [],
  install: undefined,
  reads: [],
  refusedReads: [],
  proposed: undefined,
  reconfigured: undefined,
  configurations: undefined,
  status: undefined,
}

const VIEW: NodeView = {
  id: 'n1',
  role: 'follower',
  term: 1,
  leader: undefined,
  hardState: { currentTerm: 1, votedFor: undefined },
  commitIndex: 0,
  lastApplied: 0,
  persistedIndex: 0,
  firstIndex: 1,
  lastIndex: 0,
  configurations: [{ index: 0, configuration: configurationOf(['n1']) }],
  followers: [],
}

function entries(term: number, ...texts: string[]): readonly LogEntry[] {
  const proposals = texts.map((text) => ({ kind: EntryKind.NoOp, data: Buffer.from(text) }))
  return sealEntries(LOG_START, term, proposals)
}

function writing(written: readonly LogEntry[]): Output {
  return { ...NOTHING, write: { id: 1, hardState: undefined, reset: undefined, entries: written } }
}

/** The changes that this write makes to the log's database. */
function stateAt({ write }: Output): Change[] {
  const last = write!.entries.at(-1)!
  const [key, value] = stateRecord({
    batchNumber: 1,
    currentTerm: last.term,
    votedFor: undefined,
    abstainsMs: 0,
    firstIndex: 1,
    lastIndex: last.index,
    lastChecksum: last.checksum,
    membershipIndex: 0,
    stateDirectory: 'state-1',
    heldRecords: 0,
    boundary: LOG_START,
  })
  return [[Buffer.from(key).toString('latin1'), value]]
}

/** Three running nodes, and the list of violated rules. */
function watched(): { invariants: Invariants; broken: string[] } {
  const broken: string[] = []
  return { invariants: new Invariants(['n1', 'n2', 'n3'], (rule) => broken.push(rule)), broken }
}

describe('the invariants detect', () => {
  it('two leaders in one term', () => {
    const { invariants, broken } = watched()
    invariants.stepped('n1', TICKS, NOTHING, { ...VIEW, role: 'leader' })
    assert.deepEqual(broken, [])
    invariants.stepped('n2', TICKS, NOTHING, { ...VIEW, role: 'leader' })
    assert.deepEqual(broken, ['election safety'])
  })

  it('a lease read on a leader that has been replaced', () => {
    const { invariants, broken } = watched()
    const read = (): void => {
      const served = { ...NOTHING, reads: [7] }
      invariants.stepped('n1', [{ type: 'readIndex', id: 7, now: 1 }], served, { ...VIEW, role: 'leader' })
    }
    read()
    assert.deepEqual(broken, [])
    invariants.stepped('n2', TICKS, NOTHING, { ...VIEW, role: 'leader', term: 2 })
    read()
    assert.deepEqual(broken, ['leases'])
  })

  it('a read that misses an entry committed before it arrived', () => {
    const { invariants, broken } = watched()
    const read = (id: number): Input[] => [{ type: 'readIndex', id }]
    invariants.stepped('n3', read(1), NOTHING, VIEW)
    const written = writing(entries(1, 'a'))
    for (const id of ['n1', 'n2']) {
      invariants.stepped(id, TICKS, written, { ...VIEW, lastIndex: 1 })
      invariants.logWritten(id, stateAt(written), true)
    }
    invariants.stepped('n1', TICKS, NOTHING, { ...VIEW, role: 'leader', lastIndex: 1, commitIndex: 1 })
    invariants.stepped('n3', read(2), { ...NOTHING, reads: [1] }, VIEW)
    assert.deepEqual(broken, [])
    invariants.stepped('n3', TICKS, { ...NOTHING, reads: [2] }, VIEW)
    assert.deepEqual(broken, ['read index'])
  })

  it('nothing when late votes elect a leader for a past term', () => {
    const { invariants, broken } = watched()
    const written = writing(entries(2, 'a'))
    for (const id of ['n1', 'n2']) {
      invariants.stepped(id, TICKS, written, { ...VIEW, term: 2, lastIndex: 1 })
      invariants.logWritten(id, stateAt(written), true)
    }
    invariants.stepped('n1', TICKS, NOTHING, {
      ...VIEW,
      role: 'leader',
      term: 2,
      lastIndex: 1,
      commitIndex: 1,
    })
    invariants.stepped('n3', TICKS, NOTHING, { ...VIEW, role: 'leader', term: 1 })
    assert.deepEqual(broken, [])
  })

  it('a leader without an entry that was committed before its term', () => {
    const { invariants, broken } = watched()
    const written = writing(entries(1, 'a'))
    for (const id of ['n1', 'n2']) {
      invariants.stepped(id, TICKS, written, { ...VIEW, lastIndex: 1 })
      invariants.logWritten(id, stateAt(written), true)
    }
    invariants.stepped('n1', TICKS, NOTHING, { ...VIEW, role: 'leader', lastIndex: 1, commitIndex: 1 })
    assert.deepEqual(broken, [])
    invariants.stepped('n3', TICKS, NOTHING, { ...VIEW, role: 'leader', term: 2 })
    assert.deepEqual(broken, ['leader completeness'])
  })

  it('a different entry with the same index and term', () => {
    const { invariants, broken } = watched()
    invariants.stepped('n1', TICKS, writing(entries(1, 'a')), { ...VIEW, lastIndex: 1 })
    invariants.stepped('n2', TICKS, writing(entries(1, 'b')), { ...VIEW, lastIndex: 1 })
    assert.deepEqual(broken, ['log matching'])
  })

  it('a committed entry that is not on a majority', () => {
    const { invariants, broken } = watched()
    const view = { ...VIEW, role: 'leader', lastIndex: 1 } as const
    invariants.stepped('n1', TICKS, writing(entries(1, 'a')), view)
    invariants.stepped('n1', TICKS, NOTHING, { ...view, commitIndex: 1 })
    assert.deepEqual(broken, ['commit'])
  })

  it('an index that decreases', () => {
    const { invariants, broken } = watched()
    const view = { ...VIEW, lastIndex: 1 }
    invariants.stepped('n1', TICKS, writing(entries(1, 'a')), { ...view, term: 2 })
    invariants.stepped('n1', TICKS, NOTHING, { ...view, term: 1 })
    assert.deepEqual(broken, ['terms'])
  })

  it('a promise that is not on disk', () => {
    const { invariants, broken } = watched()
    const reply: Message = { type: 'voteReply', from: 'n1', to: 'n2', term: 1, granted: true }
    invariants.sent(reply)
    assert.deepEqual(broken, ['promises kept'])
  })

  it('a promise lost in a restart', () => {
    const { invariants, broken } = watched()
    const found = {
      hardState: { currentTerm: 0, votedFor: undefined },
      boundary: LOG_START,
      last: LOG_START,
      termStarts: [],
      configurations: [],
      tail: [],
      tailPrevious: LOG_START,
      anchor: LOG_START,
      stateDirectory: 'state-1',
      held: [],
    }
    invariants.started('n1', found, 0)
    assert.deepEqual(broken, [])
    invariants.sent({ type: 'voteReply', from: 'n1', to: 'n2', term: 1, granted: true })
    broken.length = 0
    invariants.started('n1', found, 0)
    assert.deepEqual(broken, ['promises kept'])
  })

  it('an entry that is applied without being committed', () => {
    const { invariants, broken } = watched()
    const [entry] = entries(1, 'a')
    invariants.applied('n1', entry!, { revision: 0, succeeded: true, current: undefined, session: 0 }, 'x')
    assert.ok(broken.includes('state machine safety'))
  })
})

describe('the ledger detects', () => {
  const START = { revision: 1, compacted: 0, promised: [] }
  const put = (key: string, value: string): ClientRequest => ({ type: 'put', key, value })

  function entryOf(index: number, sequence: number, key: string, value: string, session = 7): LogEntry {
    const operation = { type: 'put', key: Buffer.from(key), value: Buffer.from(value) } as const
    const data = encodeCommand({ session, sequence, firstUnacked: 1, operation })
    return { index, term: 1, kind: EntryKind.Command, data, checksum: 0, encoded: data, size: data.length }
  }

  function ledger(): { ledger: Ledger; broken: string[] } {
    const broken: string[] = []
    return { ledger: new Ledger((rule) => broken.push(rule)), broken }
  }

  const done = (revision: number) => ({ revision, succeeded: true, current: undefined, session: 0 })

  it('a missing acknowledged write', () => {
    const { ledger: books, broken } = ledger()
    books.responded(put('k', 'v'), { revision: 2 }, START)
    assert.deepEqual(broken, ['acknowledged writes'])
  })

  it('a write that is applied twice', () => {
    const { ledger: books, broken } = ledger()
    books.applied(entryOf(1, 1, 'k', 'v'), done(2))
    books.applied(entryOf(2, 1, 'k', 'v'), done(3))
    assert.deepEqual(broken, ['applied once'])
  })

  it('a write without a session that is applied twice', () => {
    const { ledger: books, broken } = ledger()
    books.applied(entryOf(1, 0, 'k', 'v', 0), done(2))
    books.applied(entryOf(2, 0, 'k', 'w', 0), done(3))
    assert.deepEqual(broken, [])
    books.applied(entryOf(3, 0, 'k', 'v', 0), done(4))
    assert.deepEqual(broken, ['applied once'])
  })

  it('a read that misses an acknowledged but unapplied fast write', () => {
    const { ledger: books, broken } = ledger()
    books.fastWriteAcknowledged(put('k', 'v'), START)
    const nothing = { revision: 1, entries: [undefined] }
    books.responded({ type: 'get', keys: ['other'], stale: false }, nothing, books.now)
    assert.deepEqual(broken, [])
    books.responded({ type: 'get', keys: ['k'], stale: false }, nothing, books.now)
    assert.deepEqual(broken, ['real-time order'])
  })

  it('a write that was refused but applied', () => {
    const { ledger: books, broken } = ledger()
    books.refused(put('k', 'v'), 'UNAVAILABLE')
    books.applied(entryOf(1, 1, 'k', 'v'), done(2))
    assert.deepEqual(broken, ['no false failure'])
  })

  it('a stale read', () => {
    const { ledger: books, broken } = ledger()
    books.applied(entryOf(1, 1, 'k', 'v'), done(2))
    books.responded(put('k', 'v'), { revision: 2 }, START)
    books.responded(
      { type: 'get', keys: ['k'], stale: true },
      { revision: 1, entries: [undefined] },
      books.now,
    )
    assert.deepEqual(broken, [])
    books.responded(
      { type: 'get', keys: ['k'], stale: false },
      { revision: 1, entries: [undefined] },
      books.now,
    )
    assert.deepEqual(broken, ['real-time order'])
  })

  it('a read of a value that never existed', () => {
    const { ledger: books, broken } = ledger()
    books.applied(entryOf(1, 1, 'k', 'v'), done(2))
    const seen = { value: 'w', createRevision: 2, modRevision: 2, version: 1 }
    books.responded({ type: 'get', keys: ['k'], stale: false }, { revision: 2, entries: [seen] }, START)
    assert.deepEqual(broken, ['acknowledged writes'])
  })

  describe('in reads of an older revision', () => {
    const entry = (value: string, modRevision: number) => ({
      value,
      createRevision: 2,
      modRevision,
      version: modRevision - 1,
    })
    const at = (revision: number): ClientRequest => ({ type: 'get', keys: ['k'], stale: false, revision })

    function written() {
      const books = ledger()
      for (const [i, value] of ['a', 'b', 'c'].entries())
        books.ledger.applied(entryOf(i + 1, i + 1, 'k', value), done(i + 2))
      const operation = { type: 'compact', revision: 3 } as const
      const data = encodeCommand({ session: 7, sequence: 4, firstUnacked: 1, operation })
      books.ledger.applied({ ...entryOf(4, 4, 'k', 'd'), data }, done(4))
      return books
    }

    it('nothing when the read is correct', () => {
      const { ledger: books, broken } = written()
      books.responded(at(3), { revision: 3, entries: [entry('b', 3)] }, books.now)
      books.responded(at(2), { revision: 2, entries: [entry('a', 2)] }, START)
      books.refused(at(2), 'COMPACTED')
      assert.deepEqual(broken, [])
    })

    it('a wrong value, version or revision', () => {
      for (const answer of [
        { revision: 3, entries: [entry('a', 3)] },
        { revision: 3, entries: [{ ...entry('b', 3), version: 1 }] },
        { revision: 4, entries: [entry('c', 4)] },
      ]) {
        const { ledger: books, broken } = written()
        books.responded(at(3), answer, books.now)
        assert.deepEqual(broken, ['history'], JSON.stringify(answer))
      }
    })

    it('a compacted revision that is served, and an uncompacted one that is refused', () => {
      const { ledger: books, broken } = written()
      books.responded(at(2), { revision: 2, entries: [entry('a', 2)] }, books.now)
      books.refused(at(3), 'COMPACTED')
      books.refused(at(3), 'INVALID_ARGUMENT')
      assert.deepEqual(broken, ['history', 'history', 'history'])
    })
  })

  describe('in the rows on disk', () => {
    const change = (key: string, revision: number, value?: string, version = 1): StoredChange => {
      const numbers = value === undefined ? { createRevision: 0, version: 0 } : { createRevision: 2, version }
      return { key, revision, value, ...numbers }
    }
    const first = change('k', 2, 'a')
    const second = change('k', 3, 'b', 2)
    const deletion = change('k', 4)
    const other = { ...change('l', 5, 'c'), createRevision: 5 }

    function problem(compactedRevision: number, ...stored: StoredChange[]): string | undefined {
      const { ledger: books } = ledger()
      books.applied(entryOf(1, 1, 'k', 'a'), done(2))
      books.applied(entryOf(2, 2, 'k', 'b'), done(3))
      const operation = { type: 'delete', key: Buffer.from('k') } as const
      const data = encodeCommand({ session: 7, sequence: 3, firstUnacked: 1, operation })
      books.applied({ ...entryOf(3, 3, 'k', ''), data }, done(4))
      books.applied(entryOf(4, 4, 'l', 'c'), done(5))
      return books.storedProblem(stored, 5, compactedRevision)
    }

    it('nothing when at least all readable rows are present', () => {
      assert.equal(problem(0, first, second, deletion, other), undefined)
      assert.equal(problem(3, second, deletion, other), undefined)
      assert.equal(problem(3, other, deletion, first, second), undefined)
      assert.equal(problem(4, other), undefined)
      assert.equal(problem(4, deletion, second, other), undefined)
    })

    it('a missing or different row', () => {
      assert.match(problem(2, second, deletion, other)!, /k at revision 2 is missing/)
      assert.match(problem(3, second, other)!, /k at revision 4 is missing/)
      assert.match(problem(4, deletion)!, /l at revision 5 is missing/)
      assert.match(problem(4, { ...other, value: 'd' })!, /l at revision 5 is {/)
      assert.match(problem(4, { ...other, createRevision: 2 })!, /l at revision 5 is {/)
    })

    it('a key that reappears because its deletion was lost', () => {
      assert.match(problem(5, first, other)!, /deleted key k reappeared: .* revision 2/)
    })
  })
})

describe('the verdict', () => {
  const written: RecordedOp = {
    process: 'c1',
    request: { type: 'put', key: 'k', value: 'v' },
    outcome: { type: 'ok', response: { revision: 1 } },
    startedAt: 1,
    ended: 2,
  }
  const read: RecordedOp = {
    process: 'c2',
    request: { type: 'get', keys: ['k'], stale: false },
    outcome: { type: 'ok', response: { revision: 0, entries: [undefined] } },
    startedAt: 3,
    ended: 4,
  }

  it('rejects a read that misses an acknowledged write, unless it is a stale read', () => {
    assert.match(problemOf([written, read])!, /not linearizable|violation/i)
    const stale: RecordedOp = { ...read, request: { type: 'get', keys: ['k'], stale: true } }
    assert.equal(problemOf([written, stale]), undefined)
  })

  it('allows a write with an unknown outcome to be applied or not', () => {
    const unknown: RecordedOp = {
      ...written,
      outcome: { type: 'unknown', code: 'OUTCOME_UNKNOWN', message: '' },
    }
    assert.equal(problemOf([unknown, read]), undefined)
  })
})
