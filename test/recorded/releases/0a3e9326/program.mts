import assert from 'node:assert/strict'
import { BalsaClient, type Entry, type TransactionResult } from 'balsa'
import { startTestCluster } from 'balsa/testing'

const root = new BalsaClient({ endpoints: [process.argv[2]!], timeoutMs: 30_000 })
const client = root.namespace('shop/')

// JSON values, update and expiry
await client.put('a', { json: { count: 1 } }, { ttlMs: 600_000 })
await client.update('a', () => '2')
const entry = await client.get('a')
assert.deepEqual([entry?.keyText, entry?.json()], ['a', 2])
assert.ok(entry?.lease)

// Each operation has a result of its own type.
const { results } = await client.transaction({
  then: [{ get: 'a' }, { put: 'b', value: 'c', previous: true }, { delete: 'a', previous: true }],
})
const found: Entry | undefined = results[0].entry
const replaced: Entry | undefined = results[1].previous
assert.deepEqual([found?.text(), replaced?.text(), results[2].deleted.toFixed()], ['2', undefined, '1'])
assert.deepEqual(results[2].previous?.map((each) => each.text()), ['2'])
const either = await client.transaction({
  if: [{ key: 'b', notValue: 'c' }],
  then: [{ get: 'a' }],
  else: [{ scan: { prefix: 'b' } }, { transaction: { then: [{ get: 'b' }] } }],
})
if (either.succeeded) assert.fail(either.results[0].entry?.text())
assert.equal(either.results[0].entries.length, 1)
assert.equal(either.results[1].results[0].entry?.text(), 'c')
const guarded = await client.transaction({ if: [{ key: 'b', exists: true }], then: [{ get: 'b' }] })
assert.equal(guarded.results[0]?.entry?.text(), 'c')

// The types survive other contexts.
const [read, removed] = await Promise.all([
  client.transaction({ then: [{ get: 'b' }] }),
  client.transaction({ then: [{ delete: 'a' }] }),
])
assert.deepEqual([read.results[0].entry?.text(), removed.results[0].deleted], ['c', 0])
const remove = (): Promise<{ results: readonly [{ deleted: number }, ...unknown[]] }> =>
  client.transaction({ then: [{ delete: 'a' }] })
assert.equal((await remove()).results[0].deleted, 0)
const checked = (await client.transaction({ then: [{ delete: 'a' }] })) satisfies TransactionResult
assert.equal(checked.results[0].deleted, 0)
const mapped = await Promise.all(['b'].map((get) => client.transaction({ then: [{ get }] })))
assert.equal(mapped[0]?.results[0].entry?.text(), 'c')

export async function mistakes(): Promise<void> {
  // @ts-expect-error a misspelled field
  await client.transaction({ then: [{ put: 'a', value: 'b', previos: true }] })
  // @ts-expect-error a get deletes nothing
  read.results[0].deleted
  // @ts-expect-error a result is not a string
  const text: string = await client.transaction({ then: [{ get: 'a' }] })
}
await root.close()

await using cluster = await startTestCluster()
await cluster.client().put('a', 'b')

export class LoggingClient extends BalsaClient {
  override async lock(name: string, options?: import('balsa').QueueOptions): Promise<import('balsa').Lock> {
    return super.lock(name, options)
  }
}
export const asReader = (client: import('balsa').KeyValueClient): Pick<BalsaClient, 'get' | 'scan' | 'keys' | 'list' | 'history' | 'transaction'> => client
