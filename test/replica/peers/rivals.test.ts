import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { textOf } from '../../../src/health/conditions.ts'
import type { NotReady } from '../../../src/health/findings.ts'
import { Lineage } from '../../../src/kv/history/lineage.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import type { ForeignNode } from '../../../src/transport/transport.ts'
import { Fixture, n2 } from '../support/peers-of-n1.ts'

const [OLD, UNRELATED] = [Buffer.alloc(16, 1), Buffer.alloc(16, 2)]

function foreign(id: string, facts: Partial<ForeignNode> = {}): ForeignNode {
  return { id, clientAddress: `${id}:2`, clusterId: OLD, inMajority: false, claimsId: false, ...facts }
}

/** n1 in a cluster that succeeds OLD. Its settings still name the founders n1, n2 and n3. */
async function successor(...voters: string[]): Promise<Fixture> {
  const fixture = await Fixture.create()
  fixture.machine.lineage = new Lineage([{ clusterId: OLD, lastRevision: 5, firstRevision: 9 }])
  fixture.members.changed([{ index: 0, configuration: configurationOf(voters) }])
  return fixture
}

/** Returns why n1 is not ready after it has run for a while. */
async function notReadyAfter({ clock, peers }: Fixture, seconds: number): Promise<NotReady | undefined> {
  for (let second = 0; second < seconds; second++) {
    peers.rivals.check()
    await clock.advance(1000)
  }
  return peers.rivals.notReady
}

describe('a restored node', () => {
  it('is not ready until it has asked the founders that it lacks', async () => {
    const fixture = await successor('n1')
    assert.equal(fixture.peers.rivals.notReady?.kind, 'probing')
    assert.equal(await notReadyAfter(fixture, 1), undefined)
  })

  it('is not ready while they run the old cluster, and says so once', async () => {
    const fixture = await successor('n1')
    for (const id of ['n2', 'n3']) fixture.foreignNodes.set(`${id}:1`, foreign(id))
    assert.deepEqual(await notReadyAfter(fixture, 30), { kind: 'two clusters', rivals: ['n2', 'n3'] })
    assert.deepEqual(fixture.peers.alarm, fixture.peers.rivals.notReady)
    assert.deepEqual(fixture.logged, [textOf(fixture.peers.alarm!)])
    fixture.foreignNodes.clear()
    assert.equal(await notReadyAfter(fixture, 1), undefined)
  })

  it('is not ready while another cluster takes it for a member, even one that is not in its settings', async () => {
    const fixture = await successor('n1', 'n2', 'n3')
    fixture.peers.foreign(foreign('n7', { clusterId: UNRELATED, claimsId: true, inMajority: true }))
    assert.deepEqual(await notReadyAfter(fixture, 6), { kind: 'two clusters', rivals: ['n7'] })
    assert.equal(await notReadyAfter(fixture, 8), undefined)
  })

  it('stays ready beside one leftover node once it has grown, but not beside a cluster that serves', async () => {
    const fixture = await successor('n1', 'n2')
    fixture.foreignNodes.set('n3:1', foreign('n3'))
    assert.equal(await notReadyAfter(fixture, 2), undefined)
    assert.deepEqual(fixture.peers.rivals.list, [{ id: 'n3', peerAddress: 'n3:1' }])
    fixture.foreignNodes.set('n3:1', foreign('n3', { inMajority: true }))
    assert.deepEqual(await notReadyAfter(fixture, 2), { kind: 'two clusters', rivals: ['n3'] })
  })

  it('ignores an unrelated cluster that has taken over the address of a founder', async () => {
    const fixture = await successor('n1')
    fixture.foreignNodes.set('n2:1', foreign('n2', { clusterId: UNRELATED, inMajority: true }))
    assert.equal(await notReadyAfter(fixture, 2), undefined)
  })
})

describe('the old cluster', () => {
  it('reports the restored node, but stays ready, also once it has removed that member', async () => {
    const fixture = await Fixture.create()
    fixture.peers.foreign(foreign('n2', { inMajority: true }))
    assert.equal(fixture.peers.rivals.list[0]?.id, 'n2')
    assert.equal(await notReadyAfter(fixture, 1), undefined)
    fixture.members.changed([{ index: 4, configuration: configurationOf(['n1', 'n3']) }])
    assert.equal(await notReadyAfter(fixture, 1), undefined)
  })

  it('ignores a foreign node with the id of a member that is connected', async () => {
    const { peers } = await Fixture.create()
    peers.foreign(foreign('n2'))
    peers.connected(n2(7))
    peers.foreign(foreign('n2'))
    assert.deepEqual(peers.rivals.list, [])
  })
})
