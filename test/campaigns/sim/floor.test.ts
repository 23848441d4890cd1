import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { FloorCheck } from '../../../campaigns/sim/floor.ts'
import { DEFAULT_PLAN } from '../../../campaigns/sim/plan.ts'
import { scenarioOf } from '../../../campaigns/sim/scenario.ts'
import { encodeFeatureLevel, NEWEST_LEVEL, OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'

describe('a new cluster', () => {
  it('reaches the oldest level while a member is down', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3)
      const { world } = calm
      // Empty founders wait for each other, so the member can fail only once the first election has begun.
      const candidate = () => world.nodes.find(({ replica }) => replica?.status.role === 'candidate')
      assert.ok(world.until(10_000, () => candidate() !== undefined))
      world.nodes.find((node) => node !== candidate())!.crash(false)
      calm.advance(5000)
      calm.waitFor(calm.client('a').increment('x'))
      assert.equal(world.leaderNode!.replica!.machine.featureLevel, OLDEST_LEVEL)
    }))

  it('accepts a write before its leader has applied that level', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3)
      const { world } = calm
      world.until(10_000, () => world.leader !== undefined)
      assert.ok(world.leaderNode!.replica!.machine.featureLevel < OLDEST_LEVEL)
      assert.notEqual(calm.waitFor(world.writeAsRoot({ type: 'delete', key: Buffer.from('x') })), undefined)
    }))

  it('does not form with a node below that level', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3, ['n2'])
      const { world } = calm
      // The command line refuses this setting, but peers then see what they would of 0.6.0.
      world.node('n2').configure({ maxFeatureLevel: OLDEST_LEVEL - 1 })
      world.node('n2').start()
      calm.advance(5000)
      assert.equal(world.invariants.leaders.size, 0)
    }))

  it('writes one entry for the level, and is then idle', () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 3)
      calm.advance(1500)
      const { replica } = calm.world.node('n1')
      const { featureLevel, lastIndex } = replica!.view()
      calm.advance(500)
      assert.deepEqual([featureLevel, replica!.view().lastIndex - lastIndex], [NEWEST_LEVEL, 0])
    }))
})

describe('the check of the floor', () => {
  const entry = (kind: EntryKind, term: number) =>
    ({ kind, term, index: 2, data: encodeFeatureLevel(OLDEST_LEVEL) }) as LogEntry

  it("reports a client's entry that precedes the rise in its term, or is applied below the floor", () => {
    const found: string[] = []
    const check = new FloorCheck((what) => found.push(what))
    for (const kind of [EntryKind.NoOp, EntryKind.FeatureLevel, EntryKind.Command])
      check.appended(entry(kind, 1), 0)
    check.appended(entry(EntryKind.Command, 2), 0)
    check.appended(entry(EntryKind.Command, 3), OLDEST_LEVEL)
    check.applied(entry(EntryKind.Session, 3), OLDEST_LEVEL)
    check.applied(entry(EntryKind.Session, 3), 6)
    assert.deepEqual(found, [
      'appended entry 2 before it raised the level in term 2',
      'applied entry 2 at level 6',
    ])
  })

  it('is exercised by writes, transfers and crashes in the first terms', async () => {
    const situations = ['crashes', 'transfers', 'writes at a leader', 'writes at a successor']
    const missing = new Set(situations.map((what) => `floor: ${what} below it`))
    const options = { ...DEFAULT_PLAN, nodes: [3], faults: ['first-elections'], troubleMs: 5000 }
    for (let seed = 1; seed <= 10 && missing.size > 0; seed++) {
      const { breach, requests } = await scenarioOf(seed, options).run()
      assert.equal(breach, undefined, `seed ${seed}: ${breach?.what}`)
      for (const situation of Object.keys(requests)) missing.delete(situation)
    }
    assert.deepEqual([...missing], [])
  })
})
