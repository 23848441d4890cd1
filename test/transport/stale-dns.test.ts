import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { AddressHints } from '../../src/rpc/address-hints.ts'
import { closeAll } from '../rpc/support.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { needs } from '../support/needs.ts'
import { NamedPeers, until, type NamedNode } from './named-peers.ts'

const [HOME, OLD, NEW, GATEWAY] = ['127.0.0.1', '127.0.0.2', '127.0.0.3', '127.0.0.4']

describe('a peer that restarts at a new IP address', needs('linux'), () => {
  afterEach(closeAll)

  const connected = (node: NamedNode, id: string): Promise<void> =>
    until(`${id} is connected`, () => node.heard.isConnected(id))

  // The lower id dials, so the two orders take different paths.
  for (const [stays, moves] of [
    ['n1', 'n2'],
    ['n2', 'n1'],
  ] as const) {
    /** Connects the two nodes, then stops the one that moves. */
    async function setUp(): Promise<{ peers: NamedPeers; node: NamedNode }> {
      const peers = new NamedPeers()
      peers.dns.set(stays, HOME).set(moves, OLD)
      const node = await peers.start(stays, HOME)
      const first = await peers.start(moves, OLD)
      await connected(node, moves)
      assert.equal(await node.call(moves), moves)
      peers.blackHoles.add(OLD)
      await first.stop()
      await until('it is gone', () => !node.heard.isConnected(moves))
      return { peers, node }
    }

    for (const answer of [OLD, 'slow']) {
      it(`is reached by ${stays}, including a call that already hangs, if DNS says ${answer}`, async () => {
        const { peers, node } = await setUp()
        peers.dns.set(moves, answer)
        const hanging = node.call(moves)
        await peers.start(moves, NEW)
        await connected(node, moves)
        assert.equal(await hanging, moves)
      })
    }

    async function reaches(node: NamedNode): Promise<void> {
      await connected(node, moves)
      let answer = ''
      await until('a call arrives', () => {
        void node.call(moves).then((result) => (answer = result))
        return answer === moves
      })
    }

    it(`is reached by ${stays} if its name does not exist`, async () => {
      const { peers, node } = await setUp()
      peers.dns.delete(moves)
      await peers.start(moves, NEW)
      await reaches(node)
    })

    it(`is reached by ${stays} if another node has its old address`, async () => {
      const { peers, node } = await setUp()
      await peers.start('n3', OLD)
      peers.blackHoles.clear()
      assert.equal(await node.call(moves), 'n3')
      await peers.start(moves, NEW)
      await reaches(node)
    })

    it(`gets no calls from ${stays} at a source address that leads to another node`, async () => {
      const peers = new NamedPeers()
      peers.dns.set(stays, HOME)
      const node = await peers.start(stays, HOME)
      await peers.start('n3', GATEWAY)
      await peers.start(moves, NEW, { source: GATEWAY })
      await until('the wrong node has responded', () =>
        peers.warnings.some((text) => text.includes(`${stays} tried to connect to ${moves} but reached n3`)),
      )
      assert.match(await node.call(moves), /does not exist/)
      peers.dns.set(moves, NEW)
      await reaches(node)
    })

    it(`is not dialed by ${stays} at its source address while DNS works`, async () => {
      const peers = new NamedPeers()
      peers.dns.set(stays, HOME).set(moves, NEW)
      const node = await peers.start(stays, HOME)
      await peers.start(moves, NEW, { source: GATEWAY })
      await reaches(node)
      assert(!peers.dialed.includes(GATEWAY))
    })
  }
})

describe('address hints', () => {
  it('apply only to names, and expire', () => {
    const clock = new ManualClock()
    const hints = new AddressHints(clock, () => {})
    const addresses = ['n1.peers:8001', '127.0.0.1:8001', '[::1]:8001']
    for (const address of addresses) hints.verify(address, NEW)
    assert.deepEqual(
      addresses.map((address) => hints.get(address)?.ip),
      [NEW, undefined, undefined],
    )
    clock.pass(120_000)
    assert.equal(hints.get('n1.peers:8001'), undefined)
  })
})
