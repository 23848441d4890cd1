import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { UnreachedError } from '../../src/client/network/unary-call.ts'
import { resolveConfig } from '../../src/config/config.ts'
import { ResourceExhaustedError, UnauthenticatedError, UnavailableError } from '../../src/common/errors.ts'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { Joiner, type JoinerDeps, type JoiningNode } from '../../src/server/joiner.ts'
import { clusterToJoin, newIdentity } from '../../src/storage/identity.ts'
import type { StatusResponse } from '../../src/wire/admin/cluster.ts'
import type { MembersResponse } from '../../src/wire/admin/members.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'

const IDS = ['n1', 'n2', 'n3']
const EXPECTED = { nodeId: 'n1', clusterName: 'balsa', members: IDS }
const FOUNDER = newIdentity(EXPECTED, 1)

/** The joiner of n1, in a cluster that n2 leads. */
class Fixture {
  readonly clock = new ManualClock()
  /** The members that the node was last told about. */
  learned: string[] = []
  readonly logged: string[] = []
  readonly joiner: Joiner
  clusterName = 'balsa'
  members = IDS
  voters = IDS
  connected = ['n2', 'n3']
  /** The leader's history, and that of n1. */
  history: Pick<MembersResponse, 'lineage' | 'configurationIndex' | 'isChanging' | 'hasCallerGate'> = {}
  own = { lineage: Lineage.NONE, configurationIndex: 0, isEmpty: true }
  /** Handles a request to change the members. */
  change: (action: string, endpoint: string) => void = () => {}
  /** Reports that the node has caught up. */
  catchUp = (): void => {}

  /** The identity in the hello of a node at a learned address. */
  identity: Uint8Array | undefined

  constructor(join = 'n2:7001,n3:7001', selfRepair = 'on', flags = {}) {
    const peers = IDS.map((id) => `${id}=${id}:8001`).join(',')
    const { config } = resolveConfig({ flags: { id: 'n1', peers, join, selfRepair, ...flags } })
    const log = (fields: { reason?: string } | string, message?: string): void =>
      void this.logged.push(typeof fields === 'string' ? fields : `${message}: ${fields.reason}`)
    const connector: JoinerDeps['connector'] = {
      askMembers: async (endpoint, { changes }) => {
        for (const { action } of changes) this.change(action, endpoint)
        return this.#members()
      },
      status: () => Promise.reject(new UnavailableError('down')),
    }
    const identify = async () => ({
      clusterId: FOUNDER.clusterId,
      identity: this.identity,
      nodeId: 'n2',
      leader: { id: 'n2', clientAddress: 'n2:7001', term: 1 },
    })
    this.joiner = new Joiner(config, {
      connector,
      identify,
      clock: this.clock,
      logger: { info: log, warn: log },
    })
  }

