import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import {
  BalsaClient,
  type Bytes,
  type Entry,
  type NewValues,
  type Update,
  type UpdateMany,
  type Value,
} from '../../src/index.ts'
import { clientOnManualClock } from '../support/client-stack.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { setLimit } from '../../src/client/admin/operator-call.ts'

let node: LiveNode
let client: BalsaClient
const connect = (options = {}) => new BalsaClient({ endpoints: [node.clientAddress], ...options })
const text = async (key: string) => (await client.get(key))?.text()
const times = <T>(count: number, call: (i: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, i) => call(i)))

before(async () => {
  await allFeatures([(node = await startLiveNode())])
  client = connect()
})
after(async () => {
  await client.close()
  await node.stop()
})

describe('increment', () => {
  it('gives each concurrent call its own value, with one revision each', async () => {
    const { revision } = await client.put('start', '')
    const values = await times(300, () => client.increment('hits'))
    assert.deepEqual(
      values.sort((a, b) => a - b),
      Array.from({ length: 300 }, (_, i) => i + 1),
    )
    assert.equal((await client.get('hits'))?.modRevision, revision + 300)
    assert.equal(await client.namespace('hi').increment('ts', -301), -1)
    assert.equal(await text('hits'), '-1')
  })

  it('counts to 64 bits with a bigint, and changes nothing beyond the range of its type', async () => {
    await client.put('big', `${Number.MAX_SAFE_INTEGER}`)
    await assert.rejects(client.increment('big'), /9007199254740992 is too large for a number/)
    assert.equal(await client.increment('big', 2n ** 63n - 2n ** 53n), 2n ** 63n - 1n)
    await assert.rejects(client.increment('big', 1n), {
      code: 'INVALID_ARGUMENT',
      outcomeUnknown: false,
      message: /overflows 64 bits/,
    })
    assert.equal(await text('big'), '9223372036854775807')
    assert.equal(await client.increment('small', -(2n ** 63n)), -(2n ** 63n))
    await assert.rejects(client.increment('small', -1n), /overflows/)
    for (const by of [1.5, NaN, 2 ** 53, '1', null, 2n ** 63n])
      await assert.rejects(client.increment('big', by as number), /the amount must be/)
  })

  it('refuses a value that is not an integer', async () => {
    for (const value of [
      '',
      'one',
      '1\n',
      ' 1',
      '1.0',
      '01',
      '-0',
      '+1',
      '9223372036854775808',
      '1'.repeat(1000),
    ]) {
      await client.put('word', value)
      await assert.rejects(client.increment('word', -1n), /its value is not a 64-bit decimal integer/, value)
      assert.equal(await text('word'), value)
    }
  })

  it('gives only a new key a time to live, and keeps its lease', async () => {
    await client.increment('brief', 1, { ttlMs: 60_000 })
    const { lease } = (await client.get('brief'))!
    await client.increment('brief', 1, { ttlMs: 1 })
    await client.increment('brief')
    assert.equal((await client.get('brief'))?.lease, lease)
    assert.deepEqual(await client.revokeLease(lease!).then(() => text('brief')), undefined)
    await client.increment('hits', 1, { ttlMs: 1 })
    assert.equal((await client.get('hits'))?.lease, undefined)
  })

  it('runs in a transaction, which fails as a whole only if a failing increment would run', async () => {
    const { results } = await client.transaction({
      then: [
        { increment: 'stock', by: 5 },
        { increment: 'orders', by: 1n },
        {
          transaction: {
            if: [{ key: 'stock', value: '5' }],
            then: [{ get: 'stock' }],
            else: [{ increment: 'word' }],
          },
        },
      ],
    })
    const sums: [number, bigint] = [results[0].value, results[1].value]
    assert.deepEqual([...sums, results[2].succeeded], [5, 1n, true])
    const nested = { if: [{ key: 'stock', value: '6' }], then: [{ increment: 'word' }] }
    await assert.rejects(
      client.transaction({ then: [{ increment: 'stock' }, { transaction: nested }] }),
      /cannot add to "word"/,
    )
    await assert.rejects(
      client.transaction({ then: [{ increment: 'stock' }, { increment: 'stock' }] }),
      /changed twice/,
    )
    assert.equal(await text('stock'), '5')
  })

  it('is charged to a quota by its sum', async () => {
    const quota = { prefix: Buffer.from('q/'), maxBytes: 5, maxKeys: 0, mode: 'enforce' } as const
    await setLimit({ action: 'setQuota', quota }, { endpoints: [node.clientAddress], timeoutMs: 5000 })
    assert.equal(await client.increment('q/n', 99), 99)
    await assert.rejects(client.increment('q/n'), { reason: 'QUOTA_EXCEEDED' })
    assert.equal(await client.increment('q/n', -100), -1)
  })

  it('needs permission to read', async () => {
    await using guarded = await startLiveNode()
    await allFeatures([guarded])
    await using admin = new BalsaClient({ endpoints: [guarded.clientAddress] })
    for (const change of [
      { action: 'addUser', user: 'root', password: 'r' },
      { action: 'addUser', user: 'ann', password: 'a' },
      { action: 'addRole', role: 'blind' },
      { action: 'grantPermission', role: 'blind', range: { key: 'n' }, read: false, write: true },
      { action: 'grantRole', user: 'ann', role: 'blind' },
      { action: 'enable' },
    ] as const)
      await admin.changeAccessControl(change)
    await using ann = new BalsaClient({
      endpoints: [guarded.clientAddress],
      login: { user: 'ann', password: 'a' },
    })
    await ann.put('n', '1')
    await assert.rejects(ann.increment('n'), { code: 'PERMISSION_DENIED' })
  })
})

