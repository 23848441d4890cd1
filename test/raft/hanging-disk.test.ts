import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Cluster, type ClusterOptions } from './support/cluster.ts'
import { command } from './support/entries.ts'
import type { ModelServer } from './support/server.ts'

/** The model's election timeout, in ticks. */
const ELECTION = 10

/** A cluster with slow disks. Writes run one at a time, each batching everything queued since the previous one. */
class SlowCluster extends Cluster {
  /** How many ticks a write takes. Default: none. */
  readonly delays = new Map<string, number>()
  readonly #inFlight = new Map<string, { writes: number; left: number }>()

  constructor(options: ClusterOptions, delays: Readonly<Record<string, number>> = {}) {
    super(options)
    for (const [id, ticks] of Object.entries(delays)) this.slow(id, ticks)
  }

  slow(id: string, ticks: number): void {
    this.delays.set(id, ticks)
    this.server(id).auto.persist = false
  }

  override pass(ticks: number): void {
    for (let i = 0; i < ticks; i++) {
      for (const server of this.servers.values()) this.#work(server)
      super.pass(1)
    }
  }

  /** Advances time until there is a leader. Returns it and the number of ticks. */
  untilLeader(maxTicks: number): { leader: ModelServer; ticks: number } {
    for (let ticks = 1; ticks <= maxTicks; ticks++) {
      this.pass(1)
      const [leader] = this.leaders
      if (leader !== undefined) return { leader, ticks }
    }
    return assert.fail(`nobody leads after ${maxTicks} ticks`)
  }

  #work(server: ModelServer): void {
    if (!server.up || server.auto.persist) return
    const now = this.#inFlight.get(server.id)
    if (now !== undefined && --now.left <= 0) {
      this.#inFlight.delete(server.id)
      server.persist(now.writes)
    }
    const writes = server.pendingWrites.length
    if (writes > 0 && !this.#inFlight.has(server.id)) {
      this.#inFlight.set(server.id, { writes, left: this.delays.get(server.id) ?? 0 })
    }
  }
}

/** Keeps a leader busy for a while by proposing a command whenever the previous one is on disk. */
function load(cluster: SlowCluster, leader: ModelServer, ticks: number): void {
  for (let i = 0; i < ticks && leader.view.role === 'leader'; i++) {
    if (leader.pendingWrites.length === 0) leader.propose(command(`set a ${i}`))
    cluster.pass(1)
  }
}

describe('a leader whose disk hangs', () => {
  it('steps down after two election timeouts, is replaced, and returns as a follower', () => {
    const cluster = new Cluster()
    const old = cluster.elect('n1')
    old.auto.persist = false
    old.propose(command('set a 1'))
    cluster.run()
    cluster.pass(2 * ELECTION)
    assert.equal(old.view.role, 'leader', 'heartbeats do not wait for the disk')
    assert.equal(cluster.server('n2').values.get('a'), '1', 'the others hold and apply it')
    assert.equal(old.values.get('a'), undefined, 'it can answer nobody')
    cluster.pass(3 * ELECTION)
    const [leader] = cluster.leaders
    assert.ok(leader !== undefined && leader.id !== 'n1')
    cluster.write(leader.id, 'set b 2')
    old.auto.persist = true
    old.persist()
    cluster.pass(2 * ELECTION)
    assert.equal(old.view.role, 'follower')
    assert.deepEqual([...old.values], [...leader.values])
    assert.deepEqual(
      cluster.leaders.map(({ id }) => id),
      [leader.id],
      'its return disturbs nobody',
    )
  })

  it('stays leader while there is nothing to write, or if the others cannot proceed without it', () => {
    const cluster = new Cluster()
    const leader = cluster.elect('n1')
    leader.auto.persist = false
    cluster.pass(5 * ELECTION)
    cluster.crash('n3')
    leader.propose(command('set a 1'))
    cluster.pass(10 * ELECTION)
    assert.equal(leader.view.role, 'leader')
    cluster.pass(10 * ELECTION)
    assert.notEqual(
      leader.view.role,
      'leader',
      'but not for ever: it may be what keeps them from catching up',
    )
  })

  it('stays leader in a single-node cluster, where there is no alternative', () => {
    const cluster = new Cluster({ size: 1 })
    const leader = cluster.elect('n1')
    leader.auto.persist = false
    leader.propose(command('set a 1'))
    cluster.pass(20 * ELECTION)
    assert.equal(leader.view.role, 'leader')
    leader.persist()
    assert.equal(leader.values.get('a'), '1')
  })
})

describe('a leader whose disk is slow', () => {
  it('steps down if the others are fast, after one write or several, and is not reelected', () => {
    for (const ticks of [12, 25]) {
      for (let seed = 1; seed <= 5; seed++) {
        const cluster = new SlowCluster({ raft: { seed } })
        const old = cluster.elect('n1')
        cluster.slow('n1', ticks)
        load(cluster, old, 6 * ELECTION)
        assert.equal(old.view.role, 'follower', `${ticks} ticks a write`)
        const { leader } = cluster.untilLeader(4 * ELECTION)
        assert.notEqual(leader.id, 'n1', `${ticks} ticks a write, seed ${seed}`)
        load(cluster, leader, 10 * ELECTION)
        assert.deepEqual(cluster.leaders, [leader])
      }
    }
  })

  it('stays leader if it is only slightly or occasionally slower than the others', () => {
    for (const [own, others] of [
      [4, 0],
      [25, 20],
      [60, 25],
    ] as const) {
      const cluster = new SlowCluster({})
      const leader = cluster.elect('n1')
      for (const id of cluster.ids) cluster.slow(id, id === 'n1' ? own : others)
      load(cluster, leader, 60 * ELECTION)
      assert.deepEqual([leader.view.role, leader.view.term], ['leader', 1], `${own} ticks against ${others}`)
    }
    const cluster = new SlowCluster({})
    const leader = cluster.elect('n1')
    for (let round = 0; round < 10; round++) {
      cluster.slow('n1', 15)
      load(cluster, leader, 15)
      cluster.slow('n1', 1)
      load(cluster, leader, 15)
    }
    assert.deepEqual([leader.view.role, leader.view.term], ['leader', 1])
  })
})

describe('an election on slow disks', () => {
  for (const [what, delays] of [
    ['all take several election time-outs', { n1: 45, n2: 50, n3: 55 }],
    ['a majority does', { n1: 1, n2: 50, n3: 50 }],
    ['one does', { n1: 50, n2: 1, n3: 1 }],
  ] as const) {
    it(`completes when ${what}`, () => {
      const slowest = Math.max(...Object.values(delays))
      for (let seed = 1; seed <= 40; seed++) {
        const cluster = new SlowCluster({ raft: { seed } }, delays)
        const { leader } = cluster.untilLeader(12 * slowest)
        leader.propose(command('set a 1'))
        cluster.pass(4 * slowest)
        assert.equal(leader.values.get('a'), '1', `seed ${seed}`)
      }
    })
  }
})
