import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Input, RoleStatus } from '../../../src/raft/boundary.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { LeadershipTransfer } from '../../../src/replica/lifecycle/leadership-transfer.ts'
import { Members } from '../../../src/replica/membership/members.ts'
import type { PeerView } from '../../../src/replica/peers/peers.ts'
import { ManualClock, Outcome } from '../../support/manual-clock.ts'

const ELECTION_MS = 1000
const LEADING: RoleStatus = { role: 'leader', term: 3, leader: 'n1' }
const DEPOSED: RoleStatus = { role: 'follower', term: 4, leader: undefined }
const LEARNER = 'reader'

/** Node n1 of three, with a core that only records its inputs. */
class Fixture {
  readonly clock = new ManualClock()
  readonly inputs: Input[] = []
  readonly driver = { status: LEADING, waiting: 0, input: (input: Input) => void this.inputs.push(input) }
  readonly leadership: LeadershipTransfer
  readonly lowOnDisk = new Set<string>()
  #peers: PeerView[]

  constructor(...ids: string[]) {
    const addresses = new Map(['n1', ...ids].map((id) => [id, `${id}:1`]))
    this.#peers = ids.map((id) => ({
      id,
      clientAddress: '',
      connected: true,
      refusal: '',
      featureLevel: 0,
      diskBytes: 0,
    }))
    const voters = ['n1', ...ids.filter((id) => id !== LEARNER)]
    const learners = ids.filter((id) => id === LEARNER)
    this.leadership = new LeadershipTransfer({
      driver: this.driver,
      members: new Members('n1', { ...configurationOf(voters), learners }, addresses),
      peers: () => this.#peers,
      clock: this.clock,
      electionMs: ELECTION_MS,
      impairmentOf: (id) => (this.lowOnDisk.has(id) ? 'lowDisk' : undefined),
      priority: 1,
      seemsFaster: () => false,
      notes: { isTransferManual: false, manualLeader: undefined },
      logger: { warn() {} },
    })
  }

  become(status: RoleStatus): void {
    this.driver.status = status
    this.leadership.changed(status)
  }

  alter(id: string, change: Partial<PeerView>): void {
    this.#peers = this.#peers.map((peer) => (peer.id === id ? { ...peer, ...change } : peer))
    if (change.connected === false) this.leadership.peerLost()
  }
}

