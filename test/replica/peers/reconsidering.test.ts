import assert from 'node:assert/strict'
import { it } from 'node:test'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { Peers } from '../../../src/replica/peers/peers.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'
import { until } from '../../support/until.ts'
import { startLoneReplica } from '../support/lone-replica.ts'

it('a node reconsiders its peers when it applies a higher feature level, and not at every tick', async (t) => {
  const hasLevel: boolean[] = []
  const spy = t.mock.method(Peers.prototype, 'reconsider', function (this: Peers) {
    hasLevel.push(this.levels.allows(NEWEST_LEVEL))
  })
  const clock = new ManualClock()
  const { replica } = await startLoneReplica('n1=127.0.0.1:8001', new MemoryDisk(), clock)
  const settled = (what: string, isDone: () => boolean) => until(what, () => clock.settle().then(isDone))
  await clock.advance(3000)
  await settled('the level', () => replica.machine.featureLevel === NEWEST_LEVEL)
  const calls = spy.mock.callCount()
  await clock.advance(3000)
  const seen = [hasLevel.at(-1), spy.mock.callCount()]
  let isStopped = false
  void replica.stop().then(() => (isStopped = true))
  await settled('the stop', () => isStopped)
  assert.deepEqual(seen, [true, calls])
})
