// The counterexamples of the specification's variants (spec/README.md), staged with real nodes and clients. With the
// rule that each is named after, it does no harm. The mutants that break the rule fail here.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { slowDown } from '../../../campaigns/sim/slow-node.ts'
import { VARIANTS } from '../../../campaigns/spec/instances.ts'
import { memberChange } from '../../../src/wire/admin/members.ts'
import { decodePeerFrame } from '../../../src/wire/peers/message.ts'
import { RecordedRead } from '../../replica/support/driven.ts'
import { Outcome } from '../../support/manual-clock.ts'

/** Long enough for a round trip and a sync, and too short for an election or a forwarded copy. */
const MOMENT_MS = 60
const PATIENT = { timeoutMs: 10_000 }

/** A cluster whose clients' sessions are open in the order `early`, `late`, `reader`, `roamer`. */
class Script {
  readonly calm: CalmCluster
  readonly leader: string
  readonly followers: readonly string[]
  readonly #clients

  constructor(seed: number, nodes: number) {
    const calm = (this.calm = new CalmCluster(seed, nodes))
    calm.advance(4000)
    this.leader = calm.world.leader!
    this.followers = calm.world.ids.filter((id) => id !== this.leader)
    this.#clients = {
      ...{ early: calm.client('early'), late: calm.client('late'), reader: calm.client('reader') },
      roamer: calm.client('roamer', 'any'),
    }
    // The first fast write opens the streams to the followers.
    for (const client of Object.values(this.#clients)) {
      calm.waitFor(client.put('key', 'old', { fast: true }))
      calm.advance(300)
    }
  }

  block(from: string, ...others: readonly string[]): () => void {
    const { network } = this.calm.world
    for (const to of others) network.block(from, to)
    return () => {
      for (const to of others) network.unblock(from, to)
      this.calm.advance(MOMENT_MS)
    }
  }

  /** Blocks both directions. */
  partition(id: string, ...others: readonly string[]): () => void {
    const ends = [this.block(id, ...others), ...others.map((other) => this.block(other, id))]
    return () => ends.forEach((end) => end())
  }

  /** The nodes' other messages still pass. */
  lose(lost: 'append' | 'appendReply'): () => void {
    const { network, ids } = this.calm.world
    const links = ids.flatMap((from) => ids.map((to) => network.link(from, to)))
    for (const link of links)
      link.loses = (frame) => decodePeerFrame(frame).messages.some(({ type }) => type === lost)
    return () => links.forEach((link) => (link.loses = undefined))
  }

  /** Returns the first leader after the original one. */
  awaitSuccessor(): string {
    const { world } = this.calm
    while (world.leader === undefined || world.leader === this.leader) this.calm.advance(5)
    this.calm.advance(MOMENT_MS)
    return world.leader
  }

  /** The others elect a successor, but the leader's clock almost stands still, so it does not step down. */
  strandLeader(...companions: readonly string[]): () => void {
    const { world } = this.calm
    const majority = this.followers.filter((id) => !companions.includes(id))
    const ends = [this.leader, ...companions].map((id) => {
      const reconnect = this.partition(id, ...majority)
      world.node(id).setClockRate(0.001)
      world.network.reset('late', id)
      this.block('late', id)
      return () => {
        world.node(id).setClockRate(1)
        reconnect()
      }
    })
    return () => ends.forEach((end) => end())
  }

  remove(...ids: readonly string[]): void {
    const changes = ids.map((id) => memberChange('remove', id))
    void this.calm.world.node(this.leader).replica!.memberChanges.change({ changes, force: true })
    this.calm.advance(MOMENT_MS)
  }

  settle(...calls: readonly Outcome<unknown>[]): void {
    while (!calls.every(({ settled }) => settled)) this.calm.advance(MOMENT_MS)
  }

