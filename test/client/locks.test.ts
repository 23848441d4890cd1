import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { startLiveNode, type LiveNode } from '../support/live-cluster.ts'

describe('a lock', () => {
  let one: LiveNode
  let client: BalsaClient

  before(async () => {
    one = await startLiveNode()
    client = new BalsaClient({ endpoints: [one.clientAddress] })
  })
  after(async () => {
    await client.close()
    await one[Symbol.asyncDispose]()
  })

  it('ignores other keys under its name, and does not change them', async () => {
    // Some are named like future queue keys, which use their lease IDs.
    const data = Array.from({ length: 64 }, (_, i) => [`report/${i.toString(16)}`, `${i}`] as const)
    await client.putMany(data)
    const lease = await client.lease({ ttlMs: 10_000 })
    await client.put('report/2024', 'figures', { leaseId: lease.id })
    const lock = await client.lock('report', { waitMs: 0 })
    assert.equal(await client.count({ prefix: 'report/' }), 66)
    assert.equal((await client.leaderOf('report'))?.createRevision, lock.token)
    await lock.release()
    assert.equal(await client.leaderOf('report'), undefined)
    const left: string[] = []
    for await (const entry of client.scan({ prefix: 'report/' })) left.push(entry.text())
    assert.deepEqual(left.sort(), [...data.map(([, value]) => value), 'figures'].sort())
  })

  it("is lost with its key's lease, and passes to the next waiter", async () => {
    const first = await client.lock('job')
    const second = client.lock('job')
    await client.put(first.key, 'a copy has no lease')
    await using next = await second
    assert.ok(next.token > first.token)
    if (!first.signal.aborted) await once(first.signal, 'abort')
  })

  it('takes a new lease if the first ends before its key is written', async (t) => {
    const cas = client.cas.bind(client)
    const spy = t.mock.method(client, 'cas')
    spy.mock.mockImplementationOnce(async (key, expected, value, options) => {
      await client.revokeLease(options!.leaseId!)
      return cas(key, expected, value, options)
    })
    await using lock = await client.lock('late')
    assert.deepEqual([spy.mock.callCount(), lock.signal.aborted], [2, false])
  })

  it('fails with LOCKED after waitMs, and leaves the queue', async () => {
    const first = await client.lock('job')
    for (const waitMs of [0, 20]) {
      const error = { code: 'LOCKED', retryable: true, outcomeUnknown: false }
      await assert.rejects(client.lock('job', { waitMs }), error)
      await assert.rejects(client.elect('job', { waitMs }), error)
    }
    const second = client.lock('job', { waitMs: 60_000 })
    await first.release()
    await (await second).release()
    await assert.rejects(client.lock('job', { waitMs: -1 }), { code: 'INVALID_ARGUMENT', message: /waitMs/ })
  })
})
