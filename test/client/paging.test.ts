import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { DAY_MS } from '../../src/common/units.ts'

const KEYS = ['a/', 'a/1', 'a/2/x', 'a/2/y', 'a/20', 'a/3', 'a/4/z']

let node: LiveNode
let root: BalsaClient
let client: BalsaClient

before(async () => {
  node = await startLiveNode()
  await allFeatures([node])
  root = new BalsaClient({ endpoints: [node.clientAddress] })
  client = root.namespace('team/')
  await client.putMany([...KEYS, 'a', 'a0', 'b/1'].map((key) => [key, key] as const))
  for (const id of ['j/a', 'j/a.c', 'j/b']) await client.runOnce(id, () => {}, { rememberMs: DAY_MS })
  for (const id of ['j/a.d', 'j/c'])
    await assert.rejects(client.runOnce(id, () => assert.fail(), { rememberMs: DAY_MS }))
})
after(async () => {
  await root.close()
  await node.stop()
})

interface Page {
  readonly after?: string | undefined
  readonly limit?: number
  readonly reverse: boolean
}

const textsOf = (items: readonly { keyText: string }[]) => items.map(({ keyText }) => keyText)

const LISTINGS: Record<string, (page: Page) => Promise<string[]>> = {
  scan: async (page) => textsOf(await client.scan({ prefix: 'a/' }, page).toArray()),
  keys: async (page) =>
    (await client.keys({ prefix: 'a/' }, page).toArray()).map((key) => Buffer.from(key).toString()),
  keyTexts: (page) => client.keyTexts({ from: 'a/', to: 'a0' }, page).toArray(),
  list: async (page) => textsOf(await client.list('a/', page).toArray()),
  async jobs(page) {
    const ids: string[] = []
    for await (const { id } of client.jobs('j/', page)) ids.push(id)
    return ids
  },
  async 'a transaction'(page) {
    const { results } = await client.transaction({ then: [{ scan: { prefix: 'a/' }, ...page }] })
    return textsOf(results[0].entries)
  },
}

describe('paging with `after`', () => {
  for (const [name, list] of Object.entries(LISTINGS))
    it(`lists each item of ${name} once, in both directions`, async () => {
      const all = await list({ reverse: false })
      assert.ok(all.length >= 5)
      for (const reverse of [false, true]) {
        for (const limit of [1, 2]) {
          const found: string[] = []
          for (let page; (page = await list({ after: found.at(-1), limit, reverse })).length > 0;) {
            assert.ok(page.length <= limit && found.length < all.length)
            found.push(...page)
          }
          assert.deepEqual(found, reverse ? all.toReversed() : all)
        }
      }
    })

  it('never leaves the range', async () => {
    assert.deepEqual(await root.keyTexts({ to: 'z' }, { after: 'zz' }).toArray(), [])
    const pages = [
      ['', false, KEYS],
      ['0', false, KEYS],
      ['z', false, []],
      ['0', true, []],
      ['z', true, KEYS.toReversed()],
    ] as const
    for (const [after, reverse, expected] of pages)
      assert.deepEqual(await LISTINGS['scan']!({ after, reverse }), expected)
  })
})

describe('a prefix with bounds', () => {
  const range = { prefix: 'a/', from: 'a/20' }

  it('selects what is in both, in every kind of read', async () => {
    const expected = ['a/20', 'a/3', 'a/4/z']
    assert.deepEqual(await client.keyTexts(range).toArray(), expected)
    assert.deepEqual(await client.keyTexts({ prefix: 'a/', from: '0', to: 'a/2' }).toArray(), ['a/', 'a/1'])
    assert.equal(await client.count({ prefix: 'a/', from: 'b' }), 0)
    using mirror = await client.mirror(range)
    assert.deepEqual([...mirror.keys()], expected)
    const changes = await Array.fromAsync(client.changes(range, { fromRevision: 1 }))
    assert.deepEqual(textsOf(changes).sort(), expected)
    const { succeeded } = await client.transaction({ if: [{ prefix: 'a/', from: 'a/5', exists: false }] })
    assert.ok(succeeded)
  })

  it('is refused in every kind of delete', async () => {
    for (const call of [
      client.deleteRange(range),
      client.deleteInBatches(range),
      client.transaction({ then: [{ delete: range }] }),
    ])
      await assert.rejects(call, { code: 'INVALID_ARGUMENT' })
  })
})
