import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  type Configuration,
  configurationOf,
  type MemberChange,
  Refusal,
} from '../../../src/raft/configuration.ts'
import type { NodeView } from '../../../src/raft/node.ts'
import { EntryKind, LOG_START } from '../../../src/raft/types.ts'
import { MemberChanges } from '../../../src/replica/membership/member-changes.ts'
import { Members } from '../../../src/replica/membership/members.ts'
import type { PeerView } from '../../../src/replica/peers/peers.ts'
import { configurationCodec } from '../../../src/wire/log/configuration.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import { memberChange } from '../../../src/wire/admin/members.ts'
import { Lone } from '../../raft/support/lone.ts'
import { append, preVote, timeoutNow } from '../../raft/support/messages.ts'
import { ELECTION_MS, Fixture, n2, PROMISE, starts } from '../support/peers-of-n1.ts'

const FIVE = ['n1', 'n2', 'n3', 'n4', 'n5']

/** A configuration in which every member has the incarnation 1, unless `disks` says otherwise. */
function recorded(
  voters: string[],
  learners: string[] = [],
  disks: Record<string, number> = {},
): Configuration {
  const contactOf = (id: string) => ({
    incarnation: disks[id] ?? 1,
    peerAddress: `${id}:1`,
    clientAddress: '',
  })
  return configurationOf(voters, learners, new Map([...voters, ...learners].map((id) => [id, contactOf(id)])))
}

/** n1 leads five nodes. n4 and n5 have reached it with new disks, of incarnation 2. */
class Leader {
  now = 0
  down = ['n4', 'n5']
  lagging: string[] = []
  readonly members = new Members('n1', recorded(FIVE), new Map())
  readonly proposed: MemberChange[] = []
  readonly #changes = new MemberChanges({
    followers: { forget() {}, survey: async () => () => undefined },
    memoryShortfall: () => undefined,
    members: this.members,
    clock: { now: () => this.now },
    electionMs: ELECTION_MS,
    levels: { refusalOf: () => undefined },
    driver: {
      reconfigure: (changes) => {
        this.proposed.push(...changes)
        return new Refusal('proposed')
      },
    },
    raft: {
      view: () => {
        const followers = FIVE.map((id) => ({ id, matchIndex: this.lagging.includes(id) ? 0 : 5000 }))
        return { term: 1, lastIndex: 5000, followers } as unknown as NodeView
      },
    },
    peers: {
      view: () => FIVE.map((id) => ({ id, connected: !this.down.includes(id) }) as PeerView),
      newIdentityOf: (id) => ({ id, incarnation: 2, clientAddress: '' }),
    },
    ownPeerAddress: () => '',
    clientAddressOf: () => '',
    incarnationOf: () => 1,
  })

  /** Resolves to the reason for the refusal, to `proposed`, or to undefined if there is nothing to change. */
  async ask(action: 'join' | 'voter', id: string, incarnation = action === 'join' ? 2 : 0) {
    const change = memberChange(action, id, { incarnation, peerAddress: `${id}:1` })
    return (await this.#changes.change({ changes: [change], force: false }))?.message
  }

  static async settled(): Promise<Leader> {
    const leader = new Leader()
    assert.match((await leader.ask('join', 'n5'))!, /checking the other members/)
    leader.now += ELECTION_MS
    return leader
  }
}

