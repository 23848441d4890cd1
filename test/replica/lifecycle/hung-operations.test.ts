import assert from 'node:assert/strict'
import { afterEach, describe, it, mock } from 'node:test'
import { conditionsOf, healthOf } from '../../../src/replica/health/conditions.ts'
import { Staleness } from '../../../src/replica/lifecycle/staleness.ts'
import { Checkpointer } from '../../../src/replica/state/checkpointer.ts'
import { LevelLogStore } from '../../../src/storage/log/level-log-store.ts'
import { LevelStateStore } from '../../../src/storage/state/level-state-store.ts'
import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

const BUDGET_MS = 12_000
const SMALL_TAIL = () => ({ logTailBytes: 1024, checkpointIntervalMs: 600_000 })

const hang = (): Promise<never> => new Promise(() => {})
const hangNextLogRead = () => mock.method(LevelLogStore.prototype, 'read', hang, { times: 1 })

function fill(cluster: SimulatedCluster): void {
  for (let i = 0; i < 40; i++) {
    cluster.write('v'.repeat(10_000), `k${i}`)
    cluster.advance(20)
  }
}

function makeLeader(cluster: SimulatedCluster, id: string): void {
  void cluster.replica(cluster.leader).leadership.transferTo(id)
  for (let i = 0; i < 1000 && cluster.leader !== id; i++) cluster.advance(1)
  assert.equal(cluster.leader, id)
}

/** After the budget, the impaired node must not lead, and all others must apply a write. */
function assertOthersServe(cluster: SimulatedCluster, impaired: string): void {
  cluster.advance(BUDGET_MS)
  cluster.write('v', 'last')
  cluster.advance(200)
  for (const id of cluster.ids.filter((each) => each !== impaired))
    assert.ok(cluster.replica(id).machine.get(Buffer.from('last')), `${id} lacks the write`)
  assert.notEqual(cluster.leader, impaired)
}

function assertStale(cluster: SimulatedCluster, id: string, cause: RegExp): void {
  assert.deepEqual(
    cluster.ids.filter((each) => cluster.replica(each).isStale),
    [id],
  )
  assert.match(healthOf(conditionsOf(cluster.replica(id).view())), cause)
}

describe('the other nodes take over from a leader that hangs', () => {
  afterEach(() => mock.restoreAll())

  it('while it reads entries to apply them', () =>
    SimulatedCluster.run(3, SMALL_TAIL, (cluster) => {
      const id = cluster.followers[0]!
      fill(cluster)
      cluster.advance(3000)
      cluster.kill(id)
      hangNextLogRead()
      cluster.start(id)
      cluster.advance(1000)
      makeLeader(cluster, id)
      assertOthersServe(cluster, id)
      assertStale(cluster, id, /a read of its log hangs/)
    }))

  it('while it reads entries for a follower', () =>
    SimulatedCluster.run(3, SMALL_TAIL, (cluster) => {
      const { followers, leader } = cluster
      cluster.kill(followers[0]!)
      fill(cluster)
      hangNextLogRead()
      cluster.start(followers[0]!)
      assertOthersServe(cluster, leader)
      assertStale(cluster, leader, /a read of its log hangs/)
    }))

  it('while it reads the values of a list', () =>
    SimulatedCluster.run(
      3,
      () => ({ cacheBytes: 0, checkpointIntervalMs: 500 }),
      (cluster) => {
        const { leader } = cluster
        fill(cluster)
        cluster.advance(2000)
        const responses: string[] = []
        const list = (id: string): void => {
          const range = { ...WHOLE_RANGE, from: Buffer.from('k'), to: undefined }
          const body = { consistency: 'linearizable', keys: [], revision: 0, range } as const
          cluster.replica(id).store.read({
            body,
            succeed: () => void responses.push('OK'),
            fail: ({ code }) => void responses.push(code),
          })
          cluster.advance(100)
        }
        mock.method(LevelStateStore.prototype, 'getMany', hang, { times: 1 })
        list(leader)
        assertOthersServe(cluster, leader)
        assertStale(cluster, leader, /a read of its state hangs/)
        list(leader)
        list(cluster.leader)
        assert.deepEqual(responses, ['NOT_LEADER', 'OK'])
      },
    ))

  it('while it installs a snapshot from before its election', () =>
    SimulatedCluster.run(
      3,
      () => ({ logKeepBytes: 0, checkpointIntervalMs: 500 }),
      (cluster) => {
        const id = cluster.followers[0]!
        cluster.kill(id)
        fill(cluster)
        cluster.advance(2000)
        const pause = mock.method(Checkpointer.prototype, 'pause', hang)
        cluster.start(id)
        cluster.advance(2000)
        assert.equal(pause.mock.callCount(), 1)
        makeLeader(cluster, id)
        assertOthersServe(cluster, id)
      },
    ))

  it('while it records the restart of a follower, which therefore cannot help to commit', () =>
    SimulatedCluster.run(
      3,
      () => ({}),
      (cluster) => {
        const { followers, leader } = cluster
        cluster.advance(3000)
        cluster.hangDisk(leader)
        cluster.kill(followers[0]!)
        cluster.start(followers[0]!)
        cluster.write()
        assertOthersServe(cluster, leader)
      },
    ))
})

it('a leader whose disk hangs stays for longer if the others are no majority', () =>
  SimulatedCluster.run(3, SMALL_TAIL, (cluster) => {
    const { followers, leader } = cluster
    cluster.hangDisk(leader)
    cluster.kill(followers[0]!)
    cluster.write()
    cluster.advance(BUDGET_MS)
    assert.equal(cluster.leader, leader)
  }))

describe('a long read makes no node stale', () => {
  const CURRENT = {
    leader: 'other',
    isCaughtUp: true,
    leaderWaitMs: 0,
    commit: 1,
    applicable: 1,
    applied: 1,
  } as const
  const isStaleAfter = (seconds: readonly number[], isLeaderBehind: boolean): boolean => {
    let now = 0
    const disk = { logWrites: { runningMs: 0 }, stateBlockedMs: () => 0, readingMs: () => now }
    const staleness = new Staleness(1000, disk)
    for (const second of seconds) {
      now = 1000 * second
      staleness.update({ ...CURRENT, now, isLeaderBehind })
    }
    return staleness.isStale
  }

  it('if the process was paused', () => assert.equal(isStaleAfter([0, 60], false), false))

  it('if the leader is slow too', () => {
    assert.equal(isStaleAfter([0, 2, 4, 6], true), false)
    assert.equal(isStaleAfter([0, 2, 4, 6], false), true)
  })
})
