import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import type { CommandResult, Operation } from '../../src/kv/types.ts'
import { CHECK_MS } from '../../src/replica/leases/lease-keeper.ts'
import type { Replica } from '../../src/replica/replica.ts'
import { bytes, put } from '../kv/support.ts'
import { Outcome } from '../support/manual-clock.ts'
import { IGNORED } from './support/driven.ts'

const TTL_MS = 1000
const ENTRY_MS = 400

/** A simulated leader, whose entries take as long as the test says. */
class Leader {
  readonly calm = new CalmCluster(1, 1)
  readonly replica: Replica

  constructor() {
    this.calm.advance(3000)
    this.replica = this.calm.world.leaderNode!.replica!
  }

  write(operation: Operation): Promise<CommandResult> {
    const command = { session: 0, sequence: 0, firstUnacked: 0, operation }
    return new Promise((succeed, fail) => this.replica.store.write(command, { succeed, fail }))
  }

  grant(ttlMs = TTL_MS): bigint {
    return this.calm.waitFor(this.write({ type: 'grantLease', lease: 0n, ttlMs })).lease!
  }

  renew(leases: bigint[], keys = false): void {
    const query = { leases, keys, renew: true }
    const body = { keys: [], revision: 0, consistency: 'linearizable', leases: query } as const
    this.replica.store.read({ ...IGNORED, body })
  }

  has(lease: bigint): boolean {
    return this.replica.machine.leases.find(lease) !== undefined
  }

  startLongEntry(milliseconds: number): void {
    this.calm.world.leaderNode!.applySlowly(milliseconds)
    void this.write(put('long', 'v'))
    this.calm.advance(100)
  }

  /** From now on, one long entry follows another. */
  startHeavyWriter(): void {
    const heavy = new Set<{ index?: number }>()
    let count = 0
    const send = (): void => {
      const request = { ...IGNORED, succeed: send }
      const operation = put('heavy', `${++count}`)
      heavy.add(request)
      this.replica.store.write({ session: 0, sequence: 0, firstUnacked: 0, operation }, request)
    }
    this.replica.events.applying.subscribe(({ index }) => {
      const request = [...heavy].find((each) => each.index === index)
      if (request !== undefined && heavy.delete(request)) this.calm.world.leaderNode!.applySlowly(ENTRY_MS)
    })
    send()
    send()
    this.calm.advance(ENTRY_MS / 2)
  }
}

describe('a leader that applies more slowly than writes arrive', () => {
  it('keeps them out of its log until it has caught up, and then completes them', () =>
    outsidePromises(() => {
      const leader = new Leader()
      const { calm, replica } = leader
      leader.startLongEntry(2000)
      const writes: Promise<CommandResult>[] = []
      for (let burst = 0; burst < 20; burst++) {
        for (let i = 0; i < 30; i++) writes.push(leader.write(put('flood', `${writes.length}`)))
        calm.advance(50)
      }
      assert.ok(replica.core.commitIndex - replica.machine.applied.index < 150)
      calm.waitFor(Promise.all(writes))
      assert.equal(replica.machine.get(bytes('flood'))?.version, 600)
    }))
})

/** Each starts something, and returns the time that it takes without load, and a test for whether it has happened. */
const TIMERS: Readonly<Record<string, (leader: Leader) => readonly [number, () => boolean]>> = {
  'a lease expires'(leader) {
    const lease = leader.grant()
    return [TTL_MS + 2 * CHECK_MS, () => !leader.has(lease)]
  },
  'a long lease is stamped'(leader) {
    const lease = leader.replica.machine.leases.find(leader.grant(3_600_000))!
    return [CHECK_MS, () => lease.renewedAtMs > 0]
  },
  'a session expires'({ calm, replica }) {
    const change = { type: 'open', ttlMs: TTL_MS } as const
    calm.waitFor(new Promise((succeed, fail) => replica.store.changeSession(change, { succeed, fail })))
    return [TTL_MS + 3000, () => replica.machine.sessionCount === 0]
  },
  'a checkpoint is written'({ calm, replica }) {
    const { index } = replica.machine.applied
    return [calm.world.plan.checkpointIntervalMs, () => replica.view().checkpointIndex > index]
  },
  'a backup starts'({ replica }) {
    const snapshot = new Outcome(replica.snapshot(replica.machine.revision))
    return [0, () => snapshot.value !== undefined]
  },
}

describe('beside a heavy writer', () => {
  for (const [what, start] of Object.entries(TIMERS))
    it(`${what} on time`, () =>
      outsidePromises(() => {
        const leader = new Leader()
        leader.startHeavyWriter()
        for (let round = 1; round <= 3; round++) {
          const [usualMs, hasHappened] = start(leader)
          leader.calm.advance(usualMs + 3 * ENTRY_MS)
          assert.ok(hasHappened(), `round ${round}`)
        }
      }))
})

describe('a long entry extends only the lease whose renewal waits', () => {
  /** Each grants a lease, and returns it with a function that sends a renewal that cannot be served yet. */
  const renewals: Readonly<Record<string, (leader: Leader, expired: bigint) => [bigint, () => void]>> = {
    'for its keys'(leader) {
      const lease = leader.grant(2 * TTL_MS)
      return [lease, () => leader.renew([lease], true)]
    },
    'because the entry may replace its only key'(leader) {
      leader.calm.waitFor(
        leader.write({ type: 'put', key: bytes('k'), value: bytes('k'), ttlMs: 2 * TTL_MS }),
      )
      const { id } = [...leader.replica.machine.leases.all()].at(-1)!
      return [id, () => leader.renew([id])]
    },
    'for the expiry of another lease in the request'(leader, expired) {
      const lease = leader.grant(2 * TTL_MS)
      return [lease, () => leader.renew([expired, lease])]
    },
  }
  for (const [why, grant] of Object.entries(renewals))
    it(why, () =>
      outsidePromises(() => {
        const leader = new Leader()
        const abandoned = leader.grant(2 * TTL_MS)
        const [lease, renew] = grant(leader, leader.grant(TTL_MS / 2))
        leader.startLongEntry(5 * TTL_MS)
        leader.calm.advance(1.5 * TTL_MS)
        renew()
        leader.calm.advance(4 * TTL_MS)
        assert.deepEqual([leader.has(lease), leader.has(abandoned)], [true, false])
        leader.calm.advance(2 * TTL_MS + 2 * CHECK_MS)
        assert.equal(leader.has(lease), false)
      }),
    )
})
