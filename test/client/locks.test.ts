import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type Lock } from '../../src/index.ts'
import { startLiveNode, type LiveNode } from '../support/live-cluster.ts'
import { depsOf } from '../../src/client/client.ts'
import { DAY_MS } from '../../src/common/units.ts'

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

  it('is shared by any number of readers, which neither starve a writer nor are starved', async () => {
    const read = (options = {}) => client.lock('book', { mode: 'shared', ...options })
    const readers = await Promise.all(Array.from({ length: 40 }, () => read({ waitMs: 0 })))
    await assert.rejects(client.lock('book', { waitMs: 0 }), { code: 'LOCKED' })
    const order: string[] = []
    // A client's writes are applied in order, and so are its requests for a lock.
    const queue = (name: string, waiting: Promise<Lock>) => waiting.finally(() => order.push(name))
    const writer = queue('writer', client.lock('book'))
    await assert.rejects(read({ waitMs: 50 }), { code: 'LOCKED' })
    const late = [queue('reader', read()), queue('reader', read())]
    const last = queue('last writer', client.lock('book'))
    for (const reader of readers) {
      assert.deepEqual(order, [])
      await reader.release()
    }
    const written = await writer
    assert.deepEqual(order, ['writer'])
    await written.release()
    const together = await Promise.all(late)
    assert.deepEqual(order, ['writer', 'reader', 'reader'])
    await Promise.all(together.map((lock) => lock.release()))
    await (await last).release()
  })

  it('has no mode together with permits, in an election or in a job', async () => {
    const calls = [
      client.lock('book', { mode: 'shared', permits: 2 }),
      client.lock('book', { mode: 'read' as never }),
      client.elect('book', { mode: 'shared' } as never),
      client.runOnce('book', () => {}, { rememberMs: DAY_MS, mode: 'shared' } as never),
    ]
    await Promise.all(calls.map((call) => assert.rejects(call, { code: 'INVALID_ARGUMENT' })))
    await using _ = await client.elect('vote', { value: 'balsa:shared' })
    await assert.rejects(client.elect('vote', { value: 'balsa:shared', waitMs: 0 }), { code: 'LOCKED' })
  })

  it("is lost with its key's lease, and passes to the next waiter", async () => {
    const first = await client.lock('job')
    const second = client.lock('job')
    await client.put(first.key, 'a copy has no lease')
    await using next = await second
    assert.ok(next.token > first.token)
    if (!first.signal.aborted) await once(first.signal, 'abort')
  })

  for (const isRevoked of [false, true])
    it(`joins again if its lease is granted late${isRevoked ? ', and has ended by then' : ''}`, async (t) => {
      const { leases } = depsOf(client)
      const grant = leases.grantAs.bind(leases)
      const spy = t.mock.method(leases, 'grantAs')
      spy.mock.mockImplementationOnce(async (...args) => {
        await client.get('late')
        const lease = await grant(...args)
        if (isRevoked) await client.revokeLease(lease.id)
        return lease
      })
      await using lock = await client.lock('late')
      assert.deepEqual([spy.mock.callCount(), lock.signal.aborted], [isRevoked ? 2 : 1, false])
    })

  it('finds a holder behind many other keys', async () => {
    await client.putMany(Array.from({ length: 20 }, (_, i) => [`hidden/0${i}`, ''] as const))
    await using _holder = await client.lock('hidden')
    await assert.rejects(client.lock('hidden', { waitMs: 0 }), { code: 'LOCKED' })
  })

  it('grants a permit despite large values under its name', async () => {
    await client.put('large/data', 'x'.repeat(100_000))
    assert.equal(await client.lock('large', () => 7, { permits: 2 }), 7)
  })

  it('does not overwrite data that has the key of its lease', async (t) => {
    const { leases } = depsOf(client)
    const grant = leases.grantAs.bind(leases)
    t.mock.method(leases, 'grantAs').mock.mockImplementationOnce((id, ...rest) => {
      void client.put(`taken/${id.toString(16)}`, 'data')
      return grant(id, ...rest)
    })
    await client.lock('taken', () => {})
    assert.equal((await client.scan({ prefix: 'taken/' }).toArray())[0]?.text(), 'data')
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
