import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import type { NodeConfig } from '../../src/config/config.ts'
import type { Message } from '../../src/raft/messages.ts'
import { MAX_READ_ROUNDS } from '../../src/raft/reads.ts'
import { EntryKind } from '../../src/raft/types.ts'
import type { ReadRequest } from '../../src/wire/keys/reads.ts'
import { SimulatedCluster } from './support/simulated-cluster.ts'

const GET: ReadRequest = { keys: [Buffer.from('k')], consistency: 'linearizable', revision: 0 }
const RENEWAL: ReadRequest = { ...GET, keys: [], leases: { leases: [7n], renew: true, keys: false } }

/** Round trips between the sites A, B and C, in milliseconds. */
const REGIONS = [
  [0, 30, 60],
  [30, 0, 80],
  [60, 80, 0],
]
const LOCAL_ROUND_TRIP_MS = 0.25

/** Runs `script` with a node at each of `sites`. The first one leads. */
function across(
  sites: string,
  script: (cluster: SimulatedCluster, ids: readonly string[]) => void,
  settings: Partial<NodeConfig> = {},
): Promise<void> {
  return SimulatedCluster.run(
    sites.length,
    () => settings,
    (cluster) => {
      const ids = [cluster.leader, ...cluster.followers]
      const siteOf = (id: string): number => 'ABC'.indexOf(sites[ids.indexOf(id)]!)
      cluster.network.delay = ({ addedMs }) => LOCAL_ROUND_TRIP_MS / 2 + addedMs
      for (const from of ids)
        for (const to of ids) cluster.network.link(from, to).addedMs = REGIONS[siteOf(from)]![siteOf(to)]! / 2
      cluster.advance(4000)
      script(cluster, ids)
    },
  )
}

/** Reads at random times. Returns the mean latency of the second half of the reads. */
function readMs(cluster: SimulatedCluster, id: string, perSecond: number, count = 160, body = GET): number {
  const rng = new Rng(1)
  const latencies: number[] = []
  for (let i = 0; i < count; i++) {
    const startedAt = cluster.events.now
    const succeed = (): void => void latencies.push(cluster.events.now - startedAt)
    cluster.process(id).deliver(() => cluster.replica(id).store.read({ body, succeed, fail() {} }))
    cluster.advance(rng.exponential(1000 / perSecond))
  }
  cluster.advance(300)
  assert.equal(latencies.length, count)
  return latencies.slice(count / 2).reduce((sum, ms) => sum + ms) / (count / 2)
}

/** Records the messages of all nodes from now on, and the most read rounds that one has in flight. */
function observe(cluster: SimulatedCluster): { messages: Message[]; maxRounds: number } {
  const seen = { messages: [] as Message[], maxRounds: 0 }
  for (const { core, events } of cluster.ids.map((id) => cluster.replica(id))) {
    events.stepped.subscribe((_inputs, { messages, messagesAfterWrite }) => {
      seen.messages.push(...messages, ...messagesAfterWrite)
      seen.maxRounds = Math.max(seen.maxRounds, core.readFlow.started - core.readFlow.finished)
    })
  }
  return seen
}

/** From now on, each turn of a node's event loop takes 10 ms. */
function saturate(cluster: SimulatedCluster, id: string): void {
  cluster.process(id).pause()
  cluster.events.after(10, () => {
    cluster.process(id).resume()
    cluster.events.after(0.125, () => saturate(cluster, id))
  })
}

function assertNear(ms: number, floorMs: number, marginMs: number): void {
  assert.ok(ms >= floorMs && ms <= floorMs + marginMs, `${ms} ms instead of ${floorMs}`)
}