  revision(): number {
    return this.calm.waitFor(this.#clients.reader.get('key', PATIENT))!.modRevision
  }

  /** Reads at the leader and at each node in turn. The reads may have to wait until `heal` is called. */
  expectNoStaleRead(value: string, heal: () => void): void {
    const { reader, roamer } = this.#clients
    const reads = [reader, ...this.calm.world.ids.map(() => roamer)].map((client) => {
      const read = client.get('key', PATIENT)
      this.calm.advance(MOMENT_MS / 2)
      return read
    })
    this.calm.advance(2 * MOMENT_MS)
    heal()
    for (const read of reads) assert.equal(this.calm.waitFor(read)?.text(), value)
  }

  put(value: string, client: 'early' | 'late' = 'late', key = 'key'): Outcome<unknown> {
    const outcome = new Outcome(this.#clients[client].put(key, value, { ...PATIENT, fast: true }))
    this.calm.advance(MOMENT_MS)
    return outcome
  }

  normalPut(value: string): Promise<unknown> {
    return this.#clients.late.put('key', value, PATIENT)
  }

  /** Its messages in flight are lost. */
  cutPower(id: string): void {
    const { network, ids } = this.calm.world
    this.calm.world.node(id).crash(true)
    for (const other of [...ids, ...Object.keys(this.#clients)]) network.reset(id, other)
  }

  silenceWriters(): void {
    for (const client of ['early', 'late']) this.block(client, ...this.calm.world.ids)
  }

  /** A write that is complete must be visible, although its client cannot send it again. */
  expectVisible(put: Outcome<unknown>, value: string): void {
    const isComplete = put.settled && put.error === undefined
    this.silenceWriters()
    const found = this.calm.waitFor(this.#clients.reader.get('key', PATIENT))?.text()
    if (isComplete) assert.equal(found, value)
  }
}

const staged: string[] = []

function stage(rule: string, nodes: number, play: (script: Script) => void, seeds = [1]): void {
  staged.push(rule)
  it(rule, async () => {
    for (const seed of seeds) await outsidePromises(() => play(new Script(seed, nodes)))
  })
}

describe('the counterexample for', () => {
  stage('THRESHOLD_AT_MOST', 3, (script) => {
    script.block(script.leader, ...script.followers)
    const put = script.put('new')
    assert.ok(put.settled)
    script.cutPower(script.leader)
    script.expectVisible(put, 'new')
  })

  stage('FAST_QUORUM', 3, (script) => {
    script.block(script.leader, ...script.followers)
    script.block('late', script.followers[0]!)
    const put = script.put('new')
    script.cutPower(script.leader)
    script.expectVisible(put, 'new')
  })

  stage('DROP_WHEN_APPLIED', 3, (script) => {
    const deliver = script.block('late', script.leader)
    const put = script.put('new')
    script.put('applied meanwhile', 'early', 'other')
    script.calm.advance(MOMENT_MS)
    script.block(script.leader, ...script.followers)
    deliver()
    assert.ok(put.settled)
    script.cutPower(script.leader)
    script.expectVisible(put, 'new')
  })

  stage('LEADER_HOLDS', 5, (script) => {
    script.block('late', script.leader)
    script.expectVisible(script.put('new'), 'new')
  })

  // The seed decides whether the power cut loses the write in progress.
  stage(
    'LEADER_DISK',
    3,
    (script) => {
      const { world } = script.calm
      const { behavior } = world.node(script.leader).disk
      behavior.hangs = true
      const reconnect = script.block(script.leader, ...script.followers)
      const put = script.put('new')
      script.block('late', ...world.ids)
      script.cutPower(script.leader)
      script.cutPower(script.followers[0]!)
      behavior.hangs = false
      // The other follower would pass its copy on to another leader, so it gets a head start.
      script.calm.advance(2000)
      world.node(script.leader).start()
      reconnect()
      script.expectVisible(put, 'new')
    },
    [1, 2, 3, 4],
  )

  stage('ONE_WRITE_PER_KEY', 3, (script) => {
    script.block(script.leader, ...script.followers)
    const first = script.put('first', 'late')
    assert.ok(first.settled)
    const second = script.put('second', 'early')
    script.cutPower(script.leader)
    script.settle(second)
    script.expectVisible(second, 'second')
  })

  stage('SAME_TERM', 5, (script) => {
    const { leader, followers } = script
    script.block(leader, ...followers)
    const deliveries = new Map(followers.slice(2).map((id) => [id, script.block('late', id)]))
    const put = script.put('new')
    script.block('late', followers[1]!)
    script.cutPower(leader)
    script.cutPower(followers[0]!)
    deliveries.delete(script.awaitSuccessor())
    for (const deliver of deliveries.values()) deliver()
    script.expectVisible(put, 'new')
  })

  stage('THRESHOLD_AT_LEAST', 5, (script) => {
    const { leader, followers } = script
    script.block(leader, ...followers)
    script.block('late', followers[3]!)
    assert.ok(script.put('first', 'late').settled)
    const second = script.put('second', 'early')
    script.cutPower(leader)
    script.cutPower(followers[0]!)
    script.settle(second)
    script.expectVisible(second, 'second')
  })

  stage('EXACT_MAJORITY', 5, (script) => {
    const { leader, followers } = script
    const before = script.revision()
    script.block(leader, ...followers)
    script.block('early', ...followers.slice(0, 2))
    script.block('late', ...followers.slice(2))
    script.put('one', 'early')
    script.put('other', 'late')
    script.silenceWriters()
    script.cutPower(leader)
    assert.equal(script.revision(), before + 1, 'exactly one of the writes is recovered')
  })

  stage('SAME_CONFIGURATION', 4, (script) => {
    const { leader, followers } = script
    const [holder, other, removed] = followers as [string, string, string]
    script.partition(leader, removed)
    script.block('late', other)
    const deliveries = [script.block('late', holder), script.block('late', leader)]
    const put = script.put('new')
    script.remove(removed)
    script.block(leader, holder, other)
    for (const deliver of deliveries) deliver()
    script.cutPower(leader)
    script.cutPower(removed)
    script.expectVisible(put, 'new')
  })

  stage('STABLE_MEMBERS', 6, (script) => {
    const { leader, followers } = script
    // The first change records the members' disks, after which the leader needs a reply from each.
    script.remove(followers[4]!)
    script.calm.advance(500)
    const deliverReplies = script.lose('appendReply')
    script.remove(...followers.slice(2, 4))
    script.block(leader, ...followers)
    const put = script.put('new')
    script.cutPower(leader)
    deliverReplies()
    script.expectVisible(put, 'new')
  })

  stage('NO_COPY_AFTER_VOTE', 5, (script) => {
    const { leader, followers } = script
    script.block(leader, ...followers)
    const deliveries = new Map(followers.map((id) => [id, script.block('late', id)]))
    const put = script.put('new')
    script.cutPower(leader)
    deliveries.delete(script.awaitSuccessor())
    for (const deliver of deliveries.values()) deliver()
    script.expectVisible(put, 'new')
  })

  // The old leader has the only log that can win again, and recovers the first write after the second.
  stage('HOLD_AFTER_RECOVERY', 4, (script) => {
    const deliverEntries = script.lose('append')
    const release = script.strandLeader()
    const successor = script.awaitSuccessor()
    script.put('finds the successor', 'late', 'other')
    script.calm.advance(2000)
    const isComplete = script.put('first', 'late').settled
    script.block('early', ...script.followers)
    const second = script.put('second', 'early')
    script.cutPower(successor)
    script.block('late', ...script.followers)
    deliverEntries()
    release()
    script.settle(second)
    if (isComplete) script.expectVisible(second, 'second')
  })

  stage('LIVE_SESSION', 3, (script) => {
    const { world } = script.calm
    const deliverEntries = script.lose('append')
    const close = { type: 'close', session: world.ledger.sessions[1]! } as const
    world.node(script.leader).store!.changeSession(close, { succeed() {}, fail() {} })
    const put = script.put('new')
    const isComplete = put.settled
    script.silenceWriters()
    deliverEntries()
    if (isComplete) script.expectVisible(put, 'new')
  })

  stage('READ_AFTER_RECOVERY', 3, (script) => {
    const deliverEntries = script.lose('append')
    assert.ok(script.put('new').settled)
    script.cutPower(script.leader)
    const successor = script.awaitSuccessor()
    const follower = script.calm.world.node(script.followers.find((id) => id !== successor)!)
    // Until a heartbeat names the new leader, the follower refuses reads, and clients then avoid it.
    while (follower.replica!.status.leader === undefined) script.calm.advance(5)
    const atFollower = new RecordedRead('key')
    follower.store!.read(atFollower)
    script.expectNoStaleRead('new', deliverEntries)
    script.calm.advance(2 * MOMENT_MS)
    assert.deepEqual(atFollower.responses, ['new'])
  })

  stage('READ_COVERS_HELD', 3, (script) => {
    const deliverEntries = script.lose('append')
    assert.ok(script.put('new').settled)
    script.expectNoStaleRead('new', deliverEntries)
  })

  stage('READ_CONFIRMED', 5, (script) => {
    const release = script.strandLeader(script.followers[0]!)
    script.awaitSuccessor()
    script.calm.waitFor(script.normalPut('new'))
    script.expectNoStaleRead('new', release)
  })

  stage('READ_IN_ORDER', 3, (script) => {
    const { calm, leader, followers } = script
    const distant = calm.world.node(followers[0]!)
    const read = (pauseMs: number): RecordedRead => {
      const request = new RecordedRead('key')
      distant.store!.read(request)
      calm.advance(pauseMs)
      return request
    }
    slowDown(calm.world, distant.id, 'roundTripMs', 40)
    calm.advance(4000)
    for (let i = 0; i < 60; i++) read(20)
    calm.advance(2 * MOMENT_MS)
    const deliverReplies = script.block(leader, distant.id)
    read(MOMENT_MS)
    assert.ok(script.put('new').settled)
    const later = read(MOMENT_MS)
    const { started, finished } = distant.replica!.core.readFlow
    assert.equal(started - finished, 2)
    deliverReplies()
    calm.advance(2 * MOMENT_MS)
    assert.deepEqual(later.responses, ['new'])
  })

  stage('NEW_DISK_IS_NEW_NODE', 3, (script) => {
    const { calm, leader, followers } = script
    const [wiped, lagging] = [calm.world.node(followers[0]!), followers[1]!]
    const reconnect = script.partition(lagging, leader)
    calm.waitFor(script.normalPut('new'))
    script.cutPower(leader)
    script.cutPower(wiped.id)
    wiped.swapDisk()
    wiped.start()
    calm.advance(5000)
    script.expectNoStaleRead('new', () => {
      calm.world.node(leader).start()
      reconnect()
    })
  })

  it('each rule of the specification', () => assert.deepEqual(staged.sort(), Object.keys(VARIANTS).sort()))
})

describe('a fast write after a pause', () => {
  it('does not wait until its timestamp is committed', () =>
    outsidePromises(() => {
      const script = new Script(1, 3)
      script.calm.advance(4000)
      script.lose('append')
      assert.ok(script.put('new').settled)
    }))
})
