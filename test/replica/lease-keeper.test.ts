import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KV_LIMITS } from '../../src/kv/limits.ts'
import type { Role } from '../../src/raft/types.ts'
import type { PendingRead } from '../../src/replica/pending.ts'
import { LeaseKeeper, CHECK_MS } from '../../src/replica/lease-keeper.ts'
import { leadershipLost } from '../../src/replica/refusals.ts'
import { decodeExpiry } from '../../src/wire/expiry.ts'
import type { LeaseStatus } from '../../src/wire/leases.ts'
import { bytes, Replica, succeeded } from '../kv/support.ts'
import { ManualClock } from '../support/manual-clock.ts'

const TTL = 5000

/** A leader of one node, whose entries are applied when the test says so. */
class Leader {
  readonly clock = new ManualClock()
  readonly replica: Replica
  readonly keeper: LeaseKeeper
  status: { role: Role; term: number; leader: undefined } = { role: 'leader', term: 1, leader: undefined }
  readonly answers: (readonly LeaseStatus[] | string)[] = []
  /** Why the latest refusal was. */
  reason = ''

  private constructor(replica: Replica) {
    this.replica = replica
    this.keeper = new LeaseKeeper(
      { state: replica, clock: this.clock, maxAnswerBytes: 1000 },
      () => this.status,
      () => ({ ...leadershipLost('over'), code: 'NOT_LEADER' }),
    )
  }

  static async create(): Promise<Leader> {
    return new Leader(await Replica.create())
  }

  grant(lease: bigint, ttlMs = TTL): void {
    succeeded(this.replica.run({ type: 'grantLease', lease, ttlMs }))
  }

  ask(lease: bigint | bigint[], renew: boolean, keys = false): void {
    const call: PendingRead = {
      body: { keys: [], revision: 0, consistency: 'linearizable' },
      succeed: ({ rest }) => void this.answers.push(rest!.leases!),
      fail: ({ code, message }) => {
        this.reason = message
        this.answers.push(code)
      },
    }
    this.keeper.answer(call, { leases: [lease].flat(), renew, keys })
  }

  /** Lets time pass, as the driver does. Returns the expiries, each as a function that applies it. */
  pass(ms: number): (() => void)[] {
    const entries = []
    for (let passed = 0; passed < ms; passed += 50) {
      this.clock.pass(50)
      entries.push(...this.keeper.due())
    }
    return entries.map(({ kind, data, request }) => () => {
      const result = this.replica.machine.apply(this.replica.log.add(kind, data))
      request!.succeed(succeeded(result))
    })
  }

  /** The ids of the leases that there are. */
  get leases(): bigint[] {
    return [...this.replica.machine.leases.all()].map(({ id }) => id)
  }
}

describe('the leader and its leases', () => {
  it('ends a lease when its time is over, not before, and little later', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.grant(8n, 2 * TTL)
    assert.deepEqual(leader.pass(TTL), [])
    const expiries = leader.pass(2 * CHECK_MS)
    assert.equal(expiries.length, 1)
    expiries[0]!()
    assert.deepEqual(leader.leases, [8n])
    assert.deepEqual(leader.pass(TTL - 2 * CHECK_MS), [])
  })

  it('gives a lease its full time with each renewal, and says what is left', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.replica.run({ type: 'put', key: bytes('k'), value: bytes('x'), lease: 7n })
    for (let i = 0; i < 5; i++) {
      assert.deepEqual(leader.pass(TTL - 50), [])
      leader.ask(7n, true)
    }
    leader.pass(1000)
    leader.ask(7n, false, true)
    leader.ask(9n, true)
    assert.deepEqual(leader.answers.slice(-3), [
      [{ ttlMs: TTL, leftMs: TTL, keys: [] }],
      [{ ttlMs: TTL, leftMs: TTL - 1000, keys: [bytes('k')] }],
      [{ ttlMs: 0, leftMs: 0, keys: [] }],
    ])
    assert.equal(leader.pass(TTL - 1000 + CHECK_MS).length, 1)
  })

  it('collects no more keys than one lease may have, however often a request names it', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.replica.run({ type: 'put', key: bytes('k'), value: bytes('x'), lease: 7n })
    leader.pass(50)
    const { machine } = leader.replica
    const count = Math.ceil(KV_LIMITS.maxLeaseBytes / machine.leases.find(7n)!.size) + 1
    leader.ask(Array<bigint>(count).fill(7n), false, true)
    assert.deepEqual(leader.answers, ['INVALID_ARGUMENT'])
    assert.match(leader.reason, /ask for fewer leases at a time/)
  })

  it('answers no renewal while an expiry is in the log: the outcome decides', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    const [expire] = leader.pass(TTL + 2 * CHECK_MS)
    leader.ask(7n, true)
    leader.ask(7n, false)
    assert.deepEqual(leader.answers, [[{ ttlMs: TTL, leftMs: 0, keys: [] }]])
    assert.deepEqual(leader.pass(TTL), [], 'it is not ended twice')
    expire!()
    assert.deepEqual(leader.answers.at(-1), [{ ttlMs: 0, leftMs: 0, keys: [] }])
  })

  it('refuses the renewals that wait if it leads no more, and later ones', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.clock.pass(1)
    leader.keeper.due()
    leader.clock.pass(TTL)
    const [expiry] = leader.keeper.due()
    leader.ask(7n, true)
    leader.status = { ...leader.status, role: 'follower' }
    expiry!.request!.fail(leadershipLost('over'))
    leader.ask(7n, true)
    assert.deepEqual(leader.answers, ['NOT_LEADER', 'NOT_LEADER'])
    assert.deepEqual(leader.pass(TTL), [])
  })

  it('begins anew with each term, once an entry of it is applied', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    assert.equal(leader.pass(TTL + 2 * CHECK_MS).length, 1)
    leader.status = { ...leader.status, term: 2 }
    leader.ask(7n, true)
    assert.deepEqual(leader.answers, ['NOT_LEADER'])
    assert.deepEqual(leader.pass(TTL), [])
    leader.replica.machine.apply({ ...leader.replica.log.add(0), term: 2 })
    leader.pass(50)
    assert.deepEqual(leader.pass(TTL - 50), [])
    assert.equal(leader.pass(2 * CHECK_MS).length, 1)
  })

  it('ends many leases in entries of a bounded size, and names what it had applied by then', async () => {
    const leader = await Leader.create()
    for (let id = 1n; id <= 2500n; id++) leader.grant(id, 1)
    leader.clock.pass(1)
    leader.keeper.due()
    leader.clock.pass(CHECK_MS)
    const expiries = leader.keeper.due().map(({ data }) => decodeExpiry(data))
    assert.deepEqual(
      expiries.map(({ leases }) => leases.length),
      [1000, 1000, 500],
    )
    assert.equal(expiries[0]!.decidedAt, 2500)
  })
})
