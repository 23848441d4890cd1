import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Lag } from '../../../src/replica/lifecycle/lag.ts'
import { memberChange } from '../../../src/wire/admin/members.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

const WAITING = () => ({ stopWaitMs: 20_000 })

function demote(cluster: SimulatedCluster, id: string, action: 'learner' | 'voter' = 'learner'): void {
  void cluster
    .replica(cluster.leader)
    .memberChanges.change({ changes: [memberChange(action, id)], force: true })
  cluster.advance(1000)
}

describe('readiness', () => {
  it('requires a lag under a second, and then tolerates five', () => {
    const lag = new Lag(1000)
    let now = 0
    /** The leader commits an entry per millisecond. */
    const states = (lagMs: number): boolean[] => {
      const seen: boolean[] = []
      for (const end = now + 30_000; now < end; now += 100) {
        lag.update(now, now - lagMs, now)
        if (seen.at(-1) !== lag.isCaughtUp) seen.push(lag.isCaughtUp)
      }
      return seen
    }
    assert.deepEqual(states(2000), [false])
    assert.deepEqual(states(300), [false, true])
    assert.deepEqual(states(2000), [true])
    assert.equal(states(6000).at(-1), false)
  })

  it('waits for a restarted node to reach the commit index of the leader', () =>
    SimulatedCluster.run(3, WAITING, (cluster) => {
      const [id] = cluster.followers as [string]
      cluster.kill(id)
      for (let i = 0; i < 20; i++) {
        cluster.write('v'.repeat(200_000))
        cluster.advance(10)
      }
      const { commitIndex } = cluster.replica(cluster.leader).view()
      cluster.start(id)
      const reasons = new Set<string>()
      for (let i = 0; i < 5000; i++) {
        cluster.advance(0.5)
        if (!cluster.running.includes(id)) continue
        const { notReady, lastApplied } = cluster.replica(id).view()
        if (notReady === undefined) {
          assert.ok(lastApplied >= commitIndex)
          return assert.ok(reasons.has('behind'))
        }
        reasons.add(notReady.kind)
      }
      assert.fail('it never became ready')
    }))

  for (const [settings, reason] of [
    [{ join: 'a:1', selfRepair: true }, 'not a voter'],
    [{ join: 'a:1', selfRepair: true, joinAs: 'learner' }, undefined],
    [{ join: 'a:1' }, undefined],
  ] as const) {
    it(`of a demoted node with ${JSON.stringify(settings)}: ${reason ?? 'ready'}`, () =>
      SimulatedCluster.run(
        3,
        () => settings,
        (cluster) => {
          const [id] = cluster.followers as [string]
          demote(cluster, id)
          assert.equal(cluster.replica(id).view().notReady?.kind, reason)
          demote(cluster, id, 'voter')
          assert.equal(cluster.replica(id).view().notReady, undefined)
        },
      ))
  }
})

describe('a voter that is asked to stop', () => {
  for (const role of ['leader', 'follower']) {
    it(`waits as ${role} for a voter that is out, and says so`, () =>
      SimulatedCluster.run(3, WAITING, (cluster) => {
        const [out, follower] = cluster.followers as [string, string]
        const id = role === 'leader' ? cluster.leader : follower
        cluster.kill(out)
        cluster.stop(id)
        cluster.advance(5000)
        assert.ok(cluster.running.includes(id))
        assert.deepEqual(
          cluster.log.filter((line) => line.includes('waiting to stop')),
          [`${id}: waiting to stop, because the majority depends on this node: ${out} is not connected`],
        )
        cluster.start(out)
        cluster.advance(4000)
        assert.deepEqual([cluster.running.length, cluster.running.includes(id)], [2, false])
        assert.ok(cluster.leader)
      }))
  }

  it('goes only as far as the majority allows if several are asked together', async () => {
    for (const [size, asked] of [
      [3, ['n1', 'n2']],
      [3, ['n2', 'n3']],
      [3, ['n1', 'n3']],
      [5, ['n1', 'n2', 'n3', 'n4']],
    ] as const) {
      await SimulatedCluster.run(size, WAITING, (cluster) => {
        for (const id of asked) cluster.stop(id, 300)
        cluster.advance(5000)
        assert.equal(cluster.running.length, (size + 1) / 2)
        assert.ok(cluster.leader)
      })
    }
  })

  it('checks again after the drain, and gives up at the limit or when urged', () =>
    SimulatedCluster.run(5, WAITING, (cluster) => {
      const [a, b, c, d] = cluster.followers as [string, string, string, string]
      let isUrgent = false
      cluster.stop(a, 2000)
      cluster.advance(1000)
      cluster.kill(c)
      cluster.kill(d)
      cluster.advance(19_000)
      assert.ok(cluster.running.includes(a))
      cluster.advance(3000)
      assert.ok(!cluster.running.includes(a))
      cluster.start(a)
      cluster.advance(4000)
      cluster.stop(b, 0, () => isUrgent)
      cluster.advance(2000)
      assert.ok(cluster.running.includes(b))
      isUrgent = true
      cluster.advance(200)
      assert.ok(!cluster.running.includes(b))
    }))

  it('does not count on a voter that is frozen', () =>
    SimulatedCluster.run(3, WAITING, (cluster) => {
      const [frozen, id] = cluster.followers as [string, string]
      cluster.process(frozen).pause()
      cluster.stop(id)
      cluster.advance(5000)
      assert.ok(cluster.running.includes(id))
    }))

  it('waits for the third voter to be promoted', () =>
    SimulatedCluster.run(3, WAITING, (cluster) => {
      const [learner, id] = cluster.followers as [string, string]
      demote(cluster, learner)
      cluster.stop(id)
      cluster.advance(3000)
      assert.match(cluster.log.at(-1)!, new RegExp(`${learner} is not a voter yet`))
      demote(cluster, learner, 'voter')
      assert.ok(!cluster.running.includes(id))
    }))

  it('lets one of two go if a shutdown turns out not to be one', () =>
    SimulatedCluster.run(3, WAITING, (cluster) => {
      const [out] = cluster.followers as [string]
      cluster.kill(out)
      for (const id of cluster.running) cluster.stop(id, 4000)
      cluster.advance(500)
      cluster.start(out)
      cluster.advance(6000)
      assert.equal(cluster.running.length, 2)
    }))

  it('does not wait if all are stopping, or none can be spared anyway', async () => {
    for (const [size, killed, asked] of [
      [3, 0, 3],
      [5, 0, 5],
      [3, 1, 2],
      [5, 3, 1],
      [2, 0, 1],
      [1, 0, 1],
    ] as const) {
      await SimulatedCluster.run(size, WAITING, (cluster) => {
        for (const id of cluster.followers.slice(0, killed)) cluster.kill(id)
        cluster.running.slice(0, asked).forEach((id, i) => cluster.stop(id, 100 * i))
        // A leader may spend three seconds looking for a successor.
        cluster.advance(4000)
        assert.equal(cluster.running.length, size - killed - asked)
      })
    }
  })
})

