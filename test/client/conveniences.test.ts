import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, KeyvBalsa, LockLostError } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

const MINUTE = { ttlMs: 60_000 }

let node: LiveNode
let client: BalsaClient

const leftMs = async (id: string) => (await client.leases({ ids: [id] }))[0]!.leftMs

/** Waits until the lease has aged, and checks that `renew` gives it its full time again. */
async function assertRenews(id: string, ttlMs: number, renew: () => Promise<unknown>): Promise<void> {
  await until('the lease to age', async () => (await leftMs(id)) < ttlMs - 50)
  const start = performance.now()
  await renew()
  assert.ok((await leftMs(id)) >= ttlMs - (performance.now() - start) - 2)
}

describe('client conveniences', () => {
  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  describe('touch', () => {
    it('renews short and long leases without changing the key', async () => {
      const sessions = client.namespace('sessions/')
      for (const ttlMs of [60_000, 3_600_000]) {
        const { revision } = await sessions.put('a', 'ada', { ttlMs })
        const entry = (await sessions.get('a'))!
        await assertRenews(entry.lease!, ttlMs, async () =>
          assert.deepEqual(await sessions.touch('a'), entry),
        )
        assert.equal((await sessions.read(['a'])).revision, revision)
      }
    })

    it('renews a shared lease', async () => {
      await using lease = await client.lease(MINUTE)
      await client.putMany({ one: '', two: '' }, { leaseId: lease.id })
      await assertRenews(lease.id, MINUTE.ttlMs, () => client.touch('one'))
    })

    it('leaves missing and permanent keys alone', async () => {
      assert.equal(await client.touch('missing'), undefined)
      await client.put('permanent', 'p')
      const entry = await client.touch('permanent')
      assert.deepEqual([entry?.text(), entry?.lease], ['p', undefined])
      await assert.rejects(
        client.touch('permanent', MINUTE as never),
        /touch "permanent": unknown option ttlMs/,
      )
    })

    it('does not report a key as missing while it is being replaced', async () => {
      await client.put('busy', '', MINUTE)
      for (let i = 0; i < 10; i++) {
        const [entry] = await Promise.all([client.touch('busy'), client.put('busy', `${i}`, MINUTE)])
        assert.ok(entry?.lease)
      }
    })
  })

  it('puts a Map or an object, and collects a scan', async () => {
    await client.putMany(new Map([['many/a', '1']]))
    await client.putMany({ 'many/b': { json: 2 }, 'many/c': Buffer.from('3') })
    const entries = await client.scan({ prefix: 'many/' }, { pageSize: 2 }).toArray()
    assert.equal(entries.join(), '1,2,3')
    assert.deepEqual(await client.keys({ prefix: 'none/' }).toArray(), [])
  })

  it('returns the current revision for an empty putMany', async () => {
    const current = await client.put('last', '')
    for (const empty of [undefined, [], {}, new Map<string, string>()])
      assert.deepEqual(await client.putMany(empty, MINUTE), current)
    assert.deepEqual(await client.putMany(), current)
    assert.equal(await client.putMany([], { fast: true }), undefined)
    for (const wrong of [null, 'ab', new Date(), new Set(['a'])])
      await assert.rejects(client.putMany(wrong as never), /Error: putMany[^:]*: expected/)
  })

  describe('lock with a task', () => {
    it('releases the lock after a result or an error', async () => {
      const result = await client.lock('job', async ({ token }) => {
        await assert.rejects(
          client.lock('job', () => assert.fail(), { waitMs: 0 }),
          { code: 'LOCKED' },
        )
        return token
      })
      assert.ok(result > 0)
      await assert.rejects(
        client.lock('job', () => assert.fail('broken')),
        /broken/,
      )
      assert.equal(await client.count({ prefix: 'job/' }), 0)
    })

    it('rejects if the lock was lost, whether or not the task noticed', async () => {
      await assert.rejects(
        client.lock('job', ({ key }) => client.delete(key)),
        LockLostError,
      )
      const noticed = client.lock('job', ({ key, signal }) =>
        Promise.all([once(signal, 'abort'), client.delete(key)]),
      )
      await assert.rejects(noticed, { name: 'LockLostError', code: 'ABORTED', outcomeUnknown: true })
    })

    it('lets the task release it early', async () => {
      assert.equal(await client.lock('job', (lock) => lock.release().then(() => 7)), 7)
    })
  })

  describe('lead', () => {
    it('campaigns again after a loss, and resigns when stopped', async () => {
      const stop = new AbortController()
      const terms: { key: string; token: number; signal: AbortSignal }[] = []
      const loop = client.lead('boss', (term) => terms.push(term), { value: 'me', signal: stop.signal })
      await until('the first term', () => terms.length === 1)
      assert.equal((await client.leaderOf('boss'))?.text(), 'me')
      await client.delete(terms[0]!.key)
      await until('the second term', () => terms.length === 2)
      assert.ok(terms[0]!.signal.aborted && terms[1]!.token > terms[0]!.token)
      stop.abort()
      await loop
      assert.ok(terms[1]!.signal.aborted)
      assert.equal(await client.leaderOf('boss'), undefined)
    })

    it('resigns and rejects if the task fails', async () => {
      await assert.rejects(
        client.lead('boss', () => assert.fail('broken')),
        /broken/,
      )
      assert.equal(await client.leaderOf('boss'), undefined)
      await assert.rejects(
        client.lead('', () => {}),
        { code: 'INVALID_ARGUMENT' },
      )
    })
  })

  it('sets many entries through the Keyv adapter', async () => {
    const cache = new KeyvBalsa(client, { prefix: 'keyv/n/' })
    const entries = [
      { key: 'a', value: '0' },
      { key: 'b', value: '2', ttl: 60_000 },
      { key: 'a', value: '1' },
    ]
    assert.deepEqual(await cache.setMany(entries), [true, true, true])
    assert.deepEqual(await cache.getMany(['a', 'b']), ['1', '2'])
    const stored = await client.scan({ prefix: 'keyv/n/' }).toArray()
    assert.deepEqual(
      stored.map(({ lease }) => lease !== undefined),
      [false, true],
    )
  })
})
