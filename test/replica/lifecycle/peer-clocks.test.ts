import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { conditionsOf } from '../../../src/replica/health/conditions.ts'
import { majorityTime, PeerClocks } from '../../../src/replica/lifecycle/peer-clocks.ts'
import { SkewedClock } from '../../support/manual-clock.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

const DAY_MS = 86_400_000
const YEAR_MS = 365 * DAY_MS

describe('majorityTime', () => {
  const of = (voters: string, outgoing = ''): number =>
    majorityTime({ voters: [...voters], outgoing: [...outgoing] }, Number)

  it('is the latest time that more than half of the voters have passed', () => {
    assert.deepEqual([of('5'), of('59'), of('159'), of('1599'), of('11599'), of('009')], [5, 5, 5, 5, 5, 0])
  })

  it('needs both majorities during a change of voters', () => {
    assert.deepEqual([of('199', '155'), of('155', '199')], [5, 5])
  })
})

describe('the clocks that a leader knows', () => {
  /** The leader n1, whose clock says 9000. */
  function leader() {
    const clock = new SkewedClock()
    clock.skewMs = 9000 - clock.now()
    const clocks = new PeerClocks(1000, {
      clock,
      logger: { info() {}, warn() {} },
      members: { self: 'n1', configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [] } },
    })
    const reply = (from: string, timeMs: number): void =>
      clocks.received({ type: 'heartbeatReply', from, to: 'n1', term: 1, readContext: 0 }, timeMs)
    return { clock, clocks, reply }
  }

  it('are too few until a voter has replied', () => {
    const { clocks, reply } = leader()
    reply('learner', 9000)
    assert.equal(clocks.majorityMs(), 0)
    reply('n2', 5000)
    assert.equal(clocks.majorityMs(), 5000)
  })

  it('advance between readings, and expire', () => {
    const { clock, clocks, reply } = leader()
    reply('n2', 5000)
    clock.pass(6000)
    assert.equal(clocks.majorityMs(), 11_000)
    clock.pass(1)
    assert.equal(clocks.majorityMs(), 0)
  })

  it('never include its own in place of a voter, however long that sends no time', () => {
    const { clock, clocks } = leader()
    for (let i = 0; i < 10; i++) {
      clock.pass(1000)
      clocks.check(clock.now(), true)
      assert.equal(clocks.majorityMs(), 0)
    }
  })
})

describe('a cluster with one wrong clock', () => {
  const run = (script: (cluster: SimulatedCluster) => void): Promise<void> =>
    SimulatedCluster.run(3, () => ({ slowLeaderHandover: false }), script)
  const conditions = (cluster: SimulatedCluster): string[] =>
    cluster.running.flatMap((id) =>
      conditionsOf(cluster.replica(id).view()).map(({ message }) => `${id}: ${message}`),
    )
  /** The error of the majority's time at the leader, in days. */
  const errorAtLeader = (cluster: SimulatedCluster): number => {
    const { majorityMs } = cluster.replica(cluster.leader).wallClock.bounds()
    return Math.round(Math.abs(majorityMs - cluster.events.epochMs - cluster.events.now) / DAY_MS)
  }

  for (const role of ['leader', 'follower'])
    for (const [skewMs, text] of [
      [YEAR_MS, '365 days ahead of'],
      [-300_000, '5 min behind'],
    ] as const)
      it(`reports a ${role} that is ${text} the others, and logs it once`, () =>
        run((cluster) => {
          const id = role === 'leader' ? cluster.leader : cluster.followers[0]!
          cluster.process(id).clock.skewMs = skewMs
          cluster.advance(20_000)
          assert.deepEqual(conditions(cluster), [
            `${id}: its clock is ${text} another node's, so one of them is wrong`,
          ])
          assert.ok(cluster.replica(id).isReady)
          assert.equal(errorAtLeader(cluster), 0)
          cluster.process(id).clock.skewMs = 59_000
          cluster.advance(3000)
          assert.deepEqual(conditions(cluster), [])
          assert.deepEqual(
            cluster.log.filter((line) => line.includes('clock')),
            [
              `${id}: this node's clock differs from another node's`,
              `${id}: this node's clock agrees with the others again`,
            ],
          )
        }))

  it('is not misled at any moment after that node takes over, nor while a peer is down', () =>
    run((cluster) => {
      const [wrong, other] = cluster.followers as [string, string]
      cluster.process(wrong).clock.skewMs = YEAR_MS
      cluster.advance(3000)
      void cluster.replica(cluster.leader).leadership.transferTo(wrong)
      for (let ms = 0; ms < 3000; ms++) {
        cluster.advance(1)
        if (ms === 1500) cluster.kill(other)
        const { majorityMs, nowMs } = cluster.replica(wrong).wallClock.bounds()
        assert.ok(majorityMs < nowMs - DAY_MS, `after ${ms} ms`)
      }
      assert.deepEqual([cluster.leader, errorAtLeader(cluster)], [wrong, 0])
    }))
})
