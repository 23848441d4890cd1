import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import {
  type CallerIdentity,
  EXPIRED_TOKEN,
  INVALID_TOKEN,
  refusedToken,
  REVOKED_TOKEN,
} from '../../src/kv/access/identity.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'
import { type CallGuard, CallGuards, type GuardPolicy, SWEEP_MS } from '../../src/requests/call-guard.ts'
import { Scheduler } from '../../src/common/scheduler.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** A node with one user, whose token is authenticated as `identity`. */
class Fixture {
  readonly clock: ManualClock = Object.assign(new ManualClock(), { timeOfDay: () => this.clock.now() })
  readonly events = new ReplicaEvents()
  accessControl = AccessControl.NONE
  identity: CallerIdentity | Promise<CallerIdentity> = 'ann'
  expiresAtMs = Infinity
  authentications = 0
  keys = {}
  readonly guards: CallGuards = new CallGuards({
    replica: this,
    callers: { userOf: () => (this.authentications++, this.identity), expiryOf: () => this.expiresAtMs },
    keySets: () => [this.keys],
    clock: this.clock,
    scheduler: new Scheduler(this.clock),
  })

  change(password: string): void {
    const users = [{ name: 'ann', password: Buffer.from(password), roles: [] }]
    const changes = this.accessControl.table.changes + 1
    this.accessControl = new AccessControl({ enabled: true, users, roles: [], changes })
  }

  open(policy: GuardPolicy = 'watch'): CallGuard {
    this.change('old')
    const guard = this.guards.open({ authorization: 'Bearer token' }, policy)
    assert.ok(guard.allows())
    return guard
  }
}

describe('a call guard', () => {
  it('costs nothing without access control, and authenticates once for many deliveries with it', async () => {
    const node = new Fixture()
    const cost = (): number[] => [node.authentications, node.clock.timerCount]
    assert.ok(node.guards.open({}, 'watch').allows())
    assert.deepEqual(cost(), [0, 0])
    const guard = node.open()
    await node.clock.advance(10 * SWEEP_MS)
    assert.ok(guard.allows())
    assert.deepEqual(cost(), [1, 1])
    guard.close()
    assert.deepEqual(cost(), [1, 0])
  })

  it("refuses a delivery when the token expires by the node's clock, and an idle call at the next sweep", async () => {
    const node = new Fixture()
    node.expiresAtMs = 1500
    const [busy, idle] = [node.open(), node.open()]
    await node.clock.advance(1499)
    assert.ok(busy.allows())
    await node.clock.advance(1)
    assert.ok(!busy.allows())
    await node.clock.advance(SWEEP_MS)
    assert.deepEqual([idle.refusal, idle.mayReconnect], [EXPIRED_TOKEN.refusal, true])
  })

  it('holds deliveries while a check is pending or its issuer is unreachable', async () => {
    const node = new Fixture()
    const guard = node.open()
    const outage = refusedToken('cannot fetch the keys', true)
    node.identity = new Promise((resolve) => node.clock.after(2500, () => resolve((node.identity = outage))))
    node.keys = {}
    for (let sweeps = 0; sweeps < 5; sweeps++) {
      await node.clock.advance(SWEEP_MS)
      assert.deepEqual([guard.allows(), guard.refusal], [false, undefined])
    }
    const decision = guard.decision()
    node.identity = 'ann'
    await node.clock.advance(SWEEP_MS)
    assert.equal(await decision, undefined)
  })

  it('refuses a revoked token under every policy, even if an earlier check was pending', async () => {
    for (const policy of ['watch', 'backup', 'strict'] as const) {
      const node = new Fixture()
      const guard = node.open(policy)
      node.identity = Promise.resolve('ann')
      node.change('old')
      const decision = guard.decision()
      node.identity = REVOKED_TOKEN
      node.change('new')
      assert.deepEqual(await decision, REVOKED_TOKEN.refusal)
    }
  })

  it('ends a watch when the password changes, even one that has outlived its renewable token', () => {
    for (const failure of [INVALID_TOKEN, EXPIRED_TOKEN]) {
      const node = new Fixture()
      const guard = node.open()
      node.identity = EXPIRED_TOKEN
      node.change('old')
      assert.ok(guard.allows())
      node.identity = failure
      node.change('new')
      assert.deepEqual([guard.allows(), guard.refusal, guard.mayReconnect], [false, failure.refusal, true])
    }
  })
})