describe('updates from one client', () => {
  const plusOne = (entry: Entry | undefined) => `${Number(entry?.text() ?? 0) + 1}`

  it('take turns, even across namespaces, and return what they wrote', async (t) => {
    // On a real clock, a call skips its first attempt if the read is slow.
    const { client } = clientOnManualClock(node.clientAddress)
    t.after(() => client.close())
    let attempts = 0
    const inner = client.namespace('vis')
    const counted = (entry: Entry | undefined) => (attempts++, plusOne(entry))
    const results = await times(100, (i) =>
      i % 2 ? inner.update('its', counted) : client.update('visits', counted),
    )
    assert.deepEqual(
      results.map(({ value }) => value),
      Array.from({ length: 100 }, (_, i) => `${i + 1}`),
    )
    assert.equal(attempts, 199)
  })

  /** Returns a function that resolves once it has been called `count` times. */
  function meeting(count: number): () => Promise<undefined> {
    let open!: (nothing: undefined) => void
    const opened = new Promise<undefined>((resolve) => (open = resolve))
    let arrived = 0
    return () => {
      if (++arrived === count) open(undefined)
      return opened
    }
  }

  it('run side by side if they write nothing', async () => {
    const { revision } = await client.put('fresh', '')
    const meet = meeting(40)
    const results = await times(40, (i) =>
      i % 2 ? client.update('fresh', meet) : client.updateMany(['fresh'], async () => [await meet()]),
    )
    assert.ok(results.every((result) => result.revision >= revision))
    assert.equal((await client.get('fresh'))?.version, 1)
  })

  it('run side by side once a write has made theirs unneeded', async () => {
    // The first call writes, and the second finds out in its turn that this was enough.
    const meet = meeting(38)
    await times(40, (i) => client.update('stale', (entry) => (entry ? (i > 1 ? meet() : undefined) : 'new')))
    assert.equal((await client.get('stale'))?.version, 1)
  })

  it('run each function only a few times if every other write becomes unneeded', async () => {
    let runs = 0
    await times(100, (i) =>
      client.update(
        'highest',
        (entry) => (runs++, Number(entry?.text()) >= i >> 1 ? undefined : `${i >> 1}`),
      ),
    )
    assert.equal(await text('highest'), '49')
    assert.ok(runs <= 500, `${runs} runs`)
  })

  it('line up again after a slow function', async () => {
    let runs = 0
    const meet = meeting(21)
    const slow = times(20, () =>
      client.update('slow', async (entry) => (runs++, await meet(), plusOne(entry))),
    )
    await client.update('slow', plusOne)
    await meet()
    await slow
    assert.deepEqual([await text('slow'), runs], ['21', 40])
  })

  it('give up their place on a timeout or an abort, without letting others overtake', async (t) => {
    const { client, clock } = clientOnManualClock(node.clientAddress)
    t.after(() => client.close())
    const ahead = times(200, () => client.update('line', plusOne))
    const stop = new AbortController()
    const abortSoon = () => (setImmediate(() => stop.abort()), 'aborted')
    const timeOutSoon = () => (setImmediate(() => clock.pass(20)), 'late')
    const [, , last] = await Promise.all([
      assert.rejects(client.update('line', abortSoon, { signal: stop.signal }), { code: 'ABORTED' }),
      assert.rejects(client.update('line', timeOutSoon, { timeoutMs: 20 }), {
        code: 'TIMEOUT',
        outcomeUnknown: false,
      }),
      client.update('line', plusOne),
      ahead,
    ])
    assert.equal(last.value, '201')
  })

  it('have the type that their function returned', async () => {
    const word: string = (await client.update('typed', plusOne)).value
    const { value } = await client.update('typed', async () => ({ json: { count: 2 } }))
    // @ts-expect-error The function may write nothing.
    const maybe: string = (await client.update('typed', (entry) => entry?.text())).value
    const { values } = await client.updateMany(['typed', 'other'], () => [word, null])
    const pair: [string, null] | undefined = values
    assert.deepEqual([value.json.count, maybe, pair], [2, '{"count":2}', ['1', null]])
  })

  it('fit reused variables and generic wrappers', async () => {
    type Result = Promise<{ revision: number; value?: Value }>
    let result = await client.update('typed', () => 'text')
    if (result.revision > 0) result = await client.update('typed', (entry) => entry?.value ?? 'none')
    const set = <T extends Value>(value: T): Result => client.update('typed', () => value)
    assert.ok((await set('generic')).revision > result.revision)
    const apply = (key: Bytes, change: Update): Result => client.update(key, change)
    const stored: Awaited<ReturnType<BalsaClient['update']>> = await apply('typed', () => 'any')
    assert.equal(stored.value, 'any')
    const one: Pick<BalsaClient, 'update'> = {
      update: (key, change, options) => client.update(key, change, options),
    }
    assert.ok((await one.update('typed', () => '')).revision > 0)
    const applyMany = (change: UpdateMany): Promise<{ revision: number; values?: NewValues }> =>
      client.updateMany(['typed'], change)
    assert.deepEqual((await applyMany(() => ['many'])).values, ['many'])
    const many: Pick<BalsaClient, 'updateMany'> = {
      updateMany: (keys, change) => client.updateMany(keys, change),
    }
    assert.deepEqual((await many.updateMany(['typed'], () => [null])).values, [null])
  })

  it('can be nested', async () => {
    await client.update('nested', async (entry) =>
      entry ? plusOne(entry) : void (await client.update('nested', plusOne)),
    )
    assert.equal(await text('nested'), '1')
  })

  it('change several keys atomically, against other clients', async () => {
    await using other = connect()
    await client.putMany({ from: '100', to: '0', note: 'x' })
    await times(20, (i) =>
      (i % 2 ? client : other).updateMany(i % 4 < 2 ? ['from', 'to'] : ['to', 'from'], (entries) =>
        entries.map((entry) => `${Number(entry!.text()) + (entry!.keyText === 'to' ? 1 : -1)}`),
      ),
    )
    assert.deepEqual([await text('from'), await text('to')], ['80', '20'])
    const { values } = await client.updateMany(['from', 'note', 'new'], () => [undefined, null, 'y'])
    assert.deepEqual(
      [values, await text('from'), await text('note'), await text('new')],
      [[undefined, null, 'y'], '80', undefined, 'y'],
    )
    await assert.rejects(
      client.updateMany(['from', 'to'], () => ['1']),
      /one item per key/,
    )
  })

  it('retry if a key that was only read has changed, and keep leases', async () => {
    await client.put('copy', '', { ttlMs: 60_000 })
    const { lease } = (await client.get('copy'))!
    await client.updateMany(['source', 'copy'], async ([source]) => {
      if (source === undefined) await client.put('source', 'late')
      return [undefined, source?.text() ?? 'none']
    })
    assert.deepEqual([await text('copy'), (await client.get('copy'))?.lease], ['late', lease])
  })
})
