import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { Etcd3 } from 'etcd3'
import { TestCluster, type TestNode } from '../../test/support/cluster.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { until } from '../../test/support/until.ts'
import { ETCD_TIMING, startNode, type Checks, type Suite } from './suite.ts'

/** Exercises every part of the `etcd3` npm client the way applications use it. */
export const etcd3: Suite = {
  name: 'etcd3',
  needs: 'nothing',
  async run(checks) {
    await using cluster = await startNode()
    await testClient(cluster.nodes[0]!, checks)
  },
}

/** The same through a follower. etcd clients stick to one node and expect it to behave like the leader. */
export const etcd3AtFollower: Suite = {
  name: 'follower',
  needs: 'nothing',
  async run(checks) {
    await using cluster = await TestCluster.start({ nodes: 3, ...ETCD_TIMING })
    const leader = await cluster.leader()
    await testClient(cluster.othersThan(leader.id)[0]!, checks)
    assert.equal((await cluster.leader()).id, leader.id, 'the leader changed during the test')
  },
}

async function testClient({ clientAddress }: TestNode, checks: Checks): Promise<void> {
  const url = `http://${clientAddress}`
  const client = new Etcd3({ hosts: url })
  /** Each check starts with an empty store and times out after ten seconds. */
  const check: Check = (name, attempt) =>
    checks.check(name, async () => {
      await client.delete().all()
      const late = new AbortController()
      const timeout = setTimeout(10_000, undefined, { signal: late.signal })
      const failure = timeout.then(() => assert.fail('timed out after ten seconds'))
      await Promise.race([attempt(), failure]).finally(() => late.abort())
    })
  await testReads(client, check)
  await testWrites(client, check)
  await testTransactions(client, check)
  await testWatches(client, check)
  await testLeases(client, check)
  await testCoordination(client, check)
  await testMaintenance(client, check)
  await testConnections(client, url, check)
  client.close()
}

type Check = (name: string, attempt: () => Promise<unknown>) => ReturnType<Checks['check']>

async function testReads(client: Etcd3, check: Check): Promise<void> {
  await check('get: a missing key is null', async () => assert.equal(await client.get('none'), null))
  await check('get: string, number, buffer, JSON, exists', async () => {
    const bytes = Buffer.from([0, 255, 7])
    await client.put('n').value(12)
    await client.put('j').value('{"a":[1]}')
    await client.put('b').value(bytes)
    assert.equal(await client.get('n').string(), '12')
    assert.equal(await client.get('n').number(), 12)
    assert.deepEqual(await client.get('j').json(), { a: [1] })
    assert.deepEqual(await client.get('b').buffer(), bytes)
    assert.equal(await client.get('b').exists(), true)
    assert.equal(await client.get('x').exists(), false)
  })
  await check('get: keys are bytes', async () => {
    const key = Buffer.from([0xff, 0, 0x80])
    await client.put(key).value('odd')
    assert.equal(await client.get(key).string(), 'odd')
    assert.deepEqual(await client.getAll().all().keyBuffers(), [key])
  })
  await check('get: at an older revision', async () => {
    const { header } = await client.put('a').value('old')
    await client.put('a').value('new')
    await client.put('b').value('later')
    assert.equal(await client.get('a').revision(header.revision), 'old')
    assert.deepEqual(await client.getAll().revision(header.revision).strings(), { a: 'old' })
  })
  await check('get: a future revision', () => assertRejects(client.get('a').revision(1e9), /future revision/))
  await check('all: by prefix, by range, everything', async () => {
    await fill(client, 4, 'a')
    await fill(client, 2, 'b')
    assert.deepEqual(Object.keys(await client.getAll().prefix('a').strings()), ['a0', 'a1', 'a2', 'a3'])
    assert.deepEqual(await client.getAll().inRange({ start: 'a3', end: 'b1' }).keys(), ['a3', 'b0'])
    assert.equal((await client.getAll().all().keys()).length, 6)
    assert.equal(await client.getAll().prefix('b').count(), 2)
    assert.equal(await client.getAll().prefix('none').count(), 0)
  })
  await check('all: a limit reports that there are more keys', async () => {
    await fill(client, 5)
    const { kvs, more, count } = await client.getAll().prefix('k').limit(2).exec()
    assert.deepEqual([kvs.length, more, count], [2, true, '5'])
  })
  for (const [target, order, keys] of [
    ['Key', 'Descend', 'cba'],
    ['Value', 'Ascend', 'bca'],
    ['Version', 'Descend', 'bac'],
    ['Mod', 'Ascend', 'acb'],
    ['Create', 'Ascend', 'abc'],
  ] as const)
    await check(`all: sorted by ${target}, ${order}`, async () => {
      for (const pair of ['a3', 'b0', 'b0', 'a3', 'c2', 'b1']) await client.put(pair[0]!).value(pair[1]!)
      assert.equal((await client.getAll().all().sort(target, order).keys()).join(''), keys)
    })
  await check('all: filters by minimum and maximum revision', async () => {
    await client.put('a').value('1')
    const { header } = await client.put('b').value('2')
    await client.put('c').value('3')
    const revision = Number(header.revision)
    assert.deepEqual(await client.getAll().all().minModRevision(revision).keys(), ['b', 'c'])
    assert.deepEqual(await client.getAll().all().maxCreateRevision(revision).keys(), ['a', 'b'])
  })
  await check('all: numbers, buffers, JSON', async () => {
    await client.put('n1').value(1)
    await client.put('n2').value(2)
    assert.deepEqual(await client.getAll().prefix('n').numbers(), { n1: 1, n2: 2 })
    assert.deepEqual(await client.getAll().prefix('n').json(), { n1: 1, n2: 2 })
    assert.equal((await client.getAll().prefix('n').buffers()).n1!.toString(), '1')
  })
  await check('all: stale reads are allowed', async () => {
    await client.put('a').value('1')
    await until('the write', async () => (await client.get('a').serializable(true)) === '1')
  })
}