describe('the leader of a self-repairing node', () => {
  it('makes the new disk a learner, and leaves the recorded disk alone', async () => {
    const leader = await Leader.settled()
    assert.equal(await leader.ask('join', 'n4', 1), undefined)
    assert.equal(await leader.ask('join', 'n5'), 'proposed')
    const contact = { incarnation: 2, peerAddress: 'n5:1', clientAddress: '' }
    assert.deepEqual(leader.proposed, [{ type: 'learner', id: 'n5', contact }])
  })

  it('refuses while the old member is connected, or if the disk has not reached its peer port', async () => {
    const leader = await Leader.settled()
    assert.match((await leader.ask('join', 'n2'))!, /another node with the id n2 is connected/)
    assert.match((await leader.ask('join', 'n5', 3))!, /has not reached the leader's peer port/)
  })

  it('refuses unless the others are an up-to-date majority', async () => {
    const leader = await Leader.settled()
    leader.lagging = ['n3']
    assert.match((await leader.ask('join', 'n5'))!, /only 2 of 5 voters/)
  })

  it('replaces one disk at a time, unless the first node falls silent', async () => {
    const leader = await Leader.settled()
    leader.members.changed([{ index: 9, configuration: recorded(FIVE.slice(0, 4), ['n5'], { n5: 2 }) }])
    await leader.ask('voter', 'n5')
    assert.match((await leader.ask('join', 'n4'))!, /n5 must regain its vote first/)
    leader.now += 6 * ELECTION_MS
    assert.equal(await leader.ask('join', 'n4'), 'proposed')
  })

  it('adds a new node although a learner is down', async () => {
    const leader = await Leader.settled()
    leader.members.changed([{ index: 9, configuration: recorded(FIVE.slice(0, 4), ['n5']) }])
    assert.equal(await leader.ask('join', 'n6'), 'proposed')
  })
})

describe('a node that joined under the id of a voter', () => {
  it('neither votes nor campaigns until its log has the entry that records its disk', () => {
    const node = new Lone({ raft: { joinedAs: 2 } })
    const proposals = [recorded(['n1', 'n2', 'n3']), recorded(['n2', 'n3'], ['n1'], { n1: 2 })].map(
      (each) => ({
        kind: EntryKind.Configuration,
        data: configurationCodec.encode(each),
      }),
    )
    const [old, own] = sealEntries(LOG_START, 1, proposals)
    const request = preVote({ term: 2, lastLogIndex: 2, lastLogTerm: 1 })
    const timeOut = () => node.tick(2 * node.server.options.electionTicks)
    assert.deepEqual([...timeOut(), ...node.receive(request)], [])
    node.receive(append({ entries: [old!] }))
    assert.deepEqual([...node.receive(timeoutNow()), ...timeOut(), ...node.receive(request)], [])
    node.receive(append({ after: old!, entries: [own!], leaderCommit: 2 }))
    timeOut()
    assert.deepEqual(node.receive(request), [
      { type: 'preVoteReply', from: 'n1', to: 'n2', term: 2, granted: true },
    ])
  })
})

describe('the peers of a replaced node', () => {
  it('accept a disk that the cluster recorded while they were away', async () => {
    const { incarnations, members, peers } = await Fixture.create()
    incarnations.set('n2', 1)
    members.changed([{ index: 5, configuration: recorded(['n1', 'n2', 'n3']) }])
    assert.notEqual(await peers.admit({ ...n2(2), recordedAt: 4 }), undefined)
    assert.equal(await peers.admit({ ...n2(2), recordedAt: 6 }), undefined)
  })

  it('count a disk that was replaced while connected as a newcomer, not as the member', async () => {
    const fixture = await Fixture.create()
    const { members, peers } = fixture
    await fixture.clock.advance(ELECTION_MS)
    await fixture.meet(starts(1))
    members.changed([{ index: 5, configuration: recorded(['n1', 'n3'], ['n2'], { n2: 2 }) }])
    assert.equal(peers.view().find(({ id }) => id === 'n2')?.connected, false)
    assert.equal(peers.newIdentityOf('n2')?.incarnation, 7)
  })

  it('never take a directory that was made to join for a founder they have not seen', async () => {
    const { peers } = await Fixture.create()
    assert.notEqual(await peers.admit({ ...n2(2), joined: true }), undefined)
    assert.equal(await peers.admit(n2(1)), undefined)
  })
})

describe('an empty founder with --join', () => {
  it('waits for the own disks of all founders, even if one of them participates', async () => {
    const fixture = new Fixture()
    fixture.isNew = fixture.canJoin = true
    await fixture.restart()
    const { peers } = fixture
    peers.connected(n2(1))
    peers.receive('n2', PROMISE, 3, () => assert.fail('n3 may know an earlier disk of this node'))
    peers.connected({ ...n2(2), id: 'n3', isNew: true, joined: true })
    await fixture.clock.advance(10 * ELECTION_MS)
    assert.equal(peers.greeting().isNew, true)
    peers.connected({ ...n2(1), id: 'n3' })
    assert.equal(peers.greeting().isNew, false)
  })
})
