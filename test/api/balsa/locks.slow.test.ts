import assert from 'node:assert/strict'
import { after, before, describe, it, type TestContext } from 'node:test'
import { invalidCall, LockStore } from '../../../src/api/balsa/locks/store.ts'
import { EtcdStore } from '../../../src/api/etcd/store.ts'
import { BalsaClient } from '../../../src/client/client.ts'
import { setLimit } from '../../../src/client/admin/operator-call.ts'
import { jobHandle } from '../../../src/wire/unary/locks.ts'
import type { JobInfo } from '../../../src/coordination/job-record.ts'
import { withTidyValue } from '../../../src/coordination/lock-holders.ts'
import type { LockStatus } from '../../../src/wire/admin/locks.ts'
import { loadProtos } from '../../../src/wire/proto.ts'
import type { Operation, Transaction } from '../../../src/wire/types.ts'
import { PlainClient } from '../../requests/support/plain-client.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { until } from '../../support/until.ts'
import { LocksClient, queued, type Reply, tokensIn } from '../support/locks-client.ts'
import { DAY_MS } from '../../../src/common/units.ts'

const [RUN, DONE, BUSY] = ['RUN', 'DONE', 'BUSY'].map((name) => `JOB_DECISION_${name}`)
const INVALID = { error: 'INVALID_REQUEST' }

let node: LiveNode
let client: BalsaClient
let grpc: LocksClient

before(async () => {
  node = await startLiveNode()
  await allFeatures([node])
  client = new BalsaClient({ endpoints: [node.clientAddress] })
  grpc = new LocksClient([node.clientAddress])
})

after(async () => {
  grpc[Symbol.dispose]()
  await client.close()
  await node.stop()
})

async function lock(name: string, more: object = {}): Promise<Reply> {
  return grpc.call('Lock', { name, lease: await grpc.grant(), ...more })
}

async function start(id: string, more: object = {}): Promise<Reply> {
  return grpc.call('StartJob', { id, lease: await grpc.grant(), rememberMs: DAY_MS, ...more })
}

function finish({ handle }: Reply, failure?: string): Promise<Reply> {
  return grpc.call('FinishJob', { handle, succeeded: failure === undefined, failure })
}

async function listed(id: string): Promise<JobInfo> {
  for await (const job of client.jobs(id)) if (job.id === id) return job
  assert.fail(`${id} is not listed`)
}

function setQuota(prefix: string, limits: { maxKeys?: number; maxBytes?: number }): Promise<unknown> {
  const quota = { prefix: Buffer.from(prefix), maxBytes: 0, maxKeys: 0, mode: 'enforce', ...limits } as const
  return setLimit({ action: 'setQuota', quota }, { endpoints: [node.clientAddress], timeoutMs: 5000 })
}

/** Holds back the node's next matching transaction. Resolves, once that has come, to a function that runs it. */
function delay(
  t: TestContext,
  matches: (transaction: Transaction) => boolean,
): Promise<() => Promise<unknown>> {
  let isArmed = true
  return new Promise((arrived) => {
    for (const prototype of [LockStore.prototype, EtcdStore.prototype] as Pick<LockStore, 'write'>[]) {
      const { write } = prototype
      t.mock.method(prototype, 'write', function (this: LockStore, operation: Operation, caller: object) {
        const run = (): ReturnType<typeof write> => write.call(this, operation, caller)
        if (!isArmed || operation.type !== 'transaction' || !matches(operation)) return run()
        isArmed = false
        return new Promise((resolve) => arrived(() => run().then(resolve)))
      })
    }
  })
}

const isWithdrawal = ({ then }: Transaction): boolean => then[0]?.type === 'delete'

