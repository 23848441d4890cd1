import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { conditionsOf } from '../../../src/replica/health/conditions.ts'
import { MIB } from '../../../src/common/units.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

/** 4 Mbit/s. */
const BYTES_PER_MS = 500
const STEP_MS = 100
const WRITE_MS = 500

/** With some distance, a survey takes fewer pings. */
const LATENCY_MS = 12
const VALUE = 'v'.repeat(100_000)

type Step = (cluster: SimulatedCluster) => void

function run(script: Step, logKeepBytes = MIB): Promise<void> {
  return SimulatedCluster.run(
    3,
    () => ({ logKeepBytes, logTailBytes: MIB, checkpointIntervalMs: 500 }),
    (cluster) => {
      for (const id of cluster.ids) cluster.setLinks(id, { addedMs: LATENCY_MS })
      script(cluster)
    },
  )
}

function work(cluster: SimulatedCluster, milliseconds: number, step?: Step): void {
  for (let elapsed = 0; elapsed < milliseconds; elapsed += STEP_MS) {
    if (cluster.leader !== '') {
      if (elapsed % WRITE_MS === 0) cluster.write()
      step?.(cluster)
    }
    cluster.advance(STEP_MS)
  }
}

function handovers({ log }: SimulatedCluster): number {
  return log.filter((line) => /transferring leadership to n\d, because/.test(line)).length
}

/** Restarts n3 after it has missed 12 MB. Returns the index that it must reach. */
function startLaggard(cluster: SimulatedCluster): number {
  cluster.kill('n3')
  for (let i = 0; i < 120; i++) {
    cluster.write(VALUE, `k${i}`)
    cluster.advance(10)
  }
  work(cluster, 5000)
  for (const id of cluster.ids)
    Object.assign(cluster.network.uplink(id), { bytesPerMs: BYTES_PER_MS, maxWaitMs: 200 })
  cluster.start('n3')
  return cluster.replica('n1').applied.index
}

/** Keeps 200 ms of data in the leader's uplink, as an upload, a backup or large responses do. */
const upload: Step = ({ events, leader, network }) => {
  const uplink = Object.assign(network.uplink(leader), { bytesPerMs: BYTES_PER_MS })
  uplink.add(events.now, Math.max(0, 200 - uplink.add(events.now, 0)) * BYTES_PER_MS)
}

function expectNoCondition(cluster: SimulatedCluster): void {
  assert.deepEqual(
    conditionsOf(cluster.replica('n1').view()).filter(({ kind }) => kind.endsWith('slow')),
    [],
  )
}

/** Each makes a node slow by this many milliseconds. */
const FAULTS: Record<string, (cluster: SimulatedCluster, id: string, ms: number) => void> = {
  links: (cluster, id, ms) => cluster.setLinks(id, { addedMs: LATENCY_MS + ms / 2 }),
  syncs: (cluster, id, ms) => cluster.setSyncMs(id, 1 + ms),
}

describe('a leader that fills its own uplink', () => {
  it('stays, and finishes a snapshot', () =>
    run((cluster) => {
      const index = startLaggard(cluster)
      work(cluster, 35_000, expectNoCondition)
      assert.ok(cluster.log.includes('n1: sent the snapshot to n3'))
      assert.ok(cluster.replica('n3').applied.index >= index)
      assert.equal(handovers(cluster), 0)
    }))

  it('stays while a follower catches up from the log', () =>
    run((cluster) => {
      const index = startLaggard(cluster)
      work(cluster, 35_000)
      assert.ok(cluster.replica('n3').applied.index >= index)
      assert.equal(handovers(cluster), 0)
    }, 100 * MIB))

  it('stays during repeated uploads', () =>
    run((cluster) => {
      for (let round = 0; round < 2; round++) {
        work(cluster, 20_000, expectNoCondition)
        work(cluster, 50_000, upload)
      }
      assert.equal(handovers(cluster), 0)
    }))

  it('tries one handover if the traffic never ends', () =>
    run((cluster) => {
      work(cluster, 200_000, upload)
      assert.equal(handovers(cluster), 1)
    }))

  it('tries one handover if each leader starts the traffic after a while', () =>
    run((cluster) => {
      for (let round = 0; round < 2; round++) {
        const { leader } = cluster
        work(cluster, 20_000)
        work(cluster, 80_000, () => cluster.leader === leader && upload(cluster))
      }
      assert.equal(handovers(cluster), 1)
    }))
})

for (const [name, slowDown] of Object.entries(FAULTS)) {
  describe(`a leader with slow ${name}`, () => {
    it('leaves during a snapshot, which its successor finishes', () =>
      run((cluster) => {
        startLaggard(cluster)
        slowDown(cluster, 'n1', 200)
        work(cluster, 25_000)
        assert.equal(cluster.leader, 'n2')
        work(cluster, 40_000)
        assert.ok(cluster.log.includes('n2: sent the snapshot to n3'))
        assert.equal(handovers(cluster), 1)
      }))

    it('leaves during an upload', () =>
      run((cluster) => {
        work(cluster, 20_000, upload)
        slowDown(cluster, 'n1', 300)
        work(cluster, 15_000, upload)
        assert.notEqual(cluster.leader, 'n1')
      }))

    it('leaves under heavy traffic that was no problem before', () =>
      run((cluster) => {
        const send = (): number => cluster.network.uplink('n1').add(cluster.events.now, MIB)
        work(cluster, 20_000, send)
        slowDown(cluster, 'n1', 200)
        work(cluster, 15_000, send)
        assert.notEqual(cluster.leader, 'n1')
      }))

    it('leaves under heavy traffic if it was already slow as a follower', () =>
      run((cluster) => {
        slowDown(cluster, 'n2', 200)
        work(cluster, 10_000)
        void cluster.replica('n1').leadership.transferTo('n2', false)
        work(cluster, 15_000, () => cluster.network.uplink(cluster.leader).add(cluster.events.now, MIB))
        assert.equal(handovers(cluster), 1)
      }))

    it('stays if the slowness came with the leadership, until it gets much worse', () =>
      run((cluster) => {
        work(cluster, 90_000, () => {
          for (const id of cluster.followers) slowDown(cluster, id, 0)
          slowDown(cluster, cluster.leader, 100)
        })
        assert.equal(handovers(cluster), 1)
        slowDown(cluster, cluster.leader, 400)
        work(cluster, 20_000)
        assert.equal(handovers(cluster), 2)
      }))
  })
}
