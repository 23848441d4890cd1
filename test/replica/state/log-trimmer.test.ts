import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { LogTrimmer, type LogTrimmerDeps } from '../../../src/replica/state/log-trimmer.ts'

const KEEP_BYTES = 10
const MiB = 1024 * 1024

/** A log with one byte per entry, and a leader with one follower. */
class Fixture {
  readonly checkpointer = { index: 0 }
  readonly follower = { id: 'n2', matchIndex: 0 }
  readonly space = { liveBytes: 0 }
  leads = true
  bytes = 100
  lastIndex = 0
  heldIndex = Infinity
  readonly trimmer: LogTrimmer

  constructor() {
    const setting = this as Fixture
    const parts = {
      checkpointer: this.checkpointer,
      state: { machine: { space: this.space } },
      log: {
        get bytes() {
          return setting.bytes
        },
        trimPoint(upTo: number, keepBytes: number) {
          const index = Math.min(upTo, setting.lastIndex - keepBytes)
          return index > 0 ? { index, term: 1, checksum: 0 } : undefined
        },
      },
      raft: { view: () => ({ firstIndex: 1, followers: this.leads ? [this.follower] : [] }) },
      snapshots: {
        get heldIndex() {
          return setting.heldIndex
        },
      },
    }
    this.trimmer = new LogTrimmer(parts as unknown as LogTrimmerDeps, KEEP_BYTES)
  }

  /** Returns the trim index once everything so far is checkpointed. */
  trimAt(lastIndex: number): number | undefined {
    this.lastIndex = this.checkpointer.index = lastIndex
    return this.trimmer.due()?.index
  }
}

describe('log trimming', () => {
  it('stays behind the checkpoint by the configured amount, and runs once per checkpoint', () => {
    const setting = new Fixture()
    assert.equal(setting.trimAt(5), undefined)
    assert.equal(setting.trimAt(100), 90)
    assert.equal(setting.trimmer.due(), undefined)
  })

  it('keeps the entries needed by a follower that is receiving a snapshot, until it catches up', () => {
    const setting = new Fixture()
    setting.heldIndex = 40
    assert.equal(setting.trimAt(100), 40)
    setting.heldIndex = Infinity
    setting.follower.matchIndex = 40
    setting.trimmer.snapshotSent('n2')
    assert.equal(setting.trimAt(200), 40, 'it has the snapshot, and lacks everything since')
    setting.follower.matchIndex = 150
    assert.equal(setting.trimAt(300), 150)
    setting.follower.matchIndex = 390
    assert.equal(setting.trimAt(400), 390, 'it has what goes: it has caught up')
    assert.equal(setting.trimAt(500), 490, 'and is a follower like any other')
  })

  it('retains more for the snapshot of a larger store', () => {
    const setting = new Fixture()
    setting.heldIndex = 40
    setting.space.liveBytes = 20_000 * MiB
    setting.bytes = 9000 * MiB
    assert.equal(setting.trimAt(100), 40)
    setting.bytes = 11_000 * MiB
    assert.equal(setting.trimAt(200), 190)
  })

  it('gives up on a follower that makes no progress, rather than fill the disk for it', () => {
    const setting = new Fixture()
    setting.follower.matchIndex = 40
    setting.trimmer.snapshotSent('n2')
    assert.deepEqual(
      [100, 200, 300].map((index) => setting.trimAt(index)),
      [40, 40, 40],
    )
    setting.follower.matchIndex = 41
    assert.deepEqual(
      [400, 500, 600].map((index) => setting.trimAt(index)),
      [41, 41, 41],
      'slow, but it lives',
    )
    assert.equal(setting.trimAt(700), 690)
  })

  it('does not wait for a follower that was not sent a snapshot', () => {
    const setting = new Fixture()
    setting.follower.matchIndex = 1
    assert.equal(setting.trimAt(100), 90)
  })

  it('stops waiting if this node is no longer leader or already retains too much', () => {
    for (const change of [{ leads: false }, { bytes: 513 * MiB }]) {
      const setting = new Fixture()
      setting.follower.matchIndex = 40
      setting.trimmer.snapshotSent('n2')
      assert.equal(setting.trimAt(100), 40)
      Object.assign(setting, change)
      assert.equal(setting.trimAt(200), 190)
      Object.assign(setting, { leads: true, bytes: 100 })
      assert.equal(setting.trimAt(300), 290, 'it has to be brought another one anyway')
    }
  })
})