describe('Locks.Lock', () => {
  it("takes turns with the library and etcd's service", async () => {
    const first = await client.lock('turns')
    const request = { name: 'turns', lease: await grpc.grant() }
    const second = grpc.call('Lock', request)
    await queued(client, 'turns', 2)
    const third = grpc.call('EtcdLock', { name: Buffer.from('turns'), lease: await grpc.grant() })
    const tokens = await queued(client, 'turns', 3)
    await first.release()
    assert.equal((await second).token, tokens[1])
    assert.deepEqual(await grpc.call('Lock', request), await second)
    await assert.rejects(client.lock('turns', { waitMs: 0 }), { code: 'LOCKED' })
    assert.deepEqual(await grpc.call('Unlock', { ...request, token: first.token }), { released: false })
    assert.deepEqual(await grpc.call('Unlock', { ...request, token: tokens[1] }), { released: true })
    assert.deepEqual(await grpc.call('Unlock', request), { released: false })
    assert.equal((await third).error, undefined)
    assert.deepEqual(await lock('turns', { noWait: true }), { error: 'LOCKED' })
  })

  it('shares permits with the library, and leaves no key after a refusal', async () => {
    const first = await client.lock('pool', { permits: 2 })
    const second = await lock('pool', { permits: 2, noWait: true })
    assert.deepEqual(await lock('pool', { permits: 2, noWait: true }), { error: 'LOCKED' })
    for (const permits of [0, 3]) assert.deepEqual(await lock('pool', { permits }), INVALID)
    assert.deepEqual(await tokensIn(client, 'pool'), [first.token, second.token])
    const third = lock('pool', { permits: 2 })
    const tokens = await queued(client, 'pool', 3)
    await first.release()
    assert.equal((await third).token, tokens[2])
    await assert.rejects(client.lock('pool'), { code: 'INVALID_ARGUMENT' })
  })

  it('shares a lock among its readers and those of the library, in order', async () => {
    const SHARED = { mode: 'LOCK_MODE_SHARED' }
    const reader = await client.lock('book', { mode: 'shared' })
    const other = await lock('book', { ...SHARED, noWait: true })
    assert.deepEqual(await lock('book', { noWait: true }), { error: 'LOCKED' })
    const writer = client.lock('book')
    await queued(client, 'book', 3)
    assert.deepEqual(await lock('book', { ...SHARED, noWait: true }), { error: 'LOCKED' })
    const late = [lock('book', SHARED), lock('book', SHARED)]
    const tokens = await queued(client, 'book', 5)
    await Promise.all([reader.release(), client.delete(other.key!)])
    await (await writer).release()
    assert.deepEqual((await Promise.all(late)).map(({ token }) => token).sort(), tokens.slice(3).sort())
    for (const more of [{ permits: 2 }, { value: Buffer.from('v') }])
      assert.deepEqual(await lock('book', { ...SHARED, ...more }), INVALID)
  })

  it('ignores data and nested locks under its name, and overwrites nothing', async () => {
    const lease = await grpc.grant()
    const key = `data/${lease.toString(16)}`
    await client.put(key, '')
    for (let i = 0; i < 5; i++) await client.put(`data/.${i}`, Buffer.alloc(1_000_000))
    await lock('data/nested')
    assert.deepEqual(await lock('data', { lease }), INVALID)
    assert.deepEqual(await grpc.call('Unlock', { name: 'data', lease }), { released: false })
    assert.equal((await client.get(key))!.version, 1)
    const held = await lock('data', { noWait: true, value: Buffer.from('me') })
    assert.equal((await client.get(held.key!))!.text(), 'me')
    assert.deepEqual(await lock('data', { noWait: true }), { error: 'LOCKED' })
  })

  it('stops waiting when its lease or its key is gone', async () => {
    await lock('gone')
    for (const [method, error] of [
      ['RevokeLease', 'LEASE_NOT_FOUND'],
      ['Unlock', 'UNAVAILABLE'],
    ]) {
      const request = { name: 'gone', lease: await grpc.grant() }
      const waiting = grpc.call('Lock', request)
      await queued(client, 'gone', 2)
      await grpc.call(method!, request)
      assert.deepEqual(await waiting, { error })
    }
  })
})