async function testWrites(client: Etcd3, check: Check): Promise<void> {
  await check('put: versions and revisions increase', async () => {
    const first = await client.put('a').value('1')
    const second = await client.put('a').value('2')
    const [kv] = (await client.get('a').exec()).kvs
    assert.equal(Number(second.header.revision), Number(first.header.revision) + 1)
    assert.equal(kv!.version, '2')
    assert.equal(kv!.create_revision, first.header.revision)
    assert.equal(kv!.mod_revision, second.header.revision)
  })
  await check('put: returns the previous value', async () => {
    await client.put('a').value('1')
    const before = await client.put('a').value('2').getPrevious()
    assert.equal(before.value.toString(), '1')
    assert.ok(before.header.revision)
  })
  await check('put: touch keeps the value and increments the version', async () => {
    await client.put('a').value('1')
    await client.put('a').touch()
    const [kv] = (await client.get('a').exec()).kvs
    assert.deepEqual([kv!.value.toString(), kv!.version], ['1', '2'])
  })
  await check('put: touch requires an existing key', () =>
    assertRejects(client.put('none').touch(), /key not found/),
  )
  await check('put: an empty value and a 1 MB value', async () => {
    await client.put('e').value('')
    assert.equal(await client.get('e').string(), '')
    assert.equal(await client.get('e').exists(), true)
    const big = Buffer.alloc(1 << 20, 'x')
    await client.put('big').value(big)
    assert.ok(big.equals((await client.get('big').buffer())!))
  })
  await check('put: an empty key is refused', () =>
    assertRejects(client.put('').value('x'), /key is not provided|empty/i),
  )
  await check('delete: a key, a prefix, a range; how many, and which', async () => {
    await fill(client, 5)
    assert.equal((await client.delete().key('k0')).deleted, '1')
    assert.equal((await client.delete().key('k0')).deleted, '0')
    const deleted = await client.delete().inRange({ start: 'k1', end: 'k3' }).getPrevious()
    assert.deepEqual(
      deleted.map(({ value }) => value.toString()),
      ['v1', 'v2'],
    )
    assert.equal((await client.delete().prefix('k')).deleted, '2')
  })
  await check('delete: a recreated key starts over', async () => {
    await fill(client, 1)
    await client.delete().key('k0')
    await fill(client, 1)
    assert.equal((await client.get('k0').exec()).kvs[0]!.version, '1')
  })
  await check('namespaces: are isolated', async () => {
    const team = client.namespace('team/')
    const inner = team.namespace('x/')
    await team.put('a').value('1')
    await inner.put('b').value('2')
    await client.put('a').value('out')
    assert.equal(await team.get('a'), '1')
    assert.deepEqual(await team.getAll().all().keys(), ['a', 'x/b'])
    assert.deepEqual(await inner.getAll().strings(), { b: '2' })
    await team.delete().all()
    assert.deepEqual(await client.getAll().all().strings(), { a: 'out' })
  })
}

