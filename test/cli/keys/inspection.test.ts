import assert from 'node:assert/strict'
import { hostname } from 'node:os'
import { after, before, describe, it } from 'node:test'
import { setLimit } from '../../../src/client/admin/operator-call.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'

interface ListedLock {
  readonly key: string
  readonly kind: string | null
  readonly holder: Record<string, unknown>
  readonly holders: unknown[]
  readonly waiterCount: number
  readonly waiters: Record<string, unknown>[]
}

describe('balsa du and balsa lock ls', () => {
  let cluster: LiveCluster
  const run = (...args: string[]) =>
    balsa('--endpoints', cluster.addresses.join(), '--timeout', '1m', ...args)
  const self = `${hostname()} (pid ${process.pid})`

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'inspection')
    await cluster.client.putMany([
      ['app/a/1', 'x'.repeat(93)],
      ['app/a/2', 'xxx'],
      ['app/b:1', 'xxx'],
      ['app/c.1', 'x'],
    ])
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('du lists children, the rest, the largest keys and the quotas that apply', async () => {
    for (const prefix of ['app/', 'other/']) {
      const quota = { prefix: Buffer.from(prefix), maxBytes: 0, maxKeys: 8, mode: 'enforce' } as const
      await setLimit({ action: 'setQuota', quota }, { endpoints: cluster.addresses, timeoutMs: 60_000 })
    }
    assert.equal(
      (await run('du', 'app/', '--limit', '2', '--largest', '1')).text,
      [
        'keys   size  history  versions  name',
        '   2  110 B      0 B         0  app/a/',
        '   1   10 B      0 B         0  app/b:',
        '   1    8 B      0 B         0  (1 more)',
        '   4  128 B      0 B         0  (total)',
        '',
        ' size  largest keys',
        '100 B  app/a/1',
        '',
        'used    keys   size  quota',
        ' 50%  4 of 8  128 B  app/',
        '',
      ].join('\n'),
    )
  })

  it('du takes other separators, and prints JSON', async () => {
    const { text } = await run('du', 'app/c', '--separator', '.', '--json')
    const usage = { keys: 1, bytes: 8, versions: 0, historyBytes: 0 }
    assert.deepEqual((JSON.parse(text) as { children: unknown }).children, [
      { key: 'app/c.', encoding: 'utf8', ...usage, isKey: false, isTruncated: false },
    ])
    const { exitCode, errors } = await run('du', '--hex', '--separator', ' ')
    assert.equal(exitCode, 2)
    assert.match(errors, /separators/)
  })

  it('lock ls names holders and waiters, and leaves values alone', async () => {
    const { client } = cluster
    await using lock = await client.lock('ls/job')
    await using leadership = await client.elect('ls/vote', { value: 'me' })
    // This is how etcd's clients join.
    await using lease = await client.lease({ ttlMs: 60_000 })
    await client.put(`ls/job/${BigInt(lease.id).toString(16)}`, '', { leaseId: lease.id })
    const { locks } = JSON.parse((await run('lock', 'ls', '--prefix', 'ls/', '--json')).text) as {
      locks: ListedLock[]
    }
    assert.deepEqual(
      locks.map(({ key, kind, holder: { host, pid, token, value } }) => [key, kind, host, pid, token, value]),
      [
        ['ls/job', 'lock', hostname(), process.pid, lock.token, ''],
        ['ls/vote', 'election', hostname(), process.pid, leadership.token, 'me'],
      ],
    )
    const [waiter] = locks[0]!.waiters
    assert.deepEqual(
      [waiter!['lease'], waiter!['host'], Number(waiter!['leftMs']) > 0],
      [lease.id, null, true],
    )
    assert.match(
      (await run('lock', 'ls')).text,
      /^name .*\nls\/job +holder .*\nls\/job +waiter 1 +- .*\nls\/vote +leader .* me\n$/,
    )
    const limited = await run('lock', 'ls', '--limit', '1', '--waiters', '0')
    assert.match(limited.text, /\nls\/job +1 more\n$/)
    assert.match(limited.errors, /there are more/)
  })

  it('lock ls lists all holders of the largest semaphore, and its waiters', async () => {
    const { client } = cluster
    await using _first = await client.lock('pool', { permits: 1000 })
    const leases = await Promise.all(Array.from({ length: 1011 }, () => client.lease({ ttlMs: 60_000 })))
    await Promise.all(
      leases.map(({ id }) => client.put(`pool/${BigInt(id).toString(16)}`, 'permits=1000', { leaseId: id })),
    )
    const { locks } = JSON.parse((await run('lock', 'ls', '--prefix', 'pool', '--json')).text) as {
      locks: ListedLock[]
    }
    assert.deepEqual(
      [locks[0]!.holders.length, locks[0]!.waiters.length, locks[0]!.waiterCount],
      [1000, 10, 12],
    )
    const { text, errors } = await run('lock', 'ls', '--prefix', 'pool', '--waiters', '0')
    assert.equal(text.match(/ holder /g)?.length, 1000)
    assert.match(text, / 1,000 of 1,000 held\n[^=]*\npool +12 more\n$/)
    assert.match(errors, /some waiters are not listed/)
  })

  it('lock --mode shared runs beside a reader, and lock ls shows the modes', async () => {
    await using _reader = await cluster.client.lock('book', { mode: 'shared' })
    const tryLock = async (...flags: string[]) =>
      (await run('lock', 'book', ...flags, '--wait', '0s', '--', process.execPath, '-e', '')).exitCode
    const { text } = await run('lock', 'ls', '--prefix', 'book')
    assert.match(text, /^name +state +mode .*\nbook +holder +shared [^:]*\n$/)
    assert.match((await run('lock', 'ls', '--prefix', 'book', '--json')).text, /"mode": ?"shared"/)
    assert.equal(await tryLock('--mode', 'shared'), 0)
    assert.equal(await tryLock(), 75)
    assert.equal(await tryLock('--mode', 'shared', '--permits', '2'), 2)
  })

  it('LOCKED says that a semaphore has several holders', async () => {
    await using _first = await cluster.client.lock('pair', { permits: 2 })
    await using _second = await cluster.client.lock('pair', { permits: 2 })
    await assert.rejects(cluster.client.lock('pair', { permits: 2, waitMs: 0 }), {
      message: `lock "pair" is held by ${self}, the first of up to 2 holders`,
    })
  })

  it('a lock can be named ls, and LOCKED names the holder', async () => {
    assert.equal((await run('lock', 'ls', process.execPath, 'no-such-script')).exitCode, 1)
    await using _lock = await cluster.client.lock('ls')
    const { exitCode, errors } = await run('lock', 'ls', '--wait', '0s', '--', process.execPath, '-v')
    assert.equal(exitCode, 75)
    assert.ok(errors.includes(`lock "ls" is held by ${self}`), errors)
  })

  it('LOCKED finds the holder of a long queue', async () => {
    const { client } = cluster
    await using _leadership = await client.elect('long')
    const leases = await Promise.all(Array.from({ length: 250 }, () => client.lease({ ttlMs: 60_000 })))
    await Promise.all(
      leases.map(({ id }) => client.put(`long/${BigInt(id).toString(16)}`, '', { leaseId: id })),
    )
    await assert.rejects(client.elect('long', { waitMs: 0 }), {
      message: `election "long" is led by ${self}`,
    })
  })
})
