import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { isPing } from '../../src/wire/exchange/frames.ts'
import { ClientSession } from '../../src/client/dispatch/session.ts'
import { OutcomeUnknownError } from '../../src/common/errors.ts'
import { SkewedClock } from '../support/manual-clock.ts'
import { error, FakeCluster, Outcome, result, warmCluster } from './support.ts'

describe('ClientSession', () => {
  it('numbers writes from 1', () => {
    const session = new ClientSession(7, undefined!)
    assert.equal(session.firstUnacked, 1)
    assert.deepEqual([session.take(), session.take(), session.take()], [1, 2, 3])
    assert.equal(session.firstUnacked, 1)
  })

  it('advances firstUnacked to the lowest pending sequence', () => {
    const session = new ClientSession(7, undefined!)
    for (let count = 0; count < 4; count++) session.take()
    session.settle(2)
    assert.equal(session.firstUnacked, 1)
    session.settle(1)
    assert.equal(session.firstUnacked, 3)
    session.settle(4)
    assert.equal(session.firstUnacked, 3)
    session.settle(3)
    assert.equal(session.firstUnacked, 5)
    assert.equal(session.take(), 5)
    assert.equal(session.firstUnacked, 5)
  })

  it('is full when the window is, even if writes after the first were acknowledged', () => {
    const session = new ClientSession(7, undefined!)
    for (let count = 0; count < ClientSession.WINDOW; count++) {
      assert.equal(session.full, false)
      session.take()
    }
    assert.equal(session.full, true)
    for (let sequence = 2; sequence <= ClientSession.WINDOW; sequence++) session.settle(sequence)
    assert.equal(session.full, true)
    session.settle(1)
    assert.equal(session.full, false)
    assert.equal(session.firstUnacked, ClientSession.WINDOW + 1)
  })

  it('stays correct as the window wraps around many times', () => {
    const session = new ClientSession(7, undefined!)
    const awaited: number[] = []
    let seed = 1
    for (let step = 0; step < 20_000; step++) {
      seed = (seed * 48_271) % 2_147_483_647
      if (awaited.length > 0 && (seed % 2 === 0 || session.full)) {
        session.settle(awaited.splice(seed % awaited.length, 1)[0]!)
      } else {
        awaited.push(session.take())
      }
      if (awaited.length > 0) assert.equal(session.firstUnacked, Math.min(...awaited))
    }
  })
})

describe("a client's session", () => {
  it('holds back writes beyond the window until there is room', async () => {
    const cluster = new FakeCluster()
    const { clock, n1 } = cluster
    const client = cluster.client({ timeoutMs: 60_000 })
    void client.put('warm', '')
    await clock.advance(20)
    n1.frames.length = 0
    n1.handler = () => undefined
    const puts = Array.from({ length: 3000 }, (_, index) => new Outcome(client.put(`k${index}`, '')))
    const writes = () => n1.requests.filter(({ body }) => !isPing(body)).map(({ id }) => id)
    await clock.advance(20)
    assert.equal(writes().length, 2048)
    // Responses to writes other than the first do not make room.
    const answer = (ids: number[]) =>
      n1.respond(...ids.map((id) => [id, result({ revision: 1, succeeded: true })] as [number, never]))
    const ids = writes()
    answer(ids.slice(1))
    await clock.advance(20)
    assert.equal(writes().length, 2048)
    answer(ids.slice(0, 1))
    await clock.advance(20)
    assert.equal(writes().length, 3000)
    assert.equal(n1.commands.at(-1)!.firstUnacked, 2050)
    answer(writes().slice(2048))
    await clock.advance(20)
    assert.ok(puts.every((put) => put.value))
  })

  it('stops waiting for a write that its caller abandoned', async () => {
    const cluster = new FakeCluster()
    const { clock, n1 } = cluster
    const client = cluster.client()
    void client.put('warm', '')
    await clock.advance(20)
    n1.handler = () => undefined
    const put = new Outcome(client.put('lost', '', { timeoutMs: 100 }))
    await clock.advance(110)
    assert.ok(put.error instanceof OutcomeUnknownError)
    n1.handler = n1.defaultHandler
    void client.put('next', '')
    await clock.advance(20)
    const { sequence, firstUnacked } = n1.commands.at(-1)!
    assert.deepEqual({ sequence, firstUnacked }, { sequence: 3, firstUnacked: 3 })
  })

  it('is opened once for all waiting writes, and again if the response was lost', async () => {
    const cluster = new FakeCluster()
    const { clock, n1 } = cluster
    n1.handler = () => undefined
    const client = cluster.client()
    const puts = ['a', 'b'].map((key) => new Outcome(client.put(key, '')))
    await clock.advance(20)
    assert.deepEqual(
      n1.requests.map(({ body }) => body.type),
      ['openSession'],
    )
    n1.handler = n1.defaultHandler
    n1.breakStreams()
    await clock.advance(500)
    assert.ok(puts.every((put) => put.value))
    assert.equal(cluster.store.sessions.size, 1)
  })

  it('carries only the retries of its open writes after a reconnect', async () => {
    const { client, cluster, n1 } = await warmCluster()
    n1.silent = true
    const open = new Outcome(client.put('open', ''))
    await cluster.clock.advance(20)
    n1.silent = false
    n1.breakStreams()
    const next = new Outcome(client.put('next', ''))
    await cluster.clock.advance(500)
    assert.ok(open.value && next.value)
    assert.deepEqual(cluster.store.applied, ['101/2', '102/1'])
    assert.deepEqual([...cluster.store.sessions.keys()], [102])
  })

  for (const isAbandoned of [false, true])
    it(`is replaced after a reconnect, ${isAbandoned ? 'once it is closed, if a write was abandoned' : 'in one round trip'}`, async () => {
      const { client, cluster, n1 } = await warmCluster()
      n1.handler = () => undefined
      if (isAbandoned) client.put('lost', '', { timeoutMs: 100 }).catch(() => {})
      await cluster.clock.advance(200)
      n1.breakStreams()
      n1.frames.length = 0
      client.put('next', '').catch(() => {})
      await cluster.clock.advance(200)
      assert.deepEqual(
        n1.requests.map(({ body }) => body.type),
        isAbandoned ? ['closeSession'] : ['closeSession', 'openSession'],
      )
    })

  it('is not opened for reads', async () => {
    const cluster = new FakeCluster()
    void cluster.client().get('k')
    await cluster.clock.advance(20)
    assert.deepEqual(
      cluster.n1.requests.map(({ body }) => body.type),
      ['read'],
    )
  })
})

