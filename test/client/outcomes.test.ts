import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { describe, it } from 'node:test'
import {
  AbortedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  ResourceExhaustedError,
  SessionExpiredError,
  TimeoutError,
  UnavailableError,
} from '../../src/common/errors.ts'
import { error, FakeCluster, Outcome, result, warmCluster } from './support.ts'

describe('the outcome of a call', () => {
  it('is a definite TIMEOUT for a read that gets no response', async () => {
    const { clock, client, n1 } = await warmCluster(500)
    n1.handler = () => undefined
    const get = new Outcome(client.get('k'))
    await clock.advance(499)
    assert.equal(get.settled, false)
    await clock.advance(10)
    assert.ok(get.error instanceof TimeoutError)
    assert.equal(get.error.outcomeUnknown, false)
  })

  it('is OUTCOME_UNKNOWN for a write that was sent but got no response in time', async () => {
    const { clock, client, n1 } = await warmCluster(500)
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(510)
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.equal(put.error.outcomeUnknown, true)
  })

  it('is a definite UNAVAILABLE, with the reason, for a write that was never sent', async () => {
    const cluster = new FakeCluster()
    for (const node of cluster.nodes.values()) node.up = false
    const put = new Outcome(cluster.client({ timeoutMs: 300 }).put('k', 'v'))
    await cluster.clock.advance(310)
    assert.ok(put.error instanceof UnavailableError)
    assert.equal(put.error.outcomeUnknown, false)
    assert.match(put.error.message, /refused the connection/)
    assert.match((put.error.cause as Error).message, /refused the connection/)
  })

  it('is a definite UNAVAILABLE if there is no leader before the deadline', async () => {
    const cluster = new FakeCluster()
    cluster.elect(undefined, 1)
    const client = cluster.client({ timeoutMs: 300 })
    const put = new Outcome(client.put('k', 'v'))
    const get = new Outcome(client.get('k'))
    await cluster.clock.advance(310)
    for (const { error } of [put, get]) {
      assert.ok(error instanceof UnavailableError)
      assert.equal(error.outcomeUnknown, false)
      assert.match(error.message, /does not know of a leader/)
    }
  })

  it('stays definite if every attempt was refused as not executed', async () => {
    const { clock, client, n1 } = await warmCluster(400)
    n1.handler = () => error('RESOURCE_EXHAUSTED', { notExecuted: true })
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(410)
    assert.ok(n1.requests.length > 2)
    assert.ok(put.error instanceof TimeoutError)
    assert.equal(put.error.outcomeUnknown, false)
    assert.ok(put.error.cause instanceof ResourceExhaustedError)
    assert.match(put.error.message, /RESOURCE_EXHAUSTED/)
  })

  for (const code of ['UNAVAILABLE', 'TIMEOUT', 'OUTCOME_UNKNOWN', 'RESOURCE_EXHAUSTED'] as const) {
    it(`stays unknown once an attempt failed with ${code} and without NOT_EXECUTED`, async () => {
      const { clock, client, n1 } = await warmCluster(400)
      let tries = 0
      n1.handler = () => error(++tries === 1 ? code : 'UNAVAILABLE', { notExecuted: tries > 1 })
      const put = new Outcome(client.put('k', 'v'))
      await clock.advance(410)
      assert.ok(tries > 1)
      assert.ok(put.error instanceof OutcomeUnknownError)
      assert.ok(put.error.cause instanceof UnavailableError)
    })
  }

  it("does not present one attempt's refusal as the outcome of a write that is in flight again", async () => {
    const { clock, client, n1 } = await warmCluster(400)
    let tries = 0
    n1.handler = () => (++tries === 1 ? error('UNAVAILABLE', { notExecuted: true }) : undefined)
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(410)
    assert.equal(tries, 2)
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.match(put.error.message, /may or may not have been applied; one attempt failed: .*UNAVAILABLE/)
  })

  it('stays unknown after a lost connection, regardless of later attempts', async () => {
    const { cluster, clock, client, n1 } = await warmCluster(1000)
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5)
    cluster.elect(undefined, 1)
    n1.breakStreams()
    await clock.advance(1100)
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.match(put.error.message, /does not know of a leader/)
  })

  it('stays unknown if a later attempt is refused permanently', async () => {
    const { clock, client, n1 } = await warmCluster()
    let tries = 0
    n1.handler = () =>
      ++tries === 1 ? error('UNAVAILABLE') : error('INVALID_ARGUMENT', { notExecuted: true })
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(200)
    assert.equal(tries, 2)
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.ok(put.error.cause instanceof InvalidArgumentError)
  })

  for (const code of ['INVALID_ARGUMENT', 'COMPACTED', 'DAMAGED'] as const) {
    it(`fails immediately with ${code}`, async () => {
      const { clock, client, n1 } = await warmCluster()
      n1.handler = () => error(code, { notExecuted: true })
      const put = new Outcome(client.put('k', 'v'))
      const get = new Outcome(client.get('k'))
      await clock.advance(10)
      assert.equal(n1.requests.length, 2)
      for (const outcome of [put, get]) {
        assert.equal((outcome.error as InvalidArgumentError).code, code)
        assert.equal((outcome.error as InvalidArgumentError).outcomeUnknown, false)
      }
    })
  }

  it('is reported once, however often the node responds', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5)
    const { id } = n1.requests[0]!
    n1.respond([id, result({ revision: 5, succeeded: true })], [id, error('UNAVAILABLE')])
    n1.respond([id, result({ revision: 6, succeeded: true })])
    await clock.advance(50)
    assert.deepEqual(put.value, { revision: 5 })
    assert.equal(put.times, 1)
    assert.equal(n1.requests.length, 1)
  })

  it('comes from the next attempt if the node retracts an error', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5)
    n1.handler = n1.defaultHandler
    const { id } = n1.requests[0]!
    n1.respond([id, error('UNAVAILABLE')], [id, result({ revision: 99, succeeded: true })])
    await clock.advance(100)
    assert.deepEqual(put.value, { revision: 2 })
    assert.equal(put.times, 1)
  })

  it('uses a response that has already arrived, even if the deadline passed while this process was stalled', async () => {
    const { clock, client, n1 } = await warmCluster(500)
    n1.handler = () => undefined
    const answer = (): void => n1.respondNow([n1.requests[0]!.id, result({ revision: 3, succeeded: true })])
    clock.after(500, () => clock.soon(answer))
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(510)
    assert.deepEqual(put.value, { revision: 3 })
  })

  it('has one timer for all deadlines', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const before = clock.timerCount
    for (let timeoutMs = 1000; timeoutMs > 500; timeoutMs--) void new Outcome(client.get('k', { timeoutMs }))
    // One timer for all deadlines, and one that detects a silent node once the first full frame is sent.
    assert.ok(clock.timerCount <= before + 2, `${clock.timerCount - before} timers for 500 calls`)
  })

  it('ignores a response that arrives after the deadline', async () => {
    const { clock, client, n1 } = await warmCluster(100)
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(110)
    n1.respond([n1.requests[0]!.id, result({ revision: 5, succeeded: true })])
    await clock.advance(50)
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.equal(put.times, 1)
  })

  it("enforces each call's own deadline", async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const calls = [700, 50, 300].map((timeoutMs) => new Outcome(client.get('k', { timeoutMs })))
    const ends: number[] = []
    const start = clock.now()
    for (let at = 0; at < 800; at += 10) {
      await clock.advance(10)
      for (const [index, call] of calls.entries()) if (call.settled) ends[index] ??= clock.now() - start
    }
    assert.deepEqual(ends, [700, 50, 300])
  })
})

