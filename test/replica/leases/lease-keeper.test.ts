import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { EntryKind, type Role } from '../../../src/raft/types.ts'
import type { PendingRead, PendingWrite } from '../../../src/replica/pending.ts'
import { LeaseKeeper, CHECK_MS, MAX_LEASES_PER_CHECK } from '../../../src/replica/leases/lease-keeper.ts'
import { leadershipLost } from '../../../src/replica/refusals.ts'
import { encodeTimeStamp } from '../../../src/wire/log/command.ts'
import { decodeExpiry } from '../../../src/wire/log/expiry.ts'
import { type LeasePage, leasePages, type LeaseStatus, LONG_LEASE_MS } from '../../../src/wire/keys/leases.ts'
import { bytes, Replica, succeeded } from '../../kv/support.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const TTL = 5000

/** The leader of a single-node cluster, whose entries are applied when the test says so. */
class Leader {
  readonly clock = new ManualClock()
  readonly replica: Replica
  readonly keeper: LeaseKeeper
  status: { role: Role; term: number; leader: undefined } = { role: 'leader', term: 1, leader: undefined }
  readonly responses: (readonly LeaseStatus[] | string)[] = []
  /** The reason for the latest refusal. */
  reason = ''
  readonly proposed: PendingWrite[] = []
  readonly waiting: PendingRead[] = []

