import assert from 'node:assert/strict'
import { hostname } from 'node:os'
import { after, before, describe, it } from 'node:test'
import { candidatesFor } from '../../../src/cli/completion/candidates.ts'
import { COMMANDS } from '../../../src/cli/program.ts'
import { InspectionClient } from '../../../src/client/admin/inspection.ts'
import { callConsole } from '../../support/console.ts'
import { allFeatures, LiveCluster, STABLE_LEADER } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, realWorld } from '../support/balsa.ts'
import { DAY_MS } from '../../../src/common/units.ts'

describe('balsa job', () => {
  let cluster: LiveCluster
  const globals = () => ['--endpoints', cluster.addresses.join(), '--timeout', '1m']
  const run = (...args: string[]) => balsa(...globals(), ...args)
  const list = async (...args: string[]) =>
    JSON.parse((await run('job', 'ls', '--json', ...args)).text) as {
      jobs: Record<string, unknown>[]
      total: number
      more: boolean
    }

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'jobs')
    await allFeatures(cluster.nodes)
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('lists each state, and escapes the text of others', async () => {
    const { client } = cluster
    await client.put('a/old/done', '1')
    await client.put('a/data/done', 'false')
    for (const id of ['a/bad\n', 'a/good'])
      await assert.rejects(
        client.runOnce(id, () => Promise.reject(new Error('disk\x1b[2J')), {
          rememberMs: DAY_MS,
          storeErrorMessage: true,
        }),
      )
    await client.runOnce('a/good', () => {}, { rememberMs: Infinity })
    const { result } = await client.runOnce('a/now', () => run('job', 'ls', 'a/'), { rememberMs: DAY_MS })
    const expected = [
      /^id +state +host +started +duration +attempts +forgotten +last failure$/,
      /^a\/now +running +\S+ +[\d-]{10} [\d:]{8} +\S+s +1 +in \w+$/,
      /^a\/good +done .* 2 +never +disk\\u001b\[2J$/,
      /^a\/bad\\n +failed .* 1 +in \w+ +disk/,
      /^a\/old +done +- +- +- +- +never$/,
      /^$/,
    ]
    for (const [i, line] of result!.text.split('\n').entries()) assert.match(line, expected[i]!)
    const { jobs } = await list('a/', '--state', 'failed')
    assert.deepEqual(
      jobs.map(({ id, host, attempts, leftMs }) => [id, host, attempts, Number(leftMs) > 80_000_000]),
      [['a/bad\n', hostname(), 1, true]],
    )
  })

  it('shows the latest run first, whatever the ids and tokens of the others', async () => {
    await cluster.client.putMany(Array.from({ length: 365 }, (_, i) => [`b/${i}/done`, '999999'] as const))
    await cluster.client.runOnce('b/200x', () => {}, { rememberMs: DAY_MS })
    const { jobs, total, more } = await list('b/', '--limit', '3')
    assert.deepEqual([jobs[0]!['id'], jobs.length, total, more], ['b/200x', 3, 366, true])
    assert.match((await run('job', 'ls', 'b/')).errors, /the latest 50 of 366 jobs/)
    assert.deepEqual(await list('none/'), { jobs: [], total: 0, more: false })
    assert.match((await run('job', 'ls', 'none/')).errors, /no jobs are remembered under "none\/"/)
  })

  it('truncates or skips details that no client would write', async () => {
    const details = { state: 'failed', token: 1, lock: '1', attempts: 1, pid: 1, host: 'h'.repeat(9999) }
    await cluster.client.put('c/long.balsa-job', { json: { ...details, startedAtMs: 1 } })
    await cluster.client.put('c/late.balsa-job', { json: { ...details, startedAtMs: 8.64e15 } })
    assert.deepEqual(
      (await list('c/')).jobs.map(({ host }) => host),
      [`${'h'.repeat(255)}…`],
    )
  })

  it('completes and forgets a job, unless it is running or unknown', async () => {
    const { client } = cluster
    const { result } = await client.runOnce('d/1', () => run('job', 'forget', 'd/1'), { rememberMs: DAY_MS })
    assert.equal(result!.exitCode, 75)
    const words = [...globals(), 'job', 'forget']
    assert.deepEqual(await candidatesFor(words, 'd/', realWorld().context, COMMANDS), [{ word: 'd/1' }])
    assert.equal((await run('job', 'forget', 'd/1')).exitCode, 0)
    const { exitCode, text } = await run('job', 'forget', 'd/1', '--json')
    assert.deepEqual([exitCode, text], [1, '{"forgotten":false}\n'])
    assert.equal((await client.runOnce('d/1', () => {}, { rememberMs: DAY_MS })).ran, true)
  })
})

describe('a list of jobs under a quota', () => {
  it('says that it is incomplete, on any node, under a rate limit, and to those who may read the jobs', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'job-quota', STABLE_LEADER)
    await allFeatures(cluster.nodes)
    const { client } = cluster
    const { nodes } = await client.status()
    const follower = nodes.find(({ role }) => role === 'follower')!.clientAddress
    const run = (line: string) => balsa('--endpoints', follower, '--timeout', '1m', ...line.split(' '))
    const fail = (id: string) =>
      assert.rejects(client.runOnce(id, () => Promise.reject(new Error('failed')), { rememberMs: DAY_MS }))
    async function isIncomplete(operands: string): Promise<boolean> {
      const { exitCode, text, errors } = await run(`job ls ${operands} --json`)
      const { incomplete = false } = JSON.parse(text) as { incomplete?: boolean }
      assert.equal(exitCode, 0)
      assert.match(errors, incomplete ? /warning: failed and running jobs may be missing/ : /^$/)
      return incomplete
    }

    await run('quota set team/ --keys 10')
    await client.putMany(Array.from({ length: 6 }, (_, i) => [`team/data/${i}`, '']))
    assert.equal(await isIncomplete('team/'), false)
    const others = [1, 2, 3, 4].map((i) => `team/jobs/${i}`)
    for (const id of [...others, 'team/jobs/listed']) await fail(id)
    assert.equal(await isIncomplete('team/'), true)
    await fail('team/jobs/dropped')
    for (const id of others) await client.forgetJob(id)
    await run('rate-limit set * --requests 1000')
    assert.match((await run('job ls te --state failed')).text, /^id .*\nteam\/jobs\/listed .*\n$/)
    for (const prefix of ['te', 'team/jobs/']) assert.equal(await isIncomplete(prefix), true)
    for (const operands of ['other/', 'team/ --state done']) assert.equal(await isIncomplete(operands), false)
    assert.deepEqual(await callConsole(follower, 'checkJobs', { prefix: '' }), { incomplete: true })

    const password = 'secret'
    for (const [user, prefix] of [['root'], ['ada', 'team/jobs/'], ['bob', 'other/']] as const) {
      await client.changeAccessControl({ action: 'addUser', user, password })
      if (prefix !== undefined) {
        await client.changeAccessControl({ action: 'addRole', role: user })
        await client.changeAccessControl({
          action: 'grantPermission',
          role: user,
          range: { prefix },
          read: true,
        })
      }
      await client.changeAccessControl({ action: 'grantRole', user, role: user })
    }
    await client.changeAccessControl({ action: 'enable' })
    const check = (user?: string) =>
      new InspectionClient(
        {
          endpoints: [follower],
          timeoutMs: 60_000,
          login: user === undefined ? undefined : { user, password },
        },
        new AbortController().signal,
      ).mayLackJobs(Buffer.from(''))
    assert.deepEqual([await check('ada'), await check('bob')], [true, false])
    await assert.rejects(check(), { code: 'UNAUTHENTICATED' })
  })
})
