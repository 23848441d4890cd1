import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { conditionsOf, healthOf } from '../../../src/replica/health/conditions.ts'
import { STALE_MESSAGE, Staleness } from '../../../src/replica/lifecycle/staleness.ts'
import { memberChange } from '../../../src/wire/admin/members.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

/** A few writes fill the memory for unwritten changes. */
const SETTINGS = () => ({ maxUnwrittenBytes: 16 * 1024 })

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
    const staleness = new Staleness(1000, {
      logWrites: { runningMs: 0 },
      stateBlockedMs: () => 0,
      readingMs: () => 0,
    })
    const behind = { isCaughtUp: false, isLeaderBehind: true, commit: 9, applicable: 1, applied: 1 }
    const states = [0, 1, 2, 3, 4].map((second) => {
      staleness.update({ ...behind, now: 1000 * second, hasLeader: second % 2 === 0 })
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
        staleness.update({ ...current, now, hasLeader: !waitsFor('a leader') })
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
