import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { connect } from 'node:http2'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient } from '../../../src/client/client.ts'
import {
  type ProgressSample,
  Staleness,
  type StalenessState,
} from '../../../src/replica/lifecycle/staleness.ts'
import { Replica } from '../../../src/replica/replica.ts'
import { Checkpointer } from '../../../src/replica/state/checkpointer.ts'
import { http2Request } from '../../support/http2-requests.ts'
import { allFeatures, type LiveNode, peersOf, launchMember } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { byGrpc, byJson } from './support/etcd-client.ts'
import { Watching } from './support/watching.ts'

const KEY = btoa('key')
const CURL = { 'user-agent': 'curl/8.5.0' }
const WATCH = { create_request: { key: KEY } }

/** A leader and a follower that does not vote, whose staleness and applying the test controls. */
class Pair implements AsyncDisposable {
  leader!: LiveNode
  follower!: LiveNode
  client!: BalsaClient
  state: StalenessState | undefined
  isApplying = true
  readonly #dir = temporaryDirectory()
  #peers = ''

  static async start(t: TestContext): Promise<Pair> {
    const pair = new Pair()
    pair.#control(t)
    pair.#peers = await peersOf(2)
    ;[pair.leader, pair.follower] = await Promise.all([pair.startNode('n1'), pair.startNode('n2')])
    pair.client = new BalsaClient({ endpoints: [pair.leader.clientAddress], timeoutMs: 20_000 })
    try {
      await pair.#demoteFollower()
    } catch (error) {
      await pair[Symbol.asyncDispose]()
      throw error
    }
    return pair
  }

  get address(): string {
    return this.follower.clientAddress
  }

