import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { nextConfiguration, configurationOf, type Configuration } from '../../../src/raft/configuration.ts'
import { Members } from '../../../src/replica/membership/members.ts'
import { PeerAddresses } from '../../../src/replica/peers/addresses.ts'

const CALLER = { starts: [], inMajority: false, isNew: false, featureLevel: 0 }

/** Node n1, started at `own`. `before` is what it remembers from earlier starts. */
class Fixture {
  readonly members: Members
  readonly memory: { address: string | undefined; remember: (address: string) => Promise<void> }
  readonly addresses: PeerAddresses

  constructor(own: string, before?: string) {
    const settings = new Map([
      ['n1', 'relay:1'],
      ['n2', 'relay:2'],
    ])
    this.members = new Members('n1', configurationOf(['n1', 'n2']), settings)
    this.memory = { address: before, remember: async (address) => void (this.memory.address = address) }
    this.addresses = new PeerAddresses({
      ...{ members: this.members, memory: this.memory, failed: (error) => assert.fail(String(error)) },
      ...{ incarnation: 11, clientAddress: 'n1:7001' },
    })
    this.addresses.listening(own)
  }

  /** The cluster records an address. */
  record(id: string, peerAddress: string): void {
    const contact = { incarnation: 0, peerAddress, clientAddress: `${id}:7001` }
    const next = nextConfiguration(this.members.configuration, [
      { type: 'update', id, contact },
    ]) as Configuration
    this.members.changed([{ index: this.members.index + 1, configuration: next }])
  }
}

describe('the address that a node announces', () => {
  it('is unset if the node has never moved: peers may reach it by a route that only they know', () => {
    assert.equal(new Fixture('n1:8001').addresses.announced, '')
    assert.equal(new Fixture('n1:8001', 'n1:8001').addresses.announced, '')
  })

  it('is the new address after a move, across restarts and after it is recorded', () => {
    const moved = new Fixture('new:8001', 'n1:8001')
    assert.equal(moved.addresses.announced, 'new:8001')
    assert.equal(moved.memory.address, 'n1:8001')
    moved.record('n1', 'new:8001')
    assert.deepEqual([moved.addresses.announced, moved.memory.address], ['new:8001', 'new:8001'])
  })

  it('is unset if an operator has recorded another route to the node', () => {
    const fixture = new Fixture('n1:8001', 'n1:8001')
    fixture.record('n1', 'gateway:8001')
    assert.deepEqual([fixture.addresses.announced, fixture.addresses.updates()], ['', []])
  })
})

describe('the recorded addresses', () => {
  it("keep an operator's change that the member did not have when it connected", () => {
    const fixture = new Fixture('n1:8001')
    fixture.record('n2', 'n2:8001')
    fixture.record('n2', 'gateway:8001')
    const n2 = {
      ...CALLER,
      id: 'n2',
      incarnation: 22,
      clientAddress: 'n2:7001',
      members: { index: 1, addresses: [{ id: 'n2', peerAddress: 'n2:8001' }] },
    }
    fixture.addresses.connected({ ...n2, peerAddress: 'n2:8001' })
    assert.deepEqual(fixture.addresses.updates(), [])
    fixture.addresses.connected({ ...n2, peerAddress: 'moved:8001' })
    assert.equal(fixture.addresses.updates()[0]?.peerAddress, 'moved:8001')
  })

  it('need updating while a connected member announces a different address', () => {
    const fixture = new Fixture('n1:8001')
    const { addresses } = fixture
    const n2 = { ...CALLER, id: 'n2', incarnation: 22, clientAddress: 'n2:7001' }
    addresses.connected({ ...n2, peerAddress: '' })
    assert.deepEqual(addresses.updates(), [])
    addresses.connected({ ...n2, peerAddress: 'new:8002' })
    const update = {
      id: 'n2',
      incarnation: 22,
      peerAddress: 'new:8002',
      clientAddress: 'n2:7001',
      featureLevel: 0,
    }
    assert.deepEqual(addresses.updates(), [{ action: 'update', ...update }])
    fixture.record('n2', 'new:8002')
    assert.deepEqual(addresses.updates(), [])
    fixture.record('n2', 'old:8002')
    addresses.disconnected('n2')
    assert.deepEqual(addresses.updates(), [])
  })

  it('need updating for this node too', () => {
    const [update] = new Fixture('new:8001', 'n1:8001').addresses.updates()
    assert.deepEqual([update?.id, update?.incarnation, update?.peerAddress], ['n1', 11, 'new:8001'])
  })
})
