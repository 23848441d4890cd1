import assert from 'node:assert/strict'
import { once } from 'node:events'
import { hostname } from 'node:os'
import { after, before, describe, it } from 'node:test'
import { setLimit } from '../../src/client/admin/operator-call.ts'
import { BalsaClient, type JobInfo, type Lock } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

let node: LiveNode
let client: BalsaClient
const queued = (name: string, count: number) =>
  until(`${count} in line`, async () => (await client.count({ prefix: `${name}/` })) === count)
const mustNotRun = () => assert.fail('the task ran')

async function jobs(prefix: string, from = client): Promise<JobInfo[]> {
  const all = []
  for await (const job of from.jobs(prefix)) all.push(job)
  return all
}

function setQuota(prefix: string, limits: { maxKeys?: number; maxBytes?: number }): Promise<unknown> {
  const quota = { prefix: Buffer.from(prefix), maxBytes: 0, maxKeys: 0, mode: 'enforce', ...limits } as const
  return setLimit({ action: 'setQuota', quota }, { endpoints: [node.clientAddress], timeoutMs: 5000 })
}

async function lose({ key, signal }: Lock): Promise<void> {
  await Promise.all([once(signal, 'abort'), client.delete(key)])
}

before(async () => {
  await allFeatures([(node = await startLiveNode())])
  client = new BalsaClient({ endpoints: [node.clientAddress] })
})
after(async () => {
  await client.close()
  await node.stop()
})

