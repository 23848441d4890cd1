import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { InvalidArgumentError } from '../../src/common/errors.ts'
import type { Range } from '../../src/client/keys/scan.ts'
import type { RangeQuery } from '../../src/wire/keys/range.ts'
import { Replica } from '../kv/support.ts'
import { error, FakeCluster, Outcome } from './support.ts'

/** A cluster whose node reads ranges from a real state machine, and the pages requested from it. */
async function clusterWith(keys: readonly string[]) {
  const replica = await Replica.create()
  for (const key of keys) replica.put(key, `value of ${key}`)
  const cluster = new FakeCluster()
  const pages: (RangeQuery & { readonly revision: number })[] = []
  cluster.n1.handler = ({ body }) => {
    if (body.type !== 'read' || body.range === undefined) throw new Error('only ranges')
    pages.push({ ...body.range, revision: body.revision })
    const found = replica.machine.readRange(body.range, body.revision, 1e6).advance(1e9)!
    return 'code' in found
      ? error(found.code, { notExecuted: true })
      : { type: 'read', ...found, entries: [...found.entries] }
  }
  return { cluster, client: cluster.client(), pages, replica }
}

/** Collects all items of an iteration while advancing the clock. */
async function all<Item>(cluster: FakeCluster, items: AsyncIterable<Item>): Promise<Item[]> {
  const gathered = new Outcome(Array.fromAsync(items))
  await cluster.clock.advance(500)
  if (gathered.error !== undefined) throw gathered.error
  assert.ok(gathered.settled, 'it ends')
  return gathered.value!
}

describe('scans', () => {
  const KEYS = Array.from({ length: 25 }, (_, i) => `k${String(i).padStart(2, '0')}`)

  it('return every entry once, page by page at one revision, despite concurrent writes', async () => {
    const { cluster, client, pages, replica } = await clusterWith(KEYS)
    const { revision } = replica.machine
    const scan = client.scan({ prefix: 'k' }, { pageSize: 10 })
    assert.equal(scan.revision, undefined)
    const found: string[] = []
    const reading = new Outcome(
      (async () => {
        for await (const entry of scan) {
          found.push(entry.text())
          replica.put('k241', 'new')
          replica.delete(KEYS[found.length % 25]!)
        }
      })(),
    )
    await cluster.clock.advance(500)
    assert.ok(reading.settled && reading.error === undefined, String(reading.error))
    assert.deepEqual(
      found,
      KEYS.map((key) => `value of ${key}`),
    )
    assert.equal(scan.revision, revision)
    assert.deepEqual(
      pages.map((page) => [page.revision, page.limit]),
      [
        [0, 10],
        [revision, 10],
        [revision, 10],
      ],
    )
  })

  it('stop at the limit, run in reverse, and omit values', async () => {
    const { cluster, client } = await clusterWith(KEYS)
    const last = await all(
      cluster,
      client.scan({}, { reverse: true, limit: 12, pageSize: 5, keysOnly: true }),
    )
    assert.deepEqual(
      last.map((entry) => [Buffer.from(entry.key).toString(), entry.value.length, entry.version]),
      KEYS.slice(-12)
        .reverse()
        .map((key) => [key, 0, 1]),
    )
    const keys = await all(cluster, client.keys({ from: 'k03', to: 'k06' }))
    assert.deepEqual(
      keys.map((key) => Buffer.from(key).toString()),
      ['k03', 'k04', 'k05'],
    )
  })

  it('prefetch at most one page, and nothing after the loop exits', async () => {
    const { cluster, client, pages } = await clusterWith(KEYS)
    const left = new Outcome(
      (async () => {
        for await (const entry of client.scan({}, { pageSize: 5 })) return entry.text()
      })(),
    )
    await cluster.clock.advance(500)
    assert.equal(left.value, 'value of k00')
    assert.equal(pages.length, 2)
  })

  it('list the direct children of a prefix, without reading deeper keys', async () => {
    const keys = ['a', 'a/', 'a/1', ...KEYS.map((key) => `a/b/${key}`), 'a/c', 'a/d/e/f', 'b/1']
    const { cluster, client, pages } = await clusterWith(keys)
    const found = await all(cluster, client.list('a/', { pageSize: 2 }))
    assert.deepEqual(
      found.map(({ key, isFolder }) => [Buffer.from(key).toString(), isFolder]),
      [
        ['a/', false],
        ['a/1', false],
        ['a/b/', true],
        ['a/c', false],
        ['a/d/', true],
      ],
    )
    assert.ok(pages.length <= 3, `${pages.length} pages`)
  })

  it('fail if the revision is compacted during the scan', async () => {
    const { cluster, client, replica } = await clusterWith(KEYS)
    const reading = new Outcome(
      (async () => {
        for await (const entry of client.scan({}, { pageSize: 5 })) {
          if (entry.text().endsWith('k06')) {
            replica.put('a', 'b')
            replica.run({ type: 'compact', revision: replica.machine.revision })
          }
        }
      })(),
    )
    await cluster.clock.advance(500)
    assert.equal((reading.error as { code?: string } | undefined)?.code, 'COMPACTED')
  })

  it('count', async () => {
    const { cluster, client } = await clusterWith(KEYS)
    const counts = [client.count({ prefix: 'k1' }), client.count({}), client.count({ key: 'k11' })]
    const counted = new Outcome(Promise.all([...counts, client.count({ prefix: 'none' })]))
    await cluster.clock.advance(500)
    assert.deepEqual(counted.value, [10, 25, 1, 0])
  })

  it('reject an invalid range', async () => {
    const { client } = await clusterWith([])
    for (const range of [
      { prefix: 'a', key: 'a' },
      { key: 'a', from: 'a' },
      { from: 'b', to: 'a' },
      { form: 'a' },
      undefined,
      { key: '' },
    ])
      assert.throws(() => client.scan(range as Range), InvalidArgumentError, JSON.stringify(range))
    for (const options of [{ limit: 0 }, { pageSize: 1.5 }, { revision: -1 }, { limits: 1 }])
      assert.throws(() => client.scan({}, options), InvalidArgumentError, JSON.stringify(options))
  })

  it("return a key's changes newest first, page by page at one revision", async () => {
    const { cluster, client, pages, replica } = await clusterWith([])
    for (let i = 2; i < 12; i++) replica.put('k', `${i}`)
    replica.delete('k')
    replica.put('other', 'x')
    const changes = await all(cluster, client.history('k', { pageSize: 4 }))
    assert.deepEqual(
      changes.map(({ revision, entry }) => `${revision} ${entry?.text()}`),
      ['12 undefined', ...Array.from({ length: 10 }, (_, i) => `${11 - i} ${11 - i}`)],
    )
    assert.deepEqual(
      pages.map(({ revision, maxModRevision }) => [revision, maxModRevision]),
      [
        [0, 0],
        [13, 8],
        [13, 4],
      ],
    )
    assert.equal((await all(cluster, client.history('k', { limit: 1, revision: 11 }))).length, 1)
  })
})
