import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { conditionsOf, healthOf } from '../../../src/replica/health/conditions.ts'
import { RecentWait } from '../../../src/replica/lifecycle/recent-wait.ts'
import { STALE_MESSAGE, Staleness } from '../../../src/replica/lifecycle/staleness.ts'
import { memberChange } from '../../../src/wire/admin/members.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

/** A few writes fill the memory for unwritten changes. */
const SETTINGS = () => ({ maxUnwrittenBytes: 16 * 1024 })

const DEFAULTS = () => ({})

const IDLE_DISK = { logWrites: { runningMs: 0 }, stateBlockedMs: () => 0, readingMs: () => 0 }

/** Writes steadily, and returns the nodes that were stale at any time. */
function writeFor(cluster: SimulatedCluster, milliseconds: number): string[] {
  const stale = new Set<string>()
  for (let elapsed = 0; elapsed < milliseconds; elapsed += 250) {
    if (cluster.leader) cluster.write('v'.repeat(6000))
    cluster.advance(250)
    for (const id of cluster.running) if (cluster.replica(id).isStale) stale.add(id)
  }
  return [...stale]
}

/** Makes each of a node's next entries take this long. Returns a function that ends that. */
function applySlowly(cluster: SimulatedCluster, id: string, entryMs: number, count = Infinity): () => void {
  const { machine } = cluster.replica(id)
  const applyPart = machine.applyPart.bind(machine)
  let doneAt: number | undefined
  machine.applyPart = (entry) => {
    doneAt ??= cluster.events.now + entryMs
    const isBusy = count > 0 && cluster.events.now < doneAt
    cluster.process(id).turnMs = isBusy ? 20 : 0
    if (isBusy) return undefined
    doneAt = undefined
    count--
    return applyPart(entry)
  }
  return () => void (count = 0)
}

function nodeWithRole(cluster: SimulatedCluster, role: string): string {
  const id = role === 'leader' ? cluster.leader : cluster.followers[0]!
  if (role === 'read replica') {
    const changes = [memberChange('learner', id)]
    void cluster.replica(cluster.leader).memberChanges.change({ changes, force: true })
    cluster.advance(1000)
  }
  return id
}

function cutOff({ ids, network }: SimulatedCluster, id: string, isOn: boolean): void {
  for (const other of ids) {
    network[isOn ? 'block' : 'unblock'](id, other)
    network[isOn ? 'block' : 'unblock'](other, id)
  }
}

const IMPAIRMENTS: readonly (readonly [string, typeof cutOff, RegExp])[] = [
  ['its log hangs', (cluster, id, isOn) => cluster.hangDisk(id, isOn && 'log'), /its log hangs/],
  ['its state hangs', (cluster, id, isOn) => cluster.hangDisk(id, isOn && 'state'), /its state hangs/],
  ['it is cut off', cutOff, /^no leader/],
]

describe('a stale node', () => {
  it('is one that gets no entries, even if its leader is slow, or comes and goes', () => {
    const staleness = new Staleness(1000, IDLE_DISK)
    const behind = { isCaughtUp: false, isLeaderBehind: true, commit: 9, applicable: 1, applied: 1 }
    const states = [0, 1, 2, 3, 4].map((second) => {
      staleness.update({
        ...behind,
        leaderWaitMs: 0,
        now: 1000 * second,
        leader: second % 2 === 0 ? 'other' : 'none',
      })
      return staleness.isStale
    })
    assert.deepEqual(states, [false, false, false, true, true])
  })

  for (const role of ['leader', 'follower', 'read replica'])
    for (const [impairment, set, cause] of IMPAIRMENTS)
      it(`is a ${role} while ${impairment}`, () =>
        SimulatedCluster.run(3, SETTINGS, (cluster) => {
          const id = nodeWithRole(cluster, role)
          set(cluster, id, true)
          assert.deepEqual(writeFor(cluster, 7000), [id])
          assert.ok(cluster.log.includes(`${id}: ${STALE_MESSAGE}`))
          assert.match(healthOf(conditionsOf(cluster.replica(id).view())), cause)
          assert.ok(cluster.leader && cluster.leader !== id)

          set(cluster, id, false)
          writeFor(cluster, 5000)
          assert.deepEqual(writeFor(cluster, 1000), [])
          assert.equal(cluster.replica(id).view().notReady, undefined)
        }))
})