describe('runOnce', () => {
  it('runs a task on one caller, and remembers that with one lease', async () => {
    const outcomes = await Promise.all(
      [1, 2, 3].map(() => client.runOnce('one', ({ token }) => token, { rememberMs: DAY_MS })),
    )
    const [ran, ...others] = outcomes.sort((a, b) => Number(b.ran) - Number(a.ran))
    assert.deepEqual(others, [{ ran: false }, { ran: false }])
    assert.equal((await client.get('one/done'))?.text(), `${ran!.result}`)
    assert.deepEqual(await client.runOnce('one', mustNotRun, { rememberMs: DAY_MS }), { ran: false })
    await until('one lease', async () => (await client.leases()).length === 1)
    const [lease] = await client.leases()
    assert.deepEqual([lease!.id, lease!.ttlMs], [(await client.get('one/done'))!.lease, 86_401_000])
  })

  it('skips a finished job with one read', async () => {
    await client.runOnce('skipped', () => {}, { rememberMs: DAY_MS })
    const names: string[] = []
    const other = new BalsaClient({
      endpoints: [node.clientAddress],
      hooks: { onEnd: ({ name }) => void names.push(name) },
    })
    await other.runOnce('skipped', mustNotRun, { rememberMs: DAY_MS })
    await other.runOnce('skipped', mustNotRun, { rememberMs: DAY_MS, lock: 'unused' })
    await other.close()
    assert.deepEqual(names, ['read', 'read'])
  })

  it("lists a first attempt with its lock's token", async () => {
    await client.runOnce('first', async ({ token }) => assert.equal((await jobs('first'))[0]!.token, token), {
      rememberMs: DAY_MS,
    })
  })

  it('notes the code of a failure that has no message', async () => {
    const refused = Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' })
    await assert.rejects(
      client.runOnce('refused', () => Promise.reject(refused), {
        rememberMs: DAY_MS,
        storeErrorMessage: true,
      }),
      refused,
    )
    assert.equal((await jobs('refused'))[0]?.attempt?.lastFailure?.message, 'AggregateError (ECONNREFUSED)')
  })

  it('forgets everything after the given time, or never', async () => {
    await client.runOnce('brief', () => {}, { rememberMs: 1 })
    await client.runOnce('forever', () => {}, { rememberMs: Infinity })
    await until('the expiry', async () => (await client.count({ prefix: 'brief' })) === 0)
    const kept = await client.scan({ prefix: 'forever' }).toArray()
    assert.deepEqual(
      kept.map(({ lease }) => lease),
      [undefined, undefined],
    )
  })

  it('records a task that outlasts its details', async () => {
    await client.runOnce('long', async () => client.revokeLease((await jobs('long'))[0]!.lease!), {
      rememberMs: DAY_MS,
    })
    const [job] = await jobs('long')
    assert.deepEqual([job!.state, job!.attempt?.attempts, job!.lease === undefined], ['done', 1, false])
  })

  it('renews the details while the task runs', async () => {
    let renewals = 0
    const onEnd = ({ name }: { name: string }) => (renewals += Number(name === 'renewLeases'))
    await using counting = new BalsaClient({ endpoints: [node.clientAddress], hooks: { onEnd } })
    const task = () => until('two renewals', () => renewals >= 2)
    assert.equal((await counting.runOnce('renewed', task, { rememberMs: 1500, ttlMs: 600_000 })).ran, true)
  })

  it('notes a failure without its message if there is no room for that', async () => {
    const task = async () => (await setQuota('terse', { maxBytes: 1 }), Promise.reject(new Error('failed')))
    await assert.rejects(client.runOnce('terse', task, { rememberMs: DAY_MS }), /failed/)
    const [job] = await jobs('terse')
    assert.deepEqual([job!.state, job!.attempt!.lastFailure], ['failed', undefined])
  })

  it('records a task that has lost its lock only if the task says that it finished', async () => {
    const lost = { name: 'LockLostError', ran: true, message: /was deleted/ }
    await assert.rejects(client.runOnce('lost', lose, { rememberMs: DAY_MS }), lost)
    const finishing = async (lock: Lock) => (await lose(lock), lock.markFinished(), 7)
    await assert.rejects(client.runOnce('lost', finishing, { rememberMs: DAY_MS }), { ...lost, result: 7 })
    assert.deepEqual(await client.runOnce('lost', mustNotRun, { rememberMs: DAY_MS }), { ran: false })
  })

  it('records a task that releases its lock, or throws after it has finished', async () => {
    assert.equal(
      (await client.runOnce('early/1', (lock) => lock.release(), { rememberMs: DAY_MS })).ran,
      true,
    )
    const task = ({ markFinished }: Lock) => (markFinished(), Promise.reject(new Error('cleanup')))
    await assert.rejects(client.runOnce('early/2', task, { rememberMs: DAY_MS }), /cleanup/)
    assert.deepEqual(
      (await jobs('early/')).map(({ state }) => state),
      ['done', 'done'],
    )
  })

  it('needs no more room in a quota than its lock has taken', async () => {
    for (const [i, limits] of [{ maxKeys: 1 }, { maxKeys: 2 }, { maxBytes: 50 }].entries()) {
      await setQuota(`tight${i}/`, limits)
      await client.runOnce(`tight${i}/a`, () => {}, { rememberMs: DAY_MS })
      await client.runOnce(`lowered${i}/a`, () => setQuota(`lowered${i}/`, limits), { rememberMs: DAY_MS })
      for (const id of [`tight${i}/a`, `lowered${i}/a`])
        await client.runOnce(id, mustNotRun, { rememberMs: DAY_MS })
    }
    await assert.rejects(client.runOnce('tight0/b', mustNotRun, { rememberMs: DAY_MS }), {
      reason: 'QUOTA_EXCEEDED',
      outcomeUnknown: false,
    })
  })

  it('says that the task ran if its record is refused', async () => {
    const task = async () => (await setQuota('refused/done', { maxBytes: 1 }), 'sent')
    await assert.rejects(client.runOnce('refused', task, { rememberMs: DAY_MS }), {
      name: 'JobNotRecordedError',
      code: 'RESOURCE_EXHAUSTED',
      reason: 'QUOTA_EXCEEDED',
      retryable: false,
      outcomeUnknown: true,
      ran: true,
      result: 'sent',
    })
  })

  it("neither trusts nor overwrites an application's keys", async () => {
    for (const value of ['false', '', '1.5', '-1', '7\n', '{}']) {
      await client.put('own/done', value)
      const error = { code: 'INVALID_ARGUMENT', message: /"own\/done" exists, but is not the record/ }
      await assert.rejects(client.runOnce('own', mustNotRun, { rememberMs: DAY_MS }), error)
      await assert.rejects(client.forgetJob('own'), error)
    }
    await assert.rejects(
      client.runOnce('own2', () => client.put('own2/done', '{}'), { rememberMs: DAY_MS }),
      { code: 'INVALID_ARGUMENT', ran: true },
    )
    await client.put('own3.balsa-job', '{}')
    await client.runOnce('own3', () => {}, { rememberMs: DAY_MS })
    await client.forgetJob('own3')
    assert.deepEqual(
      (await client.getMany(['own/done', 'own2/done', 'own3.balsa-job'])).map((entry) => entry?.text()),
      ['{}', '{}', '{}'],
    )
    const [job, ...others] = await jobs('own')
    assert.match(job!.attempt!.lastFailure!.message, /"own2" ran, but could not be recorded/)
    assert.deepEqual(others, [])
  })

  it('waits for a holder that writes no details, and accepts its record', async () => {
    const old = await client.lock('old')
    const waiting = client.runOnce('old', mustNotRun, { rememberMs: DAY_MS })
    await queued('old', 2)
    const { revision } = await client.put('old/done', `${old.token}`)
    await old.release()
    assert.deepEqual(await waiting, { ran: false })
    assert.deepEqual(await jobs('old'), [
      { id: 'old', state: 'done', token: old.token, revision, lease: undefined, attempt: undefined },
    ])
  })

  it('needs permission only under its id, and names a revoked role as the cause of a loss', async () => {
    await using guarded = await startLiveNode()
    await allFeatures([guarded])
    const as = (user: string) =>
      new BalsaClient({ endpoints: [guarded.clientAddress], login: { user, password: 'secret' } })
    await using root = as('root')
    for (const change of [
      { action: 'addUser', user: 'root', password: 'secret' },
      { action: 'addUser', user: 'app', password: 'secret' },
      { action: 'addRole', role: 'app' },
      { action: 'grantPermission', role: 'app', range: { prefix: 'a/' }, read: true, write: true },
      { action: 'grantRole', user: 'app', role: 'app' },
      { action: 'enable' },
    ] as const)
      await root.changeAccessControl(change)
    await using app = as('app')
    await app.runOnce('a', () => {}, { rememberMs: DAY_MS })
    assert.deepEqual(
      (await jobs('a/', app)).map(({ id }) => id),
      ['a'],
    )
    assert.deepEqual(await app.forgetJob('a'), { forgotten: true })
    const revoke = () => root.changeAccessControl({ action: 'revokeRole', user: 'app', role: 'app' })
    await assert.rejects(
      app.runOnce('a', ({ signal }) => Promise.all([once(signal, 'abort'), revoke()]), {
        rememberMs: DAY_MS,
      }),
      (error: Error) =>
        error.name === 'LockLostError' && (error.cause as Error).name === 'PermissionDeniedError',
    )
  })
})

