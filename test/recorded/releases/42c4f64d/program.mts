import assert from 'node:assert/strict'
import { BalsaClient, type JobInfo, type Listing, waitForRevision } from 'balsa'
import { BalsaClient as GrpcJsClient } from 'balsa/grpc-js'

const endpoints = [process.argv[2]!]

for (const [name, Client] of [['default', BalsaClient], ['grpc-js', GrpcJsClient]] as const) {
  const root = new Client({ endpoints, timeoutMs: 30_000 })
  const client = root.namespace(`${name}/`)
  assert.ok(client instanceof Client)

  // Reading your own writes from a mirror
  const mirror = await client.mirror({ prefix: 'config/' })
  const { revision } = await client.put('config/color', 'green')
  await waitForRevision(mirror, revision, { timeoutMs: 30_000 })
  assert.equal(mirror.get('config/color')?.text(), 'green')
  mirror.close()

  // Listings as arrays, and jobs without details
  await client.put('config/color', 'red')
  const changes = await client.changes({ prefix: 'config/' }, { fromRevision: revision }).toArray()
  assert.equal(changes.length, 2)
  await client.runOnce('jobs/plain', () => {}, { details: false })
  await client.runOnce('jobs/detailed', () => {})
  const listing: Listing<JobInfo> = client.jobs('jobs/')
  const jobs: JobInfo[] = await listing.toArray()
  assert.deepEqual(
    jobs.map(({ id, attempt }) => [id, attempt?.pid]),
    [
      ['jobs/detailed', process.pid],
      ['jobs/plain', undefined],
    ],
  )
  assert.deepEqual(await client.keyTexts({ prefix: 'jobs/' }).toArray(), [
    'jobs/detailed.balsa-job',
    'jobs/detailed/done',
    'jobs/plain/done',
  ])

  // Stopping a leader
  const stop = new AbortController()
  let terms = 0
  await client.lead('leader', () => void (terms++, stop.abort()), { stopSignal: stop.signal })
  assert.equal(terms, 1)

  const status = await root.status()
  assert.deepEqual(status.learners ?? [], [])
  await root.close()
}
