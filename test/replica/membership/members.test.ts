import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { NEWEST_LEVEL, OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import {
  nextConfiguration,
  configurationOf,
  Refusal,
  type Configuration,
  type MemberChange,
} from '../../../src/raft/configuration.ts'
import type { NodeView } from '../../../src/raft/node.ts'
import { MemberChanges } from '../../../src/replica/membership/member-changes.ts'
import type { PeerView } from '../../../src/replica/peers/peers.ts'
import { FeatureLevels } from '../../../src/replica/peers/feature-levels.ts'
import { Members } from '../../../src/replica/membership/members.ts'
import { configurationCodec } from '../../../src/wire/log/configuration.ts'
import type { MembersRequest } from '../../../src/wire/admin/members.ts'

const IDS = ['n1', 'n2', 'n3']

function founded(port = 8001): Members {
  return new Members('n1', configurationOf(IDS), new Map(IDS.map((id) => [id, `${id}:${port}`])))
}

function placed(index: number, configuration: Configuration) {
  return { index, configuration }
}

describe('the member list', () => {
  it('keeps a node that is being removed until the removal is committed', () => {
    const members = founded()
    let changes = 0
    members.onChange(() => changes++)
    const next = nextConfiguration(members.configuration, [{ type: 'remove', id: 'n3' }]) as Configuration
    const [before, after] = [placed(0, members.configuration), placed(5, next)]
    members.changed([before, after])
    assert.deepEqual(Object.fromEntries(members.others), { n2: 'n2:8001', n3: 'n3:8001' })
    assert.deepEqual([members.isChanging, members.index], [true, 5])
    members.changed([after])
    assert.deepEqual([[...members.others.keys()], members.isChanging, changes], [['n2'], false, 2])
  })
})

describe("a member's address", () => {
  it("comes from this node's own settings until one is set cluster-wide", () => {
    const members = founded()
    const change = (index: number, ...changes: MemberChange[]): void => {
      const next = nextConfiguration(members.configuration, changes) as Configuration
      members.changed([placed(index, configurationCodec.decode(configurationCodec.encode(next)))])
    }
    const contact = { incarnation: 7, peerAddress: '', clientAddress: '' }
    change(2, { type: 'learner', id: 'n3', contact })
    assert.deepEqual([...founded(9001).others.values()], ['n2:9001', 'n3:9001'])
    assert.deepEqual([members.others.get('n3'), members.incarnationOf('n3')], ['n3:8001', 7])
    change(3, { type: 'update', id: 'n3', contact: { ...contact, peerAddress: 'elsewhere:1' } })
    assert.deepEqual([...members.others.values()], ['n2:8001', 'elsewhere:1'])
  })
})

const NEXT_LEVEL = NEWEST_LEVEL + 1

/** A leader of three nodes. All are connected and up to date. */
class LeaderFixture {
  readonly members = founded()
  readonly requested: (readonly MemberChange[])[] = []
  readonly incarnations = new Map<string, number>()
  answer: number | Refusal = 7
  readonly machine = { featureLevel: OLDEST_LEVEL as number }
  /** Nodes that are unreachable. */
  missing: readonly string[] = []
  readonly #others = (): readonly PeerView[] =>
    ['n2', 'n3'].map((id) => ({
      ...{ id, clientAddress: '', refusal: '', diskBytes: 0 },
      connected: !this.missing.includes(id),
      featureLevel: NEXT_LEVEL,
    }))
  readonly changes = new MemberChanges({
    followers: { forget() {}, survey: async () => () => undefined },
    memoryShortfall: () => undefined,
    clock: { now: () => 0 },
    electionMs: 1000,
    members: this.members,
    levels: new FeatureLevels(NEXT_LEVEL, { machine: this.machine as StateMachine }, this.#others),
    driver: {
      reconfigure: (changes) => {
        this.requested.push(changes)
        return this.answer
      },
    },
    raft: { view: () => ({ leader: 'n1', followers: [], lastIndex: 6 }) as unknown as NodeView },
    peers: {
      view: this.#others,
      newIdentityOf: (id) => (id === 'n3' ? { id, incarnation: 33, clientAddress: 'n3:7001' } : undefined),
    },
    clientAddressOf: (id) => `${id}:7001`,
    ownPeerAddress: () => 'n1:8001',
    incarnationOf: (id) => this.incarnations.get(id),
  })

  request(
    action: string,
    id: string,
    { force = false, incarnation = 0, peerAddress = '', featureLevel = NEXT_LEVEL } = {},
  ) {
    const request: MembersRequest = {
      changes: [{ action, id, peerAddress, clientAddress: '', incarnation, featureLevel }],
      force,
    }
    return this.changes.change(request)
  }
}

describe('membership changes', () => {
  it('complete when they are committed', async () => {
    const leading = new LeaderFixture()
    let answered = false
    const answer = leading.request('remove', 'n3').finally(() => (answered = true))
    await new Promise(setImmediate)
    const after = placed(7, configurationOf(['n1', 'n2']))
    leading.members.changed([placed(0, leading.members.configuration), after])
    await new Promise(setImmediate)
    assert.equal(answered, false)
    leading.members.changed([after])
    assert.equal(await answer, undefined)
  })

  it('have an unknown outcome if the leader steps down', async () => {
    const leading = new LeaderFixture()
    const answer = leading.request('remove', 'n3')
    await new Promise(setImmediate)
    leading.changes.leadershipLost()
    assert.equal((await answer)?.notExecuted, false)
  })

  it('do nothing if nothing would change', async () => {
    const leading = new LeaderFixture()
    assert.equal(await leading.request('voter', 'n2'), undefined)
    assert.equal(await leading.request('remove', 'n9'), undefined)
    assert.deepEqual(leading.requested, [])
  })

  it("move a member only if the relocated node has that member's disk", async () => {
    const leading = new LeaderFixture()
    leading.incarnations.set('n3', 33)
    const moved = { peerAddress: 'elsewhere:1', incarnation: 34 }
    assert.match((await leading.request('update', 'n3', moved))!.message, /a different data directory/)
    assert.deepEqual(leading.requested, [])
    void leading.request('update', 'n3', { ...moved, incarnation: 33 })
    await new Promise(setImmediate)
    assert.equal(leading.requested.length, 1)
  })

  it('never advise emptying a member that is connected', async () => {
    const leading = new LeaderFixture()
    for (const id of ['n1', 'n2']) {
      const { message } = (await leading.request('replace', id))!
      assert.match(message, /is still connected with its old one: check in `balsa status`/)
      assert.doesNotMatch(message, /empty/)
    }
  })

  it('are refused with an explanation', async () => {
    const leading = new LeaderFixture()
    const messages = [
      leading.request('dance', 'n2'),
      leading.request('voter', 'n4'),
      leading.request('learner', 'n4'),
      leading.request('replace', 'n2'),
      leading.request('learner', 'n3', { incarnation: 5 }),
    ].map(async (answer) => (await answer)?.message)
    const words = [
      /unknown membership action/,
      /n4 is not a member/,
      /missing peer address for n4/,
      /n2 has not reconnected/,
      /n3 is already a member/,
    ]
    for (const [place, message] of (await Promise.all(messages)).entries())
      assert.match(message!, words[place]!)
    leading.answer = new Refusal('the core says no', { retryable: true })
    const answer = await leading.request('remove', 'n3')
    assert.deepEqual(
      [answer?.code, answer?.message, answer?.notExecuted],
      ['UNAVAILABLE', 'the core says no', true],
    )
  })

  it('do not admit a node that cannot apply entries the log may contain', async () => {
    const leading = new LeaderFixture()
    const given = { incarnation: 5, peerAddress: 'n4:8001' }
    leading.machine.featureLevel = NEXT_LEVEL
    const refusal = await leading.request('learner', 'n4', { ...given, featureLevel: OLDEST_LEVEL })
    assert.match(refusal!.message, new RegExp(`is at level ${NEXT_LEVEL}, but n4 .* too old`))
    assert.deepEqual([refusal!.code, leading.requested], ['INVALID_ARGUMENT', []])
    void leading.request('learner', 'n4', given)
    await new Promise(setImmediate)
    assert.equal(leading.requested.length, 1)
  })

  it('do not admit a node below the oldest level, even before the leader has applied any level', async () => {
    const leading = new LeaderFixture()
    leading.machine.featureLevel = 0
    const given = { incarnation: 5, peerAddress: 'n4:8001', featureLevel: OLDEST_LEVEL - 1 }
    for (const action of ['learner', 'join']) {
      const refusal = await leading.request(action, 'n4', given)
      assert.match(refusal!.message, /^n4 runs a release before 0\.7\.0.* Upgrade all nodes to 0\.7\.0 first/)
      assert.deepEqual([refusal!.code, leading.requested], ['INVALID_ARGUMENT', []])
    }
  })

  it('need neither an applied level nor the missing node', async () => {
    const leading = new LeaderFixture()
    leading.machine.featureLevel = 0
    leading.missing = ['n3']
    void leading.request('learner', 'n4', { incarnation: 5, peerAddress: 'n4:8001' })
    await new Promise(setImmediate)
    assert.equal(leading.requested.length, 1)
  })

  it('replace the old data directory with a new one, as a learner', async () => {
    const leading = new LeaderFixture()
    void leading.request('replace', 'n3')
    await new Promise(setImmediate)
    const contact = { incarnation: 33, peerAddress: '', clientAddress: 'n3:7001' }
    assert.deepEqual(leading.requested, [[{ type: 'learner', id: 'n3', contact }]])
  })

  it("give a new node the founders' incarnations, so that it does not accept an empty disk under a founder's ID", async () => {
    const leading = new LeaderFixture()
    for (const [place, id] of ['n1', 'n2', 'n3', 'n4'].entries()) leading.incarnations.set(id, place + 11)
    void leading.request('learner', 'n4', { peerAddress: 'n4:8001' })
    await new Promise(setImmediate)
    const next = nextConfiguration(leading.members.configuration, leading.requested[0]!) as Configuration
    leading.members.changed([placed(7, next)])
    // A member announced without a disk has no incarnation yet, so any is accepted.
    const known = ['n1', 'n2', 'n3', 'n4'].map((id) => leading.members.incarnationOf(id))
    assert.deepEqual(known, [11, 12, 13, 0])
    assert.equal(leading.members.others.get('n2'), 'n2:8001')
  })
})
