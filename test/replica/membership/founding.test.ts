import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Peer } from '../../../src/transport/transport.ts'

import { ELECTION_MS, Fixture, n2, PROMISE, REPLY } from '../support/peers-of-n1.ts'

describe('a node with an empty disk', () => {
  /**
   * Returns whether a new node n1 participates after meeting these peers.
   * @param logBatch what n2 reports afterward; 0 if it is not participating
   */
  async function participates(others: readonly Pick<Peer, 'id' | 'isNew'>[], logBatch = 0): Promise<boolean> {
    const fixture = new Fixture()
    fixture.isNew = true
    await fixture.restart()
    await fixture.clock.advance(10 * ELECTION_MS)
    assert.match(fixture.logged.join(), /waiting for n2, n3$/)
    for (const other of others) fixture.peers.connected({ ...n2(7), ...other })
    let took = 0
    const [promise, preVote] = [PROMISE, [{ ...REPLY, type: 'preVoteReply' }] as const]
    for (const messages of [promise, preVote])
      fixture.peers.receive('n2', messages, logBatch, () => void took++)
    await fixture.clock.settle()
    assert.equal(fixture.peers.greeting().isNew, took === 0)
    assert.equal(fixture.peers.batchToReport(5), took === 0 ? 0 : 5)
    return took === 2
  }

  it('founds a cluster only once all other nodes report that they are new too', async () => {
    const [two, three] = [
      { id: 'n2', isNew: true },
      { id: 'n3', isNew: true },
    ]
    assert.equal(await participates([two]), false)
    assert.equal(await participates([two, three]), true)
  })

  it('reports which nodes it is waiting for, and again when one of them connects', async () => {
    const fixture = new Fixture()
    fixture.isNew = true
    await fixture.restart()
    await fixture.clock.advance(ELECTION_MS)
    for (const id of ['n2', 'n2', 'n3']) fixture.peers.connected({ ...n2(7), id, isNew: true })
    const missing = fixture.logged.map((line) => line.slice(line.indexOf('waiting')))
    assert.deepEqual(missing, ['waiting for n2, n3', 'waiting for n3'])
  })

  it('participates if a node that has participated knows its disk', async () => {
    assert.equal(await participates([{ id: 'n2', isNew: false }]), true)
  })

  it('participates if a node that knows its disk does so later: n3 may have left since meeting that node', async () => {
    assert.equal(await participates([{ id: 'n2', isNew: true }], 1), true)
  })
})