  startNode(id: string): Promise<LiveNode> {
    const member = { id, dir: join(this.#dir, id), peers: this.#peers, clusterName: 'balsa' }
    return launchMember(member, {
      electionMs: id === 'n1' ? '300' : '1000',
      leaderPriority: id === 'n1' ? '1' : '0',
    })
  }

  async become(state: StalenessState): Promise<void> {
    this.state = state
    await sleep(1000)
  }

  async put(value: string): Promise<number> {
    return (await this.client.put('key', value)).revision
  }

  async #demoteFollower(): Promise<void> {
    await allFeatures([this.leader, this.follower])
    // If n2 wins the first election, it hands over to n1, and a change of members in between would be refused.
    await until('n1 to lead', async () => (await this.client.members().catch(() => []))[0]?.leader)
    await this.client.changeMembers([{ action: 'learner', id: 'n2' }], { force: true })
  }

  #control(t: TestContext): void {
    /* oxlint-disable typescript/unbound-method -- they are called with their receivers */
    const [update, start] = [Staleness.prototype.update, Replica.prototype.start]
    /* oxlint-enable typescript/unbound-method */
    const [stateOf, isApplying] = [() => this.state, () => this.isApplying]
    t.mock.method(Staleness.prototype, 'update', function (this: Staleness, sample: ProgressSample) {
      update.call(this, sample)
      if (sample.leader !== 'self') this.state = stateOf() ?? 'current'
    })
    t.mock.method(Replica.prototype, 'start', function (this: Replica, address: string) {
      const applyPart = this.machine.applyPart.bind(this.machine)
      this.machine.applyPart = (entry) =>
        isApplying() || this.status.role === 'leader' ? applyPart(entry) : undefined
      return start.call(this, address)
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.isApplying = true
    await this.client.close()
    await Promise.all([this.leader.kill(), this.follower.kill()])
  }
}

/** A JSON call, whose response may be a stream. */
function post(address: string, path: string, body: object, headers = {}, agent?: Agent) {
  const call = { text: '', response: undefined as IncomingMessage | undefined, isOver: false }
  const sent = request(`http://${address}/v3${path}`, { method: 'POST', headers, agent })
  const ended = new Promise<{ status: number | undefined; isComplete: boolean }>((resolve) => {
    sent.on('error', () => {})
    sent.on('response', (response) => {
      call.response = response.on('error', () => {})
      response.setEncoding('utf8').on('data', (text: string) => (call.text += text))
      response.on('close', () => {
        call.isOver = true
        resolve({ status: response.statusCode, isComplete: response.complete })
      })
    })
  })
  sent.end(JSON.stringify(body))
  return Object.assign(call, { ended })
}

async function revisionIn(response: Promise<object>): Promise<number> {
  return Number(/"revision":"(\d+)"/.exec(JSON.stringify(await response))?.[1])
}

describe('a stale node', () => {
  it('closes connections of both protocols, and keeps serving probes and stale reads', async (t) => {
    await using pair = await Pair.start(t)
    await pair.put('value')
    const session = connect(`http://${pair.address}`)
    const agent = new Agent({ keepAlive: true })
    const read = async () => {
      const call = post(pair.address, '/kv/range', { key: KEY, serializable: true }, {}, agent)
      assert.deepEqual(await call.ended, { status: 200, isComplete: true })
      return call.response!.headers.connection
    }
    await read()
    await sleep(3000)
    assert.equal(await read(), 'keep-alive')
    await Promise.all([once(session, 'goaway'), once(session, 'close'), pair.become('stalled')])
    assert.deepEqual([await read(), await read()], ['close', 'keep-alive'])
    for (const path of ['/livez', '/metrics']) assert.ok((await fetch(`http://${pair.address}${path}`)).ok)
    agent.destroy()
  })

  it('breaks the connection of an old Patroni, and tells other clients that nothing was applied', async (t) => {
    await using pair = await Pair.start(t)
    await pair.become('stalled')
    for (const [client, isComplete] of [
      ['Patroni/3.0.2 Python/3.11.2 Linux', false],
      ['Patroni/4.0.5 Python/3.11.2 Linux', false],
      ['Patroni/4.0.6 Python/3.11.2 Linux', true],
      ['Patroni/4.0.10 Python/3.11.2 Linux', true],
      ['curl/8.5.0', true],
      ['python-requests/2.31.0', true],
    ] as const) {
      const call = post(pair.address, '/kv/put', { key: KEY }, { 'user-agent': client })
      assert.deepEqual(await call.ended, { status: 503, isComplete }, client)
      assert.deepEqual(JSON.parse(call.text), { code: 14, message: 'etcdserver: no leader' })
    }
  })

  it('keeps JSON watches and locks through an outage, and ends them once it is isolated', async (t) => {
    await using pair = await Pair.start(t)
    await pair.client.lock('lock', { ttlMs: 60_000 })
    const lock = { name: btoa('lock') }
    const calls = {
      watch: post(pair.address, '/watch', WATCH),
      curlWatch: post(pair.address, '/watch', WATCH, CURL),
      curlObserve: post(pair.address, '/election/observe', lock, CURL),
      lock: post(pair.address, '/lock/lock', lock),
      curlLock: post(pair.address, '/lock/lock', lock, CURL),
      curlCampaign: post(pair.address, '/election/campaign', lock, CURL),
      patroni: post(pair.address, '/watch', WATCH, { 'user-agent': 'Patroni/4.1.0' }),
      hasLeader: post(pair.address, '/watch', WATCH, { 'grpc-metadata-hasleader': 'true' }),
    }
    await until('the waiters', async () => (await pair.client.count({ prefix: 'lock/' })) === 4)
    await pair.become('leaderless')
    await calls.hasLeader.ended
    await sleep(2500)
    assert.deepEqual(
      Object.entries(calls).flatMap(([name, { isOver }]) => (isOver ? name : [])),
      ['patroni', 'hasLeader'],
    )
    await pair.become('isolated')
    for (const [name, call] of Object.entries(calls)) {
      const status = /lock|campaign/i.test(name) ? 503 : 200
      assert.deepEqual(await call.ended, { status, isComplete: !name.startsWith('curl') }, name)
      assert.match(call.text, /"code":14/, name)
    }
  })

  it('is not ready while it recovers, but serves the clients that stay', async (t) => {
    await using pair = await Pair.start(t)
    const watch = post(pair.address, '/watch', WATCH)
    await until('the watch', () => watch.text.includes('"created":true'))
    await pair.become('recovering')
    assert.equal((await fetch(`http://${pair.address}/readyz`)).status, 503)
    const put = post(pair.address, '/kv/put', { key: KEY, value: btoa('value') })
    assert.deepEqual(await put.ended, { status: 200, isComplete: true })
    await until('the change', () => watch.text.includes(btoa('value')))
  })

  it('keeps its connections while it knows that the majority is down', async (t) => {
    await using pair = await Pair.start(t)
    const session = connect(`http://${pair.address}`)
    const goAway = t.mock.fn()
    session.on('goaway', goAway)
    await pair.leader.kill()
    await pair.become('leaderless')
    const headers = { ':method': 'POST', ':path': '/v3/kv/put', hasleader: 'true' }
    for (const endAt = Date.now() + 5000; Date.now() < endAt; await sleep(200))
      await http2Request(session, headers, JSON.stringify({ key: KEY }))
    assert.equal(goAway.mock.callCount(), 0)
    await Promise.all([once(session, 'goaway'), pair.become('isolated')])
    session.destroy()
  })

  it('breaks off a watch by curl over HTTP/2, after the error', async (t) => {
    await using pair = await Pair.start(t)
    const session = connect(`http://${pair.address}`)
    const stream = session
      .request({ ':method': 'POST', ':path': '/v3/watch', ...CURL })
      .end(JSON.stringify(WATCH))
    let text = ''
    await once(
      stream.on('data', (chunk) => (text += String(chunk))),
      'data',
    )
    await Promise.all([once(stream, 'close'), pair.become('stalled')])
    assert.match(text, /"created":true.*\n.*"code":14/)
    assert.notEqual(stream.rstCode, 0)
    session.destroy()
  })

  it('never confirms a watch with a revision from which its client would resume wrongly', async (t) => {
    await using pair = await Pair.start(t)
    const first = await pair.put('first')
    await byJson(pair.address)('KV.Range', { key: KEY })
    pair.isApplying = false
    for (const value of ['a', 'b', 'c', 'd']) await pair.put(value)
    const confirm = async (start: number) => {
      using watching = new Watching(pair.address)
      return await revisionIn(watching.create({ key: KEY, start_revision: start }))
    }
    assert.equal(await confirm(first + 3), first + 2)
    assert.equal(await confirm(first + 1), first)
    assert.equal(await confirm(first + 100), first + 4)

    await pair.become('stalled')
    await assert.rejects(confirm(first + 3), { code: 14 })
    assert.equal(await confirm(first + 1), first)
  })

  it("forwards Patroni's serializable reads, and no others", async (t) => {
    await using pair = await Pair.start(t)
    await pair.put('old')
    await byJson(pair.address)('KV.Range', { key: KEY })
    pair.isApplying = false
    await pair.put('new')
    await pair.become('stalled')
    for (const [client, value] of [
      ['curl/8.5.0', 'old'],
      ['Patroni/4.1.0 Python/3.11.2 Linux', 'new'],
    ] as const) {
      const call = post(pair.address, '/kv/range', { key: KEY, serializable: true }, { 'user-agent': client })
      await call.ended
      assert.ok(call.text.includes(`"value":"${btoa(value)}"`), `${client}: ${call.text}`)
    }
  })
})

describe('a node that has restarted', () => {
  const RANGE = { key: KEY, serializable: true }
  const CALLS = {
    'Maintenance.Status': {},
    'Maintenance.Hash': {},
    'Maintenance.HashKV': {},
    'Maintenance.Alarm': {},
    'KV.Range': RANGE,
    'KV.RangeStream': RANGE,
    'KV.Txn': { success: [{ request_range: RANGE }] },
    'Lease.LeaseTimeToLive': { ID: '5' },
    'Lease.LeaseLeases': {},
  }

  /** Leaves the follower with entries in its log that its checkpoint lacks. */
  async function crash(t: TestContext, pair: Pair): Promise<number> {
    await pair.put('old')
    await pair.follower.stop()
    pair.follower = await pair.startNode('n2')
    for (const method of ['writeIfDue', 'flush'] as const)
      t.mock.method(Checkpointer.prototype, method, async () => {})
    const revision = await pair.put('new')
    await until(
      'the write',
      async () => (await revisionIn(byJson(pair.address)('KV.Range', RANGE))) === revision,
    )
    await pair.follower.kill()
    return revision
  }

  it('does not go back in time, and responds to probes meanwhile', async (t) => {
    await using pair = await Pair.start(t)
    const revision = await crash(t, pair)
    pair.isApplying = false
    pair.follower = await pair.startNode('n2')
    using call = byGrpc(pair.address)
    const responses = Object.entries(CALLS).map(([method, body]) => [method, call(method, body)] as const)
    for (const path of ['/livez', '/health?serializable=true'])
      assert.ok((await fetch(`http://${pair.address}${path}`)).ok)
    await sleep(500)
    pair.isApplying = true
    for (const [method, response] of responses) assert.equal(await revisionIn(response), revision, method)
  })

  it('serves its checkpoint after a few seconds without a leader', async (t) => {
    await using pair = await Pair.start(t)
    const revision = await crash(t, pair)
    await pair.leader.kill()
    pair.follower = await pair.startNode('n2')
    const startedAt = performance.now()
    assert.ok((await revisionIn(byJson(pair.address)('KV.Range', RANGE))) < revision)
    assert.ok(performance.now() - startedAt < 6000)
  })
})
