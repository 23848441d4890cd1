import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { decodeFeatureLevel, encodeFeatureLevel, OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import { EntryKind, type Role } from '../../../src/raft/types.ts'
import {
  BUSY_STAMP_MS,
  DORMANT_STAMP_MS,
  IDLE_STAMP_MS,
  MAX_STAMP_STEP_MS,
  ownEntries,
} from '../../../src/replica/writes/own-entries.ts'
import { decodeCommand, decodeTimeStamp } from '../../../src/wire/log/command.ts'
import { FeatureLevels } from '../../../src/replica/peers/feature-levels.ts'
import { ManualClock, SkewedClock } from '../../support/manual-clock.ts'

/** A leader whose newest stamp is `stampMs`, and that compacts to `revision`. */
function leader(stampMs: number, revision?: number, levels = { common: OLDEST_LEVEL as number }) {
  const clock = new SkewedClock()
  const compactions = { due: () => revision, isPressed: false, isWaiting: false }
  const own = ownEntries(clock, compactions, levels, (count) => new Uint8Array(count))
  const applied = { index: 9, term: 3, checksum: 0 }
  const state = {
    applied,
    clusterTimeMs: stampMs,
    featureLevel: OLDEST_LEVEL as number,
    sessionCount: 1,
    leases: { longCount: 0 },
    archiveAndStandby: {},
    lineage: { identity: new Uint8Array(16) },
    accessControl: { enabled: false },
  }
  const due = (role: Role = 'leader') =>
    own({ role, term: applied.term, leader: 'n1' }, state as unknown as StateMachine)
  due()
  const stamp = (busy: boolean): number | undefined => {
    if (busy) applied.index++
    const [first] = due()
    if (first !== undefined) applied.index++
    return first && decodeTimeStamp(first.data)
  }
  return { clock, compactions, due, stamp, applied, state, pass: (ms: number) => clock.pass(ms) }
}

describe('an idle leader', () => {
  it('adds one stamp after its wall clock was set back', () => {
    const { clock, pass, stamp } = leader(0)
    pass(BUSY_STAMP_MS)
    stamp(true)
    clock.skewMs = -3_600_000
    const stamps = [1, 2].map(() => (pass(BUSY_STAMP_MS), stamp(false)))
    assert.deepEqual(stamps, [2 * BUSY_STAMP_MS, undefined])
  })
})

describe('a leader that has applied nothing of its term', () => {
  /** Returns the kinds of its entries, or the level for a rise. One other member is down. */
  function elected(state: { featureLevel: number; lineage: object }) {
    const machine = { applied: { index: 0, term: 0 }, archiveAndStandby: {} }
    const others = [{ id: 'n2', connected: false, featureLevel: 0 }]
    const own = ownEntries(
      new ManualClock(),
      { due: () => undefined, isPressed: false, isWaiting: false },
      new FeatureLevels(OLDEST_LEVEL + 1, { machine: state as StateMachine }, () => others),
      (count) => new Uint8Array(count),
    )
    return (term: number, role: Role = 'leader') =>
      own({ role, term, leader: 'n1' }, { ...machine, ...state } as unknown as StateMachine).map(
        ({ kind, data }) => (kind === EntryKind.FeatureLevel ? `level ${decodeFeatureLevel(data)}` : kind),
      )
  }
  const RISE = `level ${OLDEST_LEVEL}`

  it('proposes the oldest level and then an identity, once per term, without waiting for other members', () => {
    const state = { featureLevel: 0, lineage: {} }
    const entriesIn = elected(state)
    const both = [RISE, EntryKind.ArchiveOrStandby]
    assert.deepEqual(entriesIn(1, 'candidate'), [])
    assert.deepEqual([entriesIn(1), entriesIn(1), entriesIn(2)], [both, [], both])
    state.featureLevel = OLDEST_LEVEL
    assert.deepEqual(entriesIn(3), [EntryKind.ArchiveOrStandby])
    state.lineage = { identity: new Uint8Array(16) }
    assert.deepEqual(entriesIn(4), [])
  })

  it('proposes the oldest level for a state that already has an identity', () => {
    const entriesIn = elected({ featureLevel: OLDEST_LEVEL - 1, lineage: { identity: new Uint8Array(16) } })
    assert.deepEqual([entriesIn(1), entriesIn(1)], [[RISE], []])
  })
})

describe("a leader's timestamps", () => {
  it('continue from the last one in the log, frequently when busy and rarely when idle', () => {
    const { stamp, pass } = leader(100)
    pass(BUSY_STAMP_MS)
    assert.equal(stamp(false), 100 + BUSY_STAMP_MS, 'a new leader takes itself for busy')
    pass(BUSY_STAMP_MS - 1)
    assert.equal(stamp(false), undefined)
    assert.equal(stamp(true), undefined)
    pass(1)
    assert.equal(stamp(false), 100 + 2 * BUSY_STAMP_MS, 'there was work meanwhile')
    pass(IDLE_STAMP_MS)
    assert.equal(stamp(false), 100 + 2 * BUSY_STAMP_MS + IDLE_STAMP_MS)
    assert.equal(stamp(false), undefined)
  })

  it('come every ten minutes while nothing waits on time', () => {
    const { stamp, pass, state, compactions } = leader(0)
    pass(BUSY_STAMP_MS)
    stamp(false)
    state.sessionCount = 0
    pass(DORMANT_STAMP_MS - 1)
    assert.equal(stamp(false), undefined)
    pass(1)
    assert.equal(stamp(false), BUSY_STAMP_MS + MAX_STAMP_STEP_MS)
    for (const [name, owner, waiting] of [
      ['sessionCount', state, 1],
      ['longCount', state.leases, 1],
      ['archive', state.archiveAndStandby, {}],
      ['isWaiting', compactions, true],
    ] as const) {
      const before: unknown = Reflect.get(owner, name)
      pass(IDLE_STAMP_MS)
      assert.equal(stamp(false), undefined)
      Reflect.set(owner, name, waiting)
      assert.notEqual(stamp(false), undefined, name)
      Reflect.set(owner, name, before)
    }
  })

  it('take one bounded step after a long sleep: sessions must not all expire at once', () => {
    const { stamp, pass } = leader(100)
    pass(3_600_000)
    assert.equal(stamp(true), 100 + MAX_STAMP_STEP_MS)
    pass(BUSY_STAMP_MS)
    assert.equal(stamp(true), 100 + MAX_STAMP_STEP_MS + BUSY_STAMP_MS)
  })

  it('carry compactions that are due, and stop when leadership is lost', () => {
    const { due, pass } = leader(0, 7)
    pass(IDLE_STAMP_MS)
    const [, compaction] = due()
    assert.deepEqual(decodeCommand(compaction!.data).operation, { type: 'compact', revision: 7 })
    pass(IDLE_STAMP_MS)
    assert.deepEqual(due('follower'), [])
  })

  it('do not wait for the idle interval while a full node needs a compaction', () => {
    const { compactions, due, pass, stamp } = leader(0)
    pass(BUSY_STAMP_MS)
    stamp(false)
    pass(BUSY_STAMP_MS)
    compactions.isPressed = true
    assert.deepEqual(due(), [])
    compactions.due = () => 7
    assert.equal(due().length, 2)
  })

  it('compact as root while access control is on, because nobody else may', () => {
    const { due, pass, state } = leader(0, 7)
    const users = [false, true].map((enabled) => {
      state.accessControl = { enabled }
      pass(IDLE_STAMP_MS)
      return decodeCommand(due()[1]!.data).user
    })
    assert.deepEqual(users, [undefined, 'root'])
  })
})

describe('the feature level', () => {
  it('is raised once when all members support a higher one, and by the next leader if that entry was lost', () => {
    const next = OLDEST_LEVEL + 1
    const n2 = { id: 'n2', connected: true, featureLevel: OLDEST_LEVEL as number }
    const n3 = { id: 'n3', connected: false, featureLevel: next }
    const machine = { featureLevel: OLDEST_LEVEL } as StateMachine
    const levels = new FeatureLevels(next, { machine }, () => [n2, n3])
    const { due, applied, state } = leader(0, undefined, levels)
    assert.deepEqual(due(), [])
    n2.featureLevel = next + 1
    assert.deepEqual(due(), [], 'n3 may come back with an older release')
    n3.connected = true
    assert.deepEqual(due('follower'), [])
    const raised = (): Uint8Array[] =>
      due().map(({ kind, data }) => (assert.equal(kind, EntryKind.FeatureLevel), data))
    assert.deepEqual(
      [raised(), raised()],
      [[encodeFeatureLevel(next)], []],
      'it is in the log: an idle cluster writes no second one',
    )
    applied.term++
    assert.deepEqual(raised(), [encodeFeatureLevel(next)])
    state.featureLevel = next
    applied.term++
    assert.deepEqual(raised(), [])
  })
})
