import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeConfig } from '../../../src/config/config.ts'
import { conditionsOf } from '../../../src/replica/health/conditions.ts'
import { MANUAL_HOLD_MS } from '../../../src/replica/speed/speed-monitor.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

const DEFAULTS = (): Partial<NodeConfig> => ({})
const DISTANT = { addedMs: 200 }

/** Writes five times per second. */
function work(cluster: SimulatedCluster, milliseconds: number): void {
  for (let elapsed = 0; elapsed < milliseconds; elapsed += 200) {
    if (cluster.leader !== '') cluster.write()
    cluster.advance(200)
  }
}

function handovers({ log }: SimulatedCluster): string[] {
  return log.filter((line) => /transferring leadership to n\d, because/.test(line))
}

function conditions(cluster: SimulatedCluster): string[] {
  return cluster.running.flatMap((id) =>
    conditionsOf(cluster.replica(id).view()).map(({ kind }) => `${id}: ${kind}`),
  )
}

describe('a slow leader', () => {
  it('hands over while idle, and names its links until they recover', () =>
    SimulatedCluster.run(3, DEFAULTS, (cluster) => {
      cluster.setLinks('n1', DISTANT)
      cluster.advance(15_000)
      assert.notEqual(cluster.leader, 'n1')
      assert.match(handovers(cluster)[0]!, /would commit in \d+ ms.*take \d{3} ms to n2 and \d{3} ms to n3$/)
      assert.deepEqual(conditions(cluster), ['n1: link slow'])
      assert.ok(cluster.replica('n3').view().roundTrips!.get('n1')!.highMs > 380)
      cluster.setLinks('n1', { addedMs: 0 })
      cluster.advance(20_000)
      assert.deepEqual([conditions(cluster), handovers(cluster).length], [[], 1])
    }))

  it('names its disk, and is not chosen by a stopping leader even after an idle minute', () =>
    SimulatedCluster.run(3, DEFAULTS, (cluster) => {
      cluster.setSyncMs('n1', 60)
      work(cluster, 15_000)
      assert.match(handovers(cluster)[0]!, /a write to the log took 60 ms$/)
      assert.deepEqual(conditions(cluster), ['n1: disk slow'])
      const other = cluster.followers[1]!
      // This makes n1 the first to respond.
      cluster.setLinks(other, { addedMs: 4 })
      cluster.advance(60_000)
      cluster.stop(cluster.leader)
      cluster.advance(3000)
      assert.equal(cluster.leader, other)
    }))

  it('hands over at the first attempt if a round trip takes most of an election timeout', () =>
    SimulatedCluster.run(3, DEFAULTS, (cluster) => {
      cluster.setLinks('n1', { addedMs: 450 })
      work(cluster, 15_000)
      assert.notEqual(cluster.leader, 'n1')
      assert.equal(handovers(cluster).length, 1)
      assert.doesNotMatch(cluster.log.join('\n'), /cannot transfer/)
    }))

  for (const [busy, share, isSlow, leaves] of [
    ['leader', 0.6, 'link', true],
    ['followers', 0.6, 'link', true],
    ['leader', 0.9, 'link', false],
    ['followers', 0.9, 'link', false],
    ['leader', 0.9, 'disk', true],
    ['followers', 0.9, 'disk', true],
  ] as const) {
    it(`${leaves ? 'leaves' : 'stays'} with a slow ${isSlow} if the CPU of the ${busy} is ${100 * share}% busy`, () =>
      SimulatedCluster.run(3, DEFAULTS, (cluster) => {
        for (const id of busy === 'leader' ? ['n1'] : cluster.followers)
          cluster.process(id).clock.busyShare = share
        if (isSlow === 'link') cluster.setLinks('n1', { addedMs: 90 })
        else cluster.setSyncMs('n1', 140)
        work(cluster, 25_000)
        assert.equal(cluster.leader !== 'n1', leaves)
      }))
  }

  const STAYS: Record<string, [settings: (id: string) => Partial<NodeConfig>, conditions: string[]]> = {
    'the setting is off': [() => ({ slowLeaderHandover: false }), []],
    'only its own setting is off': [(id) => ({ slowLeaderHandover: id !== 'n1' }), []],
    'it has the highest priority': [(id) => ({ leaderPriority: id === 'n1' ? 2 : 1 }), ['n1: link slow']],
  }
  for (const [name, [settings, expected]] of Object.entries(STAYS)) {
    it(`stays if ${name}`, () =>
      SimulatedCluster.run(3, settings, (cluster) => {
        cluster.setLinks('n1', DISTANT)
        work(cluster, 20_000)
        assert.deepEqual([handovers(cluster), conditions(cluster)], [[], expected])
      }))
  }

  for (const chosen of ['n1', 'n2']) {
    it(`stays for ten minutes after an operator's transfer from n1 to ${chosen}`, () =>
      SimulatedCluster.run(
        3,
        () => ({ heartbeatMs: 400, electionMs: 1600 }),
        (cluster) => {
          cluster.setLinks(chosen, DISTANT)
          void cluster.replica('n1').leadership.transferTo(chosen)
          cluster.advance(MANUAL_HOLD_MS)
          assert.equal(cluster.leader, chosen)
          cluster.advance(15_000)
          assert.notEqual(cluster.leader, chosen)
        },
      ))
  }

  it('is not protected by a graceful stop or by an earlier handover', () =>
    SimulatedCluster.run(5, DEFAULTS, (cluster) => {
      cluster.stop('n1')
      cluster.advance(3000)
      for (let round = 1; round <= 2; round++) {
        const { leader } = cluster
        cluster.setLinks(leader, DISTANT)
        cluster.advance(25_000)
        assert.equal(handovers(cluster).length, round)
        cluster.setLinks(leader, { addedMs: 0 })
      }
    }))
})

