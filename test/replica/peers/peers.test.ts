import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DiskError, OlderCopyError } from '../../../src/common/errors.ts'
import { OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { Lineage } from '../../../src/kv/history/lineage.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { isOlderCopy } from '../../../src/replica/peers/older-copies.ts'
import type { Start } from '../../../src/wire/peers/hello.ts'

import { ELECTION_MS, Fixture, n2, NEXT_LEVEL, PROMISE, REPLY, starts } from '../support/peers-of-n1.ts'

describe('peers', () => {
  it('are admitted and remembered on first contact, and recognized later', async () => {
    const { peers, incarnations } = await Fixture.create()
    assert.equal(await peers.admit(n2(7)), undefined)
    assert.deepEqual([...incarnations], [['n2', 7]])
    assert.equal(await peers.admit(n2(7)), undefined)
  })

  it('running an older release are refused once the log may have entries they do not support', async () => {
    const { machine, peers } = await Fixture.create()
    const older = { ...n2(7), featureLevel: OLDEST_LEVEL }
    assert.equal(await peers.admit(older), undefined)
    machine.featureLevel = NEXT_LEVEL
    const refusal = await peers.admit(older)
    assert.match(
      refusal!.reason,
      new RegExp(`is at level ${NEXT_LEVEL}, but n2 .* too old. Start it with a current release`),
    )
    assert.equal(await peers.admit(n2(7)), undefined)
  })

  it('below the oldest level are told how to upgrade, and are not remembered, whatever the state has reached', async () => {
    const { incarnations, machine, peers } = await Fixture.create()
    for (const level of [0, OLDEST_LEVEL - 1, OLDEST_LEVEL]) {
      machine.featureLevel = level
      assert.deepEqual(await peers.admit({ ...n2(7), featureLevel: 17 }), {
        reason:
          'n2 runs a release before 0.7.0, or holds feature level 17, and this release needs level 18. ' +
          'Upgrade all nodes to 0.7.0 first, and remove --max-feature-level. ' +
          'Or stop all nodes, and start them all on the new release',
      })
    }
    assert.equal(incarnations.size, 0)
  })

  it('that lost their disk are refused under their old name: they may have forgotten votes', async () => {
    const { peers, incarnations } = await Fixture.create()
    incarnations.set('n2', 7)
    const refusal = await peers.admit(n2(8))
    assert.match(refusal?.reason ?? '', /n2 has a different data directory .* wiped or replaced/)
    assert.doesNotMatch(refusal?.reason ?? '', /7/, 'and are not told who they should have been')
    assert.deepEqual([...incarnations], [['n2', 7]], 'and the old one stays known')
  })

  it('that lost their disk take their old place once that is committed, and their old starts are forgotten', async () => {
    const fixture = await Fixture.create()
    const { clock, incarnations, members, peers } = fixture
    await clock.advance(ELECTION_MS)
    await fixture.meet(starts(1, 2, 3))
    const renewed = n2(8, starts(9))
    assert.match((await peers.admit(renewed))?.reason ?? '', /balsa members replace n2/)
    assert.equal(peers.newIdentityOf('n2')?.incarnation, 8)
    const contact = { incarnation: 8, peerAddress: 'n2:1', clientAddress: '' }
    const founded = { index: 0, configuration: members.configuration }
    const replaced = {
      index: 5,
      configuration: configurationOf(['n1', 'n3'], ['n2'], new Map([['n2', contact]])),
    }
    members.changed([founded, replaced])
    assert.notEqual(await peers.admit(renewed), undefined, 'the change may still be lost')
    members.changed([replaced])
    peers.receive('n2', PROMISE, 0, () => assert.fail('the old disk is still connected, but counts no more'))
    assert.equal(await peers.admit(renewed), undefined)
    assert.equal(incarnations.get('n2'), 8)
    peers.connected(renewed)
    assert.equal(await peers.admit(renewed), undefined)
    assert.notEqual(await peers.admit(n2(7, starts(1, 2, 3))), undefined, 'the old disk does not come back')
  })

  for (const [leader, delivered] of [
    ['n1', 0],
    ['n3', 2],
  ] as const)
    it(`whose replacement is not committed deliver ${delivered} of 2 late replies while ${leader} leads`, async () => {
      const fixture = await Fixture.create()
      const { clock, members, peers } = fixture
      await clock.advance(ELECTION_MS)
      assert.equal(await peers.admit(n2(7, starts(1))), undefined)
      peers.connected(n2(7, starts(1)))
      peers.leaderChanged(leader)
      const contacts = new Map([['n2', { incarnation: 8, peerAddress: 'n2:1', clientAddress: '' }]])
      let count = 0
      // The first messages of a start wait until it is persisted.
      peers.receive('n2', PROMISE, 1, () => count++)
      assert.equal(count, 0)
      members.changed([
        { index: 0, configuration: members.configuration },
        { index: 5, configuration: configurationOf(['n1', 'n3'], ['n2'], contacts) },
      ])
      peers.receive('n2', PROMISE, 1, () => count++)
      await clock.settle()
      assert.equal(count, delivered)
    })

  it('that have their old disk back are not displaced by the new disk they used for a while', async () => {
    const fixture = await Fixture.create()
    const { clock, peers } = fixture
    await clock.advance(ELECTION_MS)
    await fixture.meet(starts(1))
    assert.notEqual(await peers.admit(n2(8, starts(9))), undefined)
    await fixture.meet(starts(1, 2))
    assert.equal(peers.newIdentityOf('n2'), undefined)
  })

  it('that took their old place are recognized after a restart, before the commit is confirmed again', async () => {
    const fixture = await Fixture.create()
    const { members, incarnations } = fixture
    const [before, after] = [7, 8].map((incarnation, place) => {
      const contacts = new Map([['n2', { incarnation, peerAddress: 'n2:1', clientAddress: '' }]])
      const [voters, learners] = place === 0 ? [['n1', 'n2', 'n3'], []] : [['n1', 'n3'], ['n2']]
      return { index: 5 + place, configuration: configurationOf(voters, learners, contacts) }
    })
    incarnations.set('n2', 7)
    members.changed([before!, after!])
    assert.notEqual(await fixture.peers.admit(n2(8)), undefined)
    members.changed([after!])
    assert.equal(await fixture.peers.admit(n2(8)), undefined)
    members.changed([before!, after!])
    await fixture.restart()
    assert.equal(await fixture.peers.admit(n2(8)), undefined)
    assert.notEqual(await fixture.peers.admit(n2(7)), undefined)
  })

  for (const staysConnected of [true, false])
    it(`that are removed and added back ${staysConnected ? 'keep their open' : 'lose their closed'} stream`, async () => {
      const { members, peers } = await Fixture.create()
      peers.connected(n2(7))
      members.changed([{ index: 5, configuration: configurationOf(['n1', 'n3']) }])
      assert.deepEqual(
        peers.view().map(({ id }) => id),
        ['n3'],
      )
      if (!staysConnected) peers.disconnected('n2', 'closed', false)
      members.changed([{ index: 6, configuration: configurationOf(['n1', 'n2', 'n3']) }])
      assert.equal(peers.view().find(({ id }) => id === 'n2')?.connected, staysConnected)
    })

  it('that are added back after the feature level has passed theirs must repeat their handshake', async () => {
    const fixture = await Fixture.create()
    const { clock, members, peers, reconnected } = fixture
    peers.connected({ ...n2(7), featureLevel: OLDEST_LEVEL })
    members.changed([{ index: 5, configuration: configurationOf(['n1', 'n3']) }])
    fixture.applyLevel(NEXT_LEVEL)
    await clock.settle()
    assert.deepEqual(reconnected, [])
    members.changed([{ index: 6, configuration: configurationOf(['n1', 'n2', 'n3']) }])
    await clock.settle()
    assert.deepEqual(reconnected, ['n2'])
  })

  for (const when of ['before', 'while'])
    it(`that connect ${when} the feature level passes theirs must repeat their handshake, once`, async () => {
      const fixture = await Fixture.create()
      const { clock, peers, reconnected } = fixture
      const older = { ...n2(7), featureLevel: OLDEST_LEVEL }
      assert.equal(await peers.admit(older), undefined)
      if (when === 'before') peers.connected(older)
      await clock.settle()
      assert.deepEqual(reconnected, [])
      fixture.applyLevel(NEXT_LEVEL)
      if (when === 'while') peers.connected(older)
      peers.leaderChanged('n3')
      await clock.settle()
      assert.deepEqual(reconnected, ['n2'])
    })

  it('that connect concurrently under one name are not both treated as the first', async () => {
    const { peers } = await Fixture.create()
    const [first, second] = await Promise.all([7, 8].map((incarnation) => peers.admit(n2(incarnation))))
    assert.equal(first, undefined)
    assert.match(second?.reason ?? '', /a different data directory/)
  })

  it('count only once their start is on disk, and then in order', async () => {
    const { peers, clock, disk } = await Fixture.create()
    await clock.advance(ELECTION_MS)
    await peers.admit(n2(7, starts(1)))
    peers.connected(n2(7, starts(1)))
    const replace = disk.replaceFile.bind(disk)
    let write = (): void => {}
    const released = new Promise<void>((resolve) => (write = resolve))
    disk.replaceFile = async (name, content) => {
      await released
      await replace(name, content)
    }
    const taken: number[] = []
    for (const number of [1, 2]) peers.receive('n2', PROMISE, 1, () => void taken.push(number))
    await clock.settle()
    assert.equal(taken.length, 0)
    write()
    await clock.settle()
    peers.receive('n2', PROMISE, 1, () => void taken.push(3))
    assert.deepEqual(taken.join(), '1,2,3')
  })

  it('that cannot be persisted do not count, and stop the node', async () => {
    const { peers, failures, disk, clock } = await Fixture.create()
    await clock.advance(ELECTION_MS)
    disk.replaceFile = () => Promise.reject(new DiskError('the disk has failed'))
    peers.connected(n2(7, starts(1)))
    peers.receive('n2', PROMISE, 1, () => assert.fail('it must not count'))
    await clock.settle()
    assert.ok(failures[0] instanceof DiskError)
  })
})

describe('a data directory is an older copy', () => {
  const known: Start = { count: 2, random: 2, logBatch: 15 }

  it('if it never reached the known start', () => {
    assert.equal(isOlderCopy(starts(1), known), true)
  })

  it('if its start with the same count differs, however often it has started since', () => {
    assert.equal(isOlderCopy(starts(1, 3), known), true)
    assert.equal(isOlderCopy(starts(1, 3, 4, 5), known), true)
  })

  it('if its log was shorter than known at the next start, as with a snapshot of a machine that kept running', () => {
    const next = { count: 3, random: 3 }
    assert.equal(isOlderCopy([...starts(1, 2), { ...next, logBatch: 14 }], known), true)
    assert.equal(isOlderCopy([...starts(1, 2), { ...next, logBatch: 15 }], known), false)
  })

  it('but not if it continued from there or does not record starts', () => {
    assert.equal(isOlderCopy(starts(1, 2), known), false)
    assert.equal(isOlderCopy(starts(1, 2, 3, 4), known), false)
    assert.equal(isOlderCopy(starts(1, 2, 3, 4, 5).slice(3), known), false)
    assert.equal(isOlderCopy([], known), false)
  })
})

describe('a peer on an older copy', () => {
  it('is refused with an explanation of the consequences', async () => {
    const fixture = await Fixture.create()
    await fixture.meet(starts(1, 2))
    for (const copy of [starts(1), starts(1, 3)]) {
      const refusal = await fixture.refusal(copy)
      assert.equal(refusal?.verdict, 'olderCopy')
      assert.match(refusal.reason, /n2 runs on an older copy of its data directory: n1 knows of a newer one/)
    }
    assert.equal(await fixture.refusal(starts(1, 2, 3)), undefined, 'and the newest one is welcome')
  })

  it("is detected across this node's restarts, including by its log position when it disconnected", async () => {
    const fixture = await Fixture.create()
    await fixture.meet(starts(1))
    await fixture.receiveLogBatch(12)
    fixture.peers.disconnected('n2', 'it is gone', false)
    await fixture.clock.settle()
    await fixture.restart()
    assert.equal((await fixture.refusal(starts(1, 2)))?.verdict, 'olderCopy')
    assert.equal(await fixture.refusal([...starts(1), { count: 2, random: 2, logBatch: 12 }]), undefined)
  })

  it('is left alone if a majority continued with it while this node was down: this node stops', async () => {
    const fixture = await Fixture.create()
    await fixture.meet(starts(1, 2))
    await fixture.restart()
    assert.equal((await fixture.refusal(starts(1, 3), true))?.verdict, 'leftBehind')
    const [failure] = fixture.failures
    assert.ok(failure instanceof OlderCopyError && failure.leftBehind)
    assert.match(
      failure.message,
      /While n1 was offline, n2 was started on an older copy .* are in the data of n1/,
    )
  })

  it('does not stop this node with one Hello that its own restart has overtaken, but does with a second', async () => {
    const fixture = await Fixture.create()
    await fixture.meet(starts(1, 2, 3))
    const delayed = await fixture.refusal(starts(1, 2), true)
    assert.ok(delayed !== undefined && delayed.verdict === undefined)
    assert.equal(fixture.failures.length, 0)
    assert.equal((await fixture.refusal(starts(1, 2), true))?.verdict, 'leftBehind')
    assert.equal(fixture.failures.length, 1)
  })

  it('is refused permanently only once it is clear who has the majority', async () => {
    const fixture = await Fixture.create()
    const { peers, clock } = fixture
    await fixture.meet(starts(1, 2))
    peers.leaderChanged('n1')
    assert.equal((await fixture.refusal(starts(1, 3), true))?.verdict, 'olderCopy', 'n1 is in one')
    peers.leaderChanged(undefined)
    const unclear = await fixture.refusal(starts(1, 3), true)
    assert.ok(unclear !== undefined && unclear.verdict === undefined, 'n1 was in one a moment ago')
    assert.deepEqual(fixture.failures, [])
    await clock.advance(10 * ELECTION_MS)
    assert.equal((await fixture.refusal(starts(1, 3), true))?.verdict, 'leftBehind')
  })
})

describe('a node on an older copy', () => {
  it('stops when a peer reports it, and explains what to do', async () => {
    const { peers, failures, clock } = await Fixture.create()
    await clock.advance(ELECTION_MS)
    peers.handleVerdict('n3', 'olderCopy')
    const [failure] = failures
    assert.ok(failure instanceof OlderCopyError && !failure.leftBehind)
    assert.match(
      failure.message,
      /is an older copy of n1's .* n3 knows of a newer one.* newest data directory/,
    )
  })

  it('rolls back its start if nothing from it has counted, so the newest copy is still accepted', async () => {
    const fixture = await Fixture.create()
    assert.equal(fixture.peers.finalMessage(1)?.verdict, 'withdrawn')
    assert.equal(fixture.peers.finalMessage(2), undefined, 'it may have voted')
    await fixture.meet(starts(1, 2))
    fixture.peers.connected(n2(7, starts(1, 2, 4)))
    assert.equal(await fixture.refusal(starts(1, 2, 3)), undefined, 'it took no part yet')
    fixture.peers.handleVerdict('n2', 'withdrawn')
    await fixture.meet(starts(1, 2, 4))
    assert.equal((await fixture.refusal(starts(1, 2, 3)))?.verdict, 'olderCopy')
    fixture.peers.handleVerdict('n2', 'withdrawn')
    await fixture.clock.settle()
    assert.equal(await fixture.refusal(starts(1, 2, 3)), undefined)
    assert.equal(
      (await fixture.refusal(starts(1, 4)))?.verdict,
      'olderCopy',
      'and the others are as old as before',
    )
  })

  it('with which the cluster has continued reports this until the node left behind returns', async () => {
    const fixture = await Fixture.create()
    assert.equal(fixture.peers.alarm, undefined)
    fixture.peers.handleVerdict('n3', 'leftBehind')
    await fixture.clock.settle()
    await fixture.restart()
    assert.deepEqual(fixture.peers.alarm, { kind: 'alarm', cause: 'olderCopy', leftBehind: ['n3'] })
    assert.equal(fixture.logged.length, 2, 'at once, and at every start')
    assert.match(fixture.logged[1]!, /while n3 was offline, and the cluster has moved on with it/)
    fixture.peers.connected({ ...n2(7), id: 'n3' })
    await fixture.clock.settle()
    assert.equal(fixture.peers.alarm, undefined)
  })

  it('neither makes nor accepts promises until every running peer has had time to report it', async () => {
    const { peers } = await Fixture.create()
    const takesPart = (): boolean => {
      let heard = false
      peers.receive('n2', PROMISE, 0, () => (heard = true))
      assert.equal(peers.batchToReport(5), heard ? 5 : 0)
      return heard
    }
    peers.connected(n2(7))
    assert.equal(takesPart(), false, 'n3 may know better')
    peers.disconnected('n3', 'it does not run', false)
    assert.equal(takesPart(), true)
    const other = await Fixture.create()
    let asked = ''
    other.peers.receive('n2', [{ ...REPLY, type: 'preVoteReply' }], 0, () => (asked += 'pre-vote '))
    const vote = { from: 'n2', to: 'n1', term: 1, lastLogIndex: 0, lastLogTerm: 0 } as const
    other.peers.receive('n2', [{ ...vote, type: 'vote' }], 0, () => (asked += 'vote'))
    assert.equal(asked, 'pre-vote ', 'which binds nobody')
    for (const id of ['n2', 'n3']) other.peers.disconnected(id, 'it does not run', false)
    assert.equal(asked, 'pre-vote vote', 'it need not be asked again')
    await other.restart()
    await other.clock.advance(ELECTION_MS)
    assert.equal(other.peers.batchToReport(5), 5, 'it does not wait for ever')
  })
})

const [OWN, OTHER] = [1, 2].map((byte) => new Lineage([], Buffer.alloc(16, byte))) as [Lineage, Lineage]

describe('a peer with the same cluster id', () => {
  const restored = (lastRevision: number, identity?: Uint8Array): Lineage =>
    new Lineage([{ clusterId: Buffer.alloc(16), lastRevision, firstRevision: 99 }], identity)

  for (const [name, own, theirs, isAdmitted] of [
    ['the same identity', OWN, OWN, true],
    ['no state yet', OWN, Lineage.NONE, true],
    ['a release that sends no lineage', OWN, undefined, true],
    ['the same backup, before the first leader', restored(5, OWN.identity), restored(5), true],
    ['the data of an earlier installation', OWN, OTHER, false],
    ['a restore that has not run yet', OWN, restored(5), false],
    ['another backup', restored(5), restored(6), false],
  ] as const) {
    it(`and ${name} is ${isAdmitted ? 'admitted' : 'refused, and cannot replace the member'}`, async () => {
      const { machine, peers } = await Fixture.create()
      machine.lineage = own
      const refusal = await peers.admit({ ...n2(7), lineage: theirs?.encoded })
      assert.equal(refusal?.verdict, isAdmitted ? undefined : 'otherLineage')
      assert.equal(refusal === undefined, isAdmitted)
      assert.equal(peers.newIdentityOf('n2'), undefined)
    })
  }
})

describe('a data directory that the cluster has replaced', () => {
  /** n1 has never seen n2. The cluster recorded disk 8 for it at index 5, and gave that its vote at index 6. */
  async function witness(): Promise<Fixture> {
    const fixture = await Fixture.create()
    const contacts = new Map([['n2', { incarnation: 8, peerAddress: 'n2:1', clientAddress: '' }]])
    fixture.machine.lineage = OWN
    fixture.members.changed([
      // After a restart, the node does not know yet that the others are committed.
      { index: 0, configuration: fixture.members.configuration },
      { index: 5, configuration: configurationOf(['n1', 'n3'], ['n2'], contacts) },
      { index: 6, configuration: configurationOf(['n1', 'n2', 'n3'], [], contacts) },
    ])
    return fixture
  }

  for (const [name, facts, isRetired] of [
    ["a founder's", {}, true],
    ['an earlier replacement', { joined: true, recordedAt: 3 }, true],
    ['a copy that is part of a majority', { inMajority: true }, true],
    ['a later replacement', { joined: true, recordedAt: 9 }, false],
    ['a later replacement that is catching up', { joined: true }, false],
    ['a later replacement without --join that is catching up', { admittedAt: 9 }, false],
    ['an empty one', { lineage: Lineage.NONE.encoded }, false],
    ["another installation's, whose indexes mean nothing here", { lineage: OTHER.encoded }, false],
  ] as const) {
    it(`is ${isRetired ? 'told to stop if it is' : 'not confused with'} ${name}`, async () => {
      const { failures, peers } = await witness()
      const refusal = await peers.admit({ ...n2(7), lineage: OWN.encoded, ...facts })
      assert.equal(refusal?.verdict === 'retired', isRetired)
      if (isRetired) assert.equal(peers.newIdentityOf('n2'), undefined)
      assert.deepEqual(failures, [])
    })
  }

  it('stops when it is told', async () => {
    const { peers, failures } = await Fixture.create()
    peers.handleVerdict('n3', 'retired')
    assert.ok(failures[0] instanceof OlderCopyError && failures[0].retired)
  })

  it('differs from its replacement by the configuration in which that was admitted, across restarts', async () => {
    const fixture = new Fixture()
    fixture.isNew = true
    await fixture.restart()
    await fixture.peers.admit({ ...n2(7), members: { index: 9, addresses: [] } })
    fixture.isNew = false
    await fixture.restart()
    await fixture.peers.admit({ ...n2(7), members: { index: 12, addresses: [] } })
    assert.equal(fixture.peers.greeting().admittedAt, 9)
  })
})

describe('a node that is no longer a member', () => {
  it('is told to stop only if it runs on an older copy', async () => {
    const fixture = await Fixture.create()
    await fixture.meet(starts(1, 2))
    assert.equal(fixture.peers.screen(n2(7, starts(1, 2, 3))), undefined)
    assert.equal(fixture.peers.screen(n2(7, starts(1, 3)))?.verdict, 'olderCopy')
  })
})

describe('a node that restarts', () => {
  it('accepts a member whose removal is in its log but not committed, which may be the next leader', async () => {
    const fixture = new Fixture()
    fixture.members.changed([
      { index: 0, configuration: configurationOf(['n1', 'n2', 'n3']) },
      { index: 9, configuration: configurationOf(['n1', 'n3']) },
    ])
    await fixture.restart()
    assert.deepEqual(fixture.followed, ['n2', 'n3'])
  })
})

describe('a node that is dialed by an unknown node with a newer membership', () => {
  const members = { index: 9, addresses: [{ id: 'n4', peerAddress: 'n4:1' }] }

  async function dial(fixture: Fixture): Promise<boolean> {
    fixture.peers.screen({ ...n2(8, []), id: 'n4', members })
    await fixture.clock.advance(ELECTION_MS)
    return fixture.reconnected.splice(0).includes('n2')
  }

  it('reconnects to the members until one of them confirms it', async () => {
    const fixture = new Fixture()
    await fixture.restart()
    assert.deepEqual(
      [await dial(fixture), await dial(fixture), fixture.followed.includes('n4')],
      [true, true, false],
    )
    fixture.peers.learnMembers(members)
    assert.deepEqual([await dial(fixture), fixture.followed.includes('n4')], [false, true])
  })

  it('does that only once while it has a leader, and never as the leader', async () => {
    for (const leader of ['n1', 'n2']) {
      const fixture = new Fixture()
      await fixture.restart()
      fixture.peers.leaderChanged(leader)
      assert.deepEqual([await dial(fixture), await dial(fixture)], [leader === 'n2', false])
    }
  })
})