describe('the error of a call', () => {
  it('names the call, and has its caller in the stack trace', async () => {
    const { clock, client, n1 } = await warmCluster(500)
    n1.handler = () => undefined
    const ofCaller = async function thisCaller(call: () => Promise<unknown>): Promise<unknown> {
      await call()
      return undefined
    }
    const calls: [RegExp, () => Promise<unknown>][] = [
      [/^put "k": no response within 500 ms/, () => client.put('k', 'v')],
      [/^getMany "a" and 2 more: no response/, () => client.getMany(['a', 'b', 'c'])],
      [/^putMany "a": no response/, () => client.putMany([['a', '1']])],
      [/^compact 7: no response/, () => client.compact(7)],
      [/^get "": the key must not be empty/, () => client.get('')],
      [/^delete: a key must be/, () => client.delete(undefined as never)],
    ]
    const outcomes = calls.map(([, call]) => new Outcome(ofCaller(call)))
    await clock.advance(510)
    for (const [index, [message]] of calls.entries()) {
      const { error } = outcomes[index]!
      assert.match(error!.message, message)
      assert.match(error!.stack!, /^\w+Error: \w+.*: /)
      assert.match(error!.stack!, /thisCaller/)
    }
  })

  it('shows the key in printable form', async () => {
    const client = new FakeCluster().client({ limits: { maxValueBytes: 1 } })
    const shown: [string | Uint8Array, string][] = [
      ['a\nb', '"a\\nb"'],
      ['\u009b\u202e', '"\\u{9b}\\u{202e}"'],
      ['😀'.repeat(48), `"${'😀'.repeat(48)}"`],
      ['😀'.repeat(49), `"${'😀'.repeat(48)}…"`],
      [Buffer.from('grüß'), '"grüß"'],
      [Buffer.of(0, 255), '0x00ff'],
      [Buffer.alloc(49, 255), `0x${'ff'.repeat(48)}…`],
    ]
    for (const [key, text] of shown) {
      await assert.rejects(client.put(key, 'vv'), {
        message: `put ${text}: value too large: 2 bytes, the maximum is 1`,
      })
    }
  })
})