  private constructor(replica: Replica) {
    this.replica = replica
    this.keeper = new LeaseKeeper(
      {
        state: replica,
        clock: this.clock,
        maxResponseBytes: 1000,
        clusterTime: () => replica.machine.clusterTimeMs,
        waitingRenewals: () => this.waiting,
        propose: (entry) => this.proposed.push(entry),
      },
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

  query(lease: bigint | bigint[], renew: boolean, keys = false): void {
    const call: PendingRead = {
      body: { keys: [], revision: 0, consistency: 'linearizable' },
      succeed: ({ rest }) => void this.responses.push(rest!.leases!),
      fail: ({ code, message }) => {
        this.reason = message
        this.responses.push(code)
      },
    }
    this.keeper.serveQuery(call, { leases: [lease].flat(), renew, keys })
  }

  /** Advances time as the driver does. Returns the expiries, each as a function that applies it. */
  pass(ms: number): (() => void)[] {
    const entries = []
    for (let passed = 0; passed < ms; passed += 50) {
      this.clock.pass(50)
      entries.push(...this.keeper.due())
    }
    return entries.map((entry) => () => this.apply(entry))
  }

  apply({ kind, data, request }: PendingWrite): void {
    const result = this.replica.machine.apply({ ...this.replica.log.add(kind, data), term: this.status.term })
    request?.succeed(succeeded(result))
  }

  /** Starts a new term at the given cluster time. */
  reelect(clusterTimeMs: number): void {
    this.status = { ...this.status, term: this.status.term + 1 }
    this.apply({ kind: EntryKind.Time, data: encodeTimeStamp(clusterTimeMs) })
  }

  remainingMs(lease: bigint): number {
    this.query(lease, false)
    return (this.responses.pop() as LeaseStatus[])[0]!.leftMs
  }

  /** The IDs of the existing leases. */
  get leases(): bigint[] {
    return [...this.replica.machine.leases.all()].map(({ id }) => id)
  }
}

describe('the leader and its leases', () => {
  it('expires a lease shortly after its TTL elapses, never before', async () => {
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

  it('does not extend a lease for a waiting renewal that will be denied', async () => {
    const leader = await Leader.create()
    for (const [lease, user] of [
      [7n, 'root'],
      [8n, 'deleted'],
    ] as const) {
      leader.grant(lease)
      const leases = { leases: [lease], renew: true, keys: false }
      const body = { keys: [], revision: 0, consistency: 'linearizable', leases } as const
      leader.waiting.push({ user, body, succeed() {}, fail() {} })
    }
    const root = { type: 'rights', user: 'root', role: '', password: bytes(''), permission: null } as const
    for (const action of ['addUser', 'enable'] as const) succeeded(leader.replica.run({ ...root, action }))
    for (const expire of leader.pass(2 * TTL)) expire()
    assert.deepEqual(leader.leases, [7n])
  })

  it('stamps the long leases of a large transaction only after its last part', async () => {
    const leader = await Leader.create()
    const { log, machine } = leader.replica
    leader.replica.raise()
    const step = { type: 'put', value: bytes('v'), previous: false, ttlMs: LONG_LEASE_MS } as const
    const then = Array.from({ length: 5000 }, (_, i) => ({ ...step, key: bytes(`k${i}`) }))
    const entry = log.command({
      type: 'transaction',
      conditions: [],
      then,
      otherwise: [],
      maxAnswerBytes: 1e6,
    })
    while (machine.leases.size === 0) assert.equal(machine.applyPart(entry), undefined)
    assert.deepEqual(leader.pass(2 * CHECK_MS), [])
    succeeded(machine.apply(entry))
    for (const stamp of leader.pass(CHECK_MS)) stamp()
    assert.ok([...machine.leases.all()].every(({ renewedAtMs }) => renewedAtMs > 0))
  })

  it('restores the full TTL on each renewal, and reports the remaining time', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.replica.run({ type: 'put', key: bytes('k'), value: bytes('x'), lease: 7n })
    for (let i = 0; i < 5; i++) {
      assert.deepEqual(leader.pass(TTL - 50), [])
      leader.query(7n, true)
    }
    leader.pass(1000)
    leader.query(7n, false, true)
    leader.query(9n, true)
    assert.deepEqual(leader.responses.slice(-3), [
      [{ ttlMs: TTL, leftMs: TTL, keys: [] }],
      [{ ttlMs: TTL, leftMs: TTL - 1000, keys: [bytes('k')] }],
      [{ ttlMs: 0, leftMs: 0, keys: [] }],
    ])
    assert.equal(leader.pass(TTL - 1000 + CHECK_MS).length, 1)
  })

  it('collects no more keys than one lease may have, however often a request lists it', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.replica.run({ type: 'put', key: bytes('k'), value: bytes('x'), lease: 7n })
    leader.pass(50)
    const { machine } = leader.replica
    const count = Math.ceil(KV_LIMITS.maxLeaseBytes / machine.leases.find(7n)!.size) + 1
    leader.query(Array<bigint>(count).fill(7n), false, true)
    assert.deepEqual(leader.responses, ['INVALID_ARGUMENT'])
    assert.match(leader.reason, /request one lease at a time/)
  })

  it('defers a renewal while an expiry is in the log: its outcome decides', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    const [expire] = leader.pass(TTL + 2 * CHECK_MS)
    leader.query(7n, true)
    leader.query(7n, false)
    assert.deepEqual(leader.responses, [[{ ttlMs: TTL, leftMs: 0, keys: [] }]])
    assert.deepEqual(leader.pass(TTL), [], 'it is not ended twice')
    expire!()
    assert.deepEqual(leader.responses.at(-1), [{ ttlMs: 0, leftMs: 0, keys: [] }])
  })

  it('refuses waiting and later renewals after losing leadership', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    leader.clock.pass(1)
    leader.keeper.due()
    leader.clock.pass(TTL)
    const [expiry] = leader.keeper.due()
    leader.query(7n, true)
    leader.status = { ...leader.status, role: 'follower' }
    expiry!.request!.fail(leadershipLost('over'))
    leader.query(7n, true)
    assert.deepEqual(leader.responses, ['NOT_LEADER', 'NOT_LEADER'])
    assert.deepEqual(leader.pass(TTL), [])
  })

  it('starts over in each term, once an entry of that term is applied', async () => {
    const leader = await Leader.create()
    leader.grant(7n)
    assert.equal(leader.pass(TTL + 2 * CHECK_MS).length, 1)
    leader.status = { ...leader.status, term: 2 }
    leader.query(7n, true)
    assert.deepEqual(leader.responses, ['NOT_LEADER'])
    assert.deepEqual(leader.pass(TTL), [])
    leader.replica.machine.apply({ ...leader.replica.log.add(0), term: 2 })
    leader.pass(50)
    assert.deepEqual(leader.pass(TTL - 50), [])
    assert.equal(leader.pass(2 * CHECK_MS).length, 1)
  })

  it('expires many leases in entries of bounded size, which record its applied index', async () => {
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

describe('many leases', () => {
  it('expire in order, regardless of renewals and revocations', async () => {
    const leader = await Leader.create()
    const ttlOf = (id: bigint): number => 1000 * (1 + ((Number(id) * 7) % 10))
    const ids = Array.from({ length: 200 }, (_, i) => BigInt(i + 1))
    for (const id of ids) leader.grant(id, ttlOf(id))
    leader.pass(50)
    for (const id of ids) if (id % 3n === 0n) leader.replica.run({ type: 'revokeLease', lease: id })
    leader.pass(500)
    leader.query(
      ids.filter((id) => id % 4n === 0n),
      true,
    )
    for (let now = 1000; now <= 11_000; now += 500) {
      for (const expire of leader.pass(500)) expire()
      const living = ids.filter((id) => id % 3n !== 0n && ttlOf(id) + (id % 4n === 0n ? 500 : 0) > now)
      assert.deepEqual(leader.leases, living, `after ${now} ms`)
    }
  })

  it('are taken over in steps, and not checked again while idle', async () => {
    const leader = await Leader.create()
    const { leases } = leader.replica.machine
    for (let id = 1n; id <= MAX_LEASES_PER_CHECK + 10; id++) leases.grant(id, TTL, 0)
    leader.reelect(0)
    const tracked = (): number => [...leases.all()].filter(({ endsAt }) => endsAt > 0).length
    leader.pass(50)
    assert.equal(tracked(), MAX_LEASES_PER_CHECK)
    leader.pass(50)
    assert.equal(tracked(), MAX_LEASES_PER_CHECK + 10)
    Object.defineProperty(leases.find(500n), 'endsAt', { get: () => assert.fail('it is looked at') })
    assert.deepEqual(leader.pass(TTL / 2), [])
  })

  it('are listed in pages, each once, while others come and go and the leader changes', async () => {
    const leader = await Leader.create()
    const { leases } = leader.replica.machine
    const ids = Array.from({ length: 1500 }, (_, i) => BigInt(2 * ((i * 611) % 1500) + 2))
    for (const id of ids) leases.grant(id, TTL, 0)
    leader.reelect(0)
    const listed: bigint[] = []
    const pages = leasePages(
      (query) =>
        new Promise<LeasePage | undefined>((resolve, reject) => {
          const body = { keys: [], revision: 0, consistency: 'linearizable' } as const
          leader.keeper.serveQuery(
            { body, succeed: ({ rest }) => resolve(rest), fail: ({ message }) => reject(new Error(message)) },
            query,
          )
        }),
    )
    for await (const page of pages) {
      for (const { id } of page) {
        listed.push(id!)
        leases.remove(leases.find(id!)!)
      }
      leases.grant(listed.at(-1)! - 1n, TTL, 0)
      leader.reelect(0)
    }
    assert.deepEqual(
      listed,
      ids.toSorted((a, b) => Number(a - b)),
    )
  })
})

describe('a long lease', () => {
  const LONG = 2 * LONG_LEASE_MS

  /** A leader with the stamped long lease 7 and the short lease 8. */
  async function stamped(): Promise<Leader> {
    const leader = await Leader.create()
    leader.replica.raise()
    leader.grant(7n, LONG)
    leader.grant(8n)
    for (const stamp of leader.pass(50)) stamp()
    return leader
  }

  it('keeps its remaining time under a new leader, with an allowance for drift, and costs no more entries', async () => {
    const leader = await stamped()
    assert.deepEqual(leader.pass(1000), [])
    leader.reelect(100_001)
    assert.deepEqual([leader.remainingMs(7n), leader.remainingMs(8n)], [LONG - 90_000, TTL])
    leader.reelect(2 * LONG)
    for (const expire of leader.pass(50)) expire()
    assert.deepEqual(leader.leases, [8n])
  })

  it('is renewed through the log, in batches, and a short one is not', async () => {
    const leader = await stamped()
    leader.reelect(100_000)
    leader.query(8n, true)
    assert.deepEqual([leader.responses.length, leader.proposed.length], [1, 0])
    for (let i = 0; i < 3; i++) leader.query(7n, true)
    assert.deepEqual([leader.responses.length, leader.proposed.length], [1, 1])
    leader.apply(leader.proposed.pop()!)
    assert.equal(leader.responses.length, 2)
    leader.apply(leader.proposed.pop()!)
    assert.deepEqual([leader.responses.length, leader.proposed.length], [4, 0])
    leader.reelect(100_000)
    assert.equal(leader.remainingMs(7n), LONG)
  })

  it('is not renewed if the entry is lost', async () => {
    const leader = await stamped()
    leader.query(7n, true)
    leader.query(7n, true)
    leader.proposed.pop()!.request!.fail(leadershipLost('over'))
    assert.deepEqual(leader.responses, ['NOT_LEADER', 'NOT_LEADER'])
  })
})
