// Every way in which a member can be impaired, against every decision that counts on it.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeConfig } from '../../../src/config/config.ts'
import type { StopError } from '../../../src/common/errors.ts'
import { type Impairment, IMPAIRMENTS } from '../../../src/replica/lifecycle/follower-health.ts'
import { GIB, MIB } from '../../../src/common/units.ts'
import { memberChange } from '../../../src/wire/admin/members.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

const CAUSES: Record<Impairment, (cluster: SimulatedCluster, id: string) => void> = {
  disconnected: (cluster, id) => cluster.kill(id),
  silent: (cluster, id) => cluster.process(id).pause(),
  stopping: (cluster, id) => cluster.stop(id, 600_000),
  behind(cluster, id) {
    cluster.hangDisk(id)
    cluster.write()
  },
  lowDisk: (cluster, id) => cluster.setLowOnSpace(id),
}

/** Returns `done`, or the refusal. */
function change(
  cluster: SimulatedCluster,
  action: 'learner' | 'remove' | 'voter',
  id: string,
  force = false,
): string {
  let outcome: string | undefined
  void cluster
    .replica(cluster.leader)
    .memberChanges.change({ changes: [memberChange(action, id)], force })
    .then((error) => (outcome = error === undefined ? 'done' : `${error.reason}: ${error.message}`))
  cluster.advance(1500)
  assert.ok(outcome, 'the change is stuck')
  return outcome
}

function stops(cluster: SimulatedCluster, id: string): boolean {
  cluster.stop(id)
  cluster.advance(3000)
  return !cluster.running.includes(id)
}

/** Even a short time as the leader would interrupt the writes. */
function n3HasLed(cluster: SimulatedCluster, waitMs = 3000): boolean {
  cluster.advance(waitMs)
  return cluster.log.includes('n3: this node is the leader')
}

interface Decision {
  readonly size?: number
  readonly settings?: (id: string) => Partial<NodeConfig>
  readonly prepare?: (cluster: SimulatedCluster) => unknown
  /** Returns true if the cluster, led by n1, has counted on n3. */
  readonly countsOnN3: (cluster: SimulatedCluster) => boolean
}

const DECISIONS: Record<string, Decision> = {
  'stopping a follower': { countsOnN3: (cluster) => stops(cluster, 'n2') },
  'stopping the leader': { countsOnN3: (cluster) => stops(cluster, 'n1') },
  'removing a follower': { countsOnN3: (cluster) => change(cluster, 'remove', 'n2') === 'done' },
  'removing the leader': { countsOnN3: (cluster) => change(cluster, 'remove', 'n1') === 'done' },
  'demoting a voter': { countsOnN3: (cluster) => change(cluster, 'learner', 'n2') === 'done' },
  'promoting a fourth voter': {
    size: 4,
    prepare: (cluster) => change(cluster, 'learner', 'n3'),
    countsOnN3: (cluster) => change(cluster, 'voter', 'n3') === 'done',
  },
  'transferring leadership': {
    countsOnN3(cluster) {
      cluster
        .replica('n1')
        .leadership.transferTo('n3')
        .catch(() => {})
      return n3HasLed(cluster)
    },
  },
  'choosing a successor': {
    size: 5,
    settings: (id) => ({ leaderPriority: id === 'n1' || id === 'n3' ? 2 : 1 }),
    countsOnN3(cluster) {
      cluster.stop('n1')
      return n3HasLed(cluster)
    },
  },
  'leader priority': {
    settings: (id) => ({ leaderPriority: id === 'n3' ? 2 : 1 }),
    countsOnN3: (cluster) => n3HasLed(cluster, 12_000),
  },
}

const WAITING = () => ({ stopWaitMs: 20_000 })

for (const [name, { size = 3, settings, prepare, countsOnN3 }] of Object.entries(DECISIONS)) {
  describe(name, () => {
    const settingsOf = (id: string): Partial<NodeConfig> => ({ ...WAITING(), ...settings?.(id) })
    for (const impairment of [undefined, ...(Object.keys(IMPAIRMENTS) as Impairment[])]) {
      it(
        impairment
          ? `does not count on a member that ${IMPAIRMENTS[impairment]}`
          : 'counts on a healthy member',
        () =>
          SimulatedCluster.run(size, settingsOf, (cluster) => {
            assert.equal(cluster.leader, 'n1')
            prepare?.(cluster)
            if (impairment) CAUSES[impairment](cluster, 'n3')
            cluster.advance(1300)
            assert.equal(countsOnN3(cluster), impairment === undefined)
          }),
      )
    }
  })
}

describe('a repair', () => {
  for (const [impairment, cause] of Object.entries(CAUSES)) {
    it(`may remove a member that ${IMPAIRMENTS[impairment as Impairment]}`, () =>
      SimulatedCluster.run(3, WAITING, (cluster) => {
        cause(cluster, 'n3')
        cluster.advance(1300)
        assert.equal(change(cluster, 'remove', 'n3'), 'done')
      }))
  }

  it('may stop one full disk at a time', () =>
    SimulatedCluster.run(3, WAITING, (cluster) => {
      for (const id of cluster.ids) cluster.setLowOnSpace(id)
      cluster.advance(1300)
      assert.deepEqual([stops(cluster, 'n2'), stops(cluster, 'n3')], [true, false])
    }))

  it('ends the wait for a full disk, which the refusals name', () =>
    SimulatedCluster.run(3, WAITING, (cluster) => {
      cluster.setLowOnSpace('n3')
      cluster.advance(1300)
      assert.match(change(cluster, 'remove', 'n2'), /^CLUSTER_AT_RISK.*n3 is low on disk space$/)
      assert.equal(stops(cluster, 'n2'), false)
      assert.match(cluster.log.at(-1)!, /^n2: waiting to stop.*n3 is low on disk space$/)
      cluster.setLowOnSpace('n3', false)
      cluster.advance(2000)
      assert.deepEqual(cluster.running, ['n1', 'n3'])
    }))
})

describe('a learner with less memory than the voters', () => {
  const settingsOf = (id: string) => ({ memory: id === 'n3' ? 256 * MIB : 4 * GIB })

  function inflateVoters(cluster: SimulatedCluster, bytes: number): void {
    const value = { liveBytes: bytes, totalBytes: bytes }
    for (const id of ['n1', 'n2']) Object.defineProperty(cluster.replica(id).machine, 'indexUsage', { value })
  }

  it('is promoted only by force if new keys would then be refused', () =>
    SimulatedCluster.run(3, settingsOf, (cluster) => {
      change(cluster, 'learner', 'n3')
      inflateVoters(cluster, 40 * MIB)
      assert.match(change(cluster, 'voter', 'n3'), /^LEARNER_NOT_READY.*n3 has 256.0 MiB .* needs 320 MiB/)
      assert.equal(change(cluster, 'voter', 'n3', true), 'done')
    }))

  it('exits as soon as it connects to voters whose index it cannot hold', () =>
    SimulatedCluster.run(3, settingsOf, (cluster) => {
      change(cluster, 'learner', 'n3')
      cluster.kill('n3')
      inflateVoters(cluster, 500 * MIB)
      cluster.start('n3')
      cluster.advance(2000)
      let error: StopError | undefined
      void cluster.replica('n3').stopped.then((reason) => (error = reason))
      cluster.advance(1)
      assert.equal(error?.exitCode, 2)
      assert.match(error.message, /needs 1600 MiB/)
    }))
})