describe("a job's details", () => {
  const fail = () => Promise.reject(new Error('secret'.repeat(30)))

  it('are no job of their own, unlike other ids with their suffix', async () => {
    await client.runOnce('item/done', () => {}, { rememberMs: DAY_MS })
    await assert.rejects(client.runOnce('item/failed', fail, { rememberMs: DAY_MS }))
    await client.put('item/own.balsa-job', '{}')
    for (const [name, ran] of Object.entries({ done: false, failed: false, own: true, absent: true })) {
      const id = `item/${name}.balsa-job`
      assert.equal((await client.runOnce(id, () => {}, { rememberMs: DAY_MS })).ran, ran)
      if (!ran) assert.equal(await client.count({ prefix: id }), 1)
    }
  })

  it('can be turned off, also for a caller that has to wait', async () => {
    await Promise.all(
      [1, 2].map(() =>
        assert.rejects(client.runOnce('off', fail, { rememberMs: DAY_MS, details: false }), /secret/),
      ),
    )
    await client.runOnce('off', () => {}, { rememberMs: DAY_MS, details: false, lock: 'off-lock' })
    assert.deepEqual(await client.keyTexts({ prefix: 'off' }).toArray(), ['off/done'])
    assert.notEqual((await client.get('off/done'))!.lease, undefined)
    await assert.rejects(client.runOnce('off', mustNotRun, { rememberMs: DAY_MS, details: 'no' as never }), {
      code: 'INVALID_ARGUMENT',
    })
  })

  for (const limits of [{ maxKeys: 20 }, { maxBytes: 4000 }])
    for (const way of ['sequence', 'burst'])
      it(`leave all of ${JSON.stringify(limits)} after a ${way} of failures`, async () => {
        const prefix = `${way}-${Object.keys(limits)[0]}/`
        await setQuota(prefix, limits)
        const calls = []
        for (let i = 0; i < 15; i++) {
          calls.push(assert.rejects(client.runOnce(prefix + i, fail, { rememberMs: DAY_MS }), /secret/))
          if (way === 'sequence') await calls[i]
        }
        await Promise.all(calls)
        assert.notEqual((await jobs(prefix)).length, 0)
        // Beyond the allowance, copies of details, as by an import, are ordinary data.
        const then = Array.from({ length: 20 }, (_, i) => ({
          put: `${prefix}copy${i}.balsa-job`,
          value: 'x'.repeat(160),
        }))
        await client.transaction({ then })
      })

  it('leave all of a quota although they grow as their jobs end', async () => {
    await setQuota('growing/', { maxBytes: 10_000 })
    let open!: () => void
    const gate = new Promise<void>((resolve) => (open = resolve))
    const jobs: Promise<unknown>[] = []
    // A second attempt knows its token, so its details have no padding.
    for (let i = 0; i < 40; i++)
      await assert.rejects(client.runOnce(`growing/${i}`, fail, { rememberMs: DAY_MS }), /secret/)
    for (let i = 0; i < 80; i++)
      await new Promise<void>((started) =>
        jobs.push(client.runOnce(`growing/${i}`, () => (started(), gate), { rememberMs: DAY_MS })),
      )
    open()
    await Promise.all(jobs)
    const entries = await client.scan({ prefix: 'growing/' }).toArray()
    const sizeOf = (isDetails: boolean) =>
      entries
        .filter(({ keyText }) => keyText.endsWith('.balsa-job') === isDetails)
        .reduce((sum, { key, value }) => sum + key.length + value.length, 0)
    assert.ok(sizeOf(true) > 5000, `details of ${sizeOf(true)} bytes are within their allowance`)
    await client.put('growing/x', 'x'.repeat(10_000 - sizeOf(false) - 'growing/x'.length))
  })

  for (const [unit, limits] of Object.entries({ keys: { maxKeys: 100 }, bytes: { maxBytes: 20_000 } }))
    it(`take half as many ${unit} beside the quota, and no refusal of them counts as a failure`, async () => {
      const prefix = `shared-${unit}/`
      const fill = (name: string, count: number) =>
        client.putMany(Array.from({ length: count }, (_, i) => [`${prefix}${name}${i}`, 'x'.repeat(180)]))
      const failures = async () =>
        (await (await fetch(`http://${node.clientAddress}/metrics`)).text()).match(
          /^balsa_(requests_failed|quota_exceeded)_total.*/gm,
        )
      await setQuota(prefix, limits)
      await fill('a', 80)
      const before = await failures()
      const outcomes = new Set<string>()
      const hooks = { onEnd: ({ outcome }: { outcome: string }) => void outcomes.add(outcome) }
      await using observed = new BalsaClient({ endpoints: [node.clientAddress], hooks })
      for (let i = 0; i < 60; i++)
        await assert.rejects(observed.runOnce(`${prefix}job${i}`, fail, { rememberMs: DAY_MS }), /secret/)
      const listed = (await jobs(prefix)).length
      assert.ok(listed >= 20 && listed <= 50, `${listed} jobs are listed`)
      assert.deepEqual([await failures(), [...outcomes]], [before, ['OK']])
      await fill('b', 20)
      await assert.rejects(fill('c', 5), { reason: 'QUOTA_EXCEEDED' })
    })
})

