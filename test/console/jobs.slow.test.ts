import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { logInAsRootAndReader } from '../support/console-users.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { jobsUnder } from '../support/jobs-under.ts'
import { DAY_MS } from '../../src/common/units.ts'

describe("the console's list of jobs", () => {
  let cluster: LiveCluster
  const list = (prefix: string, from = '', token?: string) =>
    callConsole(cluster.addresses[0]!, 'jobs', { prefix, from }, token)

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'jobs')
    await allFeatures(cluster.nodes)
  })
  after(() => cluster[Symbol.asyncDispose]())

  it("agrees with the library's", async () => {
    const { client } = cluster
    await client.runOnce('open/é', () => {}, { rememberMs: DAY_MS })
    await assert.rejects(
      client.runOnce('open/bad', () => Promise.reject(new Error('no')), {
        rememberMs: DAY_MS,
        storeErrorMessage: true,
      }),
    )
    await client.runOnce(
      'open/now',
      async () => {
        const { jobs } = await list('open/')
        assert.deepEqual(
          jobs.map(({ state }) => state),
          ['failed', 'running', 'done'],
        )
        assert.equal(JSON.stringify(jobs), JSON.stringify(await jobsUnder(client, 'open/')))
      },
      { rememberMs: DAY_MS },
    )
    await assert.rejects(list(1 as never), { code: 'INVALID_ARGUMENT' })
  })

  for (const [name, count, suffix, value, jobCount] of [
    ['jobs', 600, '/done', '1', 600],
    ['other keys', 20_100, '', '', 0],
    ['large values', 6, '/done', 'x'.repeat(500_000), 0],
  ] as const) {
    it(`takes several requests for many ${name}`, async () => {
      const pairs = Array.from({ length: count }, (_, i) => [`${name}/${i}${suffix}`, value] as const)
      while (pairs.length > 0) await cluster.client.putMany(pairs.splice(0, count / 6))
      const first = await list(name)
      assert.ok(first.next !== undefined)
      const last = await list(name, first.next)
      assert.deepEqual([first.jobs.length + last.jobs.length, last.next], [jobCount, undefined])
    })
  }

  it('has only what the user may read', async () => {
    // The record of this job is under `open/`, but its details are not.
    await cluster.client.runOnce('open', () => {}, { rememberMs: DAY_MS })
    const { reader } = await logInAsRootAndReader(cluster.client, cluster.addresses[0]!)
    const { jobs } = await list('', '', reader)
    assert.deepEqual(
      jobs.map(({ id, attempt }) => `${id} ${attempt?.attempts}`),
      ['open/bad 1', 'open undefined', 'open/now 1', 'open/é 1'],
    )
    assert.deepEqual(await list('jobs/', '', reader), { jobs: [] })
    await assert.rejects(list(''), { code: 'UNAUTHENTICATED' })
  })
})
