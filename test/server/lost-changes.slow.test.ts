import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CalmCluster } from '../../campaigns/sim/calm.ts'
import { outsidePromises, runMicrotasks } from '../../campaigns/sim/engine/microtasks.ts'
import type { SimulatedNode } from '../../campaigns/sim/node.ts'
import { selfRepairPlanOf } from '../../campaigns/sim/self-repair/plan.ts'
import { type MemberAction, memberChange } from '../../src/wire/admin/members.ts'
import { decodePeerFrame } from '../../src/wire/peers/message.ts'

const FOUNDERS = ['n1', 'n2', 'n3']
const ELECTION_MS = 2000
const EITHER = [false, true]

type Role = 'learner' | 'voter'

/** Three simulated voters, and n4, which has just been started with `--join`. */
class Growth {
  readonly calm = new CalmCluster(1, 4, [], {
    heartbeatMs: 200,
    electionMs: ELECTION_MS,
    latencyMs: 1,
    syncMs: 1,
    maxSyncMs: 2,
    logKeepBytes: 2 ** 20,
    priorities: new Map(),
    selfRepair: { ...selfRepairPlanOf(1, 4), founders: FOUNDERS, voters: 3, removeAfterMs: 600_000 },
  })
  readonly joiner = this.calm.world.node('n4')

  constructor(joinAs: Role, selfRepair: boolean) {
    this.joiner.switchOff()
    this.joiner.configure({ joinAs, selfRepair })
    if (!selfRepair) this.joiner.configure({ peers: new Map([['n4', this.joiner.settings.peerListen]]) })
    this.until(() => (this.leader?.replica!.machine.featureLevel ?? 0) > 0)
    this.calm.advance(ELECTION_MS)
    this.joiner.switchOn()
  }

  get leader(): SimulatedNode | undefined {
    return this.calm.world.leaderNode
  }

  /** The role of n4 in the leader's log, committed or not. */
  get role(): Role | undefined {
    const own = this.leader?.replica!.memberChanges.list().find(({ id }) => id === 'n4')
    return own && (own.voter ? 'voter' : 'learner')
  }

  until(isDone: () => boolean): void {
    runMicrotasks()
    for (const end = this.calm.world.events.now + 30_000; !isDone();)
      assert.ok(this.calm.world.events.next(end), 'it never happened')
  }

  /** Restarts n4, and changes its role while it misses these frames. */
  changeAfterRestart(action: MemberAction, loses: (frame: Uint8Array) => boolean): void {
    const { calm, joiner } = this
    const links = FOUNDERS.map((id) => calm.world.network.link(id, 'n4'))
    for (const link of links) link.loses = loses
    joiner.switchOff()
    joiner.switchOn()
    calm.advance(5 * ELECTION_MS)
    this.change(action, 'n4')
    calm.advance(2 * ELECTION_MS)
    for (const link of links) link.loses = undefined
    calm.advance(5 * ELECTION_MS)
  }

  change(action: MemberAction, id: string): void {
    const request = { changes: [memberChange(action, id)], force: true }
    assert.equal(this.calm.waitFor(this.leader!.replica!.memberChanges.change(request)), undefined)
  }
}

function hasEntries(frame: Uint8Array): boolean {
  return decodePeerFrame(frame).messages.some((each) => each.type === 'append' && each.entries.length > 0)
}

/** What happens to n4 while the leader cannot commit its change. */
const INTERRUPTIONS: Record<string, (growth: Growth) => void> = {
  'keeps waiting': () => {},
  'loses its connections': ({ calm, leader }) => calm.world.network.reset('n4', leader!.id),
  restarts: ({ joiner }) => {
    joiner.switchOff()
    joiner.switchOn()
  },
  'is down until the next term': ({ calm, joiner }) => {
    calm.advance(ELECTION_MS / 2)
    joiner.switchOff()
  },
}

describe('a joining node', () => {
  for (const [change, lost, joinAs] of [
    ['addition', 'learner', 'learner'],
    ['addition', 'learner', 'voter'],
    ['promotion', 'voter', 'voter'],
  ] as const)
    for (const [interruption, interrupt] of Object.entries(INTERRUPTIONS))
      for (const hasOtherChange of EITHER)
        for (const selfRepair of EITHER) {
          const others = `${hasOtherChange ? 'the members change' : 'nothing else changes'}`
          const setting = `self-repair ${selfRepair ? 'on' : 'off'}`
          it(`becomes a ${joinAs} if its ${change} is lost, it ${interruption}, and ${others} (${setting})`, () =>
            outsidePromises(() => {
              const growth = new Growth(joinAs, selfRepair)
              const { calm, joiner } = growth
              const { network } = calm.world
              growth.until(() => growth.role === lost)
              const failing = growth.leader!
              const survivors = FOUNDERS.filter((id) => id !== failing.id)
              for (const id of survivors) network.block(failing.id, id)
              // Otherwise it could win the election with its promotion, or be added again before the other change.
              for (const id of survivors) network.block('n4', id)
              interrupt(growth)
              calm.advance(2 * ELECTION_MS)
              failing.switchOff()
              joiner.pause()
              growth.until(() => growth.leader !== undefined)
              calm.advance(500)
              assert.notEqual(growth.role, lost)
              if (hasOtherChange) growth.change('remove', failing.id)
              for (const id of survivors) network.unblock('n4', id)
              joiner.resume()
              joiner.switchOn()
              growth.until(() => growth.role === joinAs && joiner.isReady)
            }))
        }

  const MOMENTS: Record<string, (growth: Growth) => boolean> = {
    'has only heard from the leader': ({ joiner }) => joiner.replica?.standing().isEmpty === false,
    'is a learner': ({ joiner }) => joiner.replica?.standing().role === 'learner',
    'is a voter': ({ joiner }) => joiner.replica?.standing().role === 'voter',
  }
  for (const [moment, hasCome] of Object.entries(MOMENTS))
    it(`stays out after a restart if it is removed when it ${moment}`, () =>
      outsidePromises(() => {
        const growth = new Growth('voter', false)
        const { calm, joiner } = growth
        growth.until(() => hasCome(growth))
        for (const id of FOUNDERS) calm.world.network.block(id, 'n4')
        calm.advance(100)
        joiner.switchOff()
        growth.change('remove', 'n4')
        for (const id of FOUNDERS) calm.world.network.unblock(id, 'n4')
        joiner.switchOn()
        calm.advance(10 * ELECTION_MS)
        assert.equal(growth.role, undefined)
      }))

  for (const selfRepair of EITHER) {
    const setting = `self-repair ${selfRepair ? 'on' : 'off'}`

    it(`stays a learner if it is demoted after a restart, while no leader reaches it (${setting})`, () =>
      outsidePromises(() => {
        const growth = new Growth('voter', selfRepair)
        growth.until(() => growth.role === 'voter')
        growth.calm.advance(ELECTION_MS)
        growth.changeAfterRestart('learner', () => true)
        assert.equal(growth.role, 'learner')
      }))

    it(`stays out if it is removed after a restart, while it catches up (${setting})`, () =>
      outsidePromises(() => {
        const growth = new Growth('learner', selfRepair)
        const links = FOUNDERS.map((id) => growth.calm.world.network.link(id, 'n4'))
        for (const link of links) link.loses = hasEntries
        growth.until(() => growth.joiner.replica?.standing().isEmpty === false)
        growth.changeAfterRestart('remove', hasEntries)
        assert.equal(growth.role, undefined)
      }))
  }
})