describe('across regions', () => {
  it('a read at 100 per second takes its round trip, and at most 2 ms more', () =>
    across('ABC', (cluster, ids) => {
      for (const [i, floorMs] of [30, 30, 60].entries()) assertNear(readMs(cluster, ids[i]!, 100), floorMs, 2)
      assertNear(readMs(cluster, ids[0]!, 100, 160, RENEWAL), 30, 2)
    }))

  it("with five voters, a follower's read also takes the leader's round trip", () =>
    across('AABBC', (cluster, ids) => {
      assertNear(readMs(cluster, ids[1]!, 100), 30, 3)
      assertNear(readMs(cluster, ids[4]!, 100), 90, 3)
    }))

  it('many reads share a limited number of rounds', () =>
    across('ABC', (cluster, ids) => {
      const seen = observe(cluster)
      assertNear(readMs(cluster, ids[2]!, 1000, 800), 60, 3)
      assert.ok(seen.maxRounds <= MAX_READ_ROUNDS / 2 + 1, `${seen.maxRounds} rounds`)
    }))

  it('pipelining ends when the round trips become short', () =>
    across('ABC', (cluster, ids) => {
      readMs(cluster, ids[0]!, 100, 40)
      cluster.setLinks(ids[0]!, { addedMs: 1.5 })
      readMs(cluster, ids[0]!, 1000, 40)
      const seen = observe(cluster)
      readMs(cluster, ids[0]!, 1000)
      assert.equal(seen.maxRounds, 1)
    }))

  for (const pauseMs of [137, 50, 20, 7]) {
    it(`with a put at A every ${pauseMs} ms, C applies each within 65 ms`, () =>
      across('ABC', (cluster, ids) => {
        const appliedAt: number[] = []
        cluster.replica(ids[2]!).events.applied.subscribe(({ kind }) => {
          if (kind === EntryKind.Command) appliedAt.push(cluster.events.now)
        })
        const startedAt = cluster.events.now
        for (let i = 0; i < 20; i++) {
          cluster.write()
          cluster.advance(pauseMs)
        }
        cluster.advance(100)
        assert.equal(appliedAt.length, 20)
        appliedAt.forEach((at, i) => assertNear(at - startedAt - i * pauseMs, 60, 5))
      }))
  }
})

describe('on a fast network', () => {
  it('an entry costs each follower an append, a reply and a notice, even the one that acknowledges late', () =>
    across('AAA', (cluster, ids) => {
      cluster.setSyncMs(ids[2]!, 1.5)
      // The first write shares its append with a timestamp.
      cluster.write()
      cluster.advance(20)
      const { core } = cluster.replica(ids[0]!)
      const before = core.commitIndex
      const { messages } = observe(cluster)
      for (let i = 0; i < 20; i++) {
        cluster.write()
        cluster.advance(20)
      }
      const entries = core.commitIndex - before
      const kinds = messages.map((message) => ('isNews' in message ? 'notice' : message.type))
      const count = (kind: string): number => kinds.filter((each) => each === kind).length
      // A heartbeat that coincides with an entry causes a check for lost messages.
      const checks = messages.filter((each) => each.type === 'append' && !each.isNews && !each.entries.length)
      assert.deepEqual(
        [count('append') - checks.length, count('appendReply') - checks.length, count('notice')],
        [2 * entries, 2 * entries, 2 * entries],
      )
    }))

  for (const [situation, busy, reader, settings] of [
    ['at the leader', undefined, 0, {}],
    ['at a follower', undefined, 1, {}],
    ['at a busy leader, even without pings', 0, 0, { slowLeaderHandover: false }],
    ['at a busy follower, even without pings', 1, 1, { slowLeaderHandover: false }],
    ['at the follower of a busy leader', 0, 1, {}],
  ] as const) {
    it(`one read round is in flight at a time ${situation}`, () => {
      const script = (cluster: SimulatedCluster, ids: readonly string[]): void => {
        if (busy !== undefined) saturate(cluster, ids[busy]!)
        cluster.advance(4000)
        const seen = observe(cluster)
        readMs(cluster, ids[reader]!, 1000)
        assert.equal(seen.maxRounds, 1)
      }
      return across('AAA', script, settings)
    })
  }
})
