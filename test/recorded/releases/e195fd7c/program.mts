import assert from 'node:assert/strict'
import { BalsaClient, type GrantOptions, type JobInfo, type JobsOptions, LockedError, type LockMode } from 'balsa'
import { BalsaClient as GrpcJsClient } from 'balsa/grpc-js'

const endpoints = [process.argv[2]!]

for (const [name, Client] of [['default', BalsaClient], ['grpc-js', GrpcJsClient]] as const) {
  const root = new Client({ endpoints, timeoutMs: 30_000, failFast: true })
  const client = root.namespace(`${name}/`)

  // Failing fast, except while the node starts
  await client.put('started', 'yes', { failFast: false })
  assert.equal((await client.get('started', { failFast: true }))?.text(), 'yes')

  // Shared locks
  const mode: LockMode = 'shared'
  const readers = [await client.lock('report', { mode }), await client.lock('report', { mode, waitMs: 0 })]
  await assert.rejects(client.lock('report', { mode: 'exclusive', waitMs: 0 }), LockedError)
  for (const reader of readers) await reader.release()
  assert.equal(await client.lock('report', () => 'alone', { waitMs: 0 }), 'alone')

  // Keys that expire together
  const terms: GrantOptions = { ttlMs: 60_000, autoRenew: false }
  const { id } = await client.lease(terms)
  await client.putMany({ 'carts/a': '1', 'carts/b': '2', 'carts/c': '3' }, { leaseId: id })
  const [renewed] = await root.leases({ ids: [id], renew: true })
  assert.equal(renewed?.id, id)
  assert.equal((await root.leases({ keys: true })).find((lease) => lease.id === id)?.keys?.length, 3)

  // Paging, and a prefix with bounds
  const carts = { prefix: 'carts/' }
  assert.deepEqual(await client.keyTexts(carts, { after: 'carts/b' }).toArray(), ['carts/c'])
  assert.deepEqual(await client.keyTexts(carts, { after: 'carts/b', reverse: true }).toArray(), ['carts/a'])
  assert.equal(await client.count({ ...carts, from: 'carts/b' }), 2)
  assert.equal(await client.count({ ...carts, to: 'carts/b' }), 1)
  for (const job of ['jobs/a', 'jobs/b', 'jobs/c']) await client.runOnce(job, () => {})
  const page: JobsOptions = { after: 'jobs/c', limit: 1, reverse: true }
  const jobs: JobInfo[] = await client.jobs('jobs/', page).toArray()
  assert.deepEqual(jobs.map((job) => job.id), ['jobs/b'])

  // A transaction that reads only keys
  const { results } = await client.transaction({ then: [{ scan: carts, keysOnly: true }] })
  assert.deepEqual(results[0].entries.map(({ value }) => value.length), [0, 0, 0])

  assert.equal((await root.status()).nodes[0]?.peerTransport, 'builtin')
  await root.close()
}