describe('a session after a pause', () => {
  const MINUTE_MS = 60_000

  async function start() {
    const clock = new SkewedClock()
    const { client, cluster, n1 } = await warmCluster(5000, clock)
    const put = async () => {
      const outcome = new Outcome(client.put('a', 'b'))
      await clock.advance(100)
      return outcome
    }
    /** The first attempt gets no response, and its connection is reset. */
    const putOverDeadConnection = async (meanwhile?: () => unknown): Promise<void> => {
      n1.silent = true
      const outcome = await put()
      meanwhile?.()
      n1.silent = false
      n1.breakStreams()
      await clock.advance(1000)
      assert.ok(outcome.value, outcome.error?.message)
    }
    return { clock, n1, store: cluster.store, put, putOverDeadConnection }
  }

  for (const [name, monotonicMs, skewMs] of [
    ['both clocks', 12 * MINUTE_MS, 0],
    ['the wall clock', 0, 12 * MINUTE_MS],
    ['the monotonic clock', 12 * MINUTE_MS, -60 * MINUTE_MS],
  ] as const)
    it(`is replaced before the first write if it has expired by ${name}`, async () => {
      const { clock, store, putOverDeadConnection } = await start()
      await clock.advance(monotonicMs)
      clock.skewMs += skewMs
      store.sessions.clear()
      await putOverDeadConnection()
      assert.deepEqual(store.applied, ['102/1'])
    })

  it('is replaced after a brief suspension, because the machine may have been copied', async () => {
    const { clock, store, putOverDeadConnection } = await start()
    clock.skewMs += 5000
    await putOverDeadConnection()
    assert.deepEqual(store.applied, ['102/1'])
  })

  it('is closed first, even if that takes a retry', async () => {
    const { clock, store, putOverDeadConnection } = await start()
    clock.skewMs += 60 * MINUTE_MS
    await putOverDeadConnection()
    assert.deepEqual([...store.sessions.keys()], [102])
  })

  it('stays while a write is unresolved', async () => {
    const { clock, store, putOverDeadConnection } = await start()
    await putOverDeadConnection(() => (clock.skewMs += 60 * MINUTE_MS))
    assert.deepEqual(store.applied, ['101/2'])
  })

  it('stays as long as writes keep it alive', async () => {
    const { clock, store, put } = await start()
    for (let i = 0; i < 3; i++) {
      await clock.advance(8 * MINUTE_MS)
      await put()
    }
    assert.deepEqual(store.applied, ['101/2', '101/3', '101/4'])
  })

  it('is not kept alive by a refused write', async () => {
    const { clock, n1, store, put, putOverDeadConnection } = await start()
    await clock.advance(6 * MINUTE_MS)
    n1.handler = () => error('PERMISSION_DENIED', { notExecuted: true })
    await put()
    n1.handler = n1.defaultHandler
    await clock.advance(6 * MINUTE_MS)
    store.sessions.clear()
    await putOverDeadConnection()
  })
})
