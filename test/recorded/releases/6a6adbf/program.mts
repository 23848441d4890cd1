import assert from 'node:assert/strict'
import { BalsaClient, InvalidArgumentError } from 'balsa'
import type { Entry, Operation, TransactionBody, TransactionResult } from 'balsa'

const client = new BalsaClient({ endpoints: [process.argv[2]!], timeoutMs: 30_000 })

// Keys
const { revision } = await client.put('app/a', '1')
const entry: Entry | undefined = await client.get('app/a')
assert.deepEqual([entry?.text(), entry?.modRevision, entry?.version], ['1', revision, 1])
assert.equal((await client.cas('app/a', { value: '0' }, '2')).succeeded, false)
await client.put('app/b', Uint8Array.of(50))
const values: string[] = []
for await (const each of client.scan({ prefix: 'app/' })) values.push(each.text())
assert.deepEqual(values, ['1', '2'])
await assert.rejects(client.put('', ''), InvalidArgumentError)

// One variable or array holds the results of different transactions.
let result = await client.transaction({ if: [{ key: 'app/a', exists: false }], then: [{ put: 'app/a', value: '1' }] })
if (!result.succeeded) result = await client.transaction({ then: [{ delete: 'app/a' }] })
assert.equal(result.succeeded, true)
const all = [await client.transaction({ then: [{ delete: 'app/a' }] })]
all.push(await client.transaction({ then: [{ get: 'app/b' }] }))
let latest: typeof result | undefined
latest ??= await client.transaction({ then: [{ scan: { prefix: 'app/' } }] })
const orElse = async (done = latest) => done ?? (await client.transaction({}))
await orElse(await client.transaction({ then: [{ get: 'app/b' }] }))

// Results are told apart with `in`.
let deleted = 0
const mixed = await client.transaction({ then: [{ get: 'app/b' }, { delete: 'app/b' }] })
for (const each of mixed.results) if ('deleted' in each) deleted += each.deleted
const [first] = mixed.results
if (first && 'deleted' in first) deleted += first.deleted
else if (first && 'entries' in first) deleted += first.entries.length
else if (first && 'entry' in first) assert.equal(first.entry?.text(), '2')
assert.equal(deleted, 1)
assert.equal((mixed.results[1] as { deleted: number }).deleted, 1)

// Wrappers and mocks
type Store = Pick<BalsaClient, 'transaction'>
const wrapper: Store = { transaction: (body, options) => client.transaction(body, options) }
const mock: Store = { transaction: async () => ({ revision: 1, succeeded: true, results: [] }) }
const body: TransactionBody = { then: ['a', 'b'].map((get): Operation => ({ get })) }
const results: TransactionResult[] = [await wrapper.transaction(body), await mock.transaction(body)]
assert.deepEqual(results.map((each) => each.results.length), [2, 0])

// Spare fields
await client.transaction({ then: [{ get: 'a', previous: false }] })
await client.transaction(JSON.parse('{ "then": [{ "delete": "a", "previous": null }] }'))
const permission = { role: 'app', range: { prefix: 'config/' }, read: true }
await client.changeRights({ action: 'addRole', role: 'app' })
await client.changeRights({ action: 'grantPermission', ...permission })
await client.changeRights({ action: 'revokePermission', ...permission })
assert.deepEqual((await client.rights()).roles.find(({ name }) => name === 'app')?.permissions, [])

// Leases, locks, watches and status
const lease = await client.lease({ ttlMs: 60_000 })
const leased = await client.put('app/leased', '', { leaseId: lease.id })
const mirror = await client.mirror({ prefix: 'app/' })
assert.equal(mirror.get('app/leased')?.modRevision, leased.revision)
await lease.revoke()
assert.equal(await client.get('app/leased'), undefined)
await (await client.lock('app/lock')).release()
const { leader, nodes } = await client.status()
assert.equal(leader, nodes[0]?.id)
assert.match(nodes[0]?.version ?? '', /^\d+\.\d+\.\d+$/)
await client.close()
