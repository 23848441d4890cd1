import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import type { Message } from '../../src/raft/messages.ts'
import type { Greeting, Refusal } from '../../src/transport/transport.ts'
import {
  bigAppend,
  CLUSTER,
  heartbeat,
  type LabNode,
  type NodeOptions,
  type TransportLab,
} from './transport-lab.ts'

/** The greeting of a node with no record of starts and no leader. */
const SILENT_GREETING: Greeting = {
  ...{ starts: [], inMajority: false, isNew: false, peerAddress: '', featureLevel: 0 },
  members: undefined,
  diskBytes: undefined,
  indexBytes: undefined,
  memoryBytes: undefined,
  joined: undefined,
  recordedAt: undefined,
  leaderPriority: undefined,
  lineage: undefined,
  admittedAt: undefined,
}

/** What every transport must do. `makeLab` creates a separate network for each test. */
export function transportConformance(
  name: string,
  makeLab: () => TransportLab | Promise<TransportLab>,
): void {
  describe(`${name}: a transport`, () => {
    let lab: TransportLab

    beforeEach(async () => {
      lab = await makeLab()
    })
    afterEach(() => lab.close())

    /** Starts n1 and n2 and waits until both are connected. */
    async function pair(first?: NodeOptions, second?: NodeOptions): Promise<[LabNode, LabNode]> {
      const n1 = await lab.start('n1', first)
      const n2 = await lab.start('n2', second)
      await connected(n1, n2)
      return [n1, n2]
    }

    function connected(a: LabNode, b: LabNode): Promise<void> {
      return lab.until(`${a.id} and ${b.id} are connected`, () => bothConnected(a, b))
    }

    /** Starts n1 and n2, which refuse each other, and returns the reason that each received. */
    async function refusals(first: NodeOptions, second: NodeOptions): Promise<[string, string]> {
      const n1 = await lab.start('n1', first)
      const n2 = await lab.start('n2', second)
      await lab.until(
        'both know of the refusal',
        () => n1.heard.refusal('n2') !== undefined && n2.heard.refusal('n1') !== undefined,
      )
      n1.transport.send([heartbeat('n1', 'n2', 1)])
      n2.transport.send([heartbeat('n2', 'n1', 1)])
      assert.deepEqual([...n1.heard.messages, ...n2.heard.messages], [])
      assert(!n1.heard.events.includes('connected n2') && !n2.heard.events.includes('connected n1'))
      return [n1.heard.refusal('n2')!, n2.heard.refusal('n1')!]
    }

    it('identifies each side to the other once, then carries messages both ways', async () => {
      const [n1, n2] = await pair({ incarnation: 11 }, { incarnation: 22 })
      n1.transport.send([heartbeat('n1', 'n2', 1)])
      n2.transport.send([heartbeat('n2', 'n1', 2)])
      await lab.until('both have arrived', () => n1.heard.messages.length + n2.heard.messages.length === 2)
      assert.deepEqual(n2.heard.messages, [heartbeat('n1', 'n2', 1)])
      assert.deepEqual(n1.heard.messages, [heartbeat('n2', 'n1', 2)])
      const [atN1, atN2] = [n1.heard.admitted, n2.heard.admitted]
      assert.deepEqual(atN1, [
        { id: 'n2', incarnation: 22, clientAddress: 'client of n2', ...SILENT_GREETING },
      ])
      assert.deepEqual(atN2, [
        { id: 'n1', incarnation: 11, clientAddress: 'client of n1', ...SILENT_GREETING },
      ])
      assert.equal(n1.heard.events.filter((event) => event === 'connected n2').length, 1)
    })

    it("delivers each side's start information, and its log batch number with messages", async () => {
      const greeting = (random: number): Greeting => ({
        starts: [
          { count: 1, random, logBatch: 1 },
          { count: 2, random: random + 1, logBatch: random },
        ],
        inMajority: random === 10,
        isNew: false,
        featureLevel: random,
      })
      const [n1, n2] = await pair({ greeting: greeting(10) }, { greeting: greeting(20) })
      assert.deepEqual(n1.heard.admitted[0]!.starts, greeting(20).starts)
      assert.deepEqual(
        [n1, n2].map(({ heard }) => heard.admitted[0]!.featureLevel),
        [20, 10],
      )
      assert.deepEqual(n2.heard.admitted[0]!.starts, greeting(10).starts)
      assert.deepEqual([n1.heard.admitted[0]!.inMajority, n2.heard.admitted[0]!.inMajority], [false, true])
      n1.transport.send([heartbeat('n1', 'n2', 1)])
      n2.transport.send([heartbeat('n2', 'n1', 2)])
      await lab.until('both have arrived', () => n1.heard.messages.length + n2.heard.messages.length === 2)
      const said = [n1, n2].map(({ heard }) => [...new Set(heard.logBatches)])
      assert.deepEqual(said, [[20], [10]])
    })

    it('connects whichever of the two starts first', async () => {
      const n2 = await lab.start('n2')
      const n1 = await lab.start('n1')
      await connected(n1, n2)
    })

    it('preserves message order, across frames and within one', async () => {
      const [n1, n2] = await pair()
      const sent: Message[] = []
      for (let frame = 0; frame < 100; frame++) {
        const messages = Array.from({ length: (frame % 7) + 1 }, (_, i) =>
          heartbeat('n1', 'n2', frame * 10 + i),
        )
        sent.push(...messages)
        n1.transport.send(messages)
      }
      await lab.until('all have arrived', () => n2.heard.messages.length >= sent.length)
      assert.deepEqual(n2.heard.messages, sent)
    })

    it('routes the messages of one call to their recipients', async () => {
      const [n1, n2] = await pair()
      const n3 = await lab.start('n3')
      await connected(n1, n3)
      n1.transport.send([1, 2, 3, 4].map((i) => heartbeat('n1', i % 2 ? 'n2' : 'n3', i)))
      await lab.until('all have arrived', () => n2.heard.messages.length + n3.heard.messages.length === 4)
      assert.deepEqual(n2.heard.messages, [heartbeat('n1', 'n2', 1), heartbeat('n1', 'n2', 3)])
      assert.deepEqual(n3.heard.messages, [heartbeat('n1', 'n3', 2), heartbeat('n1', 'n3', 4)])
    })

    it('carries entries unchanged', async () => {
      const [n1, n2] = await pair()
      const append = bigAppend('n1', 'n2', Buffer.from('an entry'))
      n1.transport.send([append])
      await lab.until('it has arrived', () => n2.heard.messages.length === 1)
      const [arrived] = n2.heard.messages
      assert(arrived?.type === 'append' && append.type === 'append')
      assert.deepEqual(Buffer.from(arrived.entries[0]!.encoded), Buffer.from(append.entries[0]!.encoded))
    })

    for (const slow of ['n1', 'n2']) {
      it(`lets nothing through before ${slow} has admitted the other`, async () => {
        let admit: (refusal: Refusal | undefined) => void = () => {}
        const decision = new Promise<Refusal | undefined>((resolve) => (admit = resolve))
        const n1 = await lab.start('n1', slow === 'n1' ? { admit: () => decision } : {})
        const n2 = await lab.start('n2', slow === 'n2' ? { admit: () => decision } : {})
        const [slowOne, other] = slow === 'n1' ? [n1, n2] : [n2, n1]
        await lab.until('it is asked', () => slowOne.heard.admitted.length === 1)
        other.transport.send([heartbeat(other.id, slow, 1)])
        slowOne.transport.send([heartbeat(slow, other.id, 1)])
        assert(!slowOne.heard.isConnected(other.id) && !other.heard.isConnected(slow))
        admit(undefined)
        await connected(n1, n2)
        other.transport.send([heartbeat(other.id, slow, 2)])
        await lab.until('the second has arrived', () => slowOne.heard.messages.length > 0)
        assert.deepEqual(slowOne.heard.messages, [heartbeat(other.id, slow, 2)])
        assert.deepEqual(other.heard.messages, [])
      })
    }

    for (const [remover, removed] of [
      ['n1', 'n2'],
      ['n2', 'n1'],
    ] as const) {
      it(`refuses ${removed} if it is removed during the handshake, and connects once it is added again`, async () => {
        let admit: (refusal: undefined) => void = () => {}
        const decision = new Promise<undefined>((resolve) => (admit = resolve))
        const node = await lab.start(remover, { admit: () => decision })
        const other = await lab.start(removed)
        await lab.until('it is asked', () => node.heard.admitted.length === 1)
        node.follow(new Map())
        admit(undefined)
        await lab.until('it is refused', () => other.heard.refusal(remover) !== undefined)
        assert.ok(!node.heard.events.some((event) => event.startsWith('connected')), node.heard.events.join())
        node.follow(new Map([[removed, removed]]))
        await connected(node, other)
      })
    }

    it('refuses another cluster', async () => {
      const [at1, at2] = await refusals({}, { clusterId: Buffer.from('another') })
      const words =
        /: n1 belongs to cluster 7468652d7361, n2 belongs to cluster 616e6f746865: .* --join .* start both with the same cluster name/
      assert.match(at1, words)
      assert.match(at2, words)
    })

    it('reports a node of another cluster to both sides, and whether that cluster serves', async () => {
      const clusterId = Buffer.from('another')
      const n1 = await lab.start('n1')
      const n2 = await lab.start('n2', { clusterId, greeting: { ...SILENT_GREETING, inMajority: true } })
      await lab.until('both know', () => n1.heard.foreignNodes.length * n2.heard.foreignNodes.length > 0)
      const [at1, at2] = [n1, n2].map(({ heard }) => heard.foreignNodes[0]!)
      assert.deepEqual([at1!.id, Buffer.from(at1!.clusterId), at1!.inMajority], ['n2', clusterId, true])
      assert.deepEqual([at2!.id, at2!.inMajority], ['n1', false])
    })

    it('refuses an unsupported protocol', async () => {
      const [at1, at2] = await refusals({ protocol: { min: 3, max: 5 } }, { protocol: { min: 1, max: 2 } })
      const words =
        /n1 speaks versions 3 to 5 of the peer protocol, n2 speaks versions 1 to 2 of the peer protocol: run releases/
      assert.match(at1, words)
      assert.match(at2, words)
    })

    it('accepts an overlapping protocol range', async () => {
      await pair({ protocol: { min: 1, max: 2 } }, { protocol: { min: 2, max: 3 } })
    })

    it('refuses a peer that expected a different node', async () => {
      const n1 = await lab.start('n1', { peers: new Map([['n2', 'n3']]) })
      const n3 = await lab.start('n3', { peers: new Map([['n1', 'n2']]) })
      await lab.until('both know', () => Boolean(n1.heard.refusal('n2') && n3.heard.refusal('n1')))
      const words =
        /n1 tried to connect to n2 but reached n3: .* just reused.* If it persists, fix the addresses in the peer list/
      assert.match(n1.heard.refusal('n2')!, words)
      assert.match(n3.heard.refusal('n1')!, words)
    })

    it('refuses a non-member', async () => {
      const n1 = await lab.start('n1')
      const n2 = await lab.start('n2', { peers: new Map([['n3', 'n3']]) })
      await lab.until('both know', () => Boolean(n1.heard.refusal('n2') && n2.heard.refusal('n1')))
      assert.match(
        n1.heard.refusal('n2')!,
        /n1 is not among the members known to n2 \(n3\): add it to the cluster/,
      )
    })

    for (const [self, other] of [
      ['n1', 'n2'],
      ['n2', 'n1'],
    ] as const) {
      it(`connects ${self} to ${other} when that becomes a member, and disconnects when it is removed`, async () => {
        const node = await lab.start(self, { peers: new Map() })
        const peer = await lab.start(other, { peers: new Map([[self, self]]) })
        node.follow(new Map([[other, other]]))
        await connected(node, peer)
        node.follow(new Map())
        await lab.until('both know', () => !node.heard.isConnected(other) && !peer.heard.isConnected(self))
        assert.match(peer.heard.refusal(self)!, new RegExp(`${other} is no longer a member of the cluster`))
        node.transport.send([heartbeat(self, other, 1)])
        assert.deepEqual(peer.heard.messages, [])
      })
    }

    it('finds a member at its new address', async () => {
      const [n1, n2] = await pair()
      await n2.stop()
      const moved = await lab.start('n2', { at: 'n3' })
      n1.follow(new Map([['n2', 'n3']]))
      await connected(n1, moved)
    })

    it('refuses itself', async () => {
      const n1 = await lab.start('n1', { peers: new Map([['n2', 'n1']]) })
      await lab.until('it knows', () => n1.heard.refusal('n2') !== undefined)
      assert.match(
        n1.heard.refusal('n2')!,
        /n1 reached another node with the id n1: .* If it persists, give every node a unique id/,
      )
    })

    for (const strict of ['n1', 'n2']) {
      it(`reports to both sides why ${strict} does not admit the other (such as a wiped node)`, async () => {
        const admit = async (): Promise<Refusal> => ({ reason: 'its data directory is new' })
        const words = new RegExp(
          `${strict} refused ${strict === 'n1' ? 'n2' : 'n1'}: its data directory is new$`,
        )
        const [at1, at2] = await refusals(strict === 'n1' ? { admit } : {}, strict === 'n2' ? { admit } : {})
        assert.match(at1, words)
        assert.match(at2, words)
      })
    }

    for (const strict of ['n1', 'n2']) {
      it(`delivers the verdict to the node that ${strict} refuses`, async () => {
        const admit = async (): Promise<Refusal> => ({ reason: 'it is a copy', verdict: 'olderCopy' })
        const n1 = await lab.start('n1', strict === 'n1' ? { admit } : {})
        const n2 = await lab.start('n2', strict === 'n2' ? { admit } : {})
        const [judge, copy] = strict === 'n1' ? [n1, n2] : [n2, n1]
        await lab.until('it is told', () => copy.heard.events.includes(`judged ${strict}: olderCopy`))
        assert(!judge.heard.events.some((event) => event.startsWith('judged')))
      })
    }

    it('reports a repeated refusal only once', async () => {
      const n1 = await lab.start('n1')
      const n2 = await lab.start('n2', { clusterId: Buffer.from('another') })
      await lab.until('both know', () => Boolean(n1.heard.refusal('n2') && n2.heard.refusal('n1')))
      const n3 = await lab.start('n3')
      await connected(n1, n3)
      assert.equal(n1.heard.events.filter((event) => event.startsWith('refused n2')).length, 1)
    })

    it('closes the stream of a peer that sends an invalid message, reports why, and reconnects', async () => {
      const isOdd = (message: Message): boolean => message.type === 'heartbeat' && message.readContext === 13
      const faultOf: NodeOptions['faultOf'] = (messages) => (messages.some(isOdd) ? 'unlucky' : undefined)
      const [n1, n2] = await pair({}, { faultOf })
      n1.transport.send([heartbeat('n1', 'n2', 1), heartbeat('n1', 'n2', 13)])
      const why = 'lost n1: n1 sent an invalid message: unlucky'
      await lab.until('both miss the other', () => {
        return n2.heard.events.includes(why) && n1.heard.events.some((event) => event.startsWith('lost n2'))
      })
      await connected(n1, n2)
      n1.transport.send([heartbeat('n1', 'n2', 2)])
      await lab.until('it has arrived', () => n2.heard.messages.length > 0)
      assert.deepEqual(n2.heard.messages, [heartbeat('n1', 'n2', 2)])
    })

    it('does not lose an established stream to an impostor with the same name', async () => {
      const known = new Set([1])
      const admit: NodeOptions['admit'] = async (peer) =>
        known.has(peer.incarnation) ? undefined : { reason: 'not the n1 I know' }
      const [n1, n2] = await pair({}, { admit })
      const impostor = await lab.start('n1', { incarnation: 2, at: 'n3' })
      await lab.until('it is refused', () => impostor.heard.refusal('n2') !== undefined)
      n1.transport.send([heartbeat('n1', 'n2', 1)])
      await lab.until('it has arrived', () => n2.heard.messages.length === 1)
      assert.deepEqual(
        n2.heard.events.filter((event) => !event.includes('n3')),
        ['connected n1'],
      )
    })

    it('drops the older stream when a peer reconnects', async () => {
      const [n1, n2] = await pair()
      const again = await lab.start('n1', { at: 'n3' })
      await lab.until('it has taken the place', () => again.heard.isConnected('n2'))
      await n1.stop()
      await connected(again, n2)
      // The old node may have taken the place back before it stopped. A message on the stream that it displaced is lost.
      await lab.until('it has arrived', () => {
        again.transport.send([heartbeat('n1', 'n2', 5)])
        return n2.heard.messages.length > 0
      })
      assert(n2.heard.events.some((event) => event === 'lost n1: n1 reconnected'))
    })

    for (const restarted of ['n1', 'n2']) {
      it(`reconnects after ${restarted} has been restarted`, async () => {
        const nodes = await pair()
        const stays = nodes.find((node) => node.id !== restarted)!
        await nodes.find((node) => node.id === restarted)!.stop()
        await lab.until('it is missed', () => !stays.heard.isConnected(restarted))
        stays.transport.send([heartbeat(stays.id, restarted, 1)])
        const again = await lab.start(restarted)
        await connected(stays, again)
        stays.transport.send([heartbeat(stays.id, restarted, 2)])
        await lab.until('it has arrived', () => again.heard.messages.length > 0)
        assert.deepEqual(again.heard.messages, [heartbeat(stays.id, restarted, 2)])
      })
    }

    it('reconnects after the link was cut', async () => {
      const [n1, n2] = await pair()
      lab.cut('n2')
      await lab.until('both miss the other', () => !n1.heard.isConnected('n2') && !n2.heard.isConnected('n1'))
      lab.heal('n2')
      await connected(n1, n2)
    })

    it('drops a peer that stops reading, without affecting others', async () => {
      const limits = { maxUnsentBytes: 1 << 20, electionMs: 60_000 }
      const n1 = await lab.start('n1', limits)
      const n2 = await lab.start('n2', limits)
      const n3 = await lab.start('n3', limits)
      await connected(n1, n2)
      await connected(n1, n3)
      lab.freeze('n2')
      const data = Buffer.alloc(64 * 1024, 'x')
      let sent = 0
      await lab.until('it is given up', () => {
        n1.transport.send([bigAppend('n1', 'n2', data), heartbeat('n1', 'n3', sent++)])
        return !n1.heard.isConnected('n2')
      })
      // Data in the kernel and the HTTP/2 window is not counted. 64 MiB exceeds both.
      assert(sent < 1000, `gave up after ${sent} frames`)
      assert.match(n1.heard.events.at(-1)!, /^lost n2: n2 is not keeping up: \d+ bytes were queued for it$/)
      await lab.until('the other one has everything', () => n3.heard.messages.length === sent)
      assert(n1.heard.isConnected('n3'))
    })

    it('drops messages for unknown and disconnected nodes', async () => {
      const n1 = await lab.start('n1')
      n1.transport.send([])
      n1.transport.send([heartbeat('n1', 'n2', 1), heartbeat('n1', 'n9', 1)])
      const n2 = await lab.start('n2')
      await connected(n1, n2)
      n1.transport.send([heartbeat('n1', 'n9', 2), heartbeat('n1', 'n2', 2)])
      await lab.until('it has arrived', () => n2.heard.messages.length > 0)
      assert.deepEqual(n2.heard.messages, [heartbeat('n1', 'n2', 2)])
    })

    it('sends and receives nothing once closed, and can be closed twice', async () => {
      const [n1, n2] = await pair()
      const before = n1.heard.events.length
      await n1.transport.close()
      await n1.transport.close()
      n1.transport.send([heartbeat('n1', 'n2', 1)])
      await lab.until('it is missed', () => !n2.heard.isConnected('n1'))
      n2.transport.send([heartbeat('n2', 'n1', 1)])
      assert.equal(n1.heard.events.length, before)
      assert.deepEqual([...n1.heard.messages, ...n2.heard.messages], [])
    })

    it('can send a final refusal to connected peers on close', async () => {
      const [n1, n2] = await pair()
      await n1.transport.close({ reason: 'n1 takes its start back', verdict: 'withdrawn' })
      await lab.until('it is heard', () => n2.heard.events.includes('judged n1: withdrawn'))
      assert(n2.heard.events.includes('refused n1: n1 takes its start back'))
    })

    it('ignores an admission that completes after close', async () => {
      let admit: (refusal: Refusal | undefined) => void = () => {}
      const decision = new Promise<Refusal | undefined>((resolve) => (admit = resolve))
      const n1 = await lab.start('n1', { clusterId: CLUSTER, admit: () => decision })
      const n2 = await lab.start('n2')
      await lab.until('it is asked', () => n1.heard.admitted.length === 1)
      await n1.transport.close()
      admit(undefined)
      await lab.until('the other one knows', () => n2.heard.events.length > 0)
      assert(!n1.heard.events.includes('connected n2') && !n2.heard.events.includes('connected n1'))
    })
  })
}

function bothConnected(a: LabNode, b: LabNode): boolean {
  return a.heard.isConnected(b.id) && b.heard.isConnected(a.id)
}
