import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { peerAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { type MemberAction, memberChange } from '../../../src/wire/admin/members.ts'
import { SimulatedCluster } from '../support/simulated-cluster.ts'

/** Wipes and replaces one member. */
class Operator {
  readonly cluster: SimulatedCluster
  readonly id: string
  #disks = 1

  constructor(cluster: SimulatedCluster, id: string) {
    this.cluster = cluster
    this.id = id
  }

  /** Returns `ok` or the refusal. */
  request(action: MemberAction): string {
    const { cluster, id } = this
    this.until('there is a leader', () => cluster.leader !== '')
    const changes = [memberChange(action, id, { peerAddress: peerAddress(id) })]
    let outcome = ''
    void cluster
      .replica(cluster.leader)
      .memberChanges.change({ changes, force: false })
      .then((error) => (outcome = error?.message ?? 'ok'))
    this.until(`${action} ends`, () => outcome !== '')
    return outcome
  }

  insist(action: MemberAction): void {
    this.until(`${action} succeeds`, () => this.request(action) === 'ok')
  }

  until(what: string, isDone: () => boolean, limitMs = 20_000): void {
    const deadline = this.cluster.events.now + limitMs
    while (!isDone()) {
      assert.ok(this.cluster.events.now < deadline, `timed out until ${what}`)
      this.cluster.advance(10)
    }
  }

  wipe(losesPower = false): void {
    this.cluster.kill(this.id, losesPower)
    this.cluster.wipe(this.id)
  }

  start(): void {
    this.cluster.start(this.id, { pickIncarnation: () => ++this.#disks })
  }

  awaitFollowing(limitMs?: number): void {
    const { cluster, id } = this
    const follows = () => cluster.running.includes(id) && cluster.replica(id).status.leader === cluster.leader
    this.until(`${id} follows`, follows, limitMs)
  }

  replace(): void {
    this.wipe()
    this.start()
    this.insist('replace')
  }

  changeLeader(): void {
    const { cluster } = this
    const successor = cluster.followers.find((id) => id !== this.id)!
    void cluster.replica(cluster.leader).leadership.transferTo(successor)
    this.until(`${successor} leads`, () => cluster.leader === successor)
    cluster.advance(100)
  }
}

function operate(id: string, script: (operator: Operator) => void): Promise<void> {
  return SimulatedCluster.run(
    3,
    () => ({}),
    (cluster) => script(new Operator(cluster, id)),
  )
}

describe('replacing a member', () => {
  // n1 dials its peers, and n3 is dialed.
  for (const id of ['n1', 'n3'])
    it(`connects ${id} without waiting out its refusal`, () =>
      operate(id, (operator) => {
        operator.replace()
        operator.awaitFollowing(300)
      }))

  it('can be retried at every stage, and under a new leader', () =>
    operate('n3', (operator) => {
      operator.replace()
      assert.equal(operator.request('replace'), 'ok')
      operator.awaitFollowing()
      assert.equal(operator.request('replace'), 'ok')
      operator.changeLeader()
      assert.equal(operator.request('replace'), 'ok')
      operator.insist('voter')
      assert.equal(operator.request('replace'), 'ok')
    }))

  it('reports once that a joining node is ready for its vote', () =>
    SimulatedCluster.run(
      3,
      () => ({ join: 'n1:7001', joinAs: 'voter' }),
      (cluster) => {
        const operator = new Operator(cluster, 'n3')
        operator.wipe()
        operator.start()
        cluster.advance(3000)
        let reports = 0
        cluster.replica('n3').events.promotable.subscribe(() => reports++)
        operator.insist('replace')
        operator.until('n3 has caught up', () => reports > 0, 500)
        // The node's request would arrive after its acknowledgment of the entry.
        cluster.advance(10)
        assert.equal(operator.request('voter'), 'ok')
        assert.equal(reports, 1)
      },
    ))

  it('accepts a new directory whose node has stopped again', () =>
    operate('n3', (operator) => {
      operator.wipe()
      operator.start()
      operator.cluster.advance(3000)
      operator.cluster.kill('n3')
      assert.deepEqual([operator.request('replace'), operator.request('replace')], ['ok', 'ok'])
      operator.start()
      operator.awaitFollowing()
    }))

  const interludes: Record<string, (operator: Operator) => void> = {
    'stays a learner': () => {},
    'is promoted': (operator) => operator.insist('voter'),
    'gets a new leader': (operator) => operator.changeLeader(),
    'is removed and added again'(operator) {
      operator.insist('remove')
      operator.insist('learner')
    },
  }
  for (const [seed, [what, interlude]] of Object.entries(interludes).entries())
    it(`succeeds only if the node then follows, when it ${what} between wipes`, () =>
      operate(`n${1 + (seed % 3)}`, (operator) => {
        const rng = new Rng(seed)
        for (const losesPower of [false, false, true, true, false]) {
          operator.wipe(losesPower)
          operator.cluster.events.after(rng.below(2000), () => operator.start())
          operator.cluster.advance(10)
          operator.insist('replace')
          operator.awaitFollowing()
          interlude(operator)
        }
      }))
})
