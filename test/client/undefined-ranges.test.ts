import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type Range } from '../../src/index.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'

const KEYS = ['config/color', 'logs/1', 'users/ada']
const REFUSED = { code: 'INVALID_ARGUMENT' }

let node: LiveNode
let client: BalsaClient

const CHANGES: Record<string, (range: Range) => Promise<unknown>> = {
  deleteRange: (range) => client.deleteRange(range),
  deleteInBatches: (range) => client.deleteInBatches(range),
  'a delete in a namespace': (range) => client.namespace('users/').deleteRange(range),
  'a nested delete': (range) =>
    client.transaction({ then: [{ transaction: { then: [{ delete: range }] } }] }),
  'a permission': (range) =>
    client.changeAccessControl({ action: 'grantPermission', role: 'app', range, read: true }),
}

const READS: Record<string, (range: Range) => Promise<unknown>> = {
  scan: async (range) => client.scan(range).toArray(),
  keys: async (range) => client.keys(range).toArray(),
  count: (range) => client.count(range),
  watch: async (range) => client.watch(range).close(),
  mirror: async (range) => (await client.mirror(range)).close(),
  changes: async (range) => client.changes(range, { fromRevision: 1 }).toArray(),
  'a scan in a transaction': (range) => client.transaction({ then: [{ scan: range }] }),
  'a condition': (range) => client.transaction({ if: [{ ...range, exists: true }] }),
}

describe('a range with an undefined variable', () => {
  before(async () => {
    node = await startLiveNode()
    client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.putMany(KEYS.map((key) => [key, '']))
    await client.changeAccessControl({ action: 'addRole', role: 'app' })
  })
  after(async () => {
    assert.deepEqual(await client.keyTexts({ prefix: '' }).toArray(), KEYS)
    await client.close()
    await node.stop()
  })

  for (const [name, call] of Object.entries({ ...CHANGES, ...READS }))
    it(`is refused by ${name} if that is its prefix or key`, async () => {
      for (const range of [
        { prefix: undefined },
        { prefix: undefined, from: 'a' },
        { key: undefined },
        { key: undefined, from: undefined },
      ])
        await assert.rejects(call(range), REFUSED)
    })

  for (const [name, call] of Object.entries(CHANGES))
    it(`is refused by ${name} if that is a bound`, async () => {
      for (const range of [
        { from: 'logs/', to: undefined },
        { from: undefined, to: 'users/' },
        { prefix: 'logs/', to: undefined },
      ])
        await assert.rejects(call(range), REFUSED)
    })

  for (const [name, call] of Object.entries(READS))
    it(`has an open bound in ${name}`, async () => {
      await call({ from: 'logs/', to: undefined })
      assert.equal(await client.count({ prefix: 'logs/', from: undefined }), 1)
    })

  it('differs from one whose bound is omitted', async () => {
    await client.putMany({ 'z/1': '', 'z/2': '', 'z/3': '' })
    assert.equal((await client.deleteInBatches({ from: 'z/' }, { batchSize: 2 })).deleted, 3)
  })
})
