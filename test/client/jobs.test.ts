import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type Lock } from '../../src/index.ts'
import { balsa } from '../cli/support/balsa.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

let node: LiveNode
let client: BalsaClient
const queued = (name: string, count: number) =>
  until(`${count} in line`, async () => (await client.count({ prefix: `${name}/` })) === count)
const cli = (...args: string[]) => balsa('--endpoints', node.clientAddress, ...args)

before(async () => {
  await allFeatures([(node = await startLiveNode())])
  client = new BalsaClient({ endpoints: [node.clientAddress] })
})
after(async () => {
  await client.close()
  await node.stop()
})

describe('a lock with permits', () => {
  it('admits that many, in order, whichever holder leaves', async () => {
    const held: Lock[] = []
    const order: number[] = []
    for (let i = 0; i < 12; i++) {
      void client.lock('pool', { permits: 3 }).then((lock) => (held.push(lock), order.push(i)))
      await queued('pool', i + 1)
    }
    await until('three holders', () => held.length === 3)
    const { locks } = JSON.parse((await cli('lock', 'ls', '--json')).text) as {
      locks: Record<string, unknown[]>[]
    }
    assert.deepEqual([locks[0]!.permits, locks[0]!.holders!.length, locks[0]!.waiterCount], [3, 3, 9])
    assert.match((await cli('lock', 'ls')).text, /(pool +holder.*\n){3}pool +waiter 1 /)
    for (let i = 3; i < 12; i++) {
      await held.splice(i % 3, 1)[0]!.release()
      await until('the next holder', () => order.length > i)
      assert.equal(held.length, 3)
    }
    assert.deepEqual(order, [...Array(12).keys()])
    await client.delete(held[1]!.key)
    await until('the loss', () => held[1]!.signal.aborted)
    assert.equal(held[0]!.signal.aborted, false)
  })

  it('refuses a caller with another number, and only that one', async () => {
    await using _semaphore = await client.lock('two', { permits: 2 })
    await using plain = await client.lock('one')
    await assert.rejects(client.lock('two'), {
      code: 'INVALID_ARGUMENT',
      message: /permits: 2, but this call has 1/,
    })
    await assert.rejects(client.lock('two', { permits: 3 }), /permits: 2, but this call has 3/)
    await assert.rejects(client.lock('one', { permits: 2 }), /permits: 1, but this call has 2/)
    assert.equal((await cli('lock', 'two', '--permits', '5', '--', process.execPath, '-v')).exitCode, 2)
    await queued('one', 1)

    // A plain waiter, such as an etcd client's, expects to be alone once it is first.
    await using lease = await client.lease({ ttlMs: 10_000 })
    await queued('two', 1)
    await client.put(`two/${BigInt(lease.id).toString(16)}`, '', { leaseId: lease.id })
    await client.delete(_semaphore.key)
    await assert.rejects(client.lock('two', { permits: 2 }), /permits: 1/)
    assert.equal(plain.signal.aborted, false)
  })

  it('does not pass a waiter with another number', async () => {
    await using _first = await client.lock('mixed', { permits: 3 })
    await using lease = await client.lease({ ttlMs: 10_000 })
    await client.put(`mixed/${BigInt(lease.id).toString(16)}`, '', { leaseId: lease.id })
    await assert.rejects(client.lock('mixed', { permits: 3, waitMs: 0 }), { code: 'LOCKED' })
    await lease.revoke()
    await using _second = await client.lock('mixed', { permits: 3 })
  })

  it('checks the number', async () => {
    for (const permits of [0, 1.5, 1001])
      await assert.rejects(client.lock('n', { permits }), /permits must be/)
    await assert.rejects(client.elect('n', { permits: 2 } as object), /unknown option permits/)
  })
})

describe('watchLeader', () => {
  it('yields each leader, and nothing for other changes', async () => {
    const stop = new AbortController()
    const seen: (string | undefined)[] = []
    const watching = (async () => {
      for await (const leader of client.watchLeader('chief', { signal: stop.signal }))
        seen.push(leader?.text())
    })()
    await until('the empty election', () => seen.length === 1)
    const first = await client.elect('chief', { value: 'a' })
    const second = client.elect('chief', { value: 'b' })
    await queued('chief', 2)
    await client.put('chief/notes', 'x')
    await first.resign()
    await (await second).resign()
    await until('the end', () => seen.length === 4)
    stop.abort()
    await watching
    assert.deepEqual(seen, [undefined, 'a', 'b', undefined])
  })
})

describe('watches and mirrors', () => {
  it('narrow their changes, and close at the end of a block', async () => {
    const handles = await (async () => {
      await using mirror = await client.mirror({ prefix: 'w/' })
      using watch = client.watch({ prefix: 'w/' }, { fromRevision: (await client.put('w/é', 'v')).revision })
      await until('both', () => mirror.connected && watch.connected)
      return [mirror, watch]
    })()
    assert.deepEqual(
      handles.map(({ connected }) => connected),
      [false, false],
    )
    for await (const change of client.watch({ key: 'w/é' }, { fromRevision: 1 })) {
      assert.equal(change.type === 'put' && change.entry.text(), 'v')
      break
    }
    assert.deepEqual(await client.namespace('w/').keyTexts({ prefix: '' }).toArray(), ['é'])
  })
})