describe('a call aborted by its caller', () => {
  it('is ABORTED and sends nothing if the signal was already aborted', async () => {
    const { clock, client, n1 } = await warmCluster()
    const put = new Outcome(client.put('k', 'v', { signal: AbortSignal.abort('why') }))
    await clock.advance(50)
    assert.ok(put.error instanceof AbortedError)
    assert.equal(put.error.cause, 'why')
    assert.equal(n1.requests.length, 0)
  })

  it('is ABORTED and never sent if it was still queued', async () => {
    const { clock, client, n1 } = await warmCluster()
    const control = new AbortController()
    const put = new Outcome(client.put('k', 'v', { signal: control.signal }))
    control.abort()
    await clock.advance(50)
    assert.ok(put.error instanceof AbortedError)
    assert.equal(put.error.outcomeUnknown, false)
    assert.equal(n1.requests.length, 0)
  })

  it('is OUTCOME_UNKNOWN for a write that was sent, ABORTED for a read', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const control = new AbortController()
    const put = new Outcome(client.put('k', 'v', { signal: control.signal }))
    const get = new Outcome(client.get('k', { signal: control.signal }))
    await clock.advance(5)
    control.abort()
    await clock.settle()
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.ok(get.error instanceof AbortedError)
  })

  it('shares one listener with other calls on the same signal, and removes it after the last one', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    const control = new AbortController()
    const { signal } = control
    const listeners = (): number => getEventListeners(signal, 'abort').length
    const calls = Array.from({ length: 20 }, () => new Outcome(client.put('k', 'v', { signal })))
    assert.equal(listeners(), 1)
    n1.handler = (request) => (request.id % 2 === 0 ? cluster.store.run(request) : undefined)
    await clock.advance(20)
    assert.equal(calls.filter(({ settled }) => settled).length, 10)
    assert.equal(listeners(), 1)
    control.abort()
    await clock.settle()
    assert.equal(calls.filter(({ error }) => error instanceof OutcomeUnknownError).length, 10)
    assert.equal(listeners(), 0)
  })
})

describe('an expired session', () => {
  it('is replaced silently if the write cannot have been applied', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    cluster.store.sessions.clear()
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(50)
    assert.deepEqual(put.value, { revision: 2 })
    assert.deepEqual(cluster.store.applied, ['102/1'])
    assert.deepEqual(
      n1.commands.map(({ session, sequence }) => [session, sequence]),
      [
        [101, 2],
        [102, 1],
      ],
    )
  })

  it('is replaced once for all writes that waited for it', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    cluster.store.sessions.clear()
    const puts = ['a', 'b', 'c'].map((key) => new Outcome(client.put(key, 'v')))
    await clock.advance(50)
    assert.ok(puts.every((put) => put.value !== undefined))
    assert.equal(n1.requests.filter(({ body }) => body.type === 'openSession').length, 1)
    assert.deepEqual(cluster.store.applied, ['102/1', '102/2', '102/3'])
  })

  it('is SESSION_EXPIRED with an unknown outcome if an earlier attempt may have been applied', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5)
    cluster.store.sessions.clear()
    n1.handler = n1.defaultHandler
    n1.breakStreams()
    await clock.advance(500)
    assert.ok(put.error instanceof SessionExpiredError)
    assert.equal(put.error.outcomeUnknown, true)
    assert.deepEqual(cluster.store.applied, [])
  })

  it('is SESSION_EXPIRED if the node does not confirm that the write was not executed', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => error('SESSION_EXPIRED')
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(50)
    assert.ok(put.error instanceof SessionExpiredError)
    assert.equal(put.error.outcomeUnknown, true)
    assert.equal(n1.requests.length, 1)
  })

  it('never retries a write with an unknown outcome in a new session opened by another write', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    // The first write's response is lost, the leader goes down, and a second write finds the session expired.
    let lose = true
    n1.handler = (request) => (lose ? undefined : n1.serve(request))
    const first = new Outcome(client.put('first', 'v'))
    await clock.advance(5)
    lose = false
    cluster.store.sessions.clear()
    const second = new Outcome(client.put('second', 'v'))
    await clock.advance(50)
    assert.ok(second.value)
    n1.breakStreams()
    await clock.advance(500)
    assert.ok(first.error instanceof SessionExpiredError)
    assert.equal(first.error.outcomeUnknown, true)
    assert.deepEqual(cluster.store.applied, ['102/1'])
  })

  it('does not make the client spin if every session expires', async () => {
    const { clock, client, n1 } = await warmCluster(2000)
    n1.handler = (request) =>
      request.body.type === 'openSession'
        ? result({ session: 999 })
        : error('SESSION_EXPIRED', { notExecuted: true })
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(2100)
    assert.ok(put.error instanceof TimeoutError)
    assert.ok(n1.requests.length < 40, `${n1.requests.length} requests`)
  })
})