describe('Locks.StartJob and FinishJob', () => {
  it('share attempts and the record with the library, and respond alike when repeated', async () => {
    await assert.rejects(client.runOnce('shared', () => assert.fail('first'), { rememberMs: DAY_MS }))
    const lease = await grpc.grant()
    const second = await start('shared', { lease })
    assert.deepEqual([second.decision, second.attempt], [RUN, 2])
    assert.deepEqual(await start('shared', { lease }), second)
    assert.equal((await start('shared', { noWait: true })).decision, BUSY)
    const { state, attempt } = await listed('shared')
    assert.deepEqual([state, attempt?.host, attempt?.pid], ['running', 'python-1', 7])
    assert.deepEqual(await finish(second, 'second'), { held: true })
    const third = await start('shared', { lease })
    assert.deepEqual(await finish(second, 'second'), { held: true })
    const waiting = [
      client.runOnce('shared', () => assert.fail('it is done'), { rememberMs: DAY_MS }),
      start('shared'),
    ] as const
    await queued(client, 'shared', 3)
    for (let i = 0; i < 2; i++) assert.deepEqual(await finish(third), { held: true })
    const [{ ran }, { decision, token }] = await Promise.all(waiting)
    assert.deepEqual([ran, decision, token], [false, DONE, third.token])
    const done = await listed('shared')
    assert.deepEqual(
      [done.state, done.attempt?.attempts, done.attempt?.lastFailure?.message],
      ['done', 3, 'second'],
    )
    assert.deepEqual(await tokensIn(client, 'shared'), [])
  })

  it('hold a named lock, which a finished job does not wait for', async () => {
    await client.runOnce('sunday', () => {}, { rememberMs: DAY_MS })
    const named = { lock: 'nightly', lease: await grpc.grant() }
    const monday = await start('monday', named)
    assert.equal((await start('sunday', { lock: 'nightly' })).decision, DONE)
    assert.equal((await start('tuesday', { lock: 'nightly', noWait: true })).decision, BUSY)
    assert.deepEqual(await start('tuesday', named), INVALID)
    assert.deepEqual(await tokensIn(client, 'tuesday'), [])
    assert.deepEqual(await tokensIn(client, 'nightly'), [monday.token])
    const next = client.runOnce('tuesday', () => {}, { rememberMs: DAY_MS, lock: 'nightly' })
    await queued(client, 'nightly', 2)
    assert.deepEqual(await finish(monday), { held: true })
    assert.equal((await next).ran, true)
  })

  it('record a job whose lock was lost, and let its successor finish', async () => {
    const late = await start('lost')
    await client.delete(late.key!)
    const lease = await grpc.grant()
    const next = await start('lost', { lease })
    for (let i = 0; i < 2; i++) assert.deepEqual(await finish(late), { held: false })
    assert.deepEqual(await start('lost', { lease }), next)
    assert.deepEqual(await finish(next), { held: true })
    assert.equal((await listed('lost')).token, late.token)
    assert.deepEqual(await tokensIn(client, 'lost'), [])
  })

  it('remember a job forever, or for a time after its end', async () => {
    await finish(await start('forever', { rememberMs: 0, rememberForever: true }))
    assert.equal((await listed('forever')).lease, undefined)
    const brief = await start('brief', { rememberMs: 1 })
    await until('the details to expire', async () => (await client.get('brief.balsa-job')) === undefined)
    assert.deepEqual(await finish(brief), { held: true })
    await until('the record to expire', async () => (await start('brief')).decision === RUN)
  })

  it('never trust or overwrite other data', async () => {
    await client.put('taken.balsa-job', 'mine')
    const run = await start('taken')
    await client.put('taken/done', 'mine')
    assert.deepEqual([await finish(run), await start('taken')], [INVALID, INVALID])
    const entries = await client.scan({ prefix: 'taken' }).toArray()
    assert.deepEqual(
      entries.map((entry) => entry.text()),
      ['mine', 'mine'],
    )
  })

  it('refuse a caller whose key was overwritten during its wait', async () => {
    const first = await start('overwritten')
    const lease = await grpc.grant()
    const waiting = start('overwritten', { lease })
    await queued(client, 'overwritten', 2)
    await client.put(`overwritten/${lease.toString(16)}`, 'mine', { leaseId: `${lease}` })
    await finish(first, 'failed')
    assert.deepEqual(
      [await waiting, await start('overwritten', { lease })],
      [{ error: 'UNAVAILABLE' }, INVALID],
    )
  })

  it('run without details if their key has more data than a response can hold', async (t) => {
    await client.put('bulky.balsa-job', 'mine')
    // oxlint-disable-next-line typescript/unbound-method -- the mock supplies `this`
    const { get } = LockStore.prototype
    t.mock.method(LockStore.prototype, 'get', function (this: LockStore, ...args: Parameters<typeof get>) {
      const isTooLarge = args[0].some((key) => Buffer.from('bulky.balsa-job').equals(key))
      return isTooLarge ? Promise.reject(invalidCall('the response is too large')) : get.apply(this, args)
    })
    const run = await start('bulky')
    assert.deepEqual([run.decision, run.attempt, await finish(run)], [RUN, 0, { held: true }])
  })

  it('refuse to start without a retention, or with an id that ends in a slash', async () => {
    assert.deepEqual(await start('unstated', { rememberMs: 0 }), { error: 'INVALID_REQUEST' })
    assert.deepEqual(await start('nightly/'), { error: 'INVALID_REQUEST' })
    assert.equal(await client.count({ prefix: 'unstated' }), 0)
  })

  it('finish a job that a node of 0.7.0 has started without a retention', async () => {
    const started = jobHandle.decode((await start('older/run')).handle as Uint8Array)
    const request = { ...started.request, rememberMs: 0 }
    await finish({ handle: jobHandle.encode({ ...started, request, detailsLease: 0n }) })
    const [lease] = await client.leases({ ids: [(await client.get('older/run/done'))!.lease!] })
    assert.ok(lease!.ttlMs >= DAY_MS && lease!.ttlMs < DAY_MS + 60_000)
  })

  it("skip an id that names another job's details", async () => {
    await finish(await start('item'))
    assert.equal((await start('item.balsa-job')).decision, DONE)
    assert.equal(await client.count({ prefix: 'item' }), 2)
    assert.equal((await start('absent.balsa-job')).decision, RUN)
  })

  it('leave half of a quota free of details', async () => {
    await setQuota('half/', { maxBytes: 2000 })
    const runs = await Promise.all(Array.from({ length: 10 }, (_, i) => start(`half/${i}`)))
    for (const run of runs) await finish(run, 'x'.repeat(200))
    await client.put('half/data', 'x'.repeat(990))
  })

  it('are refused by a full quota before a job, but not afterward', async () => {
    const [good, bad] = [await start('full/good'), await start('full/bad')]
    await setQuota('full/', { maxBytes: 1 })
    assert.deepEqual([await finish(good), await finish(bad, 'no room')], [{ held: true }, { held: true }])
    assert.equal((await start('full/good')).decision, DONE)
    assert.deepEqual(await start('full/bad'), { error: 'QUOTA_EXCEEDED' })
    await setQuota('tight/', { maxKeys: 1 })
    const bare = await start('tight/job')
    assert.deepEqual([bare.attempt, await finish(bare)], [0, { held: true }])
  })
})