describe('runOnce with a named lock', () => {
  const options = { lock: 'serial' }

  it('does not overlap other holders, and survives the loss of either place while it waits', async () => {
    await client.runOnce('period/0', () => {}, { rememberMs: DAY_MS, ...options })
    const holder = await client.lock('serial')
    assert.deepEqual(await client.runOnce('period/0', mustNotRun, { rememberMs: DAY_MS, ...options }), {
      ran: false,
    })
    await assert.rejects(
      client.runOnce('period/1', mustNotRun, { rememberMs: DAY_MS, ...options, waitMs: 0 }),
      {
        code: 'LOCKED',
      },
    )
    await queued('serial', 1)
    const next = client.runOnce('period/1', ({ key }) => [key.split('/')[0], holder.signal.aborted], {
      rememberMs: DAY_MS,
      ...options,
    })
    await queued('serial', 2)
    await client.deleteRange({ prefix: 'period/1/' })
    await queued('period/1', 1)
    await holder.release()
    assert.deepEqual((await next).result, ['serial', true])
    await queued('serial', 0)
  })

  it("stops the task when the id's lock is lost", async () => {
    const task = ({ signal }: Lock) =>
      Promise.all([once(signal, 'abort'), client.deleteRange({ prefix: 'period/2/' })])
    await assert.rejects(client.runOnce('period/2', task, { rememberMs: DAY_MS, ...options }), {
      name: 'LockLostError',
    })
  })

  it('refuses the id as the name, for which it would wait forever', async () => {
    await assert.rejects(client.runOnce('serial', mustNotRun, { rememberMs: DAY_MS, ...options }), {
      code: 'INVALID_ARGUMENT',
    })
  })
})

