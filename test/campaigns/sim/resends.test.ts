// Random faults rarely leave the first copy of a resent write alive, so these scenarios stage it.
import assert from 'node:assert/strict'
import { describe, it, mock } from 'node:test'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { clientAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../../../campaigns/sim/engine/network.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { callOver } from '../../../campaigns/sim/engine/unary.ts'
import type { SimulatedNode } from '../../../campaigns/sim/node.ts'
import { UNTRACKED_PREFIX } from '../../../campaigns/sim/workload/operation.ts'
import { kvWrite } from '../../../campaigns/sim/workload/unary-apis.ts'

const COUNTER = `${UNTRACKED_PREFIX}counter`
const TIMING = { heartbeatMs: 100, electionMs: 1000, latencyMs: 0.1, syncMs: 0.3, maxSyncMs: 1 }

/** Long enough for a call to reach the leader through a follower. */
const MOMENT_MS = 10

/** Long enough for a resend and two leadership transfers. */
const LATE_MS = 3000

/** Three nodes, and a client without a session that increments a counter. */
class Script {
  readonly calm = new CalmCluster(1, 3, [], TIMING)
  readonly leader: SimulatedNode
  readonly follower: SimulatedNode
  readonly #calls: Promise<unknown>[] = []

  constructor() {
    const { world } = this.calm
    this.calm.advance(4000)
    this.leader = world.leaderNode!
    this.follower = world.nodes.find((node) => node !== this.leader)!
    // The first write opens the follower's stream to the leader.
    this.increment(this.follower)
    this.awaitResponses()
  }

  increment({ id }: SimulatedNode): void {
    const { events, network } = this.calm.world
    const dial = network.dialer(new Process('writer', events), CLIENT_STALL_TIMEOUT_MS)
    const [key, value] = [Buffer.from(COUNTER), Buffer.from('1')]
    const { path, request } = kvWrite({ type: 'increment', key, value, increment: 'int64' })
    const call = new Promise((resolve, reject) => {
      callOver(dial, clientAddress(id), path, request, [], {
        succeeded: resolve,
        failed: ({ details }) => reject(new Error(details)),
      })
    })
    this.#calls.push(call)
    this.calm.advance(MOMENT_MS)
  }

  /** Breaks the follower's connections to the leader. Frames in flight still arrive, instead of only by chance. */
  disconnect(): void {
    const { network } = this.calm.world
    const chance = mock.method(network.rng, 'chance', () => true)
    network.reset(this.follower.id, this.leader.id)
    chance.mock.restore()
  }

  /** Completes an increment whose first copy takes `LATE_MS` to reach the leader. */
  incrementWithLateCopy(): void {
    const { events, network } = this.calm.world
    const link = network.link(this.follower.id, this.leader.id)
    const sentAt = events.now
    link.addedMs = LATE_MS
    this.increment(this.follower)
    link.addedMs = 0
    this.disconnect()
    this.awaitResponses()
    assert.ok(events.now - sentAt < LATE_MS / 2, 'the second copy overtakes the first')
  }

  transferTo({ id }: SimulatedNode): void {
    this.calm.world.leaderNode!.transferLeadership(id)
    this.calm.advance(LATE_MS / 6)
    assert.equal(this.calm.world.leader, id)
  }

  awaitResponses(): void {
    this.calm.waitFor(Promise.all(this.#calls))
  }

  expectEachCountedOnce(): void {
    this.awaitResponses()
    this.calm.advance(LATE_MS)
    const count = this.calm.waitFor(this.calm.client('reader').get(COUNTER))
    assert.equal(Number(count?.text()), this.#calls.length)
  }
}

describe('a resent increment counts once if its first copy', () => {
  it('reaches the leader after the fence', () =>
    outsidePromises(() => {
      const script = new Script()
      script.incrementWithLateCopy()
      script.expectEachCountedOnce()
    }))

  it('reaches the same leader in a later term', () =>
    outsidePromises(() => {
      const script = new Script()
      script.incrementWithLateCopy()
      script.transferTo(script.follower)
      script.transferTo(script.leader)
      script.expectEachCountedOnce()
    }))

  it("is queued behind the leader's disk write when the fence arrives", () =>
    outsidePromises(() => {
      const script = new Script()
      const { calm, follower, leader } = script
      leader.disk.behavior.hangs = true
      script.increment(leader)
      script.increment(follower)
      script.disconnect()
      calm.advance(TIMING.electionMs / 2)
      // The follower must act on the fence before it can see the leader's next batch commit.
      for (const id of calm.world.ids) calm.world.network.link(id, leader.id).addedMs = TIMING.heartbeatMs
      leader.disk.behavior.hangs = false
      script.expectEachCountedOnce()
    }))
})