describe('a slow node', () => {
  for (const role of ['follower', 'read replica'])
    it(`is stale and unready while it is a ${role} that applies at a tenth of the rate of writes`, () =>
      SimulatedCluster.run(3, DEFAULTS, (cluster) => {
        const id = nodeWithRole(cluster, role)
        const speedUp = applySlowly(cluster, id, 2500)
        assert.deepEqual(writeFor(cluster, 4000), [])
        assert.deepEqual(writeFor(cluster, 7000), [id])
        writeFor(cluster, 60_000)
        assert.equal(cluster.replica(id).view().notReady?.kind, 'behind')
        assert.equal(cluster.log.filter((line) => line.includes('stale')).length, 1)

        speedUp()
        writeFor(cluster, 1000)
        assert.deepEqual(writeFor(cluster, 1000), [])
      }))

  it('stays stale while leadership moves', () =>
    SimulatedCluster.run(3, DEFAULTS, (cluster) => {
      const [id, successor] = cluster.followers as [string, string]
      const states: string[] = []
      cluster.replica(id).events.stale.observe((state) => void states.push(state))
      applySlowly(cluster, id, 20_000)
      writeFor(cluster, 11_000)
      void cluster.replica(cluster.leader).leadership.transferTo(successor)
      writeFor(cluster, 500)
      assert.equal(cluster.leader, successor)
      assert.deepEqual(states, ['behind'])
    }))

  // One letter per second. The node has a leader (L) or none (-), and is current (c), behind (b) or leaderless (l).
  for (const [what, leaders, expected] of [
    ['gains only the time of an election', 'LLL-LLL', 'cccccbb'],
    ['stays behind during an election', 'LLLL--LL', 'cccbbbbb'],
    ['starts afresh after an outage, like all others', 'LLLL----LLLL', 'cccbbbblcccb'],
  ] as const)
    it(what, () => {
      const staleness = new Staleness(1000, IDLE_DISK)
      const slow = { isCaughtUp: false, isLeaderBehind: false, commit: 9, applicable: 9, applied: 1 }
      const states = Array.from(leaders, (letter, second) => {
        const leader = letter === 'L' ? 'other' : 'none'
        staleness.update({ ...slow, leaderWaitMs: 0, now: 1000 * second, leader })
        return staleness.state[0]
      })
      assert.equal(states.join(''), expected)
    })

  it('does not flap if it catches up between its stalls', () =>
    SimulatedCluster.run(3, SETTINGS, (cluster) => {
      const id = cluster.followers[0]!
      for (let round = 0; round < 10; round++) {
        cluster.hangDisk(id, 'log')
        writeFor(cluster, 6000)
        cluster.hangDisk(id, false)
        writeFor(cluster, 6000)
      }
      assert.equal(cluster.log.filter((line) => line.includes(STALE_MESSAGE)).length, 2)
      assert.match(JSON.stringify(conditionsOf(cluster.replica(id).view())), /fallen behind repeatedly/)
      writeFor(cluster, 11_000)
      assert.deepEqual(writeFor(cluster, 1000), [])
    }))

  it("is found as quickly as usual while the leader's checkpoint hangs unnoticed", () =>
    SimulatedCluster.run(
      3,
      () => ({ checkpointIntervalMs: 500 }),
      (cluster) => {
        const id = cluster.followers[0]!
        cluster.hangDisk(cluster.leader, 'state')
        writeFor(cluster, 15_000)
        cluster.hangDisk(id, 'log')
        assert.deepEqual(writeFor(cluster, 5000), [id])
      },
    ))

  it('is found as quickly as usual, two minutes after all nodes were slow', () =>
    SimulatedCluster.run(3, SETTINGS, (cluster) => {
      for (const id of cluster.ids) cluster.setSyncMs(id, 10_000)
      writeFor(cluster, 20_000)
      for (const id of cluster.ids) cluster.setSyncMs(id, 1)
      writeFor(cluster, 140_000)
      const id = cluster.followers[0]!
      cluster.hangDisk(id, 'log')
      assert.deepEqual(writeFor(cluster, 5000), [id])
    }))
})

describe('a node without a leader', () => {
  it('takes an outage of a minute for one, but not a much longer time', () =>
    SimulatedCluster.run(3, SETTINGS, (cluster) => {
      const [id, ...others] = [...cluster.followers, cluster.leader]
      const states: string[] = []
      cluster.replica(id).events.stale.observe((state) => void states.push(state))
      for (const outageMs of [60_000, 75_000]) {
        for (const other of others) cluster.kill(other)
        cluster.advance(outageMs)
        for (const other of others) cluster.start(other)
        cluster.advance(5000)
      }
      assert.deepEqual(states, ['leaderless', 'current', 'leaderless', 'isolated', 'current'])
    }))
})

describe('a lagging node', () => {
  for (const [cause, electionMs, limitMs] of [
    ['a log write', 100, 1000],
    ['a log write', 2000, 2000],
    ['a state write', 1000, 1000],
    ['a log read', 1000, 3000],
    ['a state read', 1000, 3000],
    ['a leader', 1000, 3000],
  ] as const)
    it(`has waited ${limitMs} ms for ${cause}, with an election timeout of ${electionMs} ms`, () => {
      let now = 0
      const waitsFor = (what: string): boolean => what === cause && now <= limitMs
      const waitedMs = (what: string): number => (waitsFor(what) ? now : 0)
      const logWrites = { runningMs: 0 }
      const staleness = new Staleness(electionMs, {
        logWrites,
        stateBlockedMs: () => waitedMs('a state write'),
        readingMs: (store) => waitedMs(`a ${store} read`),
      })
      const current = { isCaughtUp: true, isLeaderBehind: false, commit: 1, applicable: 1, applied: 1 }
      for (now of [0, limitMs / 2, limitMs - 1, limitMs, limitMs + 1]) {
        logWrites.runningMs = waitedMs('a log write')
        staleness.update({
          ...current,
          leaderWaitMs: 0,
          now,
          leader: waitsFor('a leader') ? 'none' : 'other',
        })
        assert.equal(staleness.isLagging, now === limitMs, `at ${now} ms`)
        assert.equal(staleness.isStale, now === limitMs && cause === 'a leader')
      }
    })
})

