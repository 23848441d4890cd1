import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { TestCluster, type TestNode } from '../support/cluster.ts'
import { callUnary } from './support/unary.ts'
import { Writer } from './support/writer.ts'

describe('a cluster of three processes', () => {
  let cluster: TestCluster
  let leader: TestNode
  let follower: TestNode

  before(async () => {
    cluster = await TestCluster.start()
    leader = await cluster.leader()
    follower = cluster.othersThan(leader.id)[0]!
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('puts and gets through every node, whichever is leader', async () => {
    for (const node of cluster.nodes) {
      const client = cluster.client({ nodes: [node] })
      const { revision } = await client.put(`through ${node.id}`, node.id)
      const entry = await client.get(`through ${node.id}`)
      assert.equal(entry?.text(), node.id)
      assert.equal(entry.modRevision, revision)
      assert.equal(entry.version, 1)
    }
    const everywhere = await cluster.client().getMany(cluster.nodes.map(({ id }) => `through ${id}`))
    assert.deepEqual(
      everywhere.map((entry) => entry?.text()),
      cluster.nodes.map(({ id }) => id),
    )
  })

  it('deletes, compares and swaps, and puts many under one revision', async () => {
    const client = cluster.client()
    const { revision } = await client.putMany([
      ['many/a', '1'],
      ['many/b', ''],
    ])
    const [a, b] = await client.getMany(['many/a', 'many/b'])
    assert.equal(a?.modRevision, revision)
    assert.equal(b?.modRevision, revision)
    assert.equal(b.value.length, 0, 'an empty value is a value')

    assert.equal((await client.cas('many/a', { value: '2' }, 'x')).succeeded, false)
    assert.equal((await client.cas('many/a', { value: '1' }, '2')).succeeded, true)
    assert.equal((await client.cas('many/a', { modRevision: revision }, 'x')).current?.text(), '2')
    assert.equal((await client.cas('many/c', { absent: true }, 'new')).succeeded, true)
    assert.equal((await client.cas('many/c', { absent: true }, 'again')).succeeded, false)

    assert.equal((await client.delete('many/a')).deleted, true)
    assert.equal((await client.delete('many/a')).deleted, false)
    assert.equal(await client.get('many/a'), undefined)
  })

  it('accepts keys and values that are not UTF-8', async () => {
    const client = cluster.client()
    const key = Uint8Array.of(0, 255, 128, 10)
    const value = Uint8Array.from({ length: 1000 }, (_, i) => i % 256)
    await client.put(key, value)
    assert.deepEqual(Buffer.from((await client.get(key))!.value), Buffer.from(value))
  })

  it('forwards unary requests from a follower to the leader', async () => {
    const put = await callUnary(follower.clientAddress, 'Put', {
      key: Buffer.from('u'),
      value: Buffer.from('1'),
    })
    assert.ok('response' in put, JSON.stringify(put))
    const get = await callUnary(follower.clientAddress, 'Get', { key: Buffer.from('u') })
    assert.ok('response' in get, JSON.stringify(get))
    assert.deepEqual((get.response.entry as { value: Buffer }).value, Buffer.from('1'))
    assert.equal(get.response.revision, put.response.revision)
  })

  it('serves no clients on the peer port, and points them to the right one', async () => {
    const { clientAddress, peerAddress } = leader
    const words = `this is the peer port; clients use ${clientAddress}`
    const request = { key: Buffer.from('u'), value: Buffer.from('2') }
    const answer = await callUnary(peerAddress, 'Put', request)
    assert.ok('detail' in answer, JSON.stringify(answer))
    assert.deepEqual([answer.detail?.code, answer.detail?.message], ['INVALID_ARGUMENT', words])
    await using client = new BalsaClient({ endpoints: [peerAddress], timeoutMs: 300 })
    await assert.rejects(client.get('u'), (error: Error) => error.message.includes(words))
    const message = `status: ${peerAddress}: ${words}`
    await assert.rejects(client.status(), { code: 'INVALID_ARGUMENT', message })
  })

  it('rejects oversized and malformed requests early, with a clear message', async () => {
    const key = Buffer.from('k')
    const refused = async (method: string, request: object, words: RegExp): Promise<void> => {
      const answer = await callUnary(follower.clientAddress, method, request)
      assert.ok('detail' in answer, JSON.stringify(answer))
      assert.equal(answer.detail?.code, 'INVALID_ARGUMENT')
      assert.equal(answer.detail.notExecuted, true)
      assert.match(answer.detail.message, words)
    }
    await refused('Put', { key: Buffer.alloc(65_537), value: key }, /key has 65537 bytes, at most 65536/)
    await refused('Put', { key, value: Buffer.alloc(1.5 * 2 ** 20 + 1) }, /value has 1572865 bytes/)
    await refused('Put', { key: Buffer.alloc(0), value: key }, /key must not be empty/)
    await refused('PutMany', { pairs: [] }, /at least one key is required/)
    const pair = { key, value: key }
    await refused('PutMany', { pairs: [pair, pair] }, /duplicate key/)
    await refused('CompareAndSwap', { key, newValue: key }, /no condition/)
    await refused('Put', { key, value: key, header: { session: '9007199254740992' } }, /53 bits/)
    await refused('Put', { key, value: key, header: { session: 1 } }, /sequence/)
  })

  it('recognizes an unknown session, and never applies its writes', async () => {
    const header = { session: 999_999, sequence: 1, firstUnacked: 1 }
    const answer = await callUnary(leader.clientAddress, 'Put', {
      key: Buffer.from('orphan'),
      value: Buffer.from('x'),
      header,
    })
    assert.ok('detail' in answer, JSON.stringify(answer))
    assert.equal(answer.detail?.code, 'SESSION_EXPIRED')
    assert.equal(await cluster.client().get('orphan'), undefined)
  })

  it('applies a unary write of a session once, however often it is sent', async () => {
    const opened = await callUnary(follower.clientAddress, 'OpenSession', { ttlMs: 60_000 })
    assert.ok('response' in opened, JSON.stringify(opened))
    const header = { session: opened.response.session, sequence: 1, firstUnacked: 1 }
    const request = { key: Buffer.from('once'), value: Buffer.from('x'), header }
    const answers = []
    for (const node of cluster.nodes) answers.push(await callUnary(node.clientAddress, 'Put', request))
    assert.deepEqual(answers[1], answers[0])
    assert.deepEqual(answers[2], answers[0])
    assert.equal((await cluster.client().get('once'))?.version, 1)
  })

  it('reports its status, and that the replicas are equal', async () => {
    await cluster.client().put('last', 'one')
    const { hash, status } = await statusAtRest()
    assert.equal(status.leader, leader.id)
    assert.equal(status.nodes.filter(({ role }) => role === 'leader').length, 1)
    for (const node of status.nodes) {
      assert.equal(node.health, 'serving')
      assert.equal(node.stateHash, hash)
      assert.equal(node.clientAddress, cluster.node(node.id).clientAddress)
      assert.equal(node.dataDir, cluster.node(node.id).dataDir)
    }
  })

  /**
   * A status taken while nothing was applied. Cluster time is part of the state, and its timestamps continue after a
   * put.
   */
  async function statusAtRest() {
    for (let times = 0; times < 5; times++) {
      const hash = await cluster.converged()
      const status = await cluster.client().status()
      if ((await cluster.converged()) === hash) return { hash, status }
    }
    throw new Error('the cluster does not come to rest')
  }

  it('transfers leadership on request and before the leader stops, with no failed write', async () => {
    const writer = new Writer(cluster.client(), { prefix: 'handover', inFlight: 8 })
    await writer.more(50)
    const { term } = await cluster.client().status()
    const next = cluster.othersThan(leader.id)[1]!
    const asked = cluster.client({ nodes: [follower] })
    assert.deepEqual(await asked.transferLeader(next.id), { leader: next.id, term: term + 1 })
    await writer.more(50)
    assert.deepEqual(await next.stop(), { code: 0, signal: null })
    await writer.more(50)
    await writer.stop()
    assert.deepEqual([writer.failed, writer.unknown], [[], []])
    assert.match(next.log, /transferring leadership(?![^]*this node is the leader)/)
    next.start()
    leader = await cluster.leader(term + 1)
    follower = cluster.othersThan(leader.id)[0]!
    await cluster.converged()
  })

  it('exits cleanly on SIGTERM and restarts with all its data', async () => {
    const client = cluster.client()
    await client.put('before', 'the restart')
    assert.deepEqual(await follower.stop(), { code: 0, signal: null })
    await client.put('while', 'it was away')
    follower.start()
    await cluster.converged()
    const stale = cluster.client({ nodes: [follower] })
    assert.equal((await stale.get('before', { consistency: 'stale' }))?.text(), 'the restart')
    assert.equal((await stale.get('while', { consistency: 'stale' }))?.text(), 'it was away')
  })
})

describe('a single-node cluster', () => {
  it('serves, and survives kill -9', async () => {
    await using cluster = await TestCluster.start({ nodes: 1 })
    const client = cluster.client()
    await client.put('a', '1')
    await cluster.nodes[0]!.kill()
    cluster.nodes[0]!.start()
    assert.equal((await client.get('a'))?.text(), '1')
    assert.equal((await client.put('a', '2')).revision, 3)
  })
})
