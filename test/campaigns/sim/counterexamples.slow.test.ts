// The counterexamples of the specification's variants (spec/README.md), staged with real nodes and clients. With the
// rule that each is named after, it does no harm. The mutants that break the rule fail here.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { Outcome } from '../../support/manual-clock.ts'

/** Long enough for a round trip and a sync, and too short for an election or a forwarded copy. */
const MOMENT_MS = 60
const PATIENT = { timeoutMs: 10_000 }

/** A cluster with the clients `early`, `late` and `reader`, whose sessions are open in that order. */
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
    this.#clients = { early: calm.client('early'), late: calm.client('late'), reader: calm.client('reader') }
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

  put(value: string, client: 'early' | 'late' = 'late', key = 'key'): Outcome<unknown> {
    const outcome = new Outcome(this.#clients[client].put(key, value, { ...PATIENT, fast: true }))
    this.calm.advance(MOMENT_MS)
    return outcome
  }

  /** Its messages in flight are lost. */
  cutPower(id: string): void {
    const { network, ids } = this.calm.world
    this.calm.world.node(id).crash(true)
    for (const other of [...ids, ...Object.keys(this.#clients)]) network.reset(id, other)
  }

  /** A write that is complete must be visible, although its client cannot send it again. */
  expectVisible(put: Outcome<unknown>, value: string): void {
    const isComplete = put.settled && put.error === undefined
    for (const client of ['early', 'late']) this.block(client, ...this.calm.world.ids)
    const found = this.calm.waitFor(this.#clients.reader.get('key', PATIENT))?.text()
    if (isComplete) assert.equal(found, value)
  }
}

function stage(rule: string, nodes: number, play: (script: Script) => void, seeds = [1]): void {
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
    while (!second.settled) script.calm.advance(MOMENT_MS)
    script.expectVisible(second, 'second')
  })

  stage('SAME_TERM', 5, (script) => {
    const { calm, leader, followers } = script
    script.block(leader, ...followers)
    const deliveries = new Map(followers.slice(2).map((id) => [id, script.block('late', id)]))
    const put = script.put('new')
    script.block('late', followers[1]!)
    script.cutPower(leader)
    script.cutPower(followers[0]!)
    while (calm.world.leader === undefined) calm.advance(5)
    calm.advance(MOMENT_MS)
    deliveries.delete(calm.world.leader)
    for (const deliver of deliveries.values()) deliver()
    script.expectVisible(put, 'new')
  })
})