  /** Runs an empty node, by default on a directory that was made to join. */
  join(identity = newIdentity(EXPECTED, 2, clusterToJoin(this.#members()))): Outcome<'restart' | undefined> {
    const standing = () => ({ identity, ...this.own, isStopping: false, hasLeader: false, role: undefined })
    const node = { clientAddress: 'n1:7001', peerAddress: 'n1:8001', featureLevel: 1, standing }
    const learnMembers: JoiningNode['learnMembers'] = ({ addresses }) =>
      (this.learned = addresses.map(({ id }) => id))
    const onPromotable = (listener: () => void) => (this.catchUp = listener)
    return new Outcome(this.joiner.join({ ...node, learnMembers, onPromotable }))
  }

  #members(): MembersResponse {
    const members = this.members.map((id) => ({
      id,
      peerAddress: `${id}:8001`,
      clientAddress: `${id}:7001`,
      voter: this.voters.includes(id),
      leader: id === 'n2',
      connected: this.connected.includes(id),
      entriesBehind: 0,
    }))
    return { clusterId: FOUNDER.clusterId, clusterName: this.clusterName, members, ...this.history }
  }
}

describe('Joiner', () => {
  for (const [given, found] of [
    [undefined, 'production'],
    ['production', 'production'],
    ['production', 'production-restored'],
  ] as const)
    it(`lets an empty node with the name ${given} join ${found}`, async () => {
      const fixture = new Fixture(undefined, 'on', { clusterName: given })
      fixture.clusterName = found
      assert.equal((await fixture.joiner.findCluster())?.clusterName, found)
    })

  it('does not join a leader of 0.7.0 if it would refuse the callers that this one serves', async () => {
    const exposed = { peers: undefined, listen: '10.0.0.1:7001' }
    await assert.rejects(new Fixture(undefined, 'off', exposed).joiner.findCluster(), /BALSA_INSECURE=on/)
    await new Fixture(undefined, 'off', { ...exposed, insecure: true }).joiner.findCluster()
    const current = new Fixture(undefined, 'off', exposed)
    current.history = { hasCallerGate: true }
    await current.joiner.findCluster()
  })

  it('refuses a cluster with another name, even the default one', async () => {
    const fixture = new Fixture(undefined, 'off', { clusterName: 'balsa', peers: undefined })
    fixture.clusterName = 'production'
    await assert.rejects(fixture.joiner.findCluster(), /cluster "production", but .* is "balsa"/)
  })

  it('keeps a founder waiting while its addresses lead to a cluster with another name', async () => {
    const fixture = new Fixture(undefined, 'on', { clusterName: 'staging', bootstrap: 'off' })
    fixture.clusterName = 'production'
    const found = fixture.joiner.findCluster()
    await fixture.clock.advance(60_000)
    assert.match(fixture.logged.join(), /belongs to the cluster "production"/)
    fixture.clusterName = 'staging'
    await fixture.clock.advance(1000)
    assert.equal((await found)?.clusterName, 'staging')
  })

  for (const [identity, expected] of [
    ['ours', ['tunnel:1', 'n2:7001', 'n3:7001']],
    ['theirs', ['tunnel:1']],
  ] as const)
    it(`uses an advertised address only if its node has the cluster's identity (${identity})`, async () => {
      const fixture = new Fixture('tunnel:1')
      fixture.history = { lineage: new Lineage([], Buffer.from('ours')).encoded }
      fixture.identity = Buffer.from(identity)
      const asked = new Set<string>()
      fixture.change = (_action, endpoint) => {
        asked.add(endpoint)
        throw new UnreachedError('down')
      }
      fixture.join()
      await fixture.clock.advance(5000)
      fixture.joiner.stop()
      assert.deepEqual([...asked], expected)
    })

  it('asks for its vote again as soon as it has caught up', async () => {
    const fixture = new Fixture()
    fixture.voters = ['n2', 'n3']
    let requests = 0
    fixture.change = (action) => {
      if (action !== 'voter') return
      requests++
      throw new UnavailableError('n1 has not caught up yet')
    }
    fixture.join()
    await fixture.clock.advance(10)
    const perAttempt = requests
    assert.ok(perAttempt > 0)
    fixture.catchUp()
    await fixture.clock.advance(10)
    fixture.joiner.stop()
    assert.equal(requests, 2 * perAttempt)
  })

  it('tells a node about all members before it asks to join, because it must reach the leader', async () => {
    const fixture = new Fixture()
    fixture.join()
    await fixture.clock.settle()
    assert.deepEqual(fixture.learned, IDS)
  })

  for (const [situation, configurationIndex, members, asksAgain] of [
    ['its addition was lost with the leader', 7, ['n2', 'n3'], true],
    ['it was removed', 12, ['n2', 'n3'], false],
    ['it is a member', 7, IDS, false],
  ] as const)
    it(`${asksAgain ? 'asks' : 'does not ask'} to be added after a restart if ${situation}`, async () => {
      const fixture = new Fixture(undefined, 'off')
      const actions: string[] = []
      fixture.change = (action) => void actions.push(action)
      fixture.members = [...members]
      fixture.own.isEmpty = false
      fixture.history = { configurationIndex: 7 }
      fixture.join()
      fixture.history = { configurationIndex }
      await fixture.clock.advance(5000)
      assert.equal(actions.includes('learner'), asksAgain)
      assert.equal(/is not a member/.test(fixture.logged.join()), situation === 'it was removed')
    })

  it('finishes once the leader has committed its role, although its own log lacks that', async () => {
    const fixture = new Fixture(undefined, 'off')
    fixture.own.isEmpty = false
    fixture.history = { isChanging: true }
    const outcome = fixture.join()
    await fixture.clock.advance(5000)
    assert.equal(outcome.settled, false)
    fixture.history = { isChanging: false }
    await fixture.clock.advance(1000)
    assert.equal(outcome.settled, true)
  })

  it('keeps damaged data in place while the leader has no majority without this node', async () => {
    const fixture = new Fixture()
    fixture.connected = ['n1', 'n2']
    const majority = new Outcome(fixture.joiner.awaitMajority())
    await fixture.clock.advance(2000)
    assert.equal(majority.settled, false)
    fixture.connected = ['n2', 'n3']
    await fixture.clock.advance(500)
    assert.equal(majority.value, true)
  })

  it('logs a reason once, whichever endpoint gives it and whatever the count', async () => {
    const fixture = new Fixture()
    let missing = 9000
    fixture.change = (_action, endpoint) => {
      throw new UnavailableError(`${endpoint}: n1 still lacks ${missing--} entries`)
    }
    fixture.join()
    await fixture.clock.advance(5000)
    assert.equal(fixture.logged.length, 1)
  })

  it('retries slowly with a wrong password, and says where it comes from', async () => {
    const fixture = new Fixture()
    let requests = 0
    fixture.change = () => {
      requests++
      throw new UnauthenticatedError('wrong password')
    }
    fixture.join()
    await fixture.clock.advance(10_000)
    assert.equal(requests, 2)
    assert.match(fixture.logged[0]!, /wrong password.*BALSA_USER/)
  })

  it('never asks to join a cluster of another lineage, or one that lacks its committed membership', async () => {
    const [lineage, other] = [1, 2].map((byte) => new Lineage([], Buffer.alloc(16, byte)))
    for (const [history, reason] of [
      [{ lineage: other!.encoded, configurationIndex: 9 }, /belongs to a different cluster/],
      [{ lineage: lineage!.encoded, configurationIndex: 8 }, /older copies of their data directories/],
      [{ lineage: lineage!.encoded, configurationIndex: 9 }, undefined],
      [{}, undefined],
    ] as const) {
      const fixture = new Fixture()
      let hasAsked = false
      fixture.own = { lineage: lineage!, configurationIndex: 9, isEmpty: false }
      fixture.history = history
      fixture.change = () => void (hasAsked = true)
      fixture.join()
      await fixture.clock.advance(10_000)
      assert.equal(hasAsked, reason === undefined)
      if (reason !== undefined) assert.match(fixture.logged[0]!, reason)
    }
  })

  it('reports its vote although the response to the promotion was lost', async () => {
    const fixture = new Fixture()
    fixture.voters = ['n2', 'n3']
    fixture.change = (action) => {
      if (action !== 'voter') return
      fixture.voters = IDS
      throw new UnavailableError('no response')
    }
    fixture.join()
    await fixture.clock.advance(1000)
    assert.equal(fixture.logged.at(-1), 'this node is now a voter')
  })

  for (const term of [0, 4])
    it(`founds ${term ? 'no cluster if a node' : 'a cluster if no node'} behind a load balancer has data`, async () => {
      const peers = IDS.map((id) => `${id}=${id}:8001`).join(',')
      const { config } = resolveConfig({ flags: { id: 'n1', peers, join: 'front:7001' } })
      const refuse = (): Promise<never> => Promise.reject(new UnavailableError('no leader'))
      let requests = 0
      const status = async () =>
        (requests++ % 2 === 0 ? { id: 'n2', term: 0 } : { id: 'n3', term }) as StatusResponse
      const [clock, logger] = [new ManualClock(), { info() {}, warn() {} }]
      const joiner = new Joiner(config, {
        connector: { askMembers: refuse, status },
        identify: refuse,
        clock,
        logger,
      })
      const founds = new Outcome(joiner.findCluster().then((cluster) => cluster === undefined))
      await clock.advance(10_000)
      assert.deepEqual([founds.value, founds.error], [term ? undefined : true, undefined])
    })

  it('founds no cluster before the names of the other nodes have been looked up', async () => {
    const peers = IDS.map((id) => `${id}=${id}:8001`).join(',')
    const { config } = resolveConfig({ flags: { id: 'n1', peers, join: 'n2:7001,n3:7001' } })
    const [clock, logger] = [new ManualClock(), { info() {}, warn() {} }]
    const refuse = (): Promise<never> =>
      Promise.reject(
        new UnavailableError('no response', { diagnosis: clock.now() < 5000 ? 'LOOKUP_PENDING' : undefined }),
      )
    const connector = { askMembers: refuse, status: refuse }
    const found = new Outcome(
      new Joiner(config, { connector, identify: refuse, clock, logger }).findCluster(),
    )
    await clock.advance(4999)
    assert.equal(found.settled, false)
    await clock.advance(10_000)
    assert.deepEqual([found.settled, found.value, found.error], [true, undefined, undefined])
  })

  it('keeps trying under a rate limit, also without self-repair', async () => {
    const { config } = resolveConfig({ flags: { id: 'n4', join: 'n2:7001' } })
    const refuse = (): Promise<never> =>
      Promise.reject(new ResourceExhaustedError('slow down', { reason: 'RATE_LIMITED' }))
    const [clock, logger] = [new ManualClock(), { info() {}, warn() {} }]
    const joiner = new Joiner(config, {
      connector: { askMembers: refuse, status: refuse },
      identify: refuse,
      clock,
      logger,
    })
    const own = { identity: FOUNDER, lineage: Lineage.NONE, configurationIndex: 0, isEmpty: false }
    const state = { ...own, isStopping: false, hasLeader: false, role: undefined }
    const node = { clientAddress: 'n4:7001', peerAddress: 'n4:8001', featureLevel: 1, learnMembers() {} }
    const found = new Outcome(joiner.findCluster())
    const joined = new Outcome(joiner.join({ ...node, standing: () => state }))
    await clock.advance(10_000)
    assert.deepEqual([found.error, joined.error], [undefined, undefined])
  })

  it('reaches its own node on [::] over IPv4, which also works where IPv6 is turned off', async () => {
    const { config } = resolveConfig({ flags: { id: 'n4', join: 'n2:7001' } })
    const endpoints: string[] = []
    const fail = (endpoint: string): Promise<never> => {
      endpoints.push(endpoint)
      return Promise.reject(new UnavailableError('down'))
    }
    const [clock, logger] = [new ManualClock(), { info() {}, warn() {} }]
    const joiner = new Joiner(config, {
      connector: { askMembers: fail, status: fail },
      identify: fail,
      clock,
      logger,
    })
    const own = { identity: FOUNDER, lineage: Lineage.NONE, configurationIndex: 0, isEmpty: false }
    const state = { ...own, isStopping: false, hasLeader: false, role: undefined }
    const node = { clientAddress: '[::]:7004', peerAddress: '[::]:8004', featureLevel: 1, learnMembers() {} }
    void joiner.join({ ...node, standing: () => state })
    await clock.settle()
    assert.equal(endpoints[0], '127.0.0.1:7004')
  })

  it('restarts an empty founder to join, but not hastily if the leader has accepted it', async () => {
    const [refused, accepted] = [new Fixture(), new Fixture()]
    accepted.connected = IDS
    const [first, second] = [refused.join(FOUNDER), accepted.join(FOUNDER)]
    await Promise.all([refused.clock.advance(3000), accepted.clock.advance(3000)])
    assert.deepEqual([first.value, second.value], ['restart', undefined])
    await accepted.clock.advance(10_000)
    assert.equal(second.value, 'restart')
  })
})
