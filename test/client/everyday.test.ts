import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type If } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

const HOUR = { ttlMs: 3_600_000 }
const INVALID = { code: 'INVALID_ARGUMENT' }

let node: LiveNode
let client: BalsaClient

async function keysOf(items: AsyncIterable<Uint8Array | { keyText: string }>): Promise<string[]> {
  const keys: string[] = []
  for await (const item of items) keys.push('keyText' in item ? item.keyText : Buffer.from(item).toString())
  return keys
}

describe('a client of a live node', () => {
  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })

  after(async () => {
    await client.close()
    await node.stop()
  })

  describe('in a namespace', () => {
    it('adds the prefix to keys, and removes it from results', async () => {
      const team = client.namespace('équipe/').namespace(Buffer.from('red/'))
      await team.putMany([['a', '1']])
      assert.equal((await client.get('équipe/red/a'))?.text(), '1')
      await team.update('a', (entry) => `${entry?.keyText}!`)
      const entries = [
        await team.get('a'),
        ...(await team.getMany(['a'])),
        ...(await team.read(['a'])).entries,
        (await team.cas('a', { absent: true }, '')).current,
        (await team.put('a', 'a!', { previous: true })).previous,
        (await team.delete('a', { previous: true })).previous,
      ]
      for (const entry of entries) assert.deepEqual([entry?.keyText, entry?.text()], ['a', 'a!'])
      assert.deepEqual(await keysOf(team.history('a', { pageSize: 1 })), ['a', 'a', 'a', 'a'])
    })

    it('confines every range to it', async () => {
      const neighbours = ['r.', 'r/', 'r0']
      await client.putMany([...neighbours, 'r/a', 'r/b/1', 'r/b/2'].map((key) => [key, '']))
      const inner = client.namespace('r/')
      for (const range of [{}, { prefix: '' }, { from: '' }, { to: 'c' }, { from: 'a' }]) {
        assert.deepEqual(await keysOf(inner.scan(range, { pageSize: 1 })), ['a', 'b/1', 'b/2'])
        assert.deepEqual(await keysOf(inner.keys(range, { pageSize: 2, reverse: true })), ['b/2', 'b/1', 'a'])
      }
      for (const range of [{ to: '' }, { prefix: Uint8Array.of(255) }])
        assert.equal(await inner.count(range), 0)
      assert.deepEqual(await keysOf(inner.list('', { pageSize: 1 })), ['a', 'b/'])
      assert.deepEqual(await keysOf(inner.list('b/')), ['b/1', 'b/2'])
      await inner.deleteRange({ prefix: '' })
      assert.deepEqual(await keysOf(client.keys({ prefix: 'r' })), neighbours)
    })

    it('translates all parts of a transaction', async () => {
      await client.putMany(['t/a', 't/b'].map((key) => [key, '1']))
      const done = await client.namespace('t/').transaction({
        if: [{ key: 'a', value: '1' }],
        then: [
          { put: 'a', value: '2', previous: true },
          { delete: 'b', previous: true },
          { scan: {} },
          { transaction: { then: [{ get: 'a' }] } },
        ],
      })
      assert.ok(done.succeeded)
      const [put, deleted, scan, nested] = done.results
      const entries = [put.previous, ...deleted.previous!, ...scan.entries, nested.results[0].entry]
      assert.deepEqual(
        entries.map((entry) => entry?.keyText),
        ['a', 'b', 'a', 'a'],
      )
    })

    it('gives each watch and mirror of the same keys its own key names', async () => {
      const inner = client.namespace('w/')
      await inner.put('a', '1')
      const watches = [
        inner.watch({ key: 'a' }, { previous: true }),
        client.watch({ key: 'w/a' }, { previous: true }),
      ]
      await Promise.all(watches.map(({ begun }) => begun))
      const mirror = await inner.mirror({})
      assert.deepEqual([...mirror.keys()], ['a'])
      await Promise.all([once(mirror, 'change'), inner.delete('a')])
      assert.equal(mirror.size, 0)
      mirror.close()
      const seen = []
      for (const watch of watches)
        for await (const { keyText, previous } of watch) {
          seen.push(keyText, previous?.keyText)
          break
        }
      assert.deepEqual(seen, ['a', 'a', 'w/a', 'w/a'])
    })

    it('has its own locks and elections', async () => {
      const [one, other] = [client.namespace('one/'), client.namespace('other/')]
      await using lock = await one.lock('job', { ttlMs: 600_000 })
      await using leader = await other.elect('job', { ttlMs: 600_000, value: 'me' })
      await assert.rejects(client.lock('one/job', { waitMs: 0 }), { code: 'LOCKED' })
      assert.equal((await other.leaderOf('job'))?.keyText, leader.key)
      await Promise.all([once(lock.signal, 'abort'), one.delete(lock.key)])
    })

    it('refuses to grant permissions, which would apply to keys outside it', async () => {
      await client.changeAccessControl({ action: 'addRole', role: 'team' })
      const change = { action: 'grantPermission', role: 'team', range: { prefix: '' }, read: true } as const
      await assert.rejects(client.namespace('team/').changeAccessControl(change), /apply to full keys/)
      assert.deepEqual(
        (await client.accessControl()).roles.flatMap(({ permissions }) => permissions),
        [],
      )
    })

    it('refuses an empty prefix or key, and a key that is too long with the prefix', async () => {
      for (const prefix of ['', undefined, 7])
        assert.throws(() => client.namespace(prefix as never), /namespace prefix must/)
      await assert.rejects(client.namespace('a').put('', ''), INVALID)
      await assert.rejects(client.namespace('a').put('k'.repeat(65_536), ''), /too large: 65537 bytes/)
    })
  })

  it('works through a proxy object, and closes with its namespace', async () => {
    const proxy = new Proxy(new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 }), {})
    const inner = new Proxy(proxy.namespace('p/'), {})
    await inner.update('a', () => '1')
    assert.deepEqual(await keysOf(proxy.scan({ prefix: 'p/' })), ['p/a'])
    assert.equal((await proxy.members()).length, 1)
    await inner.close()
    await assert.rejects(proxy.get('a'), { code: 'ABORTED' })
  })

  describe('with a time to live', () => {
    it('lets the keys of every kind of write expire', async () => {
      const brief = client.namespace('brief/')
      await brief.cas('a', { absent: true }, '', { ttlMs: 1 })
      await brief.putMany(
        ['b', 'c'].map((key) => [key, '']),
        { ttlMs: 1 },
      )
      await brief.update('d', () => '', { ttlMs: 1 })
      await brief.transaction({
        then: [
          { put: 'stays', value: '', ...HOUR },
          { transaction: { then: [{ put: 'e', value: '', ttlMs: 1 }] } },
        ],
      })
      await until('the keys to expire', async () => (await brief.count({})) === 1)
      for (const key of 'abcde') assert.deepEqual(await keysOf(brief.history(key)), [key, key])
    })

    // Each lease's number goes into the high bits of its ID, which have room for 32,767.
    it('counts the puts of nested transactions together', async () => {
      const then = ['a', 'b'].map((name) => ({
        transaction: {
          then: Array.from({ length: 5000 }, (_, i) => ({ put: `${name}${i}`, value: '', ...HOUR })),
        },
      }))
      await assert.rejects(client.transaction({ then }), /conditions and steps/)
    })

    it('returns the same cas result as without one', async () => {
      for (const [key, options] of [
        ['plain', {}],
        ['timed', HOUR],
      ] as const) {
        for (const condition of [{ value: '' }, { modRevision: 1 }]) {
          const { succeeded, current } = await client.cas(key, condition, '0', options)
          assert.deepEqual([succeeded, current], [false, undefined])
        }
        const { revision } = await client.cas(key, { absent: true }, '1', options)
        const entry = await client.get(key)
        assert.deepEqual(await client.cas(key, { absent: true }, '2', options), {
          succeeded: false,
          revision,
          current: entry,
        })
        assert.deepEqual(
          await client.cas(key, { modRevision: revision }, '2', { ...options, previous: true }),
          { succeeded: true, revision: revision + 1, previous: entry },
        )
        assert.deepEqual(await client.cas(key, { value: '2' }, '3', options), {
          succeeded: true,
          revision: revision + 2,
        })
      }
    })

    it('keeps it in an update, unless another one is given', async () => {
      const leases = []
      for (const options of [HOUR, {}, HOUR]) {
        await client.update('kept', () => '', options)
        leases.push((await client.get('kept'))?.lease)
      }
      assert.ok(leases.every(Boolean))
      assert.equal(leases[1], leases[0])
      assert.notEqual(leases[2], leases[0])
    })

    it('rejects an invalid one, and writes nothing', async () => {
      for (const options of [
        { ttlMs: 0 },
        { ttlMs: 1.5 },
        { ...HOUR, leaseId: '7' },
        { ...HOUR, fast: true },
      ]) {
        await assert.rejects(client.cas('no', { absent: true }, '', options), INVALID)
        await assert.rejects(client.putMany([['no', '']], options), INVALID)
        await assert.rejects(
          client.update('no', () => '', options),
          INVALID,
        )
        await assert.rejects(client.transaction({ then: [{ put: 'no', value: '', ...options }] }), INVALID)
      }
      assert.equal(await client.get('no'), undefined)
    })
  })

  it('distinguishes "missing or different" from "present and different"', async () => {
    await client.putMany(['same', 'different'].map((key) => [key, key]))
    const holds = async (condition: If) => (await client.transaction({ if: [condition] })).succeeded
    const all = (condition: (key: string) => If) =>
      Promise.all(['missing', 'different', 'same'].map((key) => holds(condition(key))))
    assert.deepEqual(await all((key) => ({ key, notValue: 'same' })), [true, true, false])
    assert.deepEqual(await all((key) => ({ key, value: 'same', is: '!=' })), [false, true, false])
    await assert.rejects(holds({ key: 'a', notValue: '', is: '<' } as never), /cannot be combined with `is`/)
  })

  describe('with JSON', () => {
    it('accepts it wherever it accepts a value', async () => {
      await client.put('json', { json: 'text' })
      assert.ok((await client.cas('json', { value: '"text"' }, { json: null })).succeeded)
      assert.ok((await client.cas('json', { value: { json: null } }, '')).succeeded)
      await client.putMany([['json', { json: 0 }]])
      await client.transaction({
        if: [{ key: 'json', value: { json: 0 } }],
        then: [{ put: 'json', value: { json: [1] } }],
      })
      await client.update('json', (entry) => ({ json: { was: entry?.json() } }))
      assert.equal((await client.get('json'))?.text(), '{"was":[1]}')
    })

    it('refuses data that would be lost', async () => {
      for (const value of [{ json: undefined }, { json: 1n }, { json: 1, more: 2 }, { a: 1 }])
        await assert.rejects(client.put('json', value as never), INVALID)
    })
  })
})
