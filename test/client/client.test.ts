import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Entry } from '../../src/client/calls/results.ts'
import { AbortedError, UnavailableError } from '../../src/common/errors.ts'
import { FakeCluster, Outcome, result, warmCluster } from './support.ts'

describe('BalsaClient', () => {
  it('does not connect before the first call', async () => {
    const cluster = new FakeCluster()
    cluster.client()
    await cluster.clock.advance(10_000)
    assert.deepEqual(cluster.dials, [])
  })

  it('puts and gets text as UTF-8, and bytes unchanged', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    const put = new Outcome(client.put('grüß', new Uint8Array([0, 255])))
    await cluster.clock.advance(20)
    assert.deepEqual(put.value, { revision: 1 })
    const got = new Outcome(client.getMany(['grüß', 'missing']))
    await cluster.clock.advance(20)
    const [found, missing] = got.value!
    assert.deepEqual([...found!.key], [...Buffer.from('grüß')])
    assert.deepEqual([...found!.value], [0, 255])
    assert.equal(found!.createRevision, 1)
    assert.equal(found!.modRevision, 1)
    assert.equal(found!.version, 1)
    assert.equal(missing, undefined)
    const one = new Outcome(client.get(Buffer.from('grüß')))
    const none = new Outcome(client.get('missing'))
    const read = new Outcome(client.read(['grüß']))
    await cluster.clock.advance(20)
    assert.equal(one.value!.text(), '\0\ufffd')
    assert.ok(none.settled && none.value === undefined && none.error === undefined)
    assert.equal(read.value!.revision, 1)
    assert.equal(read.value!.entries.length, 1)
  })

  it('resolves getMany with no keys locally, as long as it is open', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    assert.deepEqual(await client.getMany([]), [])
    assert.deepEqual(cluster.dials, [])
    await assert.rejects(client.getMany([], { signal: AbortSignal.abort() }), AbortedError)
    await client.close()
    await assert.rejects(client.getMany([]), AbortedError)
  })

  it('returns entries with plain, unshared bytes, which serialize to JSON as text where possible', async () => {
    const { clock, client } = await warmCluster()
    const put = new Outcome(client.put('k', new Uint8Array(100)))
    await clock.advance(20)
    assert.ok(put.value)
    const read = new Outcome(client.getMany(['warm', 'k']))
    await clock.advance(20)
    const [text, zeros] = read.value!
    assert.deepStrictEqual(text!.value, new TextEncoder().encode('up'))
    assert.deepStrictEqual(zeros!.value, new Uint8Array(100))
    assert.equal(zeros!.value.buffer.byteLength, 100)
    const rest = { encoding: 'utf8', createRevision: 1, modRevision: 1, version: 1 }
    assert.deepEqual(JSON.parse(JSON.stringify(text)), { key: 'warm', value: 'up', ...rest })
    const found = {
      key: Buffer.from('k'),
      value: Buffer.of(255),
      createRevision: 2,
      modRevision: 3,
      version: 4,
    }
    const json = { ...found, key: 'aw==', value: '/w==', encoding: 'base64' }
    assert.deepEqual(new Entry({ ...found, lease: 0n }).toJSON(), json)
  })

  it("returns the store's results for delete, cas and putMany", async () => {
    const cluster = new FakeCluster()
    const current = {
      key: Buffer.from('k'),
      value: Buffer.from('other'),
      createRevision: 3,
      modRevision: 5,
      version: 2,
      lease: 0n,
    }
    const answers = new Map([
      ['delete', result({ revision: 7, succeeded: true })],
      ['cas', result({ revision: 8, succeeded: false, current })],
      ['putMany', result({ revision: 9, succeeded: true })],
    ])
    cluster.n1.handler = (request) => {
      if (request.body.type !== 'command') return cluster.store.run(request)
      return answers.get(cluster.n1.commands.at(-1)!.operation.type)
    }
    const client = cluster.client()
    const outcomes: unknown[] = []
    for (const call of [
      () => client.delete('k'),
      () => client.cas('k', { value: 'v' }, 'new'),
      () =>
        client.putMany([
          ['a', '1'],
          ['b', ''],
        ]),
    ]) {
      const outcome = new Outcome<unknown>(call())
      await cluster.clock.advance(20)
      outcomes.push(outcome.value)
    }
    const [deleted, swapped, many] = outcomes as [unknown, { current: { text(): string } }, unknown]
    assert.deepEqual(deleted, { deleted: true, revision: 7 })
    assert.equal(swapped.current.text(), 'other')
    assert.deepEqual(
      { ...swapped, current: undefined },
      { succeeded: false, revision: 8, current: undefined },
    )
    assert.deepEqual(many, { revision: 9 })
    const [remove, cas, putMany] = cluster.n1.commands.map((command) => command.operation)
    assert.equal(remove?.type, 'delete')
    assert.ok(cas?.type === 'cas' && cas.expected.type === 'value')
    assert.ok(putMany?.type === 'putMany' && putMany.puts.length === 2)
  })

  it('sends calls from the same event loop turn in one frame', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    void client.put('warm', 'up')
    await cluster.clock.advance(20)
    cluster.n1.frames.length = 0
    const calls = Array.from({ length: 100 }, (_, index) => client.put(`k${index}`, 'v'))
    calls.push(client.get('warm') as never)
    await cluster.clock.advance(20)
    await Promise.all(calls)
    assert.deepEqual(
      cluster.n1.frames.map((frame) => frame.length),
      [101],
    )
  })

  it('splits frames at 32 KiB, and sends full frames before the turn ends', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    void client.put('warm', 'up')
    await cluster.clock.advance(20)
    cluster.n1.frames.length = 0
    const value = new Uint8Array(12 * 1024)
    const calls = Array.from({ length: 6 }, (_, index) => client.put(`k${index}`, value))
    await cluster.clock.advance(20)
    await Promise.all(calls)
    assert.deepEqual(
      cluster.n1.frames.map((frame) => frame.length),
      [2, 1, 2, 1],
    )
  })

  it('copies the bytes that it is given', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    const value = Buffer.from('before')
    const put = new Outcome(client.put('k', value))
    value.write('after!')
    await cluster.clock.advance(20)
    assert.deepEqual(put.value, { revision: 1 })
    assert.equal(Buffer.from(cluster.store.entries.get('k')!.value).toString(), 'before')
  })

  it('numbers writes from 1 within a session, and sends the lowest pending sequence', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    void Promise.all([client.put('a', ''), client.put('b', '')])
    await cluster.clock.advance(20)
    void client.put('c', '')
    await cluster.clock.advance(20)
    assert.deepEqual(
      cluster.n1.commands.map(({ session, sequence, firstUnacked }) => [session, sequence, firstUnacked]),
      [
        [101, 1, 1],
        [101, 2, 1],
        [101, 3, 3],
      ],
    )
  })

  it('sends a leadership transfer to the leader, wherever it is', async () => {
    const cluster = new FakeCluster()
    cluster.elect(cluster.n3, 5)
    const client = cluster.client()
    const moved = new Outcome(client.transferLeader('n2'))
    await cluster.clock.advance(50)
    assert.deepEqual(moved.value, { leader: 'n2', term: 6 })
    const refused = new Outcome(client.transferLeader('n9'))
    await cluster.clock.advance(50)
    assert.equal(refused.error?.message, 'transferLeader "n9": b:1: there is no node n9')
    cluster.elect(undefined, 7)
    const leaderless = new Outcome(client.transferLeader(undefined, { timeoutMs: 1000 }))
    await cluster.clock.advance(1000)
    assert.ok(leaderless.error instanceof UnavailableError)
    await client.close()
  })

  it('is idle between calls: no timer, no request', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client({ timeoutMs: 1000 })
    void client.put('a', '')
    await cluster.clock.advance(20)
    await cluster.clock.advance(2000)
    assert.equal(cluster.clock.timerCount, 0)
    const { length } = cluster.n1.requests
    await cluster.clock.advance(60_000)
    assert.equal(cluster.n1.requests.length, length)
    assert.equal(cluster.n1.openStreams, 1)
  })

  it('reconnects on the next call, not while idle', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client()
    void client.put('a', '')
    await cluster.clock.advance(20)
    cluster.n1.breakStreams()
    const dials = cluster.dials.length
    await cluster.clock.advance(60_000)
    assert.equal(cluster.dials.length, dials)
    const get = new Outcome(client.get('a'))
    await cluster.clock.advance(20)
    assert.ok(get.settled && get.error === undefined)
  })
})