describe('a call that overlaps with its retry', () => {
  for (const method of ['Lock', 'StartJob', 'EtcdLock', 'Campaign']) {
    it(`withdraws only a key that no retry has resumed: ${method}`, async (t) => {
      const name = `canceled ${method}`
      const holder = await client.lock(name)
      const request = {
        name: method === 'Lock' ? name : Buffer.from(name),
        id: name,
        rememberMs: DAY_MS,
        lease: await grpc.grant(),
      }
      const cancelWait = async (): Promise<number> => {
        const canceler = new AbortController()
        void grpc.call(method, request, canceler.signal)
        const [, token] = await queued(client, name, 2)
        canceler.abort()
        return token!
      }
      await cancelWait()
      await queued(client, name, 1)
      const [withdraw, token] = await Promise.all([delay(t, isWithdrawal), cancelWait()])
      await holder.release()
      assert.equal((await grpc.call(method, request)).error, undefined)
      await withdraw()
      assert.deepEqual(await tokensIn(client, name), [token])
    })
  }

  it('does not give up a busy lock that the retry has got since', async (t) => {
    const holder = await client.lock('busy')
    const request = { lease: await grpc.grant(), noWait: true }
    const first = lock('busy', request)
    const withdraw = await delay(t, isWithdrawal)
    await holder.release()
    const retry = await lock('busy', request)
    await withdraw()
    assert.deepEqual(await first, retry)
    assert.deepEqual(await tokensIn(client, 'busy'), [retry.token])
  })

  it('does not give up a job that the retry has started since', async (t) => {
    const holder = await client.lock('outer')
    const request = { lease: await grpc.grant(), lock: 'outer', noWait: true }
    const first = start('inner', request)
    const giveUp = await delay(t, (transaction) => isWithdrawal(transaction) && transaction.then.length > 1)
    await holder.release()
    const retry = await start('inner', request)
    await giveUp()
    assert.deepEqual([await first, await finish(retry)], [{ error: 'UNAVAILABLE' }, { held: true }])
  })
})

