import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, waitForRevision } from '../../src/index.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { CALLS } from '../support/client-calls.ts'

let node: LiveNode
let client: BalsaClient
const viaJson = (value: unknown) => JSON.parse(JSON.stringify(value)) as Record<string, unknown>

before(async () => {
  node = await startLiveNode()
  client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
})
after(async () => {
  await client.close()
  await node.stop()
})

describe('a result in JSON', () => {
  it('has its key as text, also after a spread', async () => {
    const { revision } = await client.put('flags/a', 'on')
    await client.delete('flags/a')
    await client.put('flags/b/c', '')
    const results = [
      ...(await client.changes({ key: 'flags/a' }, { fromRevision: revision }).toArray()),
      ...(await client.history('flags/a').toArray()),
      ...(await client.list('flags/').toArray()),
    ]
    assert.equal(results.length, 5)
    for (const result of results)
      for (const json of [viaJson(result), viaJson({ ...result, tenant: 'acme' })])
        assert.deepEqual([json.key, json.keyText], [result.keyText, result.keyText])
    assert.equal(structuredClone(results[1])!.keyText, 'flags/a')
  })

  it('keeps a binary key', async () => {
    await client.put(Uint8Array.of(0xff, 1), '')
    assert.deepEqual(viaJson(await client.keys({ prefix: Uint8Array.of(0xff) }).toArray()), [
      { base64: '/wE=' },
    ])
  })

  it('keeps the digits of a large counter', async () => {
    const { results } = await client.transaction({ then: [{ increment: 'large', by: 2n ** 60n }] })
    assert.deepEqual([results, viaJson(results)], [[{ value: 2n ** 60n }], [{ value: `${2n ** 60n}` }]])
  })

  it('never has bytes as numbered fields', async () => {
    const role = 'app'
    await client.changeAccessControl({ action: 'addRole', role })
    await client.changeAccessControl({ action: 'grantPermission', role, range: { prefix: 'a' }, read: true })
    await client.put('expiring', '', { ttlMs: 60_000 })
    const results = [await client.accessControl({ tokens: true }), await client.leases({ keys: true })]
    for (const call of Object.values(CALLS))
      results.push((await call(client, { timeoutMs: 1000 }).catch(() => {})) as never)
    for (const result of results)
      assert.ok(!JSON.stringify(result ?? '').includes('{"0":'), JSON.stringify(result))
  })
})

describe('a mirror', () => {
  it('iterates in the order of a scan, whatever it has seen', async () => {
    const rng = Rng.of(1, 'mirror order')
    const letters = ['a', 'b', '/', 'é', '\uFFFD', '😀', '😁']
    const key = () =>
      `order/${Array.from({ length: rng.pick([1, 2, 3, 4, 5]) }, () => rng.pick(letters)).join('')}`
    using mirror = await client.mirror({ prefix: 'order/' })
    for (let round = 0; round < 6; round++) {
      await client.putMany(new Map(Array.from({ length: 1000 }, () => [key(), `${round}`])))
      const { revision } = await client.deleteRange({
        prefix: key().slice(0, 'order/'.length) + rng.pick(letters),
      })
      await waitForRevision(mirror, revision)
      const entries = await client.scan({ prefix: 'order/' }).toArray()
      assert.deepEqual(
        [...mirror],
        entries.map((entry) => [entry.keyText, entry]),
      )
      assert.deepEqual([...mirror.values()].map(String), entries.map(String))
    }
  })

  it('continues an iteration after a change', async () => {
    await client.putMany({ 'live/b': '', 'live/d': '', 'live/f': '' })
    using mirror = await client.mirror({ prefix: 'live/' })
    const keys = mirror.keys()
    assert.equal(keys.next().value, 'live/b')
    const then = [
      { delete: 'live/b' },
      { delete: 'live/d' },
      ...['a', 'c'].map((name) => ({ put: `live/${name}`, value: '' })),
    ]
    await waitForRevision(mirror, (await client.transaction({ then })).revision)
    assert.deepEqual([...keys], ['live/c', 'live/f'])
  })

  it('emits one batch for whole revisions that arrive together', async () => {
    using mirror = await client.mirror({ prefix: 'burst/' })
    const sizes: number[] = []
    mirror.on('batch', (changes) => sizes.push(changes.length))
    const pairs = (round: number) =>
      ['a', 'b', 'c'].map((name): [string, string] => [`burst/${round}${name}`, ''])
    const writes = await Promise.all(Array.from({ length: 300 }, (_, round) => client.putMany(pairs(round))))
    await waitForRevision(mirror, Math.max(...writes.map(({ revision }) => revision)))
    await client.get('burst/')
    assert.equal(
      sizes.reduce((sum, size) => sum + size),
      900,
    )
    assert.ok(sizes.length < 100 && sizes.every((size) => size % 3 === 0), sizes.join())
  })
})

describe('a lease with many keys', () => {
  it('is listed with all of them, in order', async () => {
    await using lease = await client.lease({ ttlMs: 600_000 })
    // Large keys reach the limit of a response with fewer writes.
    const keys = Array.from({ length: 300 }, (_, i) => `many/${(i * 7) % 300}`.padEnd(60_000, '.'))
    for (let at = 0; at < keys.length; at += 50)
      await client.putMany(
        keys.slice(at, at + 50).map((key) => [key, '']),
        { leaseId: lease.id },
      )
    for (const ids of [undefined, [lease.id], ['1', lease.id]]) {
      const found = (await client.leases({ ids, keys: true })).find(({ id }) => id === lease.id)!
      assert.ok(found.keys!.map((key) => Buffer.from(key).toString()).join() === keys.toSorted().join())
    }
  })
})