async function testTransactions(client: Etcd3, check: Check): Promise<void> {
  await check('if: then or else, with responses', async () => {
    await client.put('a').value('1')
    const won = await client
      .if('a', 'Value', '==', '1')
      .then(client.put('a').value('2'), client.get('a'))
      .else(client.get('a'))
      .commit()
    assert.equal(won.succeeded, true)
    assert.equal(won.responses[1]!.response_range.kvs[0]!.value.toString(), '2')
    const lost = await client
      .if('a', 'Value', '==', '1')
      .then(client.put('a').value('3'))
      .else(client.get('a'))
      .commit()
    assert.equal(lost.succeeded, false)
    assert.equal(lost.responses[0]!.response_range.kvs[0]!.value.toString(), '2')
  })
  for (const [column, comparator, value, holds] of [
    ['Version', '>', 1, true],
    ['Version', '<', 2, false],
    ['Create', '==', 0, false],
    ['Value', '!=', 'x', true],
    ['Mod', '>', 0, true],
    ['Lease', '==', 0, true],
  ] as const)
    await check(`if: ${column} ${comparator} ${value}`, async () => {
      await client.put('a').value('1')
      await client.put('a').value('1')
      const { succeeded } = await client.if('a', column, comparator, value).then(client.get('a')).commit()
      assert.equal(succeeded, holds)
    })
  await check('if: several conditions and a delete', async () => {
    await fill(client, 3)
    const { succeeded, responses } = await client
      .if('k0', 'Value', '==', 'v0')
      .and('k1', 'Value', '==', 'v1')
      .then(client.delete().prefix('k'))
      .commit()
    assert.equal(succeeded, true)
    assert.equal(responses[0]!.response_delete_range.deleted, '3')
  })
  await check('if: a duplicate key is refused', () => {
    const both = [client.put('a').value('1'), client.put('a').value('2')]
    return assertRejects(
      client
        .if('a', 'Create', '==', 0)
        .then(...both)
        .commit(),
      /duplicate key/,
    )
  })
  await check('if: one of twenty concurrent creates wins', async () => {
    const create = (i: number) =>
      client.if('one', 'Create', '==', 0).then(client.put('one').value(i)).commit()
    const all = await Promise.all(Array.from({ length: 20 }, (_, i) => create(i)))
    assert.equal(all.filter(({ succeeded }) => succeeded).length, 1)
  })
  await check('stm: forty concurrent increments', async () => {
    await client.put('sum').value(0)
    const increment = () =>
      client.stm({ retries: 1000 }).transact(async (tx) => {
        await tx.put('sum').value((await tx.get('sum').number())! + 1)
      })
    await Promise.all(Array.from({ length: 40 }, increment))
    assert.equal(await client.get('sum').number(), 40)
  })
  await check('stm: reads its own writes, deletes', async () => {
    await fill(client, 2)
    await client.stm().transact(async (tx) => {
      await tx.put('k0').value('new')
      assert.equal(await tx.get('k0'), 'new')
      await tx.delete().key('k1')
    })
    assert.deepEqual(await client.getAll().all().strings(), { k0: 'new' })
  })
}