describe('leader priority', () => {
  const withPriorities =
    (...priorities: number[]) =>
    (id: string) => ({ leaderPriority: priorities[Number(id.slice(1)) - 1]! })

  it('moves leadership to a stable voter, and more slowly after it has crashed', () =>
    SimulatedCluster.run(3, withPriorities(1, 1, 2), (cluster) => {
      assert.equal(cluster.leader, 'n1')
      cluster.advance(10_000)
      assert.equal(cluster.leader, 'n3')
      assert.match(
        cluster.log.join('\n'),
        /n1: transferring leadership to n3, because it has --leader-priority 2/,
      )
      cluster.kill('n3')
      cluster.advance(2000)
      cluster.start('n3')
      cluster.advance(15_000)
      assert.equal(cluster.leader, 'n1')
      cluster.advance(10_000)
      assert.equal(cluster.leader, 'n3')
    }))

  it('makes a tie-breaker hand over immediately', () =>
    SimulatedCluster.run(3, withPriorities(0, 1, 1), (cluster) => {
      const { leader } = cluster
      assert.notEqual(leader, 'n1')
      void cluster.replica(leader).leadership.transferTo('n1')
      cluster.advance(1000)
      assert.ok(cluster.followers.includes('n1'))
      assert.match(cluster.log.join('\n'), /n1 has a lower --leader-priority than n\d, so it will not stay/)
    }))

  it('keeps leadership away from a full disk, as long as a majority has room', () =>
    SimulatedCluster.run(3, withPriorities(2, 1, 1), (cluster) => {
      cluster.setLowOnSpace('n1')
      cluster.advance(2000)
      const { leader, term } = cluster.replica('n1').status
      assert.notEqual(leader, 'n1')
      assert.match(
        cluster.log.join('\n'),
        /n1: transferring leadership to n\d, because this node is low on disk/,
      )
      assert.doesNotMatch(cluster.log.join('\n'), /will not stay/)
      cluster.advance(30_000)
      cluster.setLowOnSpace(leader!)
      cluster.advance(5000)
      assert.equal(cluster.replica('n1').status.term, term)
      cluster.setLowOnSpace('n1', false)
      cluster.advance(2000)
      assert.equal(cluster.leader, 'n1')
    }))

  it('tells a node with room that the others are too full to accept writes', () =>
    SimulatedCluster.run(3, withPriorities(2, 1, 1), (cluster) => {
      for (const isLow of [true, false]) {
        for (const id of ['n1', 'n2']) cluster.setLowOnSpace(id, isLow)
        cluster.advance(3000)
        assert.equal(cluster.replica('n3').view().isOutOfSpace, isLow)
      }
    }))

  it('does not choose a full disk to succeed a stopping leader', () =>
    SimulatedCluster.run(3, withPriorities(3, 2, 1), (cluster) => {
      cluster.setLowOnSpace('n2')
      cluster.advance(2000)
      cluster.stop('n1')
      cluster.advance(500)
      assert.equal(cluster.leader, 'n3')
    }))

  it('chooses the successor of a stopping leader', async () => {
    for (const [priorities, successor] of [
      [[3, 1, 2], 'n3'],
      [[3, 2, 1], 'n2'],
    ] as const) {
      await SimulatedCluster.run(3, withPriorities(...priorities), (cluster) => {
        cluster.stop('n1')
        cluster.advance(500)
        assert.equal(cluster.leader, successor)
      })
    }
  })
})