describe('leadership', () => {
  it('stays after three slow seconds', () =>
    SimulatedCluster.run(3, DEFAULTS, (cluster) => {
      cluster.setLinks('n1', { addedMs: 50 })
      work(cluster, 3000)
      cluster.setLinks('n1', { addedMs: 0 })
      work(cluster, 12_000)
      assert.deepEqual(handovers(cluster), [])
    }))

  // n1 dials both of its links, and n3 neither.
  for (const id of ['n1', 'n3']) {
    it(`stays at ${id} although each turn of its event loop takes 80 ms`, () =>
      SimulatedCluster.run(3, DEFAULTS, (cluster) => {
        void cluster.replica('n1').leadership.transferTo(id, false)
        cluster.advance(1000)
        for (let turn = 0; turn < 400 && cluster.leader === id; turn++) {
          cluster.write()
          cluster.advance(0.5)
          cluster.process(id).pause()
          cluster.advance(80)
          cluster.process(id).resume()
        }
        assert.deepEqual([cluster.leader, conditions(cluster)], [id, []])
      }))
  }

  const EQUAL: Record<string, (cluster: SimulatedCluster, id: string) => void> = {
    distant: (cluster, id) => cluster.setLinks(id, DISTANT),
    jittery: (cluster, id) => cluster.setLinks(id, { slowMs: 3 }),
    lossy: (cluster, id) => cluster.setLinks(id, { packetLoss: 0.02 }),
    'slow to sync': (cluster, id) => cluster.setSyncMs(id, 200),
  }
  for (const [name, impair] of Object.entries(EQUAL)) {
    it(`stays for two minutes if all nodes are equally ${name}`, () =>
      SimulatedCluster.run(3, DEFAULTS, (cluster) => {
        for (const id of cluster.ids) impair(cluster, id)
        work(cluster, 120_000)
        assert.deepEqual(handovers(cluster), [])
      }))
  }

  it('stays in the farthest of three regions that are 30, 60 and 80 ms apart', () =>
    SimulatedCluster.run(3, DEFAULTS, (cluster) => {
      cluster.setLinks('n2', { addedMs: 15 }, ['n3'])
      cluster.setLinks('n1', { addedMs: 30 }, ['n2'])
      cluster.setLinks('n1', { addedMs: 40 }, ['n3'])
      work(cluster, 60_000)
      assert.deepEqual([handovers(cluster), conditions(cluster)], [[], []])
    }))

  it('does not report a distant tie-breaker', () =>
    SimulatedCluster.run(
      3,
      (id) => ({ leaderPriority: id === 'n3' ? 0 : 1 }),
      (cluster) => {
        cluster.setLinks('n3', DISTANT)
        cluster.advance(15_000)
        assert.deepEqual(conditions(cluster), [])
      },
    ))
})