describe('the Locks service', () => {
  it('lists its holders like those of the library', async (t) => {
    const { token } = await start('listed')
    const cluster = new PlainClient(node.clientAddress, loadProtos(), 'balsa.v1.Cluster')
    t.after(() => cluster.close())
    const { locks } = await cluster.call('Locks', { prefix: Buffer.from('listed'), limit: 1 })
    const holder = withTidyValue((locks as LockStatus[])[0]!.queue[0]!, 1)
    assert.deepEqual(
      [holder.token, holder.owner?.host, holder.value],
      [token, 'python-1', Buffer.from('job')],
    )
  })

  it('refuses bad input, and writes nothing', async () => {
    const valid = { rememberMs: DAY_MS, name: 'wrong', id: 'wrong', lease: await grpc.grant() }
    const long = 'wrong'.repeat(20_000)
    const common = [
      { name: '', id: '' },
      { lease: 0 },
      { lease: '9223372036854775808' },
      { name: long, id: long },
    ]
    const mistakes = {
      Lock: [
        ...common,
        { permits: 1001 },
        { permits: 2, value: Buffer.from('v') },
        { value: Buffer.from('permits=2') },
      ],
      Unlock: common.slice(0, -1),
      StartJob: [...common, { lock: 'wrong' }, { lock: long }, { rememberMs: 1, rememberForever: true }],
      FinishJob: [{}, { handle: Buffer.from('wrong') }],
    }
    for (const [method, requests] of Object.entries(mistakes))
      for (const [i, request] of requests.entries()) {
        const { error } = await grpc.call(method, { ...valid, ...request })
        assert.match(`${error}`, /INVALID_REQUEST|REQUEST_TOO_LARGE/, `${method} ${i}`)
      }
    for (const call of [lock, start])
      assert.deepEqual(await call('wrong', { lease: 9999 }), { error: 'LEASE_NOT_FOUND' })
    assert.deepEqual(await client.scan({ prefix: 'wrong' }).toArray(), [])
  })

  it("acts with the caller's permissions, and needs none for a job's details", async () => {
    const lease = await grpc.grant()
    const { handle } = await start('theirs', { lease })
    for (const change of [
      { action: 'addUser', user: 'root', password: 'pw' },
      { action: 'addUser', user: 'app', password: 'pw' },
      { action: 'addRole', role: 'app' },
      { action: 'grantPermission', role: 'app', range: { prefix: 'ours/' }, read: true, write: true },
      { action: 'grantRole', user: 'app', role: 'app' },
      { action: 'enable' },
    ] as const)
      await client.changeAccessControl(change)
    using app = new LocksClient([node.clientAddress], 'app:pw')
    for (const method of ['Lock', 'Unlock', 'StartJob', 'FinishJob']) {
      const request = { name: 'theirs', id: 'theirs', lease, handle, rememberMs: DAY_MS }
      assert.deepEqual(await grpc.call(method, request), { error: 'UNAUTHENTICATED' }, method)
      assert.deepEqual(await app.call(method, request), { error: 'PERMISSION_DENIED' }, method)
    }
    const run = await app.call('StartJob', { id: 'ours', lease, rememberMs: DAY_MS })
    assert.deepEqual(await app.call('FinishJob', { handle: run.handle, succeeded: true }), { held: true })
    assert.equal((await app.call('StartJob', { id: 'ours', lease, rememberMs: DAY_MS })).decision, DONE)
  })
})