describe('a leadership transfer', () => {
  it('completes when the new leader is known', async () => {
    const fixture = new Fixture('n2', 'n3')
    const transfer = new Outcome(fixture.leadership.transferTo('n2'))
    assert.deepEqual(fixture.inputs, [{ type: 'transferLeadership', to: ['n2'] }])
    fixture.become({ ...LEADING, transferring: true })
    fixture.become(DEPOSED)
    await fixture.clock.settle()
    assert.equal(transfer.settled, false)
    fixture.become({ ...DEPOSED, leader: 'n2' })
    await fixture.clock.settle()
    assert.deepEqual(transfer.value, { leader: 'n2', term: 4 })
  })

  it('offers all eligible nodes if the operator names none', async () => {
    const fixture = new Fixture('n2', 'n3', 'n4', 'n5')
    fixture.alter('n3', { connected: false })
    void fixture.leadership.transferTo().catch(() => {})
    assert.deepEqual(fixture.inputs, [{ type: 'transferLeadership', to: ['n2', 'n4', 'n5'] }])
  })

  it('never waits for a learner to take over', async () => {
    const [impaired, alone] = [new Fixture('n2', LEARNER), new Fixture(LEARNER)]
    impaired.lowOnDisk.add('n2')
    for (const [fixture, to, message] of [
      [impaired, undefined, /n2 is low on disk space/],
      [impaired, LEARNER, /balsa members promote reader/],
      [alone, undefined, /no other voter is connected/],
    ] as const) {
      const transfer = new Outcome(fixture.leadership.transferTo(to))
      await fixture.clock.settle()
      assert.match(transfer.error?.message ?? 'still waiting', message)
    }
    const drained = new Outcome(alone.leadership.drain())
    await alone.clock.settle()
    assert.equal(drained.settled, true)
  })

  it('is already complete if the target is the leader', async () => {
    const fixture = new Fixture('n2')
    assert.deepEqual(await fixture.leadership.transferTo('n1'), { leader: 'n1', term: 3 })
    assert.deepEqual(fixture.inputs, [])
  })

  it('fails if the leader stays in place, another node wins, or no node wins', async () => {
    const ends: [RoleStatus, string][] = [
      [LEADING, 'n2 has not taken over in time: n1 is the leader'],
      [{ ...DEPOSED, leader: 'n3' }, 'n2 has not taken over in time: n3 is the leader'],
    ]
    for (const [status, message] of ends) {
      const fixture = new Fixture('n2', 'n3')
      const transfer = fixture.leadership.transferTo('n2')
      fixture.become({ ...LEADING, transferring: true })
      fixture.become(status)
      await assert.rejects(transfer, { code: 'TIMEOUT', message })
    }
    const fixture = new Fixture('n2', 'n3')
    const transfer = new Outcome(fixture.leadership.transferTo())
    fixture.become(DEPOSED)
    await fixture.clock.advance(3 * ELECTION_MS)
    assert.match(transfer.error!.message, /no other node has taken over in time: no new leader is known yet/)
  })

  it('is refused, with the reason, if it cannot succeed', async () => {
    const fixture = new Fixture('n2', 'n3')
    fixture.alter('n2', { connected: false })
    const refused = async (to: string | undefined, code: string, message: string): Promise<void> => {
      await assert.rejects(fixture.leadership.transferTo(to), { code, message })
    }
    await refused('n9', 'INVALID_ARGUMENT', 'unknown node n9: the members are n1, n2, n3')
    await refused('n2', 'UNAVAILABLE', 'n1 is the leader, and n2 is not connected to it')
    fixture.alter('n3', { connected: false })
    await refused(undefined, 'UNAVAILABLE', 'n1 is the leader, and no other node is connected to it')
    fixture.become(DEPOSED)
    await refused(undefined, 'UNAVAILABLE', 'n1 is not the leader: no leader is known')
    assert.deepEqual(fixture.inputs, [])
  })
})

describe('a node that leaves', () => {
  it('does so immediately if it is the only node or is not the leader', async () => {
    for (const [fixture, status] of [
      [new Fixture(), LEADING],
      [new Fixture('n2', 'n3'), { ...DEPOSED, leader: 'n2' }],
    ] as const) {
      fixture.driver.status = status
      await fixture.leadership.drain()
      assert.deepEqual(fixture.inputs, [])
    }
  })

  it('waits for its successor, unless all other nodes are stopping too', async () => {
    const fixture = new Fixture('n2', 'n3')
    const left = new Outcome(fixture.leadership.drain())
    fixture.become({ ...LEADING, transferring: true })
    fixture.become(DEPOSED)
    fixture.alter('n2', { connected: false })
    await fixture.clock.settle()
    assert.equal(left.settled, false)
    fixture.alter('n3', { connected: false })
    await fixture.clock.settle()
    assert.equal(left.settled, true)
  })

  it('lets in-flight requests finish, for at most a few seconds', async () => {
    const fixture = new Fixture()
    fixture.driver.waiting = 2
    const left = new Outcome(fixture.leadership.drain())
    await fixture.clock.advance(100)
    assert.equal(left.settled, false)
    fixture.driver.waiting = 0
    await fixture.clock.advance(10)
    assert.equal(left.settled, true)

    fixture.driver.waiting = 1
    const forced = new Outcome(fixture.leadership.drain())
    await fixture.clock.advance(3100)
    assert.equal(forced.settled, true)
  })
})
