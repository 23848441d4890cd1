import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import type { DiskImage } from '../../../campaigns/sim/engine/disk.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'

const MiB = 1024 * 1024
const EMPTY_DISK: DiskImage = { databases: new Map(), files: new Map(), slotFiles: new Map() }

describe('a leader whose disk hangs', () => {
  it('is replaced within a few election timeouts, and clients are served', () =>
    outsidePromises(() => {
      for (const seed of [2]) {
        const calm = CalmCluster.underLoad(seed, 3)
        const { world } = calm
        calm.advance(4000)
        const old = world.leader
        assert.ok(old !== undefined)
        world.node(old).disk.behavior.hangs = true
        // Two timeouts until it gives up, two until the others notice, one for the election, and a few more for a
        // split vote.
        calm.advance(10 * world.plan.electionMs)
        assert.notEqual(world.leader, old, `seed ${seed}`)
        const from = world.history.length
        calm.advance(3000)
        assert.ok(calm.outcomesSince(from).includes('ok'), `seed ${seed}: nobody is served`)
        const next = world.leader
        world.node(old).disk.behavior.hangs = false
        calm.advance(2500)
        assert.equal(world.leader, next, `seed ${seed}: its return disturbs the new leader`)
      }
    }))
})

describe('a leader that is low on disk space', () => {
  it('refuses writes with a definite error, and accepts them again once there is space', () =>
    outsidePromises(() => {
      const calm = CalmCluster.underLoad(4, 3)
      const { world } = calm
      calm.advance(4000)
      for (const node of world.nodes) node.disk.behavior.freeBytes = 100 * MiB
      calm.advance(2500)
      const from = world.history.length
      calm.advance(4000)
      const during = world.history.slice(from)
      const puts = during.filter(({ request }) => request.type === 'put' || request.type === 'cas')
      assert.ok(puts.length > 0)
      // Followers may hold a copy of each client's first fast write. Once that is refused, the client sends no more
      // fast writes.
      const uncertain = new Set<string>()
      for (const { process, request, outcome } of puts) {
        const client = process.split('.')[0]!
        const isFirst = 'fast' in request && request.fast === true && !uncertain.has(client)
        if (isFirst && outcome.type === 'unknown') uncertain.add(client)
        else assert.equal(outcome.type === 'failed' && outcome.code, 'RESOURCE_EXHAUSTED')
      }
      const others = during.filter(({ request }) => request.type === 'get' || request.type === 'delete')
      const served = others.filter(({ outcome }) => outcome.type === 'ok')
      assert.ok(served.some(({ request }) => request.type === 'get'))
      assert.ok(served.some(({ request }) => request.type === 'delete'))
      for (const { outcome } of others) {
        assert.notEqual(outcome.type !== 'ok' && outcome.code, 'RESOURCE_EXHAUSTED')
      }
      for (const node of world.nodes) node.disk.behavior.freeBytes = 1000 * MiB
      calm.advance(3000)
      const after = world.history.length
      calm.advance(3000)
      assert.ok(
        world.history
          .slice(after)
          .some(({ request, outcome }) => request.type === 'put' && outcome.type === 'ok'),
      )
    }))
})

describe('a node whose disk is rolled back', () => {
  it('does not participate if a running peer knows of its newer state, and no acknowledged write is lost', () =>
    outsidePromises(() => {
      for (const seed of [4, 6, 16, 36]) {
        const calm = CalmCluster.underLoad(seed, 3)
        const { world } = calm
        const dice = Rng.of(seed, 'older copies')
        calm.advance(dice.between(1500, 4000))
        const [node, ignorant] = dice.shuffled(world.nodes)
        const copy = node!.disk.image()
        // The node that was down while the copied node advanced cannot tell that the copy is old.
        if (dice.chance(0.5)) ignorant!.crash(false)
        if (dice.chance(0.5)) {
          node!.crash(dice.chance(0.5))
          node!.start()
        }
        calm.advance(dice.between(1000, 4000))
        node!.crash(dice.chance(0.5))
        calm.advance(dice.between(0, 500))
        ignorant!.start()
        const from = world.history.length
        node!.startOnOlderCopy(copy)
        calm.advance(4 * world.plan.electionMs + 2000)
        assert.equal(node!.onOlderCopy, false, `seed ${seed}: it was not noticed`)
        calm.advance(3000)
        assert.ok(calm.outcomesSince(from).includes('ok'), `seed ${seed}: nobody is served`)
      }
    }))
})

describe('two of three nodes that lose their disks', () => {
  it("do not form a new cluster without the third node's data", () =>
    outsidePromises(() => {
      for (const thirdRuns of [true, false]) {
        const calm = new CalmCluster(1, 3)
        const { world } = calm
        const empty = EMPTY_DISK
        calm.waitFor(calm.client('a').put('a', '1'))
        const [one, two, three] = world.nodes
        one!.crash(false)
        two!.crash(false)
        if (!thirdRuns) three!.crash(false)
        // Messages they sent earlier must not be attributed to the empty disks.
        calm.advance(20 * world.plan.latencyMs)
        for (const node of [one!, two!]) node.startOnOlderCopy(empty)
        calm.advance(10 * world.plan.electionMs)
        three!.start()
        calm.advance(10 * world.plan.electionMs)
        assert.equal(world.leader, undefined)
        assert.deepEqual(
          [one!, two!].map(({ replica }) => replica!.view().term),
          [0, 0],
        )
      }
    }))
})
