import assert from 'node:assert/strict'
import { membersOf } from '../../../src/raft/configuration.ts'
import { Chaos, type ChaosCounts, type ChaosOptions } from './chaos.ts'

const ACTIONS = 6000

/**
 * One random run: faults with every invariant checked after every step, then recovery, after which there must be one
 * leader and all members must match it. Throws on any violation.
 */
export function runSeed(seed: number, options: ChaosOptions): ChaosCounts {
  const chaos = new Chaos(seed, options)
  chaos.run(ACTIONS)
  chaos.recover()
  const { leaders, servers } = chaos.cluster
  assert.equal(leaders.length, 1, 'after all trouble one server leads')
  const { lastIndex, configurations } = leaders[0]!.view
  for (const member of membersOf(configurations.at(-1)!.configuration)) {
    const { id, view, values } = servers.get(member)!
    assert.equal(view.lastApplied, lastIndex, `${id} has applied everything`)
    assert.deepEqual(values, leaders[0]!.values, `${id} holds what the leader holds`)
  }
  return chaos.counts
}
