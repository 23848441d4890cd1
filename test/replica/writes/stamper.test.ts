import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { systemClock } from '../../../src/common/clock.ts'
import { EntryKind } from '../../../src/raft/types.ts'
import { ownEntry, type PendingWrite } from '../../../src/replica/pending.ts'
import { Stamper } from '../../../src/replica/writes/stamper.ts'
import { decodeTimeStamp, encodeTimeStamp, readTimeOfDay } from '../../../src/wire/log/command.ts'

const entryOf = (kind: EntryKind): PendingWrite => ownEntry(kind, new Uint8Array(0))
const WRITE = entryOf(EntryKind.Command)

/** Returns a function that stamps a batch at a time. A stamp is shown as its cluster time and its time of day. */
function stamping(): (atMs: number, ...batch: PendingWrite[]) => string {
  let nowMs = 0
  const stamper = new Stamper({ ...systemClock(), timeOfDay: () => nowMs })
  const show = ({ kind, data }: PendingWrite): string =>
    kind === EntryKind.Time ? `${decodeTimeStamp(data)}@${readTimeOfDay(data)}` : 'entry'
  return (atMs, ...batch) => {
    nowMs = atMs
    return stamper.stamp(batch).map(show).join(' ')
  }
}

describe('Stamper', () => {
  it('adds a stamp after a pause, and after the clock was set back', () => {
    const stamp = stamping()
    assert.equal(stamp(5000, WRITE, WRITE), '0@5000 entry entry')
    assert.equal(stamp(6500, WRITE), 'entry')
    assert.equal(stamp(6501, WRITE), '0@6501 entry')
    assert.equal(stamp(6000, WRITE), '0@6000 entry')
  })

  it('uses a regular stamp instead of adding one', () => {
    const stamp = stamping()
    assert.equal(stamp(5000, ownEntry(EntryKind.Time, encodeTimeStamp(7, 1)), WRITE), '7@5000 entry')
    assert.equal(stamp(6000, WRITE), 'entry')
  })

  it('stamps again after the feature level rises', () => {
    const batch = [WRITE, entryOf(EntryKind.FeatureLevel), WRITE]
    assert.equal(stamping()(5000, ...batch), '0@5000 entry entry 0@5000 entry')
  })

  it('adds nothing for entries that change no keys', () => {
    const idle = [EntryKind.Session, EntryKind.ArchiveOrStandby, EntryKind.Expiry].map(entryOf)
    assert.equal(stamping()(5000, ...idle), 'entry entry entry')
  })
})
