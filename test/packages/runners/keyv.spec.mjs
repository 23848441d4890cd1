import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite'
import { BalsaClient, KeyvBalsa } from 'balsa-client'
import { startTestCluster } from 'balsa/testing'
import { Keyv } from 'keyv'
import { Keyv as Keyv6 } from 'keyv6'
import * as vitest from 'vitest'

const { afterAll, describe, expect, it, onTestFinished, vi } = vitest
const cluster = await startTestCluster()
const client = new BalsaClient({ endpoints: cluster.endpoints, timeoutMs: 30_000 })
afterAll(() => client.close().then(() => cluster.stop()))

// Some of these read a key within its one-second TTL, which a stalled machine can miss.
describe('the Keyv test suite', { retry: 3 }, () => {
  keyvTestSuite(vitest, Keyv, () => new KeyvBalsa(client))
  keyvIteratorTests(vitest, Keyv, () => new KeyvBalsa(client))
})

describe.each([
  ['Keyv 5', Keyv, {}],
  ['Keyv 5 without its key prefix', Keyv, { useKeyPrefix: false }],
  ['Keyv 6', Keyv6, {}],
])('%s', (name, Cache, options) => {
  const open = (namespace, prefix = `${name}/`) =>
    new Cache({ store: new KeyvBalsa(client, { prefix }), namespace, throwOnErrors: true, ...options })

  it('lists and clears only its own namespace', async () => {
    const [own, ...others] = [open('a'), open('a/b'), open('ab'), open('a', 'elsewhere/')]
    for (const cache of [own, ...others]) await cache.set('ü', { n: 1 })
    const listed = []
    for await (const pair of own.iterator()) listed.push(pair)
    expect(listed).toEqual([['ü', { n: 1 }]])
    await own.clear()
    expect(await own.has('ü')).toBe(false)
    for (const cache of others) expect(await cache.getMany(['ü', 'x'])).toEqual([{ n: 1 }, undefined])
  })

  it('lets the cluster delete expired values, and nothing else', async () => {
    const prefix = `expiring/${name}/`
    const cache = open('a', prefix)
    await cache.set('stays', 1, 20)
    await cache.set('stays', 2)
    await cache.set('endless', 3, Infinity)
    await cache.set('century', 4, 100 * 365 * 86_400_000)
    await cache.set('goes', 5, 20.5)
    await expect.poll(() => client.count({ prefix }), { timeout: 30_000 }).toBe(3)
    expect(await cache.getMany(['stays', 'endless', 'century'])).toEqual([2, 3, 4])
  })

  it('hides an expired value whose lease has not expired yet', async () => {
    const cache = open('late')
    await cache.set('key', 1, 60_000)
    vi.setSystemTime(Date.now() + 61_000)
    onTestFinished(() => vi.useRealTimers())
    expect(await cache.has('key')).toBe(false)
  })
})

it('refuses a second Keyv 5 on one adapter, but not a second Keyv 6', () => {
  const [five, six] = [new KeyvBalsa(client), new KeyvBalsa(client)]
  new Keyv({ store: five, namespace: 'a' }).namespace = 'renamed'
  expect(() => new Keyv({ store: five, namespace: 'b' })).toThrow(/for each Keyv/)
  for (const namespace of ['a', 'b']) new Keyv6({ store: six, namespace })
})

it('refuses to clear an adapter that a second Keyv 5 has taken over', async () => {
  const store = new KeyvBalsa(client, { prefix: 'shared/' })
  const first = new Keyv({ store, namespace: 'a' })
  await first.set('key', 1)
  const second = new Keyv({ store, namespace: 'b' })
  await second.set('key', 2)
  await expect(store.clear()).rejects.toThrow(/for each Keyv/)
  expect(await second.get('key')).toBe(2)
})

it('rejects invalid arguments', () => {
  expect(() => new KeyvBalsa(cluster.endpoints)).toThrow(/requires a client/)
  expect(() => new KeyvBalsa(client, { prefix: '' })).toThrow(/non-empty/)
  expect(() => new KeyvBalsa(client, { ttl: 1 })).toThrow(/unknown option ttl/)
})