describe('a leader whose log hangs', () => {
  it('has a successor well within the default timeout of a call', () =>
    SimulatedCluster.run(3, SETTINGS, (cluster) => {
      const { followers, leader } = cluster
      cluster.hangDisk(leader, 'log')
      writeFor(cluster, 2500)
      assert.ok(followers.includes(cluster.leader))
    }))

  it('has one even if the write that hangs only trims the log', () =>
    SimulatedCluster.run(
      3,
      () => ({ checkpointIntervalMs: 5000, logKeepBytes: 0 }),
      (cluster) => {
        const { followers, leader } = cluster
        cluster.advance(10_000)
        cluster.write('v'.repeat(6000))
        // The leader adds an entry with the time, and trims after the next checkpoint.
        cluster.advance(2000)
        cluster.hangDisk(leader, 'log')
        cluster.advance(8000)
        writeFor(cluster, 2500)
        assert.ok(followers.includes(cluster.leader))
      },
    ))
})

describe('no node is stale', () => {
  const ALIKE: Readonly<Record<string, (cluster: SimulatedCluster, id: string) => void>> = {
    'all syncs take four seconds': (cluster, id) => cluster.setSyncMs(id, 4000),
    'all syncs take ten seconds': (cluster, id) => cluster.setSyncMs(id, 10_000),
    'all state stores hang': (cluster, id) => cluster.hangDisk(id, 'state'),
  }
  for (const [situation, slowDown] of Object.entries(ALIKE))
    it(`or unready, and the leader stays, if ${situation}`, () =>
      SimulatedCluster.run(3, SETTINGS, (cluster) => {
        const { status } = cluster.replica(cluster.leader)
        for (const id of cluster.ids) slowDown(cluster, id)
        assert.deepEqual(writeFor(cluster, 20_000), [])
        for (const id of cluster.ids) assert.equal(cluster.replica(id).view().notReady, undefined)
        assert.equal(cluster.replica(cluster.leader).status.term, status.term)
      }))

  for (const [meanMs, seed] of [1000, 2000, 4000].flatMap((ms) => [1, 2, 3].map((i) => [ms, i] as const)))
    it(`or unready, if all disks stall at different times, for ${meanMs} ms on average (${seed})`, () =>
      SimulatedCluster.run(3, SETTINGS, (cluster) => {
        const rng = new Rng(seed)
        for (let elapsedMs = 0; elapsedMs < 120_000; elapsedMs += 1000) {
          for (const id of cluster.ids) cluster.setSyncMs(id, meanMs * rng.between(0.5, 1.5))
          assert.deepEqual(writeFor(cluster, 1000), [], `after ${elapsedMs} ms`)
          for (const id of cluster.ids) assert.equal(cluster.replica(id).view().notReady, undefined)
        }
      }))

  for (const [leaderMs, followerMs] of [
    [2000, 4000],
    [10_000, 20_000],
    [60_000, 80_000],
  ] as const)
    it(`or unready, if an entry takes ${leaderMs} ms on the leader, and ${followerMs} ms on the others`, () =>
      SimulatedCluster.run(3, DEFAULTS, (cluster) => {
        const { leader } = cluster
        for (const id of cluster.ids) applySlowly(cluster, id, id === leader ? leaderMs : followerMs, 1)
        for (let elapsedMs = 0; elapsedMs < followerMs + 10_000; elapsedMs += 1000) {
          assert.deepEqual(writeFor(cluster, 1000), [], `after ${elapsedMs} ms`)
          for (const id of cluster.ids) assert.equal(cluster.replica(id).view().notReady, undefined)
        }
      }))

  it('if all state stores hang, and the leader says that it is behind, but reports no wait', (t) =>
    SimulatedCluster.run(3, SETTINGS, (cluster) => {
      t.mock.getter(RecentWait.prototype, 'ms', () => 0)
      for (const id of cluster.ids) cluster.hangDisk(id, 'state')
      assert.deepEqual(writeFor(cluster, 20_000), [])
    }))

  it('during an election, or after its own pause', () =>
    SimulatedCluster.run(3, SETTINGS, (cluster) => {
      const process = cluster.process(cluster.leader)
      process.pause()
      cluster.advance(20_000)
      process.resume()
      writeFor(cluster, 5000)
      assert.ok(!cluster.log.join('\n').includes(STALE_MESSAGE))
    }))
})
