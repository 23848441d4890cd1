import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BUSY_STAMP_MS, IDLE_STAMP_MS } from '../../../src/replica/writes/own-entries.ts'
import { DriverFixture, RecordedWrite } from '../support/driven.ts'

describe("the leader's timestamps", () => {
  it('go through the log, when busy, and for a peer that needs a digest to compare', async () => {
    const driven = await DriverFixture.leading()
    driven.driver.write(new RecordedWrite('k'))
    await driven.clock.advance(BUSY_STAMP_MS + 100)
    const first = driven.machine.clusterTimeMs
    assert.ok(first >= BUSY_STAMP_MS, `${first}`)
    await driven.clock.advance(2 * IDLE_STAMP_MS)
    assert.equal(driven.machine.clusterTimeMs, first)
    for (const listener of driven.events.peerConnected.listeners) listener()
    await driven.clock.advance(BUSY_STAMP_MS)
    const second = driven.machine.clusterTimeMs
    assert.ok(second > first)
    await driven.clock.advance(2 * IDLE_STAMP_MS)
    assert.equal(driven.machine.clusterTimeMs, second)
  })

  it('are not written by a former leader', async () => {
    const driven = await DriverFixture.leading(['n1', 'n2', 'n3'])
    await driven.depose()
    const appends = driven.log.appends.length
    const { term } = driven.driver.status
    for (let i = 0; i < 30; i++) {
      await driven.clock.advance(50)
      await driven.receive({ type: 'heartbeat', from: 'n2', to: 'n1', term, leaderCommit: 0, readContext: 0 })
    }
    assert.equal(driven.log.appends.length, appends)
  })
})