async function testWatches(client: Etcd3, check: Check): Promise<void> {
  await check('watch: puts and deletes, in order', async () => {
    const watcher = await client.watch().prefix('w/').create()
    const seen: string[] = []
    watcher.on('put', ({ key, value }) => seen.push(`+${key.toString()}=${value.toString()}`))
    watcher.on('delete', ({ key }) => seen.push(`-${key.toString()}`))
    await client.put('w/a').value('1')
    await client.put('other').value('x')
    await client.put('w/b').value('2')
    await client.delete().key('w/a')
    await until('three events', () => seen.length >= 3)
    assert.deepEqual(seen, ['+w/a=1', '+w/b=2', '-w/a'])
    await watcher.cancel()
  })
  await check('watch: from a revision, with previous values', async () => {
    const { header } = await client.put('a').value('1')
    await client.put('a').value('2')
    const watcher = client.watch().key('a').startRevision(header.revision).withPreviousKV().watcher()
    const seen: [value: string, before?: string][] = []
    watcher.on('put', ({ value }, before) => seen.push([value.toString(), before?.value?.toString()]))
    await until('two events', () => seen.length >= 2)
    assert.deepEqual(
      seen.map(([value]) => value),
      ['1', '2'],
    )
    assert.equal(seen[1]![1], '1')
    await watcher.cancel()
  })
  await check('watch: only deletes', async () => {
    const watcher = await client.watch().prefix('w').only('delete').create()
    const seen: string[] = []
    watcher.on('data', ({ events }) => seen.push(...events.map(({ type }) => type)))
    await client.put('w').value('1')
    await client.delete().key('w')
    await until('the delete', () => seen.length > 0)
    assert.deepEqual(seen, ['Delete'])
    await watcher.cancel()
  })
  await check('watch: fifty on one stream; none after cancel', async () => {
    const keys = Array.from({ length: 50 }, (_, i) => `f${i}`)
    const watchers = await Promise.all(keys.map((key) => client.watch().key(key).create()))
    const received = new Set<string>()
    watchers.forEach((watcher) => watcher.on('put', ({ key }) => received.add(key.toString())))
    await Promise.all(keys.map((key) => client.put(key).value('x')))
    await until('fifty events', () => received.size === 50)
    await watchers[0]!.cancel()
    received.clear()
    await client.put('f0').value('y')
    await client.put('f1').value('y')
    await until('the later event', () => received.has('f1'))
    assert.equal(received.has('f0'), false)
    await Promise.all(watchers.slice(1).map((watcher) => watcher.cancel()))
  })
}

async function testLeases(client: Etcd3, check: Check): Promise<void> {
  await check('lease: keys are deleted when it is revoked', async () => {
    const lease = client.lease(20)
    await lease.put('l').value('1')
    assert.notEqual((await client.get('l').exec()).kvs[0]!.lease, '0')
    await lease.revoke()
    assert.equal(await client.get('l'), null)
  })
  await check('lease: keys are deleted when it expires', async () => {
    const lease = client.lease(2, { autoKeepAlive: false })
    await lease.put('l').value('1')
    const startedAt = performance.now()
    await until('the key to expire', async () => !(await client.get('l').exists()))
    const ms = performance.now() - startedAt
    assert.ok(ms > 1500 && ms < 6000, `${ms} ms`)
  })
  await check('lease: is kept', async () => {
    const lease = client.lease(2)
    await lease.put('l').value('1')
    await setTimeout(4500)
    assert.equal(await client.get('l'), '1')
    await lease.revoke()
  })
  await check('lease: a keep-alive returns the TTL; a lost lease is reported', async () => {
    const lease = client.lease(30)
    const ID = await lease.grant()
    assert.equal(Number((await lease.keepaliveOnce()).TTL), 30)
    const lost = once(lease, 'lost')
    await client.leaseClient.leaseRevoke({ ID })
    await assertRejects(lease.keepaliveOnce(), /lease/i)
    await lost
  })
  await check('lease: a put with an unknown lease', () =>
    assertRejects(client.put('a').value('1').lease('123456789'), /lease not found/),
  )
  await check('lease: a put without a lease detaches the key', async () => {
    const lease = client.lease(20)
    await lease.put('l').value('1')
    await client.put('l').value('2')
    await lease.revoke()
    assert.equal(await client.get('l'), '2')
  })
  await check('lease: ignoreLease keeps the key attached', async () => {
    const lease = client.lease(20)
    await lease.put('l').value('1')
    await client.put('l').value('2').ignoreLease()
    await lease.revoke()
    assert.equal(await client.get('l'), null)
  })
}

