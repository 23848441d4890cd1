import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Level } from '../../../src/kv/feature-level.ts'
import { ReplicaEvents } from '../../../src/replica/events.ts'
import { type SegmentSwitchDeps, switchToSegments } from '../../../src/replica/state/segment-switch.ts'

describe('the switch to segments', () => {
  it('happens once, when a checkpoint has the feature level', () => {
    const events = new ReplicaEvents(assert.ifError)
    const machine = { featureLevel: 0, applied: { index: 0 } }
    const checkpointer = { index: 0 }
    let switches = 0
    const directory = { useSegments: () => Promise.resolve(void switches++) }
    const state = { machine } as SegmentSwitchDeps['state']
    switchToSegments({ checkpointer, directory, events, state }, assert.ifError)
    const switchesAfter = (featureLevel: number, applied: number, checkpointed: number): number => {
      Object.assign(machine, { featureLevel, applied: { index: applied } })
      checkpointer.index = checkpointed
      for (const listener of events.ticked.listeners) (listener as () => void)()
      return switches
    }
    assert.equal(switchesAfter(Level.Segments - 1, 5, 5), 0)
    assert.equal(switchesAfter(Level.Segments, 7, 5), 0)
    assert.equal(switchesAfter(Level.Segments, 9, 7), 1)
    assert.equal(switchesAfter(Level.Segments, 9, 9), 1)
  })
})