describe('the list of jobs', () => {
  it('follows a job through its attempts, until it is forgotten', async () => {
    const team = client.namespace('team/')
    const summary = async () =>
      (await jobs('', team)).map(({ id, state, attempt }) => [
        id,
        state,
        attempt?.attempts,
        attempt?.lastFailure?.message,
      ])
    const start = Date.now()
    await assert.rejects(
      team.runOnce('n', () => Promise.reject(new Error('x'.repeat(5000))), {
        rememberMs: DAY_MS,
        storeErrorMessage: true,
      }),
    )
    assert.deepEqual(await summary(), [['n', 'failed', 1, 'x'.repeat(200)]])

    const dying = await new Promise<Lock>(
      (resolve) => void team.runOnce('n', (lock) => new Promise(() => resolve(lock)), { rememberMs: DAY_MS }),
    )
    assert.deepEqual(await summary(), [['n', 'running', 2, 'x'.repeat(200)]])
    await assert.rejects(team.forgetJob('n'), { code: 'LOCKED' })
    await dying.release()
    const died = 'the process died, or lost its lock or its access to the cluster'
    assert.deepEqual(await summary(), [['n', 'failed', 2, died]])

    await team.runOnce('n', () => {}, { rememberMs: DAY_MS })
    assert.deepEqual(await summary(), [['n', 'done', 3, died]])
    const { host, pid, startedAtMs, durationMs } = (await jobs('', team))[0]!.attempt!
    assert.deepEqual([host, pid], [hostname(), process.pid])
    assert.ok(startedAtMs >= start && startedAtMs + durationMs! <= Date.now() + 1)

    await team.delete('n/done')
    assert.deepEqual(await summary(), [])
    await team.runOnce('n', () => {}, { rememberMs: DAY_MS })
    assert.deepEqual(await summary(), [['n', 'done', 1, undefined]])
    assert.deepEqual(
      [await team.forgetJob('n'), await team.forgetJob('n')],
      [{ forgotten: true }, { forgotten: false }],
    )
    assert.equal(await team.count({ prefix: '' }), 0)
  })
})