async function testCoordination(client: Etcd3, check: Check): Promise<void> {
  await check('lock: a second attempt fails, then succeeds after release', async () => {
    const [first, second] = [client.lock('m').ttl(10), client.lock('m').ttl(10)]
    await first.acquire()
    await assertRejects(second.acquire(), /lock/i)
    await first.release()
    await second.acquire()
    await second.release()
  })
  await check('lock: do() releases, even after an error', async () => {
    await assertRejects(
      client.lock('m').do(() => assert.fail('inside')),
      /inside/,
    )
    assert.equal(await client.lock('m').do(() => 7), 7)
  })
  await check('election: candidates lead in order of arrival', async () => {
    const election = client.election('boss', 5)
    const first = election.campaign('a')
    await once(first, 'elected')
    const second = election.campaign('b')
    const turn = once(second, 'elected')
    await until(
      'the second candidate to campaign',
      async () => (await client.getAll().prefix('election/boss/').count()) === 2,
    )
    assert.equal(await election.leader(), 'a')
    await first.resign()
    await turn
    assert.equal(await election.leader(), 'b')
    await second.proclaim('b2')
    assert.equal(await election.leader(), 'b2')
    await second.resign()
  })
  await check('election: observers see each leader', async () => {
    const election = client.election('boss2', 5)
    const campaign = election.campaign('a')
    await campaign.wait()
    const observer = await election.observe()
    assert.equal(observer.leader(), 'a')
    const change = once(observer, 'change')
    await campaign.proclaim('a2')
    assert.deepEqual(await change, ['a2'])
    await observer.cancel()
    await campaign.resign()
  })
}

async function testMaintenance(client: Etcd3, check: Check): Promise<void> {
  await check('maintenance: status, members, alarms, hash', async () => {
    const { version, dbSize, leader } = await client.maintenance.status()
    assert.match(version, /^3\.\d+\.\d+/)
    assert.ok(Number(dbSize) > 0)
    assert.notEqual(Number(leader), 0)
    assert.ok((await client.cluster.memberList({})).members.length >= 1)
    const { alarms } = await client.maintenance.alarm({ action: 'Get', memberID: 0, alarm: 'None' })
    assert.deepEqual(alarms, [])
    assert.ok(Number.isFinite((await client.maintenance.hash()).hash))
  })
  await check('compaction: older revisions are gone', async () => {
    const { header: first } = await client.put('a').value('1')
    await client.put('a').value('2')
    const { header: last } = await client.put('a').value('3')
    await client.kv.compact({ revision: last.revision, physical: true })
    await assertRejects(client.get('a').revision(first.revision), /compacted/)
    assert.equal(await client.get('a'), '3')
  })
}

async function testConnections(client: Etcd3, url: string, check: Check): Promise<void> {
  const logIn = (username: string, password: string) =>
    new Etcd3({ hosts: url, auth: { username, password } })
  await check('roles and users: range permissions, login and cleanup', async () => {
    const role = await client.role('r1').create()
    const user = await client.user('u1').create('secret')
    await client.role('root').create()
    const root = await client.user('root').create('pw')
    await root.addRole('root')
    await role.grant({ permission: 'Readwrite', range: client.range({ prefix: 'u1/' }) })
    await user.addRole(role)
    assert.deepEqual(
      (await user.roles()).map(({ name }) => name),
      ['r1'],
    )
    assert.equal((await role.permissions())[0]!.permission, 'Readwrite')
    await client.auth.authEnable()
    const admin = logIn('root', 'pw')
    const one = logIn('u1', 'secret')
    const wrong = logIn('u1', 'wrong')
    try {
      await one.put('u1/a').value('1')
      assert.equal(await one.get('u1/a'), '1')
      await assertRejects(one.put('u2/a').value('1'), /permission denied/i)
      await assertRejects(wrong.get('u1/a').string(), /authentication failed|invalid/i)
      await assertRejects(client.get('u1/a').string(), /user name is empty|not authenticated|permission/i)
    } finally {
      await admin.auth.authDisable()
    }
    await user.delete()
    await role.delete()
    await root.delete()
    for (const each of [admin, one, wrong]) each.close()
  })
  await check('two hosts: an unreachable one is tolerated', async () => {
    const [nobody] = await reservePorts(1)
    const two = new Etcd3({ hosts: [`http://127.0.0.1:${nobody}`, url] })
    const again = <T>(attempt: () => Promise<T>): Promise<T> => attempt().catch(attempt)
    await again(async () => two.put('a').value('1'))
    assert.equal(await again(() => two.get('a').string()), '1')
    two.close()
  })
}

async function fill(client: Etcd3, count: number, prefix = 'k'): Promise<void> {
  for (let i = 0; i < count; i++) await client.put(`${prefix}${i}`).value(`v${i}`)
}

/** Asserts that the promise rejects with an error that matches `pattern`. */
function assertRejects(promise: unknown, pattern: RegExp): Promise<void> {
  return assert.rejects(
    async () => await promise,
    ({ name, message }: Error) => {
      assert.match(`${name} ${message}`, pattern)
      return true
    },
  )
}
